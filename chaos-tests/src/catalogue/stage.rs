//! The environment of a scenario: a cluster under load, an observer of that cluster, and methods to inject faults.

use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use swarm_native::types::Written;
use tokio::time::sleep;

use super::finish::CAUGHT_UP;
use super::verdict::invalid;
use super::watch::Watch;
use super::{Ask, Sheet};
use crate::load::{Churn, Load, Pressure};
use crate::real::{Cluster, Partition, Stopwatch, spec, wait_until};

/// The service that runs during every scenario.
pub(super) const STEADY: &str = "steady";
pub(super) const STEADY_REPLICAS: u32 = 6;
/// Time for the load and the service to start.
const STARTS_WITHIN: Duration = Duration::from_secs(60);
/// Default time limit for operations that have no limit of their own.
pub(super) const PATIENCE: Duration = Duration::from_secs(60);

/// A cluster under load.
#[derive(Debug)]
pub struct Stage {
    /// The cluster.
    pub cluster: Cluster,
    /// The report of the run.
    pub sheet: Sheet,
    /// The observer of the cluster.
    pub watch: Watch,
    /// The load.
    pub load: Load,
    /// Minimum number of operations per second for a meaningful run.
    pub floor: f64,
    pub(super) churn: Option<Churn>,
}

impl Stage {
    /// Starts a cluster with the default load, and waits until it has settled.
    ///
    /// # Errors
    /// When the cluster does not start.
    pub async fn start(ask: &Ask, managers: usize, workers: usize) -> Result<Self> {
        let cluster = Cluster::start(managers, workers).await?;
        Self::with(ask, cluster).await
    }

    /// Starts the default load on an existing cluster.
    ///
    /// # Errors
    /// When the load does not start.
    pub async fn with(ask: &Ask, cluster: Cluster) -> Result<Self> {
        let steady = spec::service(STEADY, STEADY_REPLICAS, &spec::STAYS)?;
        cluster.client(0).post::<Written>("/v1/services/create", &steady).await?;
        cluster.converged(0, STEADY, STARTS_WITHIN).await?;
        let stage = Self::bare(ask, cluster, "r")?;
        wait_until("the load runs", STARTS_WITHIN, async || {
            (stage.load.acknowledged() >= 20).then_some(())
        })
        .await?;
        let count = stage.cluster.len();
        stage.sheet.say(format!("{count} nodes under load"));
        Ok(stage)
    }

    /// Starts the load and the observer, without waiting for anything. The service `steady` is not created. The
    /// keys that the load reads and writes start with `prefix`.
    ///
    /// # Errors
    /// When the file that records the load's operations cannot be created.
    pub fn bare(ask: &Ask, cluster: Cluster, prefix: &str) -> Result<Self> {
        let load = Load::start(&cluster, Pressure::default(), prefix, &ask.history(prefix)?)?;
        let churn = Some(Churn::start(&cluster, &format!("churn-{prefix}")));
        let watch = Watch::start(&cluster);
        Ok(Self { watch, load, churn, cluster, sheet: Sheet::default(), floor: FLOOR })
    }

    /// The address of a node.
    pub fn addr(&self, number: usize) -> SocketAddr {
        self.cluster.nodes()[number].addr
    }

    /// The addresses of all nodes.
    pub fn addrs(&self) -> Vec<SocketAddr> {
        self.cluster.nodes().iter().map(|node| node.addr).collect()
    }

    /// The addresses of the nodes in `side`, and the addresses of all other nodes.
    pub fn sides(&self, side: &[usize]) -> (Vec<SocketAddr>, Vec<SocketAddr>) {
        let mut sides = (Vec::new(), Vec::new());
        for (number, node) in self.cluster.nodes().iter().enumerate() {
            let half = if side.contains(&number) { &mut sides.0 } else { &mut sides.1 };
            half.push(node.addr);
        }
        sides
    }

    /// Waits until a write that was started after this call is acknowledged. Returns the time that this took.
    ///
    /// # Errors
    /// When no write is acknowledged for a long time.
    pub async fn outage(&self) -> Result<Duration> {
        let journal = self.load.journal();
        let from = journal.now_us();
        let end = wait_until("a write is acknowledged again", PATIENCE, async || {
            journal.writes_since(from).iter().map(|(_, end)| *end).min()
        })
        .await?;
        Ok(Duration::from_micros(end - from))
    }

