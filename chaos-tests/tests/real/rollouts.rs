//! `swarm upgrade --all`: the nodes get a new binary one after the other, and the first failure aborts the
//! upgrade.

use std::fs;
use std::path::Path;
use std::sync::Arc;

use anyhow::{Context as _, Result, ensure};
use swarm_chaos::real::{Block, swarm, wait_until};
use swarm_testing::needs::RELEASED_0_12;

use crate::support::{LONG, fails};
use crate::upgrades::{BROKEN, Machine, is_same_file};

/// Three managers and a worker, called `n0` to `n3`, that run `program` and have a task each.
async fn cluster(program: &Path) -> Result<Vec<Machine>> {
    let addresses = Arc::new(Block::take());
    let mut nodes: Vec<Machine> = Vec::new();
    for number in 0..4 {
        let machine = Machine::new(program, Arc::clone(&addresses), number)?;
        let addr = machine.addr()?;
        let name = format!("n{number}");
        let place = ["--name", &name, "--listen-addr", &addr, "--advertise-addr", &addr];
        let (token, manager);
        let mut words: Vec<&str>;
        if let Some(first) = nodes.first() {
            let role = if number < 3 { "manager" } else { "worker" };
            let told = first.run(&first.program, &["join-token", "--quiet", role]).await?.ok()?;
            (token, manager) = (told.trim().to_owned(), first.addr()?);
            words = vec!["join", "--token", &token, &manager];
        } else {
            words = vec!["init"];
        }
        words.extend(place);
        machine.run(&machine.program, &words).await?.ok()?;
        nodes.push(machine);
    }
    let create = "service create --name web --mode global --runtime process -- /bin/sleep 20000";
    let first = &nodes[0];
    first.run(&first.program, &create.split(' ').collect::<Vec<_>>()).await?.ok()?;
    wait_until("all managers vote", LONG, async || {
        let told = first.run(&first.program, &["status", "--format", "{{.VotersReachable}}"]).await;
        (told.ok()?.stdout.trim() == "3").then_some(())
    })
    .await?;
    Ok(nodes)
}

/// Whether the daemon of a node runs the binary `program`.
async fn runs(node: &Machine, program: &Path) -> Result<bool> {
    is_same_file(format!("/proc/{}/exe", node.info().await?.daemon_pid), program)
}

#[test]
async fn all_nodes_get_another_program_one_after_the_other() -> Result<()> {
    replace_on_all_nodes(&swarm()?).await
}

#[test(needs(RELEASED_0_12))]
async fn all_nodes_of_0_12_are_upgraded_one_after_the_other() -> Result<()> {
    replace_on_all_nodes(&RELEASED_0_12.path()).await
}

async fn replace_on_all_nodes(old: &Path) -> Result<()> {
    let nodes = cluster(old).await?;
    let mut tasks = Vec::new();
    for node in &nodes {
        tasks.push(node.task().await?);
    }
    let home = tempfile::tempdir()?;
    let (next, broken) = (home.path().join("next"), home.path().join("broken"));
    // Appending bytes to a program changes its digest, but not its behaviour.
    swarm_testing::write_program(&next, [fs::read(swarm()?)?, b"next".into()].concat())?;
    fs::write(&broken, BROKEN)?;
    let words = |path: &Path| {
        let path = path.to_string_lossy().into_owned();
        ["upgrade".to_owned(), "--all".to_owned(), path]
    };
    let upgrade = async |from: &Machine, path: &Path| {
        let words = words(path);
        from.run(&swarm()?, &words.each_ref().map(String::as_str)).await
    };

    // The worker is upgraded first, so the broken program never reaches a manager.
    let failed = upgrade(&nodes[1], &broken).await?;
    fails(&failed, 1, "upgrade of n3: its daemon does not run")?;
    fails(&failed, 1, "Not tried: ")?;
    for node in &nodes {
        ensure!(runs(node, old).await?, "a node does not run its old program");
    }
    let refused = upgrade(&nodes[3], &next).await?;
    fails(&refused, 1, "only managers can upgrade nodes")?;

    let columns = ["node", "ls", "--format", "{{.Hostname}} {{.ManagerStatus}}"];
    let leader = nodes[1].run(&swarm()?, &columns).await?.ok()?;
    let leader =
        leader.lines().find_map(|line| line.strip_suffix(" Leader")).context("no leader")?;
    let said = upgrade(&nodes[1], &next).await?.ok()?;
    let order: Vec<&str> = said.lines().filter_map(|line| line.split(' ').next()).collect();
    ensure!(order.len() == 4 && order[0] == "n3" && order[3] == leader, "{leader} leads: {said}");
    for (node, task) in nodes.iter().zip(tasks) {
        ensure!(runs(node, &next).await?, "a node does not run the new program");
        ensure!(node.task().await? == task, "a task was replaced");
    }
    let again = upgrade(&nodes[0], &next).await?.ok()?;
    ensure!(again.matches("already runs this program").count() == 4, "{again}");
    Ok(())
}
