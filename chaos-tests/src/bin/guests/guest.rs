//! One emulated machine: its power, its console, and commands over SSH.

use std::fs;
use std::path::PathBuf;
use std::process::{Command, Stdio};

use crate::command::{Output, Result, ensure};
use crate::emulator::{self, Emulator, Start};
use crate::lan::{self, GATEWAY};
use crate::trial::Trial;
use crate::wait::{self, BOOT_PATIENCE, PATIENCE};

/// The name under which the router offers the package under test.
pub(crate) const PACKAGE: &str = "swarm.deb";

const SSH: [&str; 8] = [
    "BatchMode=yes",
    "StrictHostKeyChecking=no",
    "UserKnownHostsFile=/dev/null",
    "LogLevel=ERROR",
    "ConnectTimeout=60",
    // An emulator needs seconds for a login, so all commands of a user share one connection for each boot.
    "ControlMaster=auto",
    "ControlPersist=yes",
    "KexAlgorithms=curve25519-sha256",
];

/// A guest with its own disk. Dropping it cuts its power.
pub(crate) struct Guest<'a> {
    pub(crate) number: u8,
    trial: &'a Trial<'a>,
    boots: u32,
    emulator: Option<Emulator>,
}

impl<'a> Guest<'a> {
    /// A new machine that is plugged in, but still off.
    pub(crate) fn new(trial: &'a Trial<'a>, number: u8) -> Result<Self> {
        emulator::create_disk(&trial.disks, trial.image, number)?;
        trial.lan.plug(number)?;
        Ok(Self { number, trial, boots: 0, emulator: None })
    }

    /// A new machine that has booted. Each number boots once for an image, and later resumes from a snapshot.
    pub(crate) fn booted(trial: &'a Trial<'a>, number: u8) -> Result<Self> {
        let mut guest = Self::new(trial, number)?;
        let snapshot = emulator::snapshot_file(trial.image, number)?;
        if !snapshot.exists() {
            guest.boot("")?;
            guest.disconnect();
            guest.emulator.take().ok_or("the guest is off")?.save(&snapshot)?;
        }
        guest.start(Start::Resume(&snapshot))?;
        guest.await_boot()?;
        guest.run(&format!("date --set @{}", trial.lan.run("date +%s")?.text))?;
        Ok(guest)
    }

    /// A new machine that has booted, and has the package installed.
    pub(crate) fn installed(trial: &'a Trial<'a>, number: u8) -> Result<Self> {
        let guest = Self::booted(trial, number)?;
        guest.install()?;
        Ok(guest)
    }

    pub(crate) fn install(&self) -> Result {
        self.run(&format!("curl -fsSO http://{GATEWAY}/{PACKAGE}; dpkg -i {PACKAGE}")).map(drop)
    }

    pub(crate) fn address(&self) -> String {
        lan::address(self.number)
    }

    /// Starts a boot with additional options for the kernel, and does not wait.
    pub(crate) fn power_on(&mut self, options: &str) -> Result {
        self.start(Start::Boot(options))
    }

    fn start(&mut self, start: Start<'_>) -> Result {
        ensure!(self.emulator.is_none(), "guest{} is already on", self.number);
        self.boots += 1;
        self.trial.note(&format!("guest{}: {start:?}", self.number));
        let (Trial { disks, image, .. }, console) = (self.trial, self.console_file());
        self.emulator = Some(Emulator::start(disks, image, self.number, start, &console)?);
        Ok(())
    }

    /// Waits until systemd has started all units.
    pub(crate) fn await_boot(&self) -> Result {
        wait::within(BOOT_PATIENCE, || {
            let state = self.attempt("systemctl is-system-running")?;
            ensure!(["running", "degraded"].contains(&&*state.text), "no boot: {state}");
            Ok(())
        })
    }

    pub(crate) fn boot(&mut self, options: &str) -> Result {
        self.power_on(options)?;
        self.await_boot()
    }

