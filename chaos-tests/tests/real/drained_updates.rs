//! Drains during updates, and drains whose tasks cannot move.

use anyhow::{Result, ensure};
use swarm_chaos::invariants::programs;
use swarm_chaos::real::{Cluster, Output, Swarm, wait_until};

use crate::support::{LONG, fails};

/// Runs a command on the manager. `line` has the arguments, separated by spaces.
async fn run(cluster: &Cluster, line: &str) -> Result<Output> {
    Swarm::at(&cluster.nodes()[0].dir, &line.split(' ').collect::<Vec<_>>()).run().await
}

async fn drain_worker(cluster: &Cluster) -> Result<()> {
    let worker = cluster.ids().await[1];
    run(cluster, &format!("node update --availability drain {worker}")).await?.ok().map(drop)
}

/// The running programs of the service `web`, each as its node's index and its process id.
fn running(cluster: &Cluster) -> Result<Vec<(usize, i32)>> {
    Ok(programs(cluster, "web")?.into_iter().map(|it| (it.node, it.pid)).collect())
}

#[test]
async fn an_update_is_rolled_back_at_once_if_its_only_node_is_drained() -> Result<()> {
    let cluster = Cluster::start(1, 1).await?;
    let create = "service create --name web --monitor 0s --constraint node.role==worker \
                  --runtime process -- /bin/sleep 600";
    run(&cluster, create).await?.ok()?;
    let before = running(&cluster)?;
    drain_worker(&cluster).await?;
    // The command must fail long before the start timeout of five minutes.
    fails(&run(&cluster, "service update --force web").await?, 1, "no suitable node")?;
    let state =
        run(&cluster, "service inspect --format {{.UpdateStatus.State}} web").await?.ok()?;
    ensure!(state == "rollback_completed\n", "the update is {state}");
    ensure!(running(&cluster)? == before, "the task was replaced");
    Ok(())
}

#[test]
async fn a_drain_during_a_paused_update_starts_the_version_that_works() -> Result<()> {
    let cluster = Cluster::start(1, 1).await?;
    let create = "service create --name web --monitor 0s --replicas 4 --update-parallelism 0 \
                  --update-failure-action pause --runtime process -- /bin/sleep 600";
    run(&cluster, create).await?.ok()?;
    ensure!(running(&cluster)?.iter().any(|(node, _)| *node == 1), "the worker has no task");
    fails(&run(&cluster, "service update web -- /bin/false").await?, 1, "paused")?;
    drain_worker(&cluster).await?;
    wait_until("four tasks of the old version run on the manager", LONG, async || {
        let list = "service ps --format {{.Image}},{{.State}},{{.DesiredState}} web";
        let tasks = run(&cluster, list).await.ok()?.stdout;
        let good = tasks.lines().filter(|task| *task == "/bin/sleep,Running,Running").count();
        let has_moved = running(&cluster).ok()?.iter().all(|(node, _)| *node == 0);
        (good == 4 && has_moved).then_some(())
    })
    .await
}

#[test]
async fn a_drain_says_that_the_other_nodes_lack_the_program() -> Result<()> {
    let cluster = Cluster::start(1, 1).await?;
    let program = cluster.scratch().join("program");
    std::os::unix::fs::symlink("/bin/sleep", &program)?;
    let create = format!(
        "service create --name web --monitor 0s --replicas 2 --runtime process -- {} 600",
        program.display()
    );
    run(&cluster, &create).await?.ok()?;
    std::fs::remove_file(&program)?;
    let drain = format!("node drain --timeout 2s {}", cluster.ids().await[1]);
    wait_until("the drain names the missing program", LONG, async || {
        let said = run(&cluster, &drain).await.ok()?.stderr;
        (said.contains("cannot move yet: ") && said.contains("program not found")).then_some(())
    })
    .await
}
