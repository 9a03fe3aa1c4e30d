//! `swarm upgrade`: a node gets a new program, and reverts to the old program if the new program does not work.

use std::fs;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::sync::Arc;

use anyhow::{Context as _, Result, ensure};
use serde_json::{Value, json};
use swarm_chaos::real::{Block, Client, Output, processes, swarm, wait_until};
use swarm_native::types::Info;
use swarm_net::task::TaskGroup;
use tokio::process::Command;
use tokio::time::timeout;

use crate::support::{LONG, SOON, fails};

/// A program that prints a version, but cannot run as a daemon.
pub(crate) const BROKEN: &str =
    "#!/bin/sh\n[ \"$1\" = --version ] && echo swarm 9.9.9 && exit\nexit 1\n";
/// A program that prints a version, but never responds when it runs as a daemon.
const HANGING: &str =
    "#!/bin/sh\n[ \"$1\" = --version ] && echo swarm 9.9.9 && exit\nwhile :; do sleep 0.1; done\n";

/// A machine with its own copy of the program. The machine's node runs in the background.
pub(crate) struct Machine {
    home: tempfile::TempDir,
    pub(crate) program: PathBuf,
    pub(crate) data_dir: PathBuf,
    addresses: Arc<Block>,
    number: usize,
}

impl Drop for Machine {
    fn drop(&mut self) {
        processes::kill_all(&self.data_dir).ok();
    }
}

impl Machine {
    /// A machine with a copy of `original`, and no node yet. `number` selects its address from `addresses`.
    pub(crate) fn new(original: &Path, addresses: Arc<Block>, number: usize) -> Result<Self> {
        let home = tempfile::Builder::new().prefix("swarm-").tempdir()?;
        let (program, data_dir) = (home.path().join("swarm"), home.path().join("node"));
        swarm_testing::write_program(&program, fs::read(original)?)?;
        Ok(Self { home, program, data_dir, addresses, number })
    }

    pub(crate) fn addr(&self) -> Result<String> {
        Ok(self.addresses.node(self.number)?.to_string())
    }

    pub(crate) async fn start() -> Result<Self> {
        let machine = Self::new(&swarm()?, Arc::new(Block::take()), 0)?;
        let addr = machine.addr()?;
        let init = ["init", "--listen-addr", &addr, "--advertise-addr", &addr];
        machine.run(&machine.program, &init).await?.ok()?;
        Ok(machine)
    }

    fn command(&self, program: &Path, arguments: &[&str]) -> Command {
        let mut command = Command::new(program);
        command.arg("--data-dir").arg(&self.data_dir).args(arguments);
        command.env("SWARM_SYSTEMD", "0").env("NO_COLOR", "1").stdin(Stdio::null());
        command
    }

    pub(crate) async fn run(&self, program: &Path, arguments: &[&str]) -> Result<Output> {
        // The time limit is long, because a command may upgrade all nodes of a cluster one by one.
        let output = timeout(3 * LONG, self.command(program, arguments).output()).await;
        let output = output.with_context(|| format!("{arguments:?} timed out"))??;
        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
        let (stdout, stderr) = (text(&output.stdout), text(&output.stderr));
        Ok(Output { code: output.status.code().unwrap_or(-1), stdout, stderr })
    }

    /// Creates a new program, and returns its path. The program is `script` if one is given, and otherwise a copy
    /// of the `swarm` binary.
    fn download(&self, script: Option<&str>) -> Result<String> {
        let path = self.home.path().join("download");
        let content = match script {
            Some(script) => script.into(),
            None => fs::read(swarm()?)?,
        };
        swarm_testing::write_program(&path, content)?;
        Ok(path.to_string_lossy().into_owned())
    }

    pub(crate) async fn info(&self) -> Result<Info> {
        let mut client = Client::new(&self.data_dir.join("swarm.sock"), TaskGroup::new());
        wait_until("the node serves", SOON, async || client.get("/v1/info").await.ok()).await
    }

    /// The next step of the upgrade.
    fn step(&self) -> Option<Value> {
        let record = fs::read(self.data_dir.join("upgrade.json")).ok()?;
        Some(serde_json::from_slice::<Value>(&record).ok()?["step"].clone())
    }

    /// The process id of the only task.
    pub(crate) async fn task(&self) -> Result<i32> {
        wait_until("the task runs", SOON, async || {
            let all = processes::of_node(&self.data_dir).ok()?;
            all.iter().find(|it| it.command == "/bin/sleep 20000").map(|it| it.pid)
        })
        .await
    }
}

pub(crate) fn is_same_file(one: impl AsRef<Path>, other: &Path) -> Result<bool> {
    Ok(fs::read(one)? == fs::read(other)?)
}

