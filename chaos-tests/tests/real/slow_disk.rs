//! Managers whose disks need half a second for each sync.

use std::fs;
use std::process::Stdio;

use anyhow::{Context as _, Result};
use swarm_chaos::real::{Cluster, wait_until};
use tokio::process::Command;

use crate::support::LONG;

#[test(needs(ROOT, STRACE))]
async fn managers_with_slow_disks_replace_their_leader() -> Result<()> {
    let mut cluster = Cluster::start(3, 0).await?;
    let leader = cluster.leader().await?;
    let mut tracers = Vec::new();
    for number in (0..3).filter(|number| *number != leader) {
        let pid = cluster.node(number).pid().context("no daemon runs")?.to_string();
        let mut strace = Command::new("strace");
        strace.args(["-f", "-e", "trace=fsync,fdatasync", "-p", &pid]);
        strace.args(["-e", "inject=fsync,fdatasync:delay_enter=500000"]);
        tracers.push(strace.stderr(Stdio::null()).kill_on_drop(true).spawn()?);
        let attached = wait_until("strace is attached", LONG, async || {
            let status = fs::read_to_string(format!("/proc/{pid}/status")).ok()?;
            (!status.contains("TracerPid:\t0\n")).then_some(())
        });
        attached.await?;
    }
    cluster.node(leader).kill()?;
    cluster.leader().await?;
    drop(tracers);
    Ok(())
}
