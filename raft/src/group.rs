//! Creates the Raft group, changes its learners and voters, and transfers its leadership.
//!
//! The module `membership` decides who should vote, and the leader's loop decides when the group changes.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::time::Duration;

use openraft::ChangeMembers;
use openraft::async_runtime::watch::WatchReceiver;
use openraft::errors::{ChangeMembershipError, ClientWriteError, InitializeError, RaftError};
use swarm_model::id::NodeId;
use tokio::time::{Instant, sleep, timeout, timeout_at};

use crate::consensus::Consensus;
use crate::error::{Error, stopped};
use crate::leader_transfer;
use crate::propose::not_leader;
use crate::status::Status;
use crate::types::{Id, LogId, Types};

/// Time limit for a change of the members.
const CHANGE_DEADLINE: Duration = Duration::from_secs(10);
/// Pause before a retry while another change is under way.
const CHANGE_RETRY: Duration = Duration::from_millis(20);

impl Consensus {
    /// Makes this node the only voter of a new group, and waits until it leads.
    ///
    /// # Errors
    /// [`Error::AlreadyBootstrapped`] if this node is in a group already; nothing changed.
    pub async fn bootstrap(&self) -> Result<(), Error> {
        let me = BTreeMap::from([(Id(self.node_id()), ())]);
        self.inner.raft.initialize(me).await.map_err(|error| match error {
            RaftError::APIError(InitializeError::NotAllowed(_)) => Error::AlreadyBootstrapped,
            RaftError::APIError(
                InitializeError::NotInMembers(_) | InitializeError::InvalidMembership(_),
            ) => Error::NotMember { node: self.node_id() },
            RaftError::Fatal(fatal) => stopped(&fatal),
        })?;
        self.wait_status(
            "becoming the leader of the new group",
            CHANGE_DEADLINE,
            Status::is_leader,
        )
        .await?;
        // The group's first record must be committed before anything else can be changed.
        self.read_index(CHANGE_DEADLINE).await?;
        Ok(())
    }

    /// Maximum number of learners that this node replicates to as the leader. The other nodes get the records from
    /// other replicas.
    pub fn max_learners(&self) -> usize {
        self.inner.max_learners
    }

    /// Adds a learner, which receives records from now on. Call this only on the leader. Adding an existing
    /// learner is not an error.
    ///
    /// # Errors
    /// [`Error::TooManyLearners`], [`Error::NotLeader`], [`Error::ChangeInProgress`]: nothing changed.
    /// [`Error::Unknown`]: the learner may have been added.
    pub async fn add_learner(&self, node: NodeId, addr: Option<SocketAddr>) -> Result<(), Error> {
        if let Some(addr) = addr {
            self.inner.transport.set_address(node, addr);
        }
        let status = self.status_now();
        if status.voters.contains(&node) || status.learners.contains(&node) {
            return Ok(());
        }
        let limit = self.max_learners();
        if status.learners.len() >= limit {
            return Err(Error::TooManyLearners { limit });
        }
        self.change(ChangeMembers::AddNodes(BTreeMap::from([(Id(node), ())]))).await.map(drop)
    }

    /// Changes the voter set to exactly `voters`. A node that loses its vote remains in the group as a learner.
    ///
    /// A leader that would lose its vote hands over the leadership first and returns [`Error::NotLeader`]. The new
    /// leader then makes the change.
    ///
    /// # Errors
    /// [`Error::NotMember`] if a new voter has not been added as a learner first. After that error,
    /// [`Error::NotLeader`] or [`Error::ChangeInProgress`], nothing has changed. After [`Error::Unknown`], the
    /// change may still complete.
    pub async fn set_voters(&self, voters: BTreeSet<NodeId>) -> Result<(), Error> {
        let status = self.status_now();
        if status.voters == voters && !status.joint {
            return Ok(());
        }
        if status.is_leader() && !voters.contains(&self.node_id()) {
            return Err(self.step_aside(|node| voters.contains(&node)).await);
        }
        let voters = voters.into_iter().map(Id).collect();
        self.change(ChangeMembers::ReplaceAllVoters(voters)).await.map(drop)
    }

    /// Removes `node` from the group. A leader that would remove itself hands over the leadership first and
    /// returns [`Error::NotLeader`]. The new leader then removes the former leader.
    ///
    /// # Errors
    /// The same as for [`Consensus::set_voters`]. However, a voter is removed in two steps, so after an error it
    /// may already have become a learner.
    pub async fn remove(&self, node: NodeId) -> Result<(), Error> {
        let mut status = self.status_now();
        if status.voters.remove(&node) {
            if status.is_leader() && node == self.node_id() {
                return Err(self.step_aside(|_| true).await);
            }
            self.set_voters(status.voters).await?;
        } else if !status.learners.contains(&node) {
            return Ok(());
        }
        self.change(ChangeMembers::RemoveNodes(BTreeSet::from([Id(node)]))).await.map(drop)
    }

