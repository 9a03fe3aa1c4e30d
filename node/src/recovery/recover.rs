//! Recovery without a majority: reports which data the surviving manager has and what is lost, and performs the
//! recovery.
//!
//! The recovery works on the tables of a stopped node. Either the daemon stops its node for the recovery and then
//! starts it again, or no daemon runs at all. The recovery is atomic, and may be repeated. See
//! docs/design/recovery.md.

use std::collections::BTreeSet;
use std::io;
use std::path::{Path, PathBuf};

use swarm_gate::backend::{RecoveryMember, RecoveryReport};
use swarm_model::epoch::{Epoch, Recovery};
use swarm_model::id::NodeId;
use swarm_model::meta::{Revision, Term};
use swarm_model::node::{Node, Role};
use swarm_model::outcome::Rejection;
use swarm_model::task_state::{DesiredState, ObservedState};
use swarm_model::units::Timestamp;
use swarm_model::view::View;
use swarm_raft::{Replica, Tables, found};
use swarm_state::store::{self, Store};

use crate::config::{ConfigError, NodeConfig};
use crate::keys::{KeyError, KeyRing};
use crate::recovery::request::RecoveryRequest;
use crate::recovery::{epoch, quarantine};

/// Why a node cannot continue alone. Nothing was changed.
#[derive(Debug, thiserror::Error)]
pub enum RecoverError {
    /// There is no node, or its files are invalid.
    #[error(transparent)]
    Config(#[from] ConfigError),
    /// The node's keys are invalid.
    #[error(transparent)]
    Keys(#[from] KeyError),
    /// The node's daemon is running.
    #[error(
        "a daemon runs on {0}: use `swarm recover` instead. If the daemon does not answer, see \
         {0}/daemon.log, or stop the daemon", dir.display()
    )]
    Running {
        /// The data directory.
        dir: PathBuf,
    },
    /// The node's tables cannot be used.
    #[error(transparent)]
    Store(#[from] store::Error),
    /// The replica cannot be read or written.
    #[error("the replica in {} cannot be used", dir.display())]
    Replica {
        /// The data directory.
        dir: PathBuf,
        /// The cause.
        #[source]
        source: io::Error,
    },
    /// This node cannot be used for a recovery.
    #[error("{reason}")]
    Unfit {
        /// The reason, and what to do.
        reason: String,
    },
    /// The replicated state does not allow the recovery.
    #[error(transparent)]
    Rejected(#[from] Rejection),
}

impl RecoverError {
    fn unfit(reason: impl Into<String>) -> Self {
        Self::Unfit { reason: reason.into() }
    }
}

/// The facts about a surviving manager, from which the recovery report is made.
#[derive(Debug)]
pub struct Survivor<'a> {
    /// Its replica.
    pub view: &'a View,
    /// The survivor itself.
    pub me: NodeId,
    /// The Raft term.
    pub term: Term,
    /// The newest log record, committed or not.
    pub last: Revision,
    /// The newest record that is known to be committed.
    pub committed: Revision,
    /// The voters.
    pub voters: &'a BTreeSet<NodeId>,
    /// The managers that the survivor still hears from. They remain members, as does the survivor. All other
    /// managers are lost.
    pub heard: &'a BTreeSet<NodeId>,
    /// Time since a leader was last heard.
    pub silent_ms: Option<u64>,
    /// When the survivor's newest command was created.
    pub newest: Option<Timestamp>,
}

impl Survivor<'_> {
    /// The report from which a user decides whether to recover.
    pub fn report(&self) -> RecoveryReport {
        let members = |kept: bool| {
            let nodes = self.view.nodes.values().filter(move |node| self.stays(node) == kept);
            nodes.map(|node| self.member(node)).collect::<Vec<_>>()
        };
        let (kept, lost) = (members(true), members(false));
        let runs = |wanted: Option<bool>| {
            let tasks = self.view.tasks.values().filter(|task| {
                task.desired == DesiredState::Running && task.status.state == ObservedState::Running
            });
            let on = |node: Option<NodeId>| match wanted {
                Some(true) => node == Some(self.me),
                Some(false) => lost.iter().any(|member| Some(member.node_id) == node),
                None => true,
            };
            u32::try_from(tasks.filter(|task| on(task.node)).count()).unwrap_or(u32::MAX)
        };
        RecoveryReport {
            node_id: self.me,
            epoch: self.view.cluster.as_ref().map_or(0, |cluster| cluster.epoch.number),
            revision: self.committed,
            uncommitted: self.last.0.saturating_sub(self.committed.0),
            term: self.term,
            newest_change: self.newest,
            leader_silent_ms: self.silent_ms,
            voters: u32::try_from(self.voters.len()).unwrap_or(u32::MAX),
            services: u32::try_from(self.view.service_names.len()).unwrap_or(u32::MAX),
            tasks: runs(None),
            tasks_here: runs(Some(true)),
            tasks_lost: runs(Some(false)),
            kept,
            lost,
        }
    }

