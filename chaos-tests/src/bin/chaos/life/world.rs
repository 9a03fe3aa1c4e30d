//! The running site. Time passes only in [`World::tick`], which writes a row and collects the ended commands.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::path::PathBuf;
use std::process::{Child, Stdio};
use std::time::Duration;

use anyhow::{Context as _, Result};
use swarm_chaos::real::site::Site;
use swarm_chaos::real::{Output, Stopwatch, swarm, wrong_clock};
use tempfile::TempDir;
use tokio::time::{sleep, timeout};

use super::bucket::Bucket;
use super::coverage::Features;
use super::database;
use super::feature::{Action, Property as P};
use super::ledger::{Ledger, Rows};
use super::machine::Machine;
use super::pager::Pager;
use super::plan::Plan;

/// The numbers of the site's machines.
pub(super) const BOXES: [usize; 3] = [0, 1, 2];
/// The number of the machine for drills.
pub(super) const LAPTOP: usize = 3;
pub(super) const HUB: usize = 4;
const TICK: Duration = Duration::from_millis(250);
const ANSWERS_WITHIN: Duration = Duration::from_secs(1);
/// Seconds after which the user presses Ctrl-C in a step.
const STEP_PATIENCE: &str = "60";
/// The same for other commands. A backup with a rate limit may have to wait for a scheduled one.
const COMMAND_PATIENCE: &str = "180";

/// The exit status of a command that was refused.
const REFUSED: i32 = 4;

/// A command that runs.
#[derive(Debug)]
struct Job {
    child: Child,
    /// The step that the command belongs to.
    action: Option<Action>,
    /// The rows of the service when the command began.
    rows: Rows,
    is_shown: bool,
}

#[derive(Debug)]
pub(super) struct World {
    pub(super) plan: Plan,
    pub(super) ledger: Ledger,
    pub(super) features: Features,
    pub(super) machines: Vec<Machine>,
    /// The faults that have not ended, with their machines.
    pub(super) faults: BTreeSet<(usize, Action)>,
    /// The machine on which the database was last seen.
    pub(super) holder: usize,
    /// The backups that the product has listed, by volume and name.
    pub(super) backups: BTreeSet<(&'static str, String)>,
    /// Whether the user has left the service broken, removed or scaled down.
    pub(super) needs_deploy: bool,
    /// Whether the site has only made copies since it was last whole.
    pub(super) is_calm: bool,
    /// The last row that was sent, and the last one that was acknowledged.
    pub(super) sent: u32,
    pub(super) acknowledged: u32,
    /// Runs since the first backup at the present target.
    pub(super) protected: Stopwatch,
    pub(super) bucket: Option<Bucket>,
    pub(super) pager: Pager,
    pub(super) transcript: Vec<String>,
    jobs: BTreeMap<usize, Job>,
    codes: BTreeMap<usize, i32>,
    clock: Stopwatch,
    _lan: Site,
    scratch: TempDir,
}

impl World {
    /// A network whose machines are off.
    pub(super) async fn new(plan: Plan) -> Result<Self> {
        let scratch = tempfile::Builder::new().prefix("life-").tempdir()?;
        let lan = Site::build(1)?;
        let machines = (0..=HUB).map(|it| Machine::new(it, scratch.path(), lan.network("switch")));
        std::os::unix::fs::symlink(swarm()?, scratch.path().join("swarm"))?;
        Ok(Self {
            ledger: Ledger::default(),
            features: plan.properties_in_use().collect(),
            machines: machines.collect::<Result<_>>()?,
            faults: BTreeSet::new(),
            holder: 0,
            backups: BTreeSet::new(),
            needs_deploy: false,
            is_calm: true,
            sent: 0,
            acknowledged: 0,
            protected: Stopwatch::start(),
            bucket: if plan.has(P::ToS3) { Some(Bucket::start(&lan).await?) } else { None },
            pager: Pager::start(&lan)?,
            transcript: Vec::new(),
            jobs: BTreeMap::new(),
            codes: BTreeMap::new(),
            clock: Stopwatch::start(),
            plan,
            _lan: lan,
            scratch,
        })
    }

    /// A file that all machines see. Commands call its directory `$S`.
    pub(super) fn shared(&self, name: &str) -> PathBuf {
        self.scratch.path().join(name)
    }

    pub(super) fn note(&mut self, text: &str) {
        self.transcript.push(format!(
            "{:>4} s, row {:<4} {text}",
            self.clock.elapsed().as_secs(),
            self.acknowledged
        ));
    }

    pub(super) fn role(&self, number: usize) -> &'static str {
        match number {
            1.. if self.plan.has(P::Workers) => "worker",
            2 if self.plan.has(P::Witness) => "witness",
            _ => "manager",
        }
    }

    pub(super) fn is_silent(&self, number: usize) -> bool {
        self.faults.iter().any(|(victim, fault)| *victim == number && fault.silences())
    }

    pub(super) fn is_restoring(&self) -> bool {
        self.jobs.values().any(|it| it.action.and_then(Action::consent).is_some())
    }

    /// The manager at which the user works.
    pub(super) fn desk(&self) -> Option<usize> {
        BOXES.into_iter().find(|it| self.role(*it) == "manager" && !self.is_silent(*it))
    }

