//! Reads the committed writes of a simulation run from the log on the leader's disk. Each write goes to a
//! register: a config or service that holds a value in a label.
//!
//! The log begins after the newest snapshot. Half of the runs take snapshots so rarely that the log reaches back
//! to the start of the run. The writes are checked by [`revisions`](crate::history::revisions).

use std::collections::{BTreeMap, BTreeSet};

use anyhow::Context as _;
use swarm_gate::backend::Replica as _;
use swarm_model::command::{Command, Op};
use swarm_model::event::{Event, Subject};
use swarm_raft::Replica;

use super::cluster::Cluster;
use super::faults::leader;
use super::ledger::VALUE;
use crate::history::revisions::{Evidence, Written};

/// The writes of a log.
#[derive(Debug)]
pub(super) struct FinalLog {
    from: u64,
    writes: Vec<Written>,
}

impl FinalLog {
    /// Reads the writes to `registers` from the leader's disk.
    ///
    /// # Errors
    /// When there is no leader, or the log cannot be read.
    pub(super) fn read(cluster: &Cluster, registers: &BTreeSet<String>) -> anyhow::Result<Self> {
        let number = leader(cluster).context("there is no leader")?;
        let applied = cluster.node(number)?.view().revision;
        let tables = cluster.tables(number)?;
        let mut writes = Vec::new();
        let replica = Replica::read_along(&tables, &mut |at, command, events| {
            let written = written(command, events);
            writes.extend(written.map(|(key, value)| Written { key, value, revision: at.0 }));
        })?;
        writes.retain(|it| it.revision <= applied.0 && registers.contains(&it.key));
        Ok(Self { from: replica.snapshot().0 + 1, writes })
    }

    /// The log as evidence for the check.
    pub(super) fn evidence(&self) -> Evidence<'_> {
        Evidence::Log { from: self.from, writes: &self.writes }
    }

    /// The number of writes.
    pub(super) fn len(&self) -> usize {
        self.writes.len()
    }
}

/// The register that a command wrote, and the written value. `None` if the command writes no config or service,
/// was refused, or was a duplicate.
fn written(command: &Command, events: &[Event]) -> Option<(String, Option<u64>)> {
    let labels = match &command.op {
        Op::CreateConfig { spec, .. } | Op::UpdateConfig { spec, .. } => Some(&spec.labels),
        Op::CreateService { spec, .. } | Op::UpdateService { spec, .. } => Some(&spec.labels),
        Op::RemoveConfig { .. } | Op::RemoveService { .. } => None,
        _ => return None,
    };
    let value =
        |labels: &BTreeMap<String, String>| labels.get(VALUE).and_then(|text| text.parse().ok());
    let about = |event: &&Event| matches!(event.subject, Subject::Object(..) | Subject::Service(_));
    let name = events.iter().find(about)?.name.clone();
    Some((name, labels.and_then(value)))
}
