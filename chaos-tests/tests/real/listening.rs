//! A task without a readiness probe counts as running once it listens on its published port.

use anyhow::{Result, ensure};
use swarm_chaos::real::{BUSYBOX, Cluster, Swarm};

use crate::networks::run;

#[test(needs(BUSYBOX))]
async fn a_deploy_waits_until_the_task_listens_and_warns_if_it_never_does() -> Result<()> {
    let cluster = Cluster::start(1, 0).await?;
    let dir = cluster.nodes()[0].dir.clone();
    let create = "service create --runtime process --update-monitor 0s --publish";
    let slow = format!("{create} mode=host,published=28431,target=28431 --name slow -- /bin/sh -c");
    let script = format!("sleep 2; exec {BUSYBOX} httpd -f -p 127.0.0.1:$PORT");
    let words: Vec<_> = slow.split(' ').chain([script.as_str()]).collect();
    let created = Swarm::at(&dir, &words).run().await?;
    ensure!(!created.stderr.contains("does not listen"), "{created:?}");
    created.ok()?;
    tokio::net::TcpStream::connect("127.0.0.1:28431").await?;

    let port = "mode=host,published=28432,target=28432";
    let deaf = format!("{create} {port} --name deaf --update-start-timeout 2s -- /bin/sleep 600");
    let created = Swarm::at(&dir, &deaf.split(' ').collect::<Vec<_>>()).run().await?;
    ensure!(created.stderr.contains("does not listen on port 28432"), "{created:?}");
    created.ok()?;
    let tasks = run(&dir, "service ps deaf --no-trunc").await?;
    ensure!(tasks.contains("does not listen on port 28432"), "{tasks}");
    Ok(())
}
