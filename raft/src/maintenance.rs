//! Background tasks of the Raft group. The tasks publish the group's status, and complete any change of the voters
//! that a leader left unfinished. If such a change removes this node's vote, the tasks also hand over the
//! leadership.

use std::collections::BTreeSet;
use std::time::Duration;

use openraft::async_runtime::watch::WatchReceiver;
use openraft::metrics::RaftServerMetrics;
use openraft::{ChangeMembers, RaftMetrics, ServerState};
use swarm_net::task::TaskGroup;
use swarm_net::views::Views;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use crate::leader_transfer::successor;
use crate::machine::Raft;
use crate::roles::Roles;
use crate::snapshot_policy::SnapshotSchedule;
use crate::status::{Part, Status};
use crate::timing::{HEARTBEAT, Tuner};
use crate::types::{Id, Types};

/// How long a change of the voters may stay unfinished before this node completes the change. Normally, the leader
/// that started the change finishes it within one round trip.
const SETTLE_AFTER: Duration = Duration::from_secs(1);

/// Starts the tasks that publish the group's status and take snapshots when they are due.
pub(crate) fn start(
    raft: &Raft,
    roles: Roles,
    views: Views,
    tuner: Tuner,
    schedule: SnapshotSchedule,
    tasks: &TaskGroup,
) -> watch::Receiver<Status> {
    tuner.follow(raft.server_metrics(), views);
    let (status, reader) = watch::channel(Status::read(&raft.metrics().borrow_watched()));
    tasks.spawn("raft steward", run(raft.clone(), roles, tuner, status, tasks.token()));
    tasks.spawn("raft snapshots", take_snapshots(raft.clone(), schedule, tasks.token()));
    reader
}

/// Publishes the status until cancelled, or until openraft has stopped.
async fn run(
    raft: Raft,
    mut server: Roles,
    tuner: Tuner,
    status: watch::Sender<Status>,
    cancel: CancellationToken,
) {
    let mut all = raft.metrics();
    loop {
        let now = whole(&server.borrow_watched(), &all.borrow_watched());
        let half_done = now.as_ref().is_some_and(|now| now.is_leader() && now.joint);
        let resigns = leads_without_a_vote(&server.borrow_watched());
        let settle_after = tuner.timing().stretch(SETTLE_AFTER);
        let torn = now.is_none();
        if let Some(now) = now {
            status.send_replace(now);
        }
        tokio::select! {
            biased;
            () = cancel.cancelled() => return,
            changed = server.changed() => if changed.is_err() { break },
            changed = all.changed(), if torn => if changed.is_err() { break },
            () = tokio::time::sleep(settle_after), if half_done => settle(&raft, settle_after).await,
            () = tokio::time::sleep(HEARTBEAT), if resigns => resign(&raft, &tuner).await,
        }
    }
    let last = Status::read(&raft.metrics().borrow_watched());
    // openraft reports every reason for stopping except a panic.
    let fault = last.fault.clone().or_else(|| Some("consensus has panicked".to_owned()));
    status.send_replace(Status { part: Part::Stopped, fault, ..last });
}

/// openraft publishes its metrics in two reports: a short one (`server`) and a full one (`all`). This function
/// returns the status only if the two reports agree. openraft updates the short report first. A status that is
/// built from a lagging full report would stay wrong, because the next status is published only when the short
/// report changes again.
fn whole(server: &RaftServerMetrics<Types>, all: &RaftMetrics<Types>) -> Option<Status> {
    let same = all.state == server.state
        && all.vote == server.vote
        && all.current_leader == server.current_leader
        && all.membership_config == server.membership_config;
    same.then(|| Status::read(all))
}

/// Triggers snapshots when they are due, until cancelled or until openraft has stopped.
async fn take_snapshots(raft: Raft, schedule: SnapshotSchedule, cancel: CancellationToken) {
    while cancel.run_until_cancelled(schedule.due()).await.is_some() {
        if raft.trigger().snapshot().await.is_err() {
            return;
        }
    }
}

/// Completes a joint membership by proposing a membership change that adds no node.
async fn settle(raft: &Raft, deadline: Duration) {
    tracing::info!("finishing a change of the voters that an earlier leader began");
    let nobody = ChangeMembers::AddVoterIds(BTreeSet::new());
    let change = raft.change_membership(nobody, true);
    match tokio::time::timeout(deadline, change).await {
        Ok(Ok(_)) => {}
        Ok(Err(error)) => tracing::debug!(%error, "the change is not finished yet"),
        Err(_elapsed) => tracing::debug!("the change cannot be finished yet: there is no majority"),
    }
}

/// Whether this node still leads although the record that removes its vote is committed. The node must not resign
/// earlier, because it may be the only node that can commit that record.
fn leads_without_a_vote(server: &RaftServerMetrics<Types>) -> bool {
    let mut voters =
        server.membership_config.voter_ids().chain(server.committed_membership_config.voter_ids());
    server.state == ServerState::Leader && voters.all(|id| id != server.id)
}

/// Hands over the leadership, if a voter answers. This is necessary because openraft lets a node without a vote
/// lead indefinitely.
async fn resign(raft: &Raft, tuner: &Tuner) {
    let next = successor(&raft.metrics().borrow_watched(), tuner, |_| true);
    let Some(next) = next else { return };
    tracing::debug!(peer = %next, "handing over the leadership: this node has no vote");
    if let Err(error) = raft.trigger().transfer_leader(Id(next)).await {
        tracing::debug!(%error, "the leadership was not handed over");
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use swarm_model::id::NodeId;

    #[test]
    fn status_is_read_only_when_both_reports_agree() {
        let id = Id(NodeId::from_raw(1));
        let all = RaftMetrics::<Types>::new_initial(id);
        let mut server = RaftServerMetrics::<Types> {
            id,
            vote: all.vote,
            state: all.state,
            current_leader: all.current_leader,
            last_leader_contact: None,
            membership_config: all.membership_config.clone(),
            committed_membership_config: all.committed_membership_config.clone(),
        };
        assert_eq!(whole(&server, &all).and_then(|status| status.leader), None);
        assert!(whole(&server, &all).is_some());
        // The short report already names the new leader, but the full report does not yet. Reading the full report
        // now would publish the old leader until something else changes.
        server.current_leader = Some(Id(NodeId::from_raw(2)));
        assert!(whole(&server, &all).is_none());
    }
}