    /// Waits until a node other than `old` is the leader. Returns the time that this took.
    ///
    /// # Errors
    /// When there is no other leader for a long time.
    pub async fn other_leader(&self, old: swarm_model::id::NodeId) -> Result<Duration> {
        let (watch, from) = (Stopwatch::start(), self.watch.now());
        wait_until("another leader", PATIENCE, async || {
            self.watch.leaders_since(from).iter().any(|led| led.leader != old).then_some(())
        })
        .await?;
        Ok(watch.elapsed())
    }

    /// Keeps the network fault `cut` active for `time`, then heals it. `what` names the fault in the report.
    ///
    /// # Errors
    /// When the fault affected no packet.
    pub async fn during(&mut self, what: &str, cut: Partition, time: Duration) -> Result<()> {
        sleep(time).await;
        let hit = cut.hit()?;
        if hit == 0 {
            return Err(invalid(format!("{what}: no packet was affected")));
        }
        drop(cut);
        self.sheet.injected(what, 1);
        self.sheet.injected("packet affected", hit);
        Ok(())
    }

    /// Waits until the cluster has recovered. Returns the time that this took.
    ///
    /// # Errors
    /// When the cluster does not recover in time, which violates invariant C of docs/design/reliability.md.
    pub async fn heals(&self) -> Result<Duration> {
        let watch = Stopwatch::start();
        self.cluster.settled().await.context("C: not recovered after the heal")?;
        let took = watch.elapsed();
        ensure!(took <= CAUGHT_UP, "C: recovered only {took:?} after the heal");
        Ok(took)
    }

    /// Kills the daemon of a node.
    ///
    /// # Errors
    /// When the process cannot be killed.
    pub fn kill(&mut self, number: usize) -> Result<()> {
        self.cluster.node(number).kill()?;
        self.sheet.injected("daemon killed", 1);
        Ok(())
    }

    /// Restarts the daemon of a node and waits until the daemon serves requests.
    ///
    /// # Errors
    /// When the daemon does not start to serve requests.
    pub async fn restart(&mut self, number: usize) -> Result<()> {
        self.cluster.node(number).restart()?;
        self.cluster.node(number).serving().await
    }

    /// The id of a node.
    ///
    /// # Errors
    /// When the node does not answer.
    pub async fn id(&self, number: usize) -> Result<swarm_model::id::NodeId> {
        Ok(self.cluster.nodes()[number].info().await?.node_id)
    }
}

/// Minimum number of operations per second for a meaningful run: a tenth of what the clients attempt.
const FLOOR: f64 = 30.0;

/// Length of a time slot. Each slot is checked for an acknowledged write.
const SLOT_US: u64 = 1_000_000;

impl Stage {
    /// Reports the percentage of whole seconds since `from_us` in which a write was acknowledged. `least` is the
    /// required minimum.
    pub fn slots(&mut self, from_us: u64, least: f64) {
        let journal = self.load.journal();
        let whole = (journal.now_us().saturating_sub(from_us)) / SLOT_US;
        let mut slots: Vec<u64> = journal
            .writes_since(0)
            .iter()
            .map(|(_, end)| *end)
            .filter(|end| *end >= from_us)
            .map(|end| (end - from_us) / SLOT_US)
            .filter(|slot| *slot < whole)
            .collect();
        slots.sort_unstable();
        slots.dedup();
        let whole = usize::try_from(whole).unwrap_or(usize::MAX);
        self.sheet.share("seconds with an acknowledged write", slots.len(), whole, least);
    }

    /// Writes 100 KiB. Returns the time that this took.
    ///
    /// # Errors
    /// When the write is not acknowledged for a long time.
    pub async fn large_write(&self) -> Result<Duration> {
        let watch = Stopwatch::start();
        let number = self.load.journal().now_us();
        let large = spec::config(&format!("large-{number}"), &[7; 100 * 1024])?;
        let mut client = self.cluster.client(0);
        wait_until("100 KiB are written", PATIENCE, async || {
            match client.post::<Written>("/v1/configs/create", &large).await {
                Ok(_written) => Some(()),
                Err(error) => (error.code() == "name_taken").then_some(()),
            }
        })
        .await?;
        Ok(watch.elapsed())
    }
}