    fn stays(&self, node: &Node) -> bool {
        node.spec.role == Role::Worker || node.id == self.me || self.heard.contains(&node.id)
    }

    fn member(&self, node: &Node) -> RecoveryMember {
        let view = self.view;
        let stays = |id| view.nodes.get(&id).is_some_and(|it| self.stays(it));
        let heir = |volume| view.copy_set(volume)?.heir(stays);
        let volumes = view.volumes_on(node.id).filter(|it| heir(it.id).is_none());
        let copies = view.mirrors.keys().filter(|it| heir(**it) == Some(node.id));
        RecoveryMember {
            node_id: node.id,
            hostname: node.description.hostname.clone(),
            role: node.spec.role,
            addr: node.status.addr.clone(),
            voter: self.voters.contains(&node.id),
            volumes: volumes.map(|it| it.spec.name().to_string()).collect(),
            copies: copies.map(|it| swarm_data::holders::name(view, *it).to_owned()).collect(),
        }
    }
}

/// Reports the data of the stopped node in `dir`, and lists the members that a recovery would remove. A stopped
/// node hears from no other manager, so the list has all other managers. Blocks on the disk.
///
/// # Errors
/// See [`RecoverError`].
pub fn examine(dir: &Path) -> Result<RecoveryReport, RecoverError> {
    let (config, _tables, replica) = open(dir)?;
    Ok(report(&config, &replica))
}

fn report(config: &NodeConfig, replica: &Replica) -> RecoveryReport {
    let survivor = Survivor {
        view: replica.view(),
        me: config.node_id,
        term: Term(replica.last().term),
        last: Revision(replica.last().index),
        committed: replica.committed(),
        voters: replica.voters(),
        heard: &BTreeSet::new(),
        silent_ms: None,
        newest: replica.newest(),
    };
    survivor.report()
}

fn open(dir: &Path) -> Result<(NodeConfig, Tables, Replica), RecoverError> {
    let config = NodeConfig::load(dir)?;
    if let Some(fence) = epoch::fence(dir)? {
        return Err(RecoverError::unfit(fence.reason()));
    }
    if let Some(quarantine) = quarantine::read(dir)? {
        return Err(RecoverError::unfit(format!(
            "this node's replica was lost ({}): recover on another manager, or restore a backup",
            quarantine.reason
        )));
    }
    if KeyRing::open(dir)?.keys().is_none() {
        let reason = "this node has no CA key: recover on a manager, or restore a backup";
        return Err(RecoverError::unfit(reason));
    }
    let store = match Store::open(dir) {
        Err(store::Error::InUse { .. }) => {
            return Err(RecoverError::Running { dir: dir.to_owned() });
        }
        store => store?,
    };
    let tables = tables(store);
    let failed = |source| RecoverError::Replica { dir: dir.to_owned(), source };
    let replica = Replica::read(&tables).map_err(failed)?;
    Ok((config, tables, replica))
}

/// Takes the tables that Raft uses out of `store`.
pub(crate) fn tables(store: Store) -> Tables {
    let Store { log, vote, meta, snapshots, .. } = store;
    Tables { log, vote, meta, snapshots }
}

/// Makes the stopped node in `dir` the only voter of the cluster's next epoch. An epoch is the period between two
/// recoveries. Blocks on the disk.
///
/// # Errors
/// See [`RecoverError`]. The call may be repeated after a disk error.
pub fn perform(dir: &Path, order: &RecoveryRequest) -> Result<Epoch, RecoverError> {
    let (config, tables, replica) = open(dir)?;
    let failed = |source| RecoverError::Replica { dir: dir.to_owned(), source };
    recover(tables, &replica, config.node_id, order, &failed)
}

