//! Runs the terminal sessions that the guides show: the code blocks whose commands begin with `$ `.
//!
//! If a guide shows the output of a command, the real output has to match it, except for ids, times and versions. A
//! block that begins with a comment like `# compose.yaml` is that file. The test supplies a node without a way out,
//! and stand-ins for the images.

use std::fs;
use std::path::Path;
use std::process::Stdio;

use anyhow::{Context as _, Result, ensure};
use swarm_chaos::real::{processes, swarm, wait_until};
use tempfile::TempDir;
use tokio::io::AsyncReadExt as _;
use tokio::process::{Child, Command};
use tokio::time::timeout;

use crate::support::LONG;

/// Starts the cluster that the guides assume.
const SET_UP: &str = r#"set -e
/bin/busybox hostname pi1
/bin/busybox ip link set lo up
swarm init --advertise-addr 127.0.0.1:2377
source "$REPOSITORY/.ci/examples.sh"
stand_in nginx:1.27 busybox:1.36 postgres:17
stand_in nginx:1.28"#;

/// Commands that only read, and whose output may lag behind a change.
const REPEATABLE: [&str; 4] =
    ["swarm service logs ", "swarm service ps ", "swarm volume ls", "swarm exec "];

#[test(needs(CONTAINERS, NETWORKS))]
async fn the_guides_on_services_show_what_happens() -> Result<()> {
    check(&[
        "../docs/run/services.md",
        "../docs/run/health.md",
        "../docs/run/scaling.md",
        "../docs/run/placement.md",
        "../docs/run/plan.md",
        "../docs/run/jobs.md",
        "../docs/run/hooks.md",
        "../docs/run/tasks.md",
    ])
    .await
}

#[test(needs(CONTAINERS, NETWORKS))]
async fn the_guides_on_deployments_show_what_happens() -> Result<()> {
    check(&[
        "../docs/run/updates.md",
        "../docs/run/apply.md",
        "../docs/run/build.md",
        "../docs/run/secrets.md",
        "../docs/run/volumes.md",
        "../docs/run/compose.md",
    ])
    .await
}

/// Follows the guides one after the other, on one node.
async fn check(guides: &[&str]) -> Result<()> {
    let mut terminal = Terminal::open().await?;
    terminal.expect(SET_UP, "").await?;
    for guide in guides {
        let page = fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join(guide))?;
        terminal.follow(&page).await.with_context(|| (*guide).to_owned())?;
        terminal.expect("swarm service ls --quiet | xargs -r swarm service rm", "").await?;
    }
    terminal.expect("swarm leave --force", "").await
}

/// A shell on a machine with its own network and host name.
struct Terminal {
    /// The process that keeps the namespaces alive.
    machine: Child,
    /// Holds the node's `data`, and the working directory `project`.
    scratch: TempDir,
    /// The exit code of the last command.
    exit_code: i32,
}

impl Terminal {
    async fn open() -> Result<Self> {
        let scratch = tempfile::Builder::new().prefix("swarm-").tempdir()?;
        fs::create_dir(scratch.path().join("project"))?;
        let mut machine = Command::new("unshare")
            .args(["--net", "--uts", "sh", "-c", "echo; exec cat"])
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .kill_on_drop(true)
            .spawn()?;
        let output = machine.stdout.as_mut().context("no pipe")?;
        output.read_u8().await.context("the namespaces were not created")?;
        Ok(Self { machine, scratch, exit_code: 0 })
    }

    /// Writes the files of a page and runs its sessions, from top to bottom.
    async fn follow(&mut self, page: &str) -> Result<()> {
        ensure!(page.contains("```\n$ "), "the page has no session");
        for block in page.split("```").skip(1).step_by(2) {
            let (_language, text) = block.split_once('\n').context("an empty block")?;
            if let Some(file) = text.strip_prefix("# ") {
                let (name, content) = file.split_once('\n').context("an empty file")?;
                fs::write(self.scratch.path().join("project").join(name), content)?;
            } else if let Some(session) = text.strip_prefix("$ ") {
                for step in session.split("\n$ ") {
                    let (command, shown) = step.split_once('\n').unwrap_or((step, ""));
                    self.expect(command, shown).await?;
                }
            }
        }
        Ok(())
    }

