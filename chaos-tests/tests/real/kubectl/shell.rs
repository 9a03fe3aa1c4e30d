//! Runs command lines in a node's network namespace, and checks their output.
//!
//! A pattern is an extended regular expression that one line of the output has to match.

use std::fs::{self, File};
use std::io::{Seek as _, Write as _};
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use swarm_chaos::real::{Stopwatch, swarm, wait_until};
use swarm_testing::needs::KUBERNETES_TOOLS;
use tokio::process::{Child, Command};
use tokio::runtime::{Builder, Runtime};
use tokio::time::timeout;

use crate::support::LONG;

/// Minimum time between two attempts of a command. Each start of kubectl takes about 0.1 s of CPU time.
const RETRY_AFTER: Duration = Duration::from_millis(500);

/// Requires a line of `text` to match the pattern.
pub(super) fn matches(text: &str, pattern: &str) -> Result<()> {
    let mut input = tempfile::tempfile()?;
    writeln!(input, "{}", text.trim_end_matches('\n'))?;
    input.rewind()?;
    let mut grep = std::process::Command::new("grep");
    let status = grep.args(["-qE", "--", pattern]).stdin(input).status()?;
    ensure!(status.success(), "no line matches `{pattern}`:\n{text}");
    Ok(())
}

/// Waits until a check passes. The error contains the last failure.
pub(super) async fn passes(what: &str, mut check: impl AsyncFnMut() -> Result<()>) -> Result<()> {
    let mut last = String::new();
    wait_until(what, LONG, async || check().await.map_err(|it| last = format!("{it:#}")).ok())
        .await
        .context(last)
}

/// A shell with its own home directory. It inherits only `PATH`, so that clients find no other cluster.
pub(super) struct Shell {
    home: PathBuf,
    /// The option of `nsenter` that selects the network namespace.
    network: String,
    runtime: Runtime,
}

impl Shell {
    pub(super) fn new(home: &Path, network: &str) -> Result<Self> {
        fs::create_dir(home.join(".kube"))?;
        fs::create_dir(home.join("bin"))?;
        symlink(swarm()?, home.join("bin/swarm"))?;
        let runtime = Builder::new_current_thread().enable_all().build()?;
        Ok(Self { home: home.to_owned(), network: format!("--net=/run/netns/{network}"), runtime })
    }

    /// The words that run a program in the network namespace.
    pub(super) fn wrapper(&self) -> Vec<String> {
        vec!["nsenter".to_owned(), self.network.clone()]
    }

    pub(super) fn block_on<T>(&self, work: impl Future<Output = T>) -> T {
        self.runtime.block_on(work)
    }

    pub(super) fn path(&self, name: &str) -> PathBuf {
        self.home.join(name)
    }

    pub(super) fn write(&self, name: &str, content: impl AsRef<[u8]>) -> Result<()> {
        Ok(fs::write(self.path(name), content)?)
    }

    fn command(&self, line: &str) -> Command {
        let mut path = std::env::var("PATH").unwrap_or_default();
        // With a bare name and another PATH, each start would copy this process.
        let mut command = Command::new("/usr/bin/nsenter");
        command.args([&self.network, "bash", "-euo", "pipefail", "-c", line]);
        command.current_dir(&self.home).stdin(Stdio::null()).kill_on_drop(true).env_clear();
        if KUBERNETES_TOOLS.is_met() {
            let tools = KUBERNETES_TOOLS.path().display().to_string();
            path = format!("{tools}/bin:{path}");
            command.env("SWARM_KUBERNETES", tools);
        }
        command.env("PATH", format!("{}:{path}", self.path("bin").display()));
        command.env("HOME", &self.home).env("SWARM_DATA_DIR", self.path("n0"));
        command.env("SCRIPTS", Path::new(env!("CARGO_MANIFEST_DIR")).join("../.ci"));
        // Without garbage collection, kubectl and helm need less CPU time.
        command.envs([("SWARM_SYSTEMD", "0"), ("GOGC", "off"), ("GOMEMLIMIT", "256MiB")]);
        command
    }

    async fn output(&self, line: &str, succeeds: bool) -> Result<String> {
        let output =
            timeout(LONG, self.command(line).output()).await.context(line.to_owned())??;
        let said = String::from_utf8_lossy(&[output.stderr, output.stdout].concat()).into_owned();
        ensure!(output.status.success() == succeeds, "{line}: {}: {said}", output.status);
        Ok(said.trim_end_matches('\n').to_owned())
    }

    /// Runs a command that must succeed. Returns stderr and stdout, without the final newline.
    pub(super) fn run(&self, line: &str) -> Result<String> {
        self.block_on(self.output(line, true))
    }

    /// Requires a command to succeed at the first attempt, with the pattern in its output.
    pub(super) fn says(&self, line: &str, pattern: &str) -> Result<()> {
        self.says_all(line, &[pattern])
    }

    /// The same as [`Self::says`], with several patterns.
    pub(super) fn says_all(&self, line: &str, patterns: &[&str]) -> Result<()> {
        let said = self.run(line)?;
        patterns.iter().try_for_each(|it| matches(&said, it)).context(line.to_owned())
    }

    /// Requires a command to fail, with the pattern in its output.
    pub(super) fn refuses(&self, line: &str, pattern: &str) -> Result<()> {
        matches(&self.block_on(self.output(line, false))?, pattern).context(line.to_owned())
    }

    /// Repeats a command until it succeeds with the pattern. For long waits, the module `api` is cheaper.
    pub(super) fn soon_says(&self, line: &str, pattern: &str) -> Result<()> {
        let mut last = String::new();
        let mut attempt: Option<Stopwatch> = None;
        self.block_on(wait_until(line, LONG, async || {
            if attempt.is_some_and(|it| it.elapsed() < RETRY_AFTER) {
                return None;
            }
            attempt = Some(Stopwatch::start());
            let checked = self.output(line, true).await.and_then(|said| matches(&said, pattern));
            checked.map_err(|error| last = format!("{error:#}")).ok()
        }))
        .context(last)
    }

    /// Starts a program that writes its output to `file`. Dropping the result kills the program.
    pub(super) fn spawn(&self, line: &str, file: &str) -> Result<Child> {
        let _runtime = self.runtime.enter();
        let file = File::create(self.path(file))?;
        Ok(self.command(&format!("exec {line}")).stdout(file.try_clone()?).stderr(file).spawn()?)
    }

    /// Runs a program that has its own time limit. Returns whether it has succeeded, and its output.
    pub(super) fn attempt(&self, line: &str) -> Result<(bool, String)> {
        let status = self.block_on(self.spawn(line, "attempt.log")?.wait())?;
        let said = fs::read(self.path("attempt.log"))?;
        Ok((status.success(), String::from_utf8_lossy(&said).into_owned()))
    }

    /// Waits until a file has the pattern.
    pub(super) fn file_has(&self, file: &str, pattern: &str) -> Result<()> {
        let path = self.path(file);
        self.block_on(passes(file, async || matches(&fs::read_to_string(&path)?, pattern)))
    }
}