/// Like [`perform`], but on open tables, which may be simulated.
///
/// # Errors
/// See [`perform`].
#[cfg(feature = "testing")]
pub fn perform_on(
    tables: Tables,
    me: NodeId,
    order: &RecoveryRequest,
) -> Result<Epoch, RecoverError> {
    let failed = |source| RecoverError::Replica { dir: PathBuf::from("the simulation"), source };
    let replica = Replica::read(&tables).map_err(failed)?;
    recover(tables, &replica, me, order, &failed)
}

fn recover(
    mut tables: Tables,
    replica: &Replica,
    me: NodeId,
    order: &RecoveryRequest,
    failed: &dyn Fn(io::Error) -> RecoverError,
) -> Result<Epoch, RecoverError> {
    let before = replica.view().cluster.as_ref().map(|cluster| cluster.epoch);
    let before =
        before.ok_or_else(|| RecoverError::unfit("this node does not know its cluster yet"))?;
    let (at, epoch) = (replica.beyond(), before.founded(me, order.draw));
    let recovery = Recovery { epoch, founder: me, joins: None, lost: order.lost.clone() };
    let mut machine = replica.machine().clone();
    machine.recover(Revision(at.index), order.at, &recovery)?;
    found(&mut tables, &machine, at, me).map_err(failed)?;
    tracing::warn!(%epoch, revision = at.index, "this node continues as the cluster's only voter");
    Ok(epoch)
}

/// Makes the stopped node in `dir` continue without any other manager: `init --force-new-cluster`. Blocks on the
/// disk.
///
/// # Errors
/// See [`RecoverError`].
pub fn force(
    dir: &Path,
    at: Timestamp,
    draw: u64,
) -> Result<(RecoveryReport, Epoch), RecoverError> {
    let (config, tables, replica) = open(dir)?;
    let report = report(&config, &replica);
    let lost = report.lost.iter().map(|member| member.node_id).collect();
    let failed = |source| RecoverError::Replica { dir: dir.to_owned(), source };
    let epoch =
        recover(tables, &replica, config.node_id, &RecoveryRequest { lost, at, draw }, &failed)?;
    Ok((report, epoch))
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use swarm_model::fuzz::sample;
    use swarm_model::meta::Meta;

    use super::*;

    fn view() -> View {
        let mut view = View::default();
        for (id, role) in
            [(1, Role::Manager), (2, Role::Manager), (3, Role::Manager), (4, Role::Worker)]
        {
            let id = NodeId::from_raw(id);
            let mut node = sample::node(id, role);
            node.meta = Meta::new(Revision(1), Timestamp::default());
            view.nodes.insert(id, Arc::new(node));
        }
        view
    }

    fn ids(numbers: &[u128]) -> BTreeSet<NodeId> {
        numbers.iter().copied().map(NodeId::from_raw).collect()
    }

    #[test]
    fn unreachable_managers_are_lost_and_all_workers_are_kept() {
        let (view, voters) = (view(), ids(&[1, 2, 3]));
        let report = |heard: &[u128]| {
            let survivor = Survivor {
                view: &view,
                me: NodeId::from_raw(1),
                term: Term(3),
                last: Revision(12),
                committed: Revision(10),
                voters: &voters,
                heard: &ids(heard),
                silent_ms: Some(5),
                newest: None,
            };
            let report = survivor.report();
            assert_eq!(report.uncommitted, 2);
            report.lost.iter().map(|member| member.node_id).collect::<BTreeSet<_>>()
        };
        assert_eq!(report(&[]), ids(&[2, 3]));
        assert_eq!(report(&[1, 3]), ids(&[2]));
        assert_eq!(report(&[2, 3, 4]), ids(&[]));
    }

    #[test]
    fn a_directory_without_a_node_is_refused() {
        let dir = tempfile::tempdir().expect("temp dir");
        assert!(matches!(
            examine(dir.path()),
            Err(RecoverError::Config(ConfigError::NoNode { .. }))
        ));
    }
}