    /// Runs a command, which has to succeed unless `shown` has an error. An empty `shown` matches any output.
    async fn expect(&mut self, command: &str, shown: &str) -> Result<()> {
        let matches = |said: &str| shown.is_empty() || gist(said) == gist(shown);
        let mut said = self.run(command).await?;
        if !matches(&said) && REPEATABLE.iter().any(|start| command.starts_with(start)) {
            let look = async || self.run(command).await.ok().filter(|said| matches(said));
            said = wait_until(command, LONG, look).await.unwrap_or(said);
        }
        ensure!(matches(&said), "`{command}` prints\n{said}but the page shows\n{shown}");

        let fails = shown.lines().any(|line| line.starts_with("error: "));
        let code = self.exit_code;
        ensure!((code != 0) == fails, "`{command}` exits with {code}: {said}");
        Ok(())
    }

    /// Returns both output streams of a command, in their order.
    async fn run(&mut self, command: &str) -> Result<String> {
        let program = swarm()?;
        let folder = program.parent().context("the program is not in a folder")?;
        let path = std::env::var("PATH").unwrap_or_default();
        let machine = self.machine.id().context("the machine has ended")?.to_string();
        let run = Command::new("nsenter")
            .args(["--net", "--uts", "--target", &machine, "/bin/bash", "-o", "pipefail", "-c"])
            .arg(format!("exec 2>&1; (exit {}); {command}", self.exit_code))
            .current_dir(self.scratch.path().join("project"))
            .env("PATH", format!("{}:{path}", folder.display()))
            .env("REPOSITORY", Path::new(env!("CARGO_MANIFEST_DIR")).join(".."))
            .env("SWARM_DATA_DIR", self.scratch.path().join("data"))
            .env("SWARM_SYSTEMD", "0")
            .stdin(Stdio::null())
            .kill_on_drop(true)
            .output();
        let output = timeout(LONG, run).await.with_context(|| command.to_owned())??;
        self.exit_code = output.status.code().context("a signal ended the shell")?;
        Ok(String::from_utf8_lossy(&output.stdout).into_owned())
    }
}

impl Drop for Terminal {
    fn drop(&mut self) {
        // Only a failed test leaves processes behind, and its own error matters more.
        let _ = processes::kill_all(self.scratch.path());
    }
}

/// An output without the parts that differ between runs.
fn gist(output: &str) -> Vec<String> {
    output.lines().filter(|line| !is_progress(line)).map(gist_of_line).collect()
}

/// Whether a line is a progress message of a waiting command. Such lines are not printed in every run.
fn is_progress(line: &str) -> bool {
    let subject = line.split_once(": ").and_then(|(subject, _)| subject.split('.').next());
    matches!(subject, Some("web" | "shop_web"))
}

fn gist_of_line(line: &str) -> String {
    let mut words: Vec<&str> = Vec::new();
    for word in line.split_whitespace() {
        let is_id = word.len() >= 12 && word.chars().all(|c| c.is_ascii_alphanumeric());
        let is_version = matches!(words.last(), Some(&("version" | "revision" | "--if-revision")));
        match word {
            "ago" => {
                let is_state = |word: &&str| ["Running", "Failed", "Shutdown"].contains(word);
                let state = words.iter().rposition(is_state);
                words.truncate(state.map_or(words.len(), |at| at + 1));
                words.push("ago");
            }
            _ if is_id => words.push("ID"),
            _ if is_version => words.push("N"),
            _ => words.push(word),
        }
    }
    words.join(" ")
}
