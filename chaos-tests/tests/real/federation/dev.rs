//! `swarm dev --sites`, on a machine without a network.

use std::fs;
use std::process::Stdio;

use anyhow::{Context as _, Result, ensure};
use rustix::process::Signal;
use swarm_chaos::real::{processes, swarm};
use tokio::io::{AsyncBufReadExt as _, BufReader};
use tokio::process::{ChildStdout, Command};
use tokio::time::timeout;

use crate::pages::run;
use crate::support::LONG;

/// The commands that `swarm dev` suggests, without the alias.
async fn hints(stdout: ChildStdout) -> Result<String> {
    let (mut reader, mut text) = (BufReader::new(stdout), String::new());
    while !text.contains("Ctrl-C removes") {
        ensure!(reader.read_line(&mut text).await? > 0, "swarm dev has ended: {text}");
    }
    let hints =
        text.lines().skip_while(|it| !it.contains("export ")).take_while(|it| !it.is_empty());
    Ok(hints.collect::<Vec<_>>().join("\n"))
}

#[test(needs(SITE, NFT))]
async fn dev_runs_a_fleet_on_sites_and_leaves_nothing() -> Result<()> {
    let scratch = tempfile::tempdir()?;
    let mut dev = Command::new("unshare");
    dev.args(["--net", "sh", "-c", r#"ip link set lo up; exec "$0" dev --sites 3"#]).arg(swarm()?);
    let mut dev = dev.env("TMPDIR", scratch.path()).stdout(Stdio::piped()).spawn()?;
    let pid = i32::try_from(dev.id().context("no process")?)?;
    let tried = async {
        let hints = timeout(LONG, hints(dev.stdout.take().context("no output")?)).await??;
        // A network starts a data plane, which outlives its daemon.
        let hints =
            hints.replace("swarm site ls", "swarm site ls; swarm --site lyon-2 network create n");
        run(scratch.path(), &hints.replace("--soak 5s", "")).await
    };
    let (said, running) = (tried.await, processes::of_node(scratch.path()));
    processes::signal(pid, Signal::TERM)?;
    let (status, said) = (timeout(LONG, dev.wait()).await??, said?);
    for expected in ["hello from berlin-1 in de", "lyon-2", "Release 2 of pos: complete"] {
        ensure!(said.contains(expected), "no \"{expected}\" in {said}");
    }
    let left = processes::of_node(scratch.path())?;
    ensure!(running?.iter().any(|it| it.command.contains("data-plane")), "no data plane ran");
    ensure!(status.success() && left.is_empty(), "{status}: {left:?}");
    ensure!(fs::read_dir(scratch.path())?.next().is_none(), "files are left");
    Ok(())
}