    /// Starts a line of shell, and returns its id. `$N` selects the namespace of the service.
    fn spawn(
        &mut self,
        on: usize,
        line: &str,
        action: Option<Action>,
        is_shown: bool,
    ) -> Result<usize> {
        let (id, machine) = (self.jobs.len() + self.codes.len(), &self.machines[on]);
        let mut command = machine.enter()?;
        let patience = if action.is_some() { STEP_PATIENCE } else { COMMAND_PATIENCE };
        command.args(["timeout", "-k5", "-sINT", patience, "env"]);
        if self.plan.steps.iter().any(|it| it.action.shifts_clock()) {
            let variables = wrong_clock("/run/clock").context("libfaketime is missing")?;
            // Without the cache, each look at a clock reads the file.
            let variables = variables.iter().filter(|(name, _)| name != "FAKETIME_NO_CACHE");
            command.args(variables.map(|(name, value)| format!("{name}={value}")));
            command.arg("FAKETIME_CACHE_DURATION=1");
        }
        command.args(["sh", "-c", line]).env_clear().envs(Bucket::variables());
        command
            .env("PATH", format!("{}:{}", self.scratch.path().display(), std::env::var("PATH")?));
        command.env("S", self.scratch.path()).env("SWARM_DATA_DIR", &machine.data_dir);
        command.env("N", if self.plan.has(P::Tenant) { "-n shop" } else { "" });
        command.envs([("HOME", "/run"), ("NO_COLOR", "1"), ("SWARM_SYSTEMD", "0")]);
        command.stdin(Stdio::null()).stdout(File::create(self.shared(&format!("{id}.out")))?);
        let child = command.stderr(File::create(self.shared(&format!("{id}.err")))?).spawn()?;

        if is_shown {
            self.note(&format!("[{id}] {}$ {line}", machine.name));
        }
        self.jobs
            .insert(id, Job { child, action, rows: self.ledger.in_service().clone(), is_shown });
        Ok(id)
    }

    /// Starts the command of a step.
    pub(super) fn begin(&mut self, on: usize, line: &str, action: Action) -> Result<usize> {
        self.spawn(on, line, Some(action), true)
    }

    pub(super) async fn finish(&mut self, id: usize) -> Result<Output> {
        while self.jobs.contains_key(&id) {
            self.tick().await?;
        }
        Ok(self.output(id))
    }

    pub(super) async fn finish_all(&mut self) -> Result<()> {
        while !self.jobs.is_empty() {
            self.tick().await?;
        }
        Ok(())
    }

    pub(super) async fn run(&mut self, on: usize, line: &str) -> Result<Output> {
        let id = self.spawn(on, line, None, true)?;
        self.finish(id).await
    }

    /// Runs a command without which the life cannot go on.
    pub(super) async fn must(&mut self, on: usize, line: &str) -> Result<String> {
        self.run(on, line).await?.ok().context(line.to_owned())
    }

    /// Runs a command that changes nothing, and leaves it out of the transcript.
    pub(super) async fn ask(&mut self, on: usize, line: &str) -> Result<Output> {
        let id = self.spawn(on, line, None, false)?;
        self.finish(id).await
    }

    fn output(&self, id: usize) -> Output {
        let read =
            |end: &str| fs::read_to_string(self.shared(&format!("{id}.{end}"))).unwrap_or_default();
        Output { code: self.codes[&id], stdout: read("out"), stderr: read("err") }
    }

    pub(super) async fn pass(&mut self, time: Duration) -> Result<()> {
        let began = Stopwatch::start();
        while began.elapsed() < time {
            self.tick().await?;
        }
        Ok(())
    }

    /// Whether a new row is acknowledged in time.
    pub(super) async fn serves(&mut self, within: Duration) -> Result<bool> {
        let (began, sent) = (Stopwatch::start(), self.sent);
        while self.acknowledged <= sent && began.elapsed() < within {
            self.tick().await?;
        }
        Ok(self.acknowledged > sent)
    }

    async fn tick(&mut self) -> Result<()> {
        self.sent += 1;
        let machine = &self.machines[usize::try_from(self.sent)? % BOXES.len()];
        let insert = timeout(ANSWERS_WITHIN, database::insert(&self.plan, machine, self.sent));
        if let (Ok(Ok(answer)), ()) = tokio::join!(insert, sleep(TICK)) {
            self.acknowledged = answer.row;
            self.ledger.acknowledge(answer)?;
        }

        let ended = self.jobs.extract_if(.., |_, job| !matches!(job.child.try_wait(), Ok(None)));
        for (id, mut job) in Vec::from_iter(ended) {
            self.codes.insert(id, job.child.wait()?.code().unwrap_or(-1));
            let Output { code, stderr, .. } = self.output(id);
            if code != 0 && job.is_shown {
                let error =
                    stderr.lines().rfind(|it| it.starts_with("error")).or(stderr.lines().last());
                self.note(&format!("[{id}] exits with {code}: {}", error.unwrap_or_default()));
            }
            if let (Some(consent), REFUSED) = (job.action.and_then(Action::consent), code) {
                self.ledger.refused(consent);
            }
            let is_done = |it: &Action| code == 0 || code == REFUSED && self.plan.forbids(*it);
            let Some(action) = job.action.filter(is_done) else { continue };
            self.features.insert(action.name());
            if matches!(action, Action::Backup | Action::Check) {
                self.ledger.backed_up(job.rows);
            }
        }
        Ok(())
    }
}