#[test]
async fn a_node_gets_a_new_program_and_keeps_its_tasks() -> Result<()> {
    let machine = Machine::start().await?;
    let create = "service create --name web --runtime process -- /bin/sleep 20000";
    machine.run(&machine.program, &create.split(' ').collect::<Vec<_>>()).await?.ok()?;
    let (before, task) = (machine.info().await?, machine.task().await?);

    let download = machine.download(None)?;
    let said = machine.run(&machine.program, &["upgrade", &download]).await?.ok()?;
    ensure!(said.starts_with("This node runs version "), "{said}");
    let after = machine.info().await?;
    ensure!(after.daemon_pid != before.daemon_pid, "the daemon is the old one");
    let runs = fs::read_link(format!("/proc/{}/exe", after.daemon_pid))?;
    ensure!(runs == machine.program, "the daemon runs {}", runs.display());
    ensure!(machine.task().await? == task, "the task was replaced");
    ensure!(machine.home.path().join("swarm.old").exists(), "the old program is gone");

    let create = "service create --name next --runtime process -- /bin/sleep 30000";
    machine.run(&machine.program, &create.split(' ').collect::<Vec<_>>()).await?.ok()?;
    let all = processes::of_node(&machine.data_dir)?;
    let program = all.iter().find(|it| it.command == "/bin/sleep 30000").context("no new task")?;
    // Compare inodes, not paths. The supervisor runs from a mount of the program file, so its path does not
    // identify the file.
    let supervisor = fs::metadata(format!("/proc/{}/exe", program.parent))?;
    ensure!(
        supervisor.ino() == fs::metadata(&machine.program)?.ino(),
        "the supervisor is the old program"
    );

    // Simulate a power failure while the node rejoins its cluster after an upgrade. The next start of the daemon
    // completes the upgrade.
    processes::kill_all(&machine.data_dir)?;
    let record = json!({
        "program": machine.program, "helper": machine.home.path().join("swarm.old"),
        "from": "0", "to": after.version, "within_ms": 60_000, "step": "Rejoin"
    });
    fs::write(machine.data_dir.join("upgrade.json"), record.to_string())?;
    let mut daemon = machine.command(&machine.program, &["daemon"]).kill_on_drop(true).spawn()?;
    let done = async || (machine.step()? == "Done").then_some(());
    wait_until("the upgrade is complete", SOON, done).await?;
    daemon.kill().await?;
    Ok(())
}

#[test]
async fn start_changes_the_settings_of_a_node_and_keeps_its_tasks() -> Result<()> {
    let machine = Machine::start().await?;
    let run = async |line: &str| {
        machine.run(&machine.program, &line.split(' ').collect::<Vec<_>>()).await?.ok()
    };
    run("service create --name web --runtime process -- /bin/sleep 20000").await?;
    let task = machine.task().await?;
    run("start --name first").await?;
    let info = machine.info().await?;
    ensure!(info.hostname == "first" && machine.task().await? == task, "{info:?}");
    run("start --name first").await?;
    ensure!(machine.info().await?.daemon_pid == info.daemon_pid, "a needless restart");

    processes::kill_all(&machine.data_dir)?;
    run("start --name second").await?;
    assert_eq!(machine.info().await?.hostname, "second");
    Ok(())
}

#[test]
async fn a_new_program_that_does_not_work_is_replaced_by_the_old_one() -> Result<()> {
    let machine = Machine::start().await?;
    let refused = machine.run(&swarm()?, &["upgrade", "/bin/true"]).await?;
    fails(&refused, 2, "is not a swarm program for this machine")?;

    // The new program cannot start. The test runs `swarm upgrade` from a binary other than the node's own. Users
    // do the same if the node's version has no `upgrade` command.
    let download = machine.download(Some(BROKEN))?;
    let old = machine.home.path().join("swarm.old");
    fs::write(&old, "earlier")?;
    let failed = machine.run(&swarm()?, &["upgrade", &download]).await?;
    fails(&failed, 1, "version 9.9.9 does not work on this node: its daemon does not run")?;
    ensure!(is_same_file(&machine.program, &swarm()?)?, "the old program is not back");
    machine.info().await?;
    wait_until("the files are those from before the upgrade", SOON, async || {
        let has_helper = machine.home.path().join("swarm.helper").exists();
        (!has_helper && fs::read(&old).ok()? == b"earlier").then_some(())
    })
    .await?;

    // The new program starts, but never joins.
    let download = machine.download(Some(HANGING))?;
    let failed = machine.run(&machine.program, &["upgrade", "--timeout", "1s", &download]).await?;
    fails(&failed, 1, "the node did not rejoin its cluster within 1s")?;
    machine.info().await?;

    // The power fails during an upgrade. The test then runs `upgrade --finish`, as systemd would after the boot.
    let mut upgrade = machine.command(&machine.program, &["upgrade", &download]).spawn()?;
    wait_until("the new program runs on trial", SOON, async || {
        (machine.step()? == "Rejoin").then_some(())
    })
    .await?;
    upgrade.kill().await?;
    processes::kill_all(&machine.data_dir)?;
    ensure!(is_same_file(&machine.program, Path::new(&download))?, "the new program is not there");
    let mut record: Value =
        serde_json::from_slice(&fs::read(machine.data_dir.join("upgrade.json"))?)?;
    record["within_ms"] = 100.into();
    fs::write(machine.data_dir.join("upgrade.json"), record.to_string())?;
    let failed = machine.run(&old, &["upgrade", "--finish"]).await?;
    fails(&failed, 1, "runs again")?;
    ensure!(is_same_file(&machine.program, &swarm()?)?, "the old program is not back");
    machine.info().await?;
    Ok(())
}
