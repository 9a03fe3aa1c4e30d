//! Runs the commands of the documentation pages that need several machines.

use std::fs;
use std::path::Path;
use std::process::Stdio;

use anyhow::{Context as _, Result, ensure};
use tokio::process::Command;
use tokio::time::timeout;

use crate::support::LONG;

/// A page of the documentation.
pub(crate) fn page(path: &str) -> Result<String> {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("..").join(path);
    fs::read_to_string(&path).with_context(|| path.display().to_string())
}

/// The commands below a heading, without their comments.
pub(crate) fn commands(page: &str, heading: &str) -> Result<Vec<String>> {
    let section = page.split(&format!("\n## {heading}\n")).nth(1);
    let section = section.with_context(|| format!("no section {heading}"))?;
    let section = section.split("\n## ").next().unwrap_or_default();
    let blocks = section.split("```").skip(1).step_by(2);
    let lines = blocks.flat_map(str::lines).filter_map(|line| line.split('#').next());
    let commands: Vec<_> =
        lines.map(|line| line.trim().to_owned()).filter(|line| !line.is_empty()).collect();
    ensure!(!commands.is_empty(), "no commands below {heading}");
    Ok(commands)
}

/// Runs a shell command for the node in `dir` and returns its output.
pub(crate) async fn run(dir: &Path, line: &str) -> Result<String> {
    let swarm = swarm_chaos::real::swarm()?;
    let folder = swarm.parent().context("the program is not in a folder")?;
    let path = std::env::var("PATH").unwrap_or_default();
    let run = Command::new("/bin/bash")
        .args(["-euo", "pipefail", "-c", line])
        .env("PATH", format!("{}:{path}", folder.display()))
        .env("SWARM_DATA_DIR", dir)
        .env("SWARM_SYSTEMD", "0")
        .stdin(Stdio::null())
        .kill_on_drop(true)
        .output();
    let output = timeout(LONG, run).await.with_context(|| line.to_owned())??;
    let said = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    ensure!(output.status.success(), "{line}: {said}");
    Ok(said)
}
