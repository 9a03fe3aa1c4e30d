//! Ctrl-C during commands that wait: the command fails, and says which work continues in the cluster.

use anyhow::{Context as _, Result, ensure};
use rustix::process::{Pid, Signal, kill_process};
use swarm_chaos::real::{Cluster, Output, Swarm, wait_until};
use swarm_model::node::Availability;
use swarm_native::types::{NodeEntry, ServiceEntry};
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, BufReader};
use tokio::time::timeout;

use crate::support::{SOON, fails};

/// Runs a command on node 0, and sends Ctrl-C once the command has printed its reason for waiting.
async fn interrupted(cluster: &Cluster, line: &str, why: &str) -> Result<Output> {
    let words: Vec<_> = line.split(' ').collect();
    let mut child = Swarm::at(&cluster.nodes()[0].dir, &words).start()?;
    let mut pipe = BufReader::new(child.stderr.take().context("stderr is not a pipe")?);
    let mut stderr = String::new();
    let end = async {
        while !stderr.contains(why) {
            ensure!(pipe.read_line(&mut stderr).await? > 0, "the command ended: {stderr}");
        }
        let pid = i32::try_from(child.id().context("the command has ended")?)?;
        kill_process(Pid::from_raw(pid).context("invalid process id")?, Signal::INT)?;
        pipe.read_to_string(&mut stderr).await?;
        Ok::<_, anyhow::Error>(child.wait().await?.code().unwrap_or(-1))
    };
    let code = timeout(SOON, end).await.with_context(|| line.to_owned())??;
    Ok(Output { code, stdout: String::new(), stderr })
}

#[test]
async fn an_interrupted_wait_fails_and_the_cluster_completes_the_work() -> Result<()> {
    let cluster = Cluster::start(1, 0).await?;
    let mut client = cluster.client(0);
    let dir = &cluster.nodes()[0].dir;
    let create = "service create --name web --constraint node.hostname==none --runtime process -- \
                  sleep 1000";
    for (line, replicas) in
        [(create, 1), ("service scale web=2", 2), ("service update --replicas 3 web", 3)]
    {
        let output = interrupted(&cluster, line, "web.1: pending").await?;
        fails(&output, 1, "interrupted: the change continues without this command")?;
        let service: ServiceEntry = client.get("/v1/services/web").await?;
        ensure!(service.service_status.desired_tasks == replicas, "{line}: {service:?}");
    }
    // The command is interrupted while it waits for `web`, so it never changes `api`, which comes later.
    let output = interrupted(&cluster, "service scale web=4 api=2", "web.1: pending").await?;
    fails(&output, 1, "not changed: api")?;

    // This is the only node, so its task cannot move.
    let create =
        ["service", "create", "--runtime", "process", "--name", "here", "--", "sleep", "1000"];
    Swarm::at(dir, &create).run().await?.ok()?;
    let output = interrupted(&cluster, "node drain self", "here.1 cannot move yet").await?;
    fails(&output, 1, "interrupted: the drain continues without this command")?;
    wait_until("the node is drained", SOON, async || {
        let node: NodeEntry = client.get("/v1/nodes/self").await.ok()?;
        (node.node.spec.availability == Availability::Drain).then_some(())
    })
    .await
}
