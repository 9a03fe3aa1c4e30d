//! The load of a chaos run: clients that use registers and services through all nodes. A register is a config that
//! the clients read and write as a single value. The history records each request and response.
//!
//! The clients behave like real clients. If a node is not available, they use the next node. If an answer does not
//! arrive, the outcome of the write remains unknown.

mod churn;
mod client;
mod journal;
mod keys;

pub use churn::{Churn, Churned, updated};
pub use journal::{Journal, Span};

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use anyhow::{Context as _, Result};
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

use crate::history::{F, Kind, Record};
use crate::real::Cluster;
use client::Worker;
use keys::Keys;

/// The intensity of the load.
#[derive(Debug, Clone, Copy)]
pub struct Pressure {
    /// Number of clients, spread evenly over all nodes.
    pub clients: usize,
    /// Pause of a client after each operation.
    pub pause: Duration,
}

impl Default for Pressure {
    /// Two clients for each of seven nodes. Without faults, the clients reach up to 300 operations per second.
    fn default() -> Self {
        Self { clients: 14, pause: Duration::from_millis(45) }
    }
}

/// A running load.
#[derive(Debug)]
pub struct Load {
    workers: JoinSet<()>,
    stop: CancellationToken,
    journal: Arc<Journal>,
    acknowledged: Arc<AtomicU64>,
}

/// The results of a load.
#[derive(Debug)]
pub struct Done {
    /// All records in the order in which they were made.
    pub records: Vec<Record>,
    /// The path of the file with the records.
    pub path: PathBuf,
    /// The duration of the load.
    pub ran: Duration,
}

impl Load {
    /// Starts clients on every node. The keys of the registers begin with `prefix`, and the history is written to
    /// `path`.
    ///
    /// # Errors
    /// When the file of the history cannot be created.
    pub fn start(cluster: &Cluster, pressure: Pressure, prefix: &str, path: &Path) -> Result<Self> {
        let mut load = Self {
            workers: JoinSet::new(),
            stop: CancellationToken::new(),
            journal: Arc::new(Journal::create(path)?),
            acknowledged: Arc::default(),
        };
        let keys = Arc::new(Keys::new(prefix));
        let sockets: Vec<_> =
            cluster.nodes().iter().map(crate::real::NodeProcess::socket).collect();
        for number in 0..pressure.clients {
            let worker = Worker {
                number,
                home: number % sockets.len(),
                sockets: sockets.clone(),
                tasks: cluster.tasks().clone(),
                pause: pressure.pause,
                keys: keys.clone(),
                journal: load.journal.clone(),
                acknowledged: load.acknowledged.clone(),
            };
            load.workers.spawn(worker.run(load.stop.clone()));
        }
        Ok(load)
    }

    /// Number of acknowledged writes so far.
    pub fn acknowledged(&self) -> u64 {
        self.acknowledged.load(Ordering::Relaxed)
    }

    /// The history so far.
    pub fn journal(&self) -> Arc<Journal> {
        self.journal.clone()
    }

    /// Stops the load after the operations in progress.
    ///
    /// # Errors
    /// When a client panicked.
    pub async fn stop(mut self) -> Result<Arc<Journal>> {
        self.journal.closing();
        self.stop.cancel();
        while let Some(ended) = self.workers.join_next().await {
            ended.context("a client of the load panicked")?;
        }
        Ok(self.journal)
    }
}

impl Done {
    /// The number of records whose operation is `f` and whose outcome is `kind`.
    pub fn count(&self, f: F, kind: Kind) -> usize {
        self.records.iter().filter(|record| record.f == f && record.kind == kind).count()
    }

    /// Answered operations per second.
    pub fn rate(&self) -> f64 {
        let answered = self.records.iter().filter(|record| record.kind == Kind::Ok).count();
        f64::from(u32::try_from(answered).unwrap_or(u32::MAX)) / self.ran.as_secs_f64().max(0.001)
    }
}
