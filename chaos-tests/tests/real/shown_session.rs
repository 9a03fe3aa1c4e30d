//! Runs the terminal session that is shown in `docs/run/updates.md`. The output has to match the page, except for
//! names, times and numbers.

use std::fs;
use std::path::Path;
use std::process::Stdio;

use anyhow::{Context as _, Result, ensure};
use swarm_chaos::real::{Cluster, Swarm, swarm};
use tokio::process::Command;
use tokio::time::timeout;

use crate::support::LONG;

/// The host name on the page.
const NODE: &str = "pi1";

#[tokio::test(flavor = "multi_thread")]
async fn the_session_with_a_bad_update_matches_the_page() -> Result<()> {
    let page = Path::new(env!("CARGO_MANIFEST_DIR")).join("../docs/run/updates.md");
    let page = fs::read_to_string(page)?;
    let (_, after) = page.split_once("\n```\n$ ").context("no session")?;
    let shown = format!("$ {}", after.split("```").next().unwrap_or_default());

    let cluster = Cluster::start(1, 0).await?;
    let home = &cluster.nodes()[0].dir;
    let before = "service create --name web --replicas 3 --runtime process -- /bin/sleep 20000";
    Swarm::at(home, &before.split(' ').collect::<Vec<_>>()).run().await?.ok()?;

    // The shell prints each line before it runs it.
    let lines = shown.lines().map(|line| line.strip_prefix("$ ").map(|typed| format!("{typed}\n")));
    let session = cluster.scratch().join("session");
    fs::write(&session, lines.flatten().collect::<String>())?;
    let program = swarm()?;
    let folder = program.parent().context("the program is not in a folder")?;
    let path = std::env::var("PATH").unwrap_or_default();
    let run = Command::new("/bin/bash")
        .args(["-c", "exec bash -v \"$0\" 2>&1"])
        .arg(&session)
        .env("PATH", format!("{}:{path}", folder.display()))
        .env("SWARM_DATA_DIR", home)
        .stdin(Stdio::null())
        .kill_on_drop(true)
        .output();
    let said = timeout(LONG, run).await.context("the session does not end")??;
    let said = String::from_utf8_lossy(&said.stdout).into_owned();

    let host = fs::read_to_string("/proc/sys/kernel/hostname")?;
    let gist = |text: &str| {
        let lines = text.lines().filter(|line| !is_progress(line));
        lines.map(|line| gist(line, host.trim())).collect::<Vec<_>>()
    };
    let shown = shown.replace("\n$ ", "\n");
    let shown = gist(shown.trim_start_matches("$ "));
    ensure!(gist(&said) == shown, "the output is {said}\nbut the page shows {shown:#?}");
    Ok(())
}

/// Whether a line is a progress message of a waiting command. Such lines are not printed in every run.
fn is_progress(line: &str) -> bool {
    line.split_once(": ").is_some_and(|(of, _)| of == "web" || of.starts_with("web."))
}

/// A line without the parts that differ between runs.
fn gist(line: &str, host: &str) -> String {
    let mut words: Vec<&str> = Vec::new();
    for word in line.split_whitespace() {
        let is_id = word.len() >= 12 && word.chars().all(|c| c.is_ascii_alphanumeric());
        match word {
            "ago" => {
                let state = words.iter().rposition(|word| ["Running", "Failed"].contains(word));
                words.truncate(state.map_or(words.len(), |at| at + 1));
                words.push("ago");
            }
            _ if is_id => words.push("ID"),
            _ if words.last() == Some(&"version") => words.push("N"),
            _ if word == host => words.push(NODE),
            _ => words.push(word),
        }
    }
    words.join(" ")
}