    /// Shuts the guest down, and returns what its console showed meanwhile.
    pub(crate) fn shut_down(&mut self) -> Result<Output> {
        let before = self.begin_shutdown()?;
        self.await_shutdown(before)
    }

    /// Returns the length of the console's output before the shutdown.
    pub(crate) fn begin_shutdown(&self) -> Result<usize> {
        let before = self.console()?.text.len();
        // The connection may end before the command does.
        self.attempt("systemctl poweroff").map(|_| before)
    }

    /// Waits until the guest is off, and returns its console's output after the first `before` bytes.
    pub(crate) fn await_shutdown(&mut self, before: usize) -> Result<Output> {
        self.emulator.as_mut().ok_or("the guest is off")?.await_end()?;
        self.cut_power();
        let mut console = self.console()?;
        console.text = console.text.get(before..).unwrap_or(&console.text).to_owned();
        Ok(console)
    }

    pub(crate) fn reboot(&mut self) -> Result {
        self.shut_down()?;
        self.boot("")
    }

    /// The guest loses its caches. Unlike a real disk, its disk keeps all writes that it has received.
    pub(crate) fn cut_power(&mut self) {
        self.trial.note(&format!("guest{}: power off", self.number));
        self.emulator = None;
        self.disconnect();
    }

    fn disconnect(&self) {
        for user in ["root", "user"] {
            // There is no connection if the user has run no command.
            let _closed = self.ssh(user, &["-O", "exit"]).output();
        }
    }

    fn console_file(&self) -> PathBuf {
        self.trial.logs.join(format!("guest{}-boot{}.log", self.number, self.boots))
    }

    /// The console's output since the power came on.
    pub(crate) fn console(&self) -> Result<Output> {
        let text = String::from_utf8_lossy(&fs::read(self.console_file())?).into_owned();
        Ok(Output { command: format!("console of guest{}", self.number), status: Some(0), text })
    }

    fn ssh(&self, user: &str, options: &[&str]) -> Command {
        let mut command = Command::new("timeout");
        command.arg(PATIENCE.as_secs().to_string()).args(["ssh", "-F", "none", "-i"]);
        command.arg(self.trial.image.join("key")).args(SSH.map(|option| format!("-o{option}")));
        command.arg(format!("-oControlPath={user}{}-{}", self.number, self.boots)).args(options);
        command.arg(format!("{user}@{}", self.address()));
        command.current_dir(&self.trial.disks).stdin(Stdio::null());
        command
    }

    fn attempt_as(&self, user: &str, script: &str) -> Result<Output> {
        let output = Output::of(self.ssh(user, &[]).arg(format!("set -e; {script}")))?;
        let command = format!("{user}@guest{}: {script}", self.number);
        let output = Output { command, ..output };
        self.trial.note(&output.to_string());
        Ok(output)
    }

    /// Runs a script as root. It may fail.
    pub(crate) fn attempt(&self, script: &str) -> Result<Output> {
        self.attempt_as("root", script)
    }

    /// Runs a script as root. It has to succeed.
    pub(crate) fn run(&self, script: &str) -> Result<Output> {
        self.attempt(script)?.succeeded()
    }

    /// Runs a script as an ordinary user who may use `sudo`. It may fail.
    pub(crate) fn attempt_as_user(&self, script: &str) -> Result<Output> {
        self.attempt_as("user", script)
    }

    /// Repeats a script as root until it succeeds, and its output has `part`.
    pub(crate) fn await_output(&self, script: &str, part: &str) -> Result<Output> {
        wait::until(|| self.run(script)?.has(part))
    }
}

impl Drop for Guest<'_> {
    fn drop(&mut self) {
        if self.emulator.is_some() {
            // The output goes to the transcript. A guest that does not answer has only its console.
            let _noted = self.attempt("tail -n 200 /var/lib/swarm/daemon.log");
            self.cut_power();
        }
    }
}
