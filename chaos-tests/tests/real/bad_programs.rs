//! Programs that do not exist or exit at once. The task reports the reason, and the node is not affected.

use std::fs;

use anyhow::{Result, ensure};
use serde_json::Value;
use swarm_chaos::real::{Cluster, Output, Swarm, encode, spec, wait_until};
use swarm_model::task_state::ObservedState;
use swarm_native::types::{TaskEntry, Written};

use crate::support::{SOON, alive, fails};

async fn fate(program: &[&str], state: ObservedState, word: &str) -> Result<()> {
    let cluster = Cluster::start(1, 0).await?;
    let mut client = cluster.client(0);
    let bad = spec::service("bad", 1, program)?;
    client.post::<Written>("/v1/services/create", &bad).await?;
    let target = format!("/v1/tasks?filters={}", encode(r#"{"service":["bad"]}"#));
    let mut last = String::new();
    wait_until("the task says what happened", SOON, async || {
        let tasks: Vec<TaskEntry> = client.get(&target).await.ok()?;
        last = format!("{:?}", tasks.iter().map(|it| &it.task.status).collect::<Vec<_>>());
        let told = |it: &&TaskEntry| {
            let status = &it.task.status;
            status.state == state && format!("{} {}", status.message, status.error).contains(word)
        };
        // Also wait for a second task, which shows that the program is restarted.
        (tasks.iter().any(|it| told(&it)) && tasks.len() > 1).then_some(())
    })
    .await
    .map_err(|error| error.context(last))?;
    alive::<Vec<Value>>(&mut client, "/v1/nodes").await?;
    client.delete("/v1/services/bad").await?;
    Ok(())
}

#[test]
async fn program_that_does_not_exist_is_named() -> Result<()> {
    fate(&["/no/such/program"], ObservedState::Rejected, "/no/such/program").await
}

#[test]
async fn program_that_fails_at_once_shows_its_exit_code() -> Result<()> {
    fate(&["/bin/sh", "-c", "exit 3"], ObservedState::Failed, "3").await
}

/// Runs `service create` for the service `bad`, with these options and this program.
async fn create(cluster: &Cluster, options: &str, program: &str) -> Result<Output> {
    let line = format!("service create --name bad {options} --runtime process -- {program}");
    let words: Vec<_> = line.split_whitespace().collect();
    Swarm::at(&cluster.nodes()[0].dir, &words).run().await
}

#[test]
async fn a_wait_reports_a_program_that_keeps_exiting_successfully() -> Result<()> {
    let cluster = Cluster::start(1, 0).await?;
    let output = create(&cluster, "--timeout 5s", "/bin/true").await?;
    fails(&output, 124, "exit code 0; it is started again each time")?;
    let shown = Swarm::at(&cluster.nodes()[0].dir, &["service", "ps", "bad"]).run().await?.ok()?;
    ensure!(shown.contains("Complete"), "service ps shows {shown}");
    Ok(())
}

#[test]
async fn a_wait_ends_when_all_restarts_are_used() -> Result<()> {
    let cluster = Cluster::start(1, 0).await?;
    let output = create(&cluster, "--restart-max-attempts 1", "/bin/false").await?;
    fails(&output, 1, "not restarted: its restarts are used up (at most 1)")?;
    let dir = &cluster.nodes()[0].dir;
    let shown = Swarm::at(dir, &["service", "ps", "bad", "--no-trunc"]).run().await?.ok()?;
    ensure!(shown.contains("used up") && !shown.contains("Running"), "service ps shows {shown}");
    Ok(())
}

#[test]
async fn a_wait_ends_when_no_node_can_start_the_program() -> Result<()> {
    let cluster = Cluster::start(1, 1).await?;
    let output = create(&cluster, "--timeout 20s", "/no/such/program").await?;
    fails(&output, 1, "every suitable node has rejected it: program /no/such/program")?;
    let dir = &cluster.nodes()[0].dir;
    let shown = Swarm::at(dir, &["service", "explain", "bad"]).run().await?.ok()?;
    ensure!(shown.contains("rejected this version"), "service explain shows {shown}");
    Ok(())
}

#[test]
async fn an_update_that_is_rolled_back_shows_the_last_line_of_the_failed_program() -> Result<()> {
    let cluster = Cluster::start(1, 0).await?;
    let dir = cluster.nodes()[0].dir.clone();
    let create = ["service", "create", "--name", "web", "--monitor", "0s", "--runtime", "process"];
    Swarm::at(&dir, &[&create[..], &["--", "/bin/sleep", "600"]].concat()).run().await?.ok()?;
    let update = ["service", "update", "web", "--", "/bin/sh", "-c", "echo no-config >&2; exit 3"];
    let output = Swarm::at(&dir, &update).run().await?;
    fails(&output, 1, "was rolled back")?;
    fails(&output, 1, "exit code 3: no-config (its output: `swarm service logs web.1`)")
}

#[test]
async fn a_binary_for_another_machine_and_a_script_from_windows_are_rejected() -> Result<()> {
    let cluster = Cluster::start(1, 0).await?;
    let dir = cluster.nodes()[0].dir.clone();
    let mut foreign = fs::read("/bin/sleep")?;
    // These bytes of the ELF header name the architecture, and no architecture has this number.
    foreign[18..20].fill(0xee);
    for (name, bytes, reason) in [
        ("foreign", &foreign[..], "neither a program for this machine's architecture"),
        ("windows", b"#!/bin/sh\r\nsleep 600\r\n", "save the script with Unix line ends"),
    ] {
        let file = cluster.scratch().join(name);
        swarm_testing::write_program(&file, bytes)?;
        let create =
            ["service", "create", "--name", name, "--mode", "global", "--runtime", "process"];
        let file = file.to_string_lossy();
        let output = Swarm::at(&dir, &[&create[..], &["--", &file]].concat()).run().await?;
        fails(&output, 1, reason)?;
        ensure!(
            !output.stderr.contains("every suitable node"),
            "the error must not speak of several nodes, because a global task has only one"
        );
    }
    Ok(())
}