    /// On the leader: this node, and the members that have answered it recently and in this term.
    ///
    /// Use this set instead of the reachability in the replicated state, which lags by seconds. Also, a node
    /// cannot be recorded as down at all if the group has no majority without that node.
    pub fn answering(&self) -> BTreeSet<NodeId> {
        leader_transfer::answering(&self.inner.raft.metrics().borrow_watched(), &self.inner.tuner)
    }

    /// Transfers the leadership to another voter, and waits until this node no longer leads. The successor is the
    /// voter with the newest log among the voters that have [answered recently](Self::answering) and for which
    /// `fit` returns true. A witness is never the successor.
    ///
    /// # Errors
    /// [`Error::NotLeader`] if this node does not lead. [`Error::NoSuccessor`] if no voter qualifies: this node
    /// continues to lead. [`Error::Deadline`] if no node took over in time: the next election then decides.
    pub async fn transfer_leadership(&self, fit: impl Fn(NodeId) -> bool) -> Result<(), Error> {
        let status = self.status_now();
        if !status.is_leader() {
            return Err(Error::NotLeader { leader: status.leader });
        }
        let metrics = self.inner.raft.metrics().borrow_watched().clone();
        let view = self.view();
        let fit = |node| fit(node) && !view.nodes.is_witness(node);
        let successor = leader_transfer::successor(&metrics, &self.inner.tuner, fit);
        let successor = successor.ok_or(Error::NoSuccessor)?;
        let asked = self.inner.raft.trigger().transfer_leader(Id(successor)).await;
        asked.map_err(|fatal| stopped(&fatal))?;
        let wait = 2 * self.timing().lease();
        self.wait_status("handing over the leadership", wait, |status| !status.is_leader()).await
    }

    /// Waits until the status meets a condition.
    ///
    /// # Errors
    /// [`Error::Deadline`], or [`Error::Stopped`].
    pub async fn wait_status(
        &self,
        what: &'static str,
        waited: Duration,
        wanted: impl FnMut(&Status) -> bool,
    ) -> Result<(), Error> {
        let mut status = self.status();
        let mut wanted = wanted;
        match timeout(waited, status.wait_for(|status| wanted(status))).await {
            Ok(Ok(_status)) => Ok(()),
            Ok(Err(_closed)) => Err(Error::Stopped { reason: "it was shut down".into() }),
            Err(_elapsed) => Err(Error::Deadline { what, waited }),
        }
    }

    /// Hands over the leadership. Returns [`Error::NotLeader`] with the next leader, or the error of the failed
    /// handover.
    async fn step_aside(&self, fit: impl Fn(NodeId) -> bool) -> Error {
        match self.transfer_leadership(fit).await {
            Ok(()) => Error::NotLeader { leader: self.status_now().leader },
            Err(error) => error,
        }
    }

    /// Waits for any membership change that is under way, then makes `change`. Returns the id of the record that
    /// committed `change`.
    pub(crate) async fn change(&self, change: ChangeMembers<Id, ()>) -> Result<LogId, Error> {
        let waited = self.timing().stretch(CHANGE_DEADLINE);
        let deadline = Instant::now() + waited;
        loop {
            if self.inner.lease.has_lapsed() {
                return Err(Error::NotLeader { leader: None });
            }
            let changing = self.inner.raft.change_membership(change.clone(), true);
            let error = match timeout_at(deadline, changing).await {
                Ok(Ok(done)) => return Ok(done.log_id),
                Ok(Err(RaftError::Fatal(fatal))) => return Err(stopped(&fatal)),
                Ok(Err(RaftError::APIError(error))) => change_error(error),
                Err(_elapsed) => {
                    let reason = format!("no majority within {} ms", waited.as_millis());
                    return Err(Error::Unknown { reason });
                }
            };
            match error {
                Error::ChangeInProgress if Instant::now() + CHANGE_RETRY < deadline => {
                    sleep(CHANGE_RETRY).await;
                }
                error => return Err(error),
            }
        }
    }
}

fn change_error(error: ClientWriteError<Types>) -> Error {
    match error {
        ClientWriteError::ForwardToLeader(forward) => not_leader(&forward),
        ClientWriteError::ChangeMembershipError(
            ChangeMembershipError::InProgress(_) | ChangeMembershipError::UncommittedLeaderLog(_),
        ) => Error::ChangeInProgress,
        ClientWriteError::ChangeMembershipError(ChangeMembershipError::LearnerNotFound(
            missing,
        )) => Error::NotMember { node: missing.node_id.0 },
        ClientWriteError::LogEntryDiscarded(_)
        | ClientWriteError::ChangeMembershipError(_)
        | ClientWriteError::PreconditionFailed(_) => Error::Unknown { reason: error.to_string() },
    }
}
