//! A witness and a metered worker, with real daemons.

use std::path::Path;

use anyhow::{Result, ensure};
use swarm_chaos::real::site::Site;
use swarm_chaos::real::{Cluster, Swarm, busybox, wait_until};
use swarm_model::node::Role;

use crate::networks::run;
use crate::pages::{commands, page};
use crate::support::SOON;

/// The arguments of a command in the manual, with real values in place of the examples.
fn arguments(line: &str, values: &[(&str, &str)]) -> String {
    let line = line.trim_start_matches("swarm ").to_owned();
    values.iter().fold(line, |line, (example, value)| line.replace(example, value))
}

async fn shows(dir: &Path, words: &str, text: &str) -> Result<()> {
    let mut last = String::new();
    wait_until(&format!("`{words}` shows {text}"), 3 * SOON, async || {
        last = run(dir, words).await.unwrap_or_else(|error| format!("refused: {error:#}"));
        last.contains(text).then_some(())
    })
    .await
    .map_err(|error| error.context(last))
}

async fn refuses(dir: &Path, words: &str, text: &str) -> Result<()> {
    let output = Swarm::at(dir, &Vec::from_iter(words.split(' '))).run().await?;
    ensure!(output.code != 0 && output.stderr.contains(text), "{words}: {output:?}");
    Ok(())
}

#[test(needs(LONG, SITE, NFT))]
async fn two_managers_and_a_witness_survive_their_leader() -> Result<()> {
    let mut cluster = Cluster::start(2, 0).await?;
    shows(&cluster.nodes()[0].dir, "status", "swarm join-token witness").await?;
    let manual = commands(&page("docs/operate/witness.md")?, "Add a witness")?;
    shows(&cluster.nodes()[0].dir, &arguments(&manual[0], &[]), "To add a witness").await?;
    let (token, first) = (cluster.token(Role::Witness).await?, cluster.nodes()[0].addr.to_string());
    let witness = cluster.add_place()?;
    let join = arguments(&manual[1], &[("TOKEN", token.as_str()), ("10.0.0.1", first.as_str())]);
    let join = format!("{join} --foreground --listen-addr {}", witness.addr);
    witness.spawn(&Vec::from_iter(join.split(' ')))?;
    witness.serving().await?;
    cluster.settled().await?;
    let dirs: Vec<_> = cluster.nodes().iter().map(|it| it.dir.clone()).collect();
    let id = cluster.nodes()[2].info().await?.node_id;
    shows(&dirs[0], "node ls", "Witness").await?;
    shows(&dirs[2], "status", "yes (witness)").await?;
    refuses(&dirs[0], &format!("node promote {id}"), "swarm leave").await?;
    refuses(&dirs[0], &format!("node update --availability active {id}"), "runs no tasks").await?;
    refuses(&dirs[0], "node update --link metered self", "only a worker").await?;
    refuses(&dirs[2], "join-token manager", "manager").await?;
    refuses(&dirs[2], "volume create data", "witness").await?;
    let secret = async |at: usize, name| {
        Swarm::at(&dirs[at], &["secret", "create", name, "-"]).run_with(b"sesame").await?.ok()
    };
    secret(0, "before").await?;
    for file in ["sealing-keys", "cluster-secret", "docker.sock"] {
        ensure!(dirs[0].join(file).exists() && !dirs[2].join(file).exists(), "{file}");
    }

    let dead = wait_until("a manager leads", SOON, async || {
        cluster.leader().await.ok().filter(|it| *it < 2)
    })
    .await?;
    let lost = cluster.nodes()[dead].info().await?.node_id;
    cluster.node(dead).kill()?;
    shows(&dirs[1 - dead], "node ls", "Down").await?;
    secret(1 - dead, "after").await?;
    shows(&dirs[1 - dead], "secret ls", "before").await?;
    let dir = &dirs[1 - dead];
    let token = run(dir, "join-token -q witness").await?;
    refuses(dir, "ca --rotate", "1 of 2 voting managers").await?;
    shows(dir, &format!("node rm --force {lost}"), "").await?;
    shows(dir, "node ls", "Standby").await?;
    run(dir, "ca --rotate").await?;
    ensure!(run(dir, "join-token -q witness").await? != token, "the token has outlived its CA");
    Ok(())
}

#[test(needs(LONG, SITE, NFT))]
async fn a_metered_worker_keeps_its_task_with_exec_logs_and_networks() -> Result<()> {
    let (site, mut cluster) = (Site::build(2)?, Cluster::isolated()?);
    site.start(&mut cluster, None).await?;
    let (token, dir) = (cluster.token(Role::Worker).await?, cluster.nodes()[0].dir.clone());
    let worker = cluster.add_place()?;
    worker.wrap(vec!["nsenter".to_owned(), format!("--net=/run/netns/{}", site.network("1"))]);
    let manual = commands(&page("docs/operate/metered-links.md")?, "Set the link")?;
    let join = arguments(&manual[1], &[("TOKEN", token.as_str()), ("10.0.0.1", "10.66.0.1")]);
    worker.spawn(&Vec::from_iter(join.split(' ').chain(["--foreground"])))?;
    worker.serving().await?;
    let id = worker.info().await?.node_id;
    let script = "echo started; echo welcome >/index.html; exec busybox httpd -f -p 80 -h /";
    let image = busybox(cluster.scratch(), "app", script)?;
    run(&dir, &format!("image import {} app:1", image.display())).await?;
    run(&dir, "network create shop").await?;
    for role in ["worker", "manager"] {
        let place = format!("--name {role} --constraint node.role=={role} --network shop");
        run(&dir, &format!("service create {place} app:1 /bin/app")).await?;
    }
    let task = run(&dir, "service ps -q worker").await?;
    shows(&dir, "node ls", "MB in 24 h").await?;
    refuses(&dir, &format!("node promote {id}"), "only a worker").await?;
    for line in [0, 2, 0] {
        run(&dir, &arguments(&manual[line], &[("truck-4", id.to_string().as_str())])).await?;
        shows(&dir, "service logs worker", "started").await?;
        shows(&dir, "exec worker -- busybox timeout 3 busybox wget -qO- manager", "welcome")
            .await?;
        shows(&dir, "exec manager -- busybox timeout 3 busybox wget -qO- worker", "welcome")
            .await?;
    }
    ensure!(run(&dir, "service ps -q worker").await? == task, "the task was replaced");
    let place = "--name db --constraint node.role==worker --mount source=data,target=/data";
    run(&dir, &format!("service create {place} --stop-grace-period 0s app:1 /bin/app")).await?;
    run(&dir, "service update --constraint-rm node.role==worker db").await?;
    run(&dir, "volume move data").await?;
    shows(&dir, "volume backups data", "moved-").await?;
    Ok(())
}
