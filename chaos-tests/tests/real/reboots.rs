//! A machine that boots and cannot reach any other node starts the tasks that it last ran.

use std::fs;

use anyhow::{Result, ensure};
use swarm_chaos::invariants::programs;
use swarm_chaos::real::{Cluster, Stopwatch, spec, wait_until};
use swarm_model::runtime::Signal;
use swarm_native::types::{Info, TaskEntry, Written};

use crate::support::{LONG, SOON};

/// Maximum time from the start of the daemon until its tasks run.
const STARTS_WITHIN: std::time::Duration = std::time::Duration::from_secs(10);
/// Long enough for the leader to check the tasks several times.
const LOOKED_AT: std::time::Duration = std::time::Duration::from_secs(8);

/// A wrapper command that runs the daemon in its own mount namespace, where the boot id is the content of the file
/// `id`.
pub(crate) fn booted(id: &str) -> Vec<String> {
    let mount = format!("mount --bind {id} /proc/sys/kernel/random/boot_id && exec \"$@\"");
    ["unshare", "--mount", "sh", "-c", &mount, "sh"].map(str::to_owned).to_vec()
}

#[test(needs(ROOT))]
async fn a_machine_that_boots_alone_starts_its_tasks_and_keeps_them() -> Result<()> {
    let mut cluster = Cluster::start(3, 1).await?;
    let web = spec::service("web", 8, &spec::STAYS)?;
    cluster.client(0).post::<Written>("/v1/services/create", &web).await?;
    cluster.converged(0, "web", SOON).await?;
    let pids = |cluster: &Cluster| -> Result<Vec<i32>> {
        let all = programs(cluster, "web")?.into_iter().filter(|it| it.node == 3);
        let mut pids: Vec<i32> = all.map(|it| it.pid).collect();
        pids.sort_unstable();
        Ok(pids)
    };
    let before = pids(&cluster)?;
    ensure!(!before.is_empty(), "nothing runs on the worker");
    // All machines lose power, and the worker is the first to return.
    for number in 0..4 {
        cluster.node(number).lose_machine()?;
    }
    let id = cluster.scratch().join("boot_id");
    fs::write(&id, "5f2d4f2c-6f0e-4a63-9f0b-000000000002\n")?;
    cluster.node(3).wrap(booted(&id.display().to_string()));
    let watch = Stopwatch::start();
    cluster.node(3).restart()?;
    wait_until("the worker runs its previous tasks", STARTS_WITHIN, async || {
        (pids(&cluster).ok()?.len() == before.len()).then_some(())
    })
    .await?;
    let took = watch.elapsed();
    ensure!(took <= STARTS_WITHIN, "the tasks were started after {took:?}");
    let alone = pids(&cluster)?;
    ensure!(alone.iter().all(|pid| !before.contains(pid)), "{before:?} survived a power cut");

    for number in 0..3 {
        cluster.node(number).wrap(booted(&id.display().to_string()));
        cluster.node(number).restart()?;
    }
    wait_until("the other managers have a leader again", LONG, async || {
        let worker: Info = cluster.nodes()[3].info().await.ok()?;
        worker.leader.map(drop)
    })
    .await?;
    cluster.converged(0, "web", LONG).await?;
    let looked = Stopwatch::start();
    wait_until("the leader has checked the tasks", LONG, async || {
        (looked.elapsed() > LOOKED_AT).then_some(())
    })
    .await?;
    let after = pids(&cluster)?;
    ensure!(alone == after, "healthy tasks {alone:?} became {after:?}");
    Ok(())
}

/// A wrapper command that runs the daemon as if systemd were running. `tools` is the directory with the fake
/// `systemctl`.
fn under_systemd(tools: &str) -> Vec<String> {
    let place = "mount -t tmpfs tmpfs /run && mkdir -p /run/systemd/system";
    let script = format!("{place} && PATH={tools}:$PATH && export PATH && exec \"$@\"");
    ["unshare", "--mount", "sh", "-c", &script, "sh"].map(str::to_owned).to_vec()
}

#[test(needs(ROOT))]
async fn tasks_survive_a_restart_of_the_daemon_and_stop_gracefully_at_a_reboot() -> Result<()> {
    let mut cluster = Cluster::start(1, 0).await?;
    let [state, saved, systemctl] =
        ["state", "saved", "systemctl"].map(|name| cluster.scratch().join(name));
    fs::write(&state, "running\n")?;
    swarm_testing::write_program(&systemctl, format!("#!/bin/sh\ncat {}\n", state.display()))?;
    let tools = cluster.scratch().display().to_string();
    cluster.node(0).stop().await?;
    cluster.node(0).wrap(under_systemd(&tools));
    cluster.node(0).restart()?;
    cluster.node(0).serving().await?;
    // The script behaves like a database: after SIGTERM it waits for its clients, and after SIGINT it exits at
    // once.
    let script = format!(
        "trap : TERM; trap 'sleep 0.2; echo saved >>{}; exit 0' INT; while :; do sleep 0.02; done",
        saved.display()
    );
    let mut db = spec::service("db", 1, &["/bin/sh", "-c", &script])?;
    db.task_template.stop_signal = "INT".parse::<Signal>()?;
    db.task_template.stop_grace_ms = 20_000;
    cluster.client(0).post::<Written>("/v1/services/create", &db).await?;
    cluster.converged(0, "db", SOON).await?;
    let before = programs(&cluster, "db")?;

    cluster.node(0).stop().await?;
    ensure!(programs(&cluster, "db")? == before, "the task ended with its daemon");
    cluster.node(0).restart()?;
    cluster.node(0).serving().await?;
    cluster.converged(0, "db", SOON).await?;

    fs::write(&state, "stopping\n")?;
    cluster.node(0).stop().await?;
    ensure!(programs(&cluster, "db")?.is_empty(), "the task survived the shutdown");
    ensure!(fs::read_to_string(&saved)? == "saved\n", "the program was not stopped gracefully");

    cluster.node(0).restart()?;
    cluster.node(0).serving().await?;
    wait_until("the task runs again", SOON, async || {
        (programs(&cluster, "db").ok()?.len() == 1).then_some(())
    })
    .await?;
    cluster.converged(0, "db", SOON).await?;
    let tasks: Vec<TaskEntry> = cluster.client(0).get("/v1/tasks").await?;
    ensure!(tasks.len() == 1, "a reboot was recorded as a crash: {tasks:?}");
    Ok(())
}
