//! One simulation run: a runtime with paused time, a cluster, clients, an observer, and the report.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::Context as _;
use futures::FutureExt;
use futures::future::BoxFuture;
use swarm_net::task::TaskGroup;
use swarm_raft::DEFAULT_MAX_LEARNERS;
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;

use super::chance::Chance;
use super::cluster::{Cluster, Shape};
use super::converge;
use super::faults::Faults;
use super::incident::Incident;
use super::ledger::Ledger;
use super::residents::Residents;
use super::workload::Client;
use super::{history_check, observer, scenarios};
use crate::history::Record;

/// Time for clients to receive their last answers after all faults have ended.
const LAST_ANSWERS: Duration = Duration::from_secs(60);

/// Time limit for all members of a new cluster to follow its leader.
const STARTED_WITHIN: Duration = Duration::from_secs(10);

/// The function that performs a scenario.
pub type Body = for<'a> fn(&'a mut Run) -> BoxFuture<'a, anyhow::Result<()>>;

/// A run in progress.
#[derive(Debug)]
pub struct Run {
    /// The cluster.
    pub cluster: Cluster,
    /// The acknowledged writes.
    pub ledger: Ledger,
    /// The random choices of the scenario itself.
    pub chance: Chance,
    clients: TaskGroup,
    stop: CancellationToken,
}

/// The report of a run.
#[derive(Debug)]
pub struct Report {
    /// `random`, or the name of the scenario.
    pub name: String,
    /// The seed.
    pub seed: u64,
    /// The first failure, if any.
    pub failure: Option<String>,
    /// A hash of all events.
    pub hash: u64,
    /// All events.
    pub lines: Vec<String>,
    /// The numbers of faults, operations and checks.
    pub counts: BTreeMap<&'static str, u64>,
    /// The requests and answers of the clients.
    pub history: Vec<Record>,
    /// The simulated time.
    pub simulated: Duration,
}

impl Run {
    /// Starts clients that read and write until [`Run::stop_clients`].
    pub fn start_clients(&mut self, number: u32) {
        for number in 1..=number {
            let (world, seed) = (self.cluster.world.clone(), self.cluster.seed());
            let client = Client::new(world, self.ledger.clone(), seed, number);
            self.clients.spawn("client", client.run(self.stop.clone()));
        }
    }

    /// Stops the clients after their last answers.
    ///
    /// # Errors
    /// When a client gets no answer although all faults have ended.
    pub async fn stop_clients(&mut self) -> anyhow::Result<()> {
        self.stop.cancel();
        let all = async {
            while !self.clients.running().is_empty() {
                sleep(Duration::from_millis(50)).await;
            }
        };
        timeout(LAST_ANSWERS, all).await.context("a client never got its last answer")
    }

    /// Stops the clients and requires the cluster to converge. All faults must have ended.
    ///
    /// # Errors
    /// The first requirement that is not met.
    pub async fn settle(&mut self) -> anyhow::Result<()> {
        self.cluster.world.check()?;
        self.stop_clients().await?;
        converge::demand(&self.cluster, &self.ledger).await?;
        history_check::check(&self.cluster, &self.ledger)
    }
}

/// Runs a simulation whose cluster, load and faults are chosen at random from `seed`. About half of the runs begin
/// with an incident: a rare event that affects whole disks or the whole cluster.
pub fn random(seed: u64) -> Report {
    let mut chance = Chance::new(seed, "shape");
    let shape = Shape {
        managers: if chance.percent(60) { 3 } else { 5 },
        workers: chance.between(0, 2),
        snapshot_interval: if chance.percent(50) { 100 } else { 10_000 },
        max_learners: DEFAULT_MAX_LEARNERS,
    };
    simulate("random", seed, shape, |run| {
        async move {
            let clients = run.chance.between(2, 5);
            Incident::draw(run.cluster.seed()).happen(run, clients).await?;
            let residents =
                Residents::create(run.cluster.world.clone(), run.cluster.seed()).await?;
            run.clients.spawn("residents", residents.run(run.stop.clone()));
            let mut faults = Faults::new(run.cluster.seed());
            let span = Duration::from_secs(u64::from(run.chance.between(20, 50)));
            faults.run(&mut run.cluster, span).await?;
            faults.end(&mut run.cluster).await?;
            run.settle().await
        }
        .boxed()
    })
}

/// Runs the scenario with this name.
pub fn scenario(name: &str, seed: u64) -> Option<Report> {
    let mut all = scenarios::ALL.iter().chain([&scenarios::THOUSAND]);
    let scenario = all.find(|scenario| scenario.name == name)?;
    Some(simulate(scenario.name, seed, scenario.shape, scenario.body))
}

/// Runs a simulation on its own runtime.
pub fn simulate(name: &str, seed: u64, shape: Shape, body: Body) -> Report {
    let mut report = Report {
        name: name.to_owned(),
        seed,
        failure: None,
        hash: 0,
        lines: Vec::new(),
        counts: BTreeMap::new(),
        history: Vec::new(),
        simulated: Duration::ZERO,
    };
    let mut builder = tokio::runtime::Builder::new_current_thread();
    match builder.enable_time().start_paused(true).build() {
        Ok(runtime) => runtime.block_on(Box::pin(whole(&mut report, shape, body))),
        Err(error) => report.failure = Some(error.to_string()),
    }
    report
}

async fn whole(report: &mut Report, shape: Shape, body: Body) {
    let begun = tokio::time::Instant::now();
    let cluster = match Box::pin(Cluster::start(report.seed, shape)).await {
        Ok(cluster) => cluster,
        Err(error) => {
            report.failure = Some(format!("the cluster did not come up: {error:#}"));
            return;
        }
    };
    let world = cluster.world.clone();
    let watchers = TaskGroup::new();
    let stop = CancellationToken::new();
    watchers.spawn("observer", observer::run(world.clone(), stop.clone()));
    let mut run = Run {
        cluster,
        ledger: Ledger::default(),
        chance: Chance::new(report.seed, &report.name),
        clients: TaskGroup::new(),
        stop: CancellationToken::new(),
    };
    let ready = converge::wait_until(&run.cluster, "a settled start", STARTED_WITHIN, || {
        converge::settled(&run.cluster)
    });
    let result = match ready.await {
        Ok(()) => body(&mut run).await,
        Err(error) => Err(error),
    };
    stop.cancel();
    let failure = world.check().and(result).err();
    report.failure = failure.map(|error| format!("{error:#}"));
    (report.hash, report.lines) = world.trace();
    report.counts = world.counts();
    report.history = world.history.records();
    report.simulated = begun.elapsed();
    run.cluster.stop().await;
}
