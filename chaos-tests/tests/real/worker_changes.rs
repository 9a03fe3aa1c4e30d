//! Users of workers can change services only if the cluster allows it.

use anyhow::{Result, ensure};
use swarm_chaos::real::{Cluster, Swarm};
use swarm_model::node::Role;

use crate::released;
use crate::support::fails;

#[test]
async fn a_worker_changes_services_only_where_that_is_allowed() -> Result<()> {
    // The node is started without `--worker-changes`, so that the cluster has the default setting.
    let mut cluster = Cluster::empty()?;
    let node = cluster.add_place()?;
    let addr = node.addr.to_string();
    node.spawn(&["init", "--foreground", "--listen-addr", &addr, "--advertise-addr", &addr])?;
    node.serving().await?;
    cluster.join(Role::Worker).await?;
    cluster.settled().await?;
    let (manager, worker) = (&cluster.nodes()[0], &cluster.nodes()[1]);
    let create = async |dir, name| {
        let line = ["service", "create", "--detach", "--runtime", "process", "--name", name];
        Swarm::at(dir, &[&line[..], &["--", "/bin/sleep", "9"]].concat()).run().await
    };
    fails(&create(&worker.dir, "a").await?, 1, &format!("({})", manager.addr))?;
    let config = Swarm::at(&worker.dir, &["config", "create", "c", "-"]).run_with(b"1").await?;
    fails(&config, 1, &format!("({})", manager.addr))?;
    create(&manager.dir, "b").await?.ok()?;
    let listed = Swarm::at(&worker.dir, &["service", "ls"]).run().await?.ok()?;
    ensure!(listed.contains(" b "), "a worker must list the services: {listed}");
    Swarm::at(&manager.dir, &["update", "--worker-changes", "allow"]).run().await?.ok()?;
    create(&worker.dir, "c").await?.ok()?;
    Ok(())
}

#[test]
async fn workers_of_a_cluster_of_the_first_version_change_services_until_that_is_refused()
-> Result<()> {
    let mut cluster = Cluster::empty()?;
    let backup = released::file("backup-plain.swarm").to_string_lossy().into_owned();
    let node = cluster.add_place()?;
    let addr = node.addr.to_string();
    let restore = ["backup", "restore", "--foreground", "--force", "--advertise-addr", &addr];
    node.spawn(&[&restore[..], &[backup.as_str()]].concat())?;
    node.serving().await?;
    cluster.join(Role::Worker).await?;
    cluster.settled().await?;
    let (manager, worker) = (&cluster.nodes()[0].dir, &cluster.nodes()[1].dir);
    let create =
        async |name| Swarm::at(worker, &["config", "create", name, "-"]).run_with(b"1").await;
    create("before").await?.ok()?;
    Swarm::at(manager, &["update", "--worker-changes", "refuse"]).run().await?.ok()?;
    fails(&create("after").await?, 1, &format!("({addr})"))
}
