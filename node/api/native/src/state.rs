//! The state that all handlers share: the node, and functions for changing and reading the cluster's state.

use std::sync::atomic::AtomicUsize;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use futures::future::BoxFuture;
use swarm_access::{Action, Need};
use swarm_federation::Federation;
use swarm_gate::advice::remedy_without_quorum;
use swarm_gate::backend::{
    Applied, Backend, PATIENCE, PROPOSE_DEADLINE, ProposeError, ReadError, write_limit,
};
use swarm_gate::federation::Host;
use swarm_gate::{Pass, Seat};
use swarm_model::command::Op;
use swarm_model::id::{ID_LEN, NodeId, RequestId};
use swarm_model::meta::Revision;
use swarm_model::timing::Timing;
use swarm_model::view::View;
use swarm_net::task::TaskGroup;
use tokio::sync::Semaphore;
use tokio::time::{Instant, timeout, timeout_at};
use tokio_util::sync::CancellationToken;

use crate::admission;
use crate::declarations::planning::Planning;
use crate::errors::ApiError;
use crate::monitoring::disk_writes::DiskWrites;
use crate::networks::new_subnets::Proposer;
use crate::serving::request::Write;

/// How long a read waits for a majority before it falls back to the local replica.
const READ_PATIENCE: Duration = Duration::from_millis(1800);
/// The shorter wait that applies once the leader has been silent for [`LOST_AFTER`]. After such a long silence, a
/// majority is unlikely to respond.
const READ_PATIENCE_LOST: Duration = Duration::from_millis(150);
/// If the leader has been silent for this long, the quorum is considered lost. A shorter silence may be an
/// election.
const LOST_AFTER: Duration = Duration::from_secs(5);
/// If the leader has been silent for this long, an election may be in progress. An election takes up to a second
/// on an idle machine, and longer on a busy one.
const ELECTING: Duration = Duration::from_secs(3);
/// How long a user waits until a change fails because there is no quorum. This includes the read before the
/// change.
const WRITE_BUDGET: Duration = Duration::from_secs(9);
/// Minimum time for trying a change, no matter how long the leader has been silent.
const WRITE_LEAST: Duration = Duration::from_secs(2);
/// Maximum time that a response waits for the local replica to contain the change.
const CATCH_UP: Duration = Duration::from_secs(2);

/// The state of a request, and the [`Shared`] state. Cheap to clone.
#[derive(Debug, Clone)]
pub(super) struct Api {
    /// The node, as the request may see and use it.
    pub(super) backend: Arc<Pass>,
    /// The first action for which the request has asked for admission.
    pub(super) action: Arc<OnceLock<Action>>,
    /// Counts the request as open while its response or its session lasts.
    pub(super) seat: Option<Arc<Seat>>,
    /// The admission of manifests, if the node serves the Kubernetes API.
    pub(super) reviewer: Option<Arc<dyn crate::declarations::manifest_review::Reviewer>>,
    pub(super) shared: Arc<Shared>,
}

/// The state that all requests share.
#[derive(Debug)]
pub(super) struct Shared {
    /// Cancelled when the daemon ends, which also ends streams.
    pub(super) ending: CancellationToken,
    /// The amount of data that this daemon writes.
    pub(super) disk_writes: DiskWrites,
    /// Owns work that continues after the response.
    pub(super) tasks: TaskGroup,
    /// Sites and fleets. It checks no rights, so a handler authorizes first.
    pub(super) federation: Federation,
    pub(super) migrator: Box<dyn Migrator>,
    /// Allows only one container at a time to be paused for a commit to an image.
    pub(super) commits: Arc<Semaphore>,
    /// Lets the API compute only one forecast or rebalance at a time.
    pub(super) planning: Planning,
    /// Parses the manifests of one request at a time.
    pub(super) reading: Planning,
    /// A counter for selecting the tasks of a service round-robin.
    pub(super) turn: Arc<AtomicUsize>,
}

/// Makes the migration to resources with the daemon's rights, which the request that triggers it does not get.
pub(super) trait Migrator: std::fmt::Debug + Send + Sync {
    fn migrate<'a>(&'a self, api: &'a Api) -> BoxFuture<'a, Result<(), ApiError>>;
}

impl std::ops::Deref for Api {
    type Target = Shared;

    fn deref(&self) -> &Shared {
        &self.shared
    }
}

impl Api {
    pub(super) fn new(
        node: Arc<dyn Backend>,
        pass: Pass,
        migrator: Box<dyn Migrator>,
        tasks: TaskGroup,
        ending: CancellationToken,
    ) -> Self {
        let backend = Arc::new(pass);
        let commits = Arc::new(Semaphore::new(1));
        let (disk_writes, planning, turn) = Default::default();
        let shared = Arc::new(Shared {
            federation: Federation::new(Host::new(node), tasks.clone()),
            migrator,
            reading: Planning::default(),
            ending,
            disk_writes,
            tasks,
            commits,
            planning,
            turn,
        });
        Self { backend, action: Arc::default(), seat: None, reviewer: None, shared }
    }

    /// The same request with another pass.
    pub(super) fn with(&self, pass: Pass) -> Self {
        Self { backend: Arc::new(pass), ..self.clone() }
    }

    /// Admits the request to a route.
    pub(super) fn admit(self, need: Need) -> Result<Self, ApiError> {
        if let Some(action) = need.action(self.backend.selection()) {
            self.action.get_or_init(|| action);
        }
        Ok(Self { backend: Arc::new(self.backend.admit(need)?), ..self })
    }

    /// See [`Pass::admit_translation`].
    pub(super) fn admit_translation(&self) -> Result<Self, ApiError> {
        Ok(self.with(self.backend.admit_translation()?))
    }

    /// See [`Pass::ended`]. The request counts as open while the future exists.
    pub(super) fn ended(&self) -> impl Future<Output = ()> + Send + use<> {
        let (ended, seat) = (self.backend.ended(), self.seat.clone());
        async move {
            ended.await;
            drop(seat);
        }
    }

    /// Proposes `op` on behalf of the API request `write`, unless [`admission::check`] refuses it.
    pub(super) async fn propose(&self, write: &Write, op: Op) -> Result<Applied, ApiError> {
        let write = self.checked(write, &op).await?;
        self.try_propose(&write, write.request, op).await.map_err(|error| self.refused(error))
    }

    /// Calls [`admission::check`]. It may wait for a registry, so the result has a later deadline than `write`.
    pub(super) async fn checked(&self, write: &Write, op: &Op) -> Result<Write, ApiError> {
        let began = Instant::now();
        admission::check(&self.backend, op).await?;
        Ok(Write { deadline: write.deadline + began.elapsed(), ..write.clone() })
    }

    /// Proposes a change with the request id `request`. Unlike `propose`, does not check the change, and does not
    /// convert the error for the API.
    pub(super) async fn try_propose(
        &self,
        write: &Write,
        request: RequestId,
        op: Op,
    ) -> Result<Applied, ProposeError> {
        let silence = self.backend.leader_silent().unwrap_or_default();
        let patience = patience(silence, self.backend.timing());

        let proposer =
            Proposer { backend: &self.backend, guard: write.if_revision, request, patience };
        // The queue of the caller's own requests must not look like a missing quorum.
        in_time(write.deadline + crate::budget::waited(), Box::pin(proposer.propose(op))).await
    }

    /// The error response for a failed proposal.
    pub(super) fn refused(&self, error: ProposeError) -> ApiError {
        ApiError::of_proposal(error, || (self.standing(), self.remedy()))
    }

    /// What the user can do about a missing quorum. A recovery loses changes if the other voters still have a
    /// leader, so it is advised only if gossip finds no majority either.
    fn remedy(&self) -> &'static str {
        let voters = self.backend.consensus().voters;
        let (heard, quarantined) = (self.backend.heard(), self.backend.quarantined());
        let able = voters.intersection(&heard).filter(|id| !quarantined.contains_key(*id));
        remedy_without_quorum(able.count() * 2 > voters.len())
    }

    /// Whether a leader's `silence` is too long for an election.
    pub(super) fn outlasts_election(&self, silence: Option<Duration>) -> bool {
        silence.is_some_and(|silence| silence > self.backend.timing().stretch(ELECTING))
    }

    /// The deadline for the response to a write that starts now.
    pub(super) fn write_deadline(&self) -> Instant {
        Instant::now() + write_limit(self.backend.timing(), PROPOSE_DEADLINE)
    }

    /// Describes which voters are reachable.
    pub(super) fn standing(&self) -> String {
        let voters = self.backend.consensus().voters;
        let heard = self.backend.heard();
        let view = self.backend.view();
        let name = |id: &NodeId| match view.nodes.get(id) {
            Some(node) => format!("{} ({})", node.description.hostname, id.short()),
            None => id.short(),
        };
        let silent: Vec<_> = voters.difference(&heard).map(name).collect();
        let count = voters.len() - silent.len();
        if silent.is_empty() {
            return format!("all {count} voters are reachable, but this node hears no leader");
        }
        format!(
            "{count} of {} voters are reachable; unreachable: {}",
            voters.len(),
            silent.join(", ")
        )
    }

    /// Waits until the local view contains everything that was committed before the call. The wait is long enough
    /// for a short election.
    pub(super) async fn barrier(&self) -> Result<Revision, ReadError> {
        let silence = || self.backend.leader_silent();
        let stretch = |limit| self.backend.timing().stretch(limit);
        let lost = silence().is_some_and(|silence| silence > stretch(LOST_AFTER));
        let patience = if lost { READ_PATIENCE_LOST } else { stretch(READ_PATIENCE) };
        match self.backend.read_barrier_within(patience).await {
            Err(ReadError::NoQuorum)
                if silence().is_some_and(|silence| silence < stretch(ELECTING)) =>
            {
                self.backend.read_barrier_within(stretch(READ_PATIENCE)).await
            }
            settled => settled,
        }
    }

    /// Finds the object that a change refers to. A complete id that this node knows is used directly. For any
    /// other reference, the view is brought up to date first, so that new names resolve and removed names do not.
    pub(super) async fn settle<T>(
        &self,
        reference: &str,
        find: impl Fn(&View) -> Result<T, ApiError>,
    ) -> Result<T, ApiError> {
        if reference.len() == ID_LEN
            && let Ok(found) = find(&self.backend.view())
        {
            return Ok(found);
        }
        // A failed barrier matters only if the object is not found. Otherwise the proposal that follows reports
        // the missing majority.
        let fresh = self.barrier().await;
        find(&self.backend.view()).map_err(|error| match fresh {
            Ok(_revision) => error,
            Err(_stale) => {
                let found = error.message;
                ApiError::no_quorum(format!(
                    "no quorum: {}; according to this node, {found}",
                    self.standing()
                ))
            }
        })
    }

    /// The local view once it contains `revision`. If the wait takes too long, returns an older view.
    pub(super) async fn view_at(&self, revision: Revision) -> Arc<View> {
        let mut views = self.backend.views();
        // If the wait times out or the node is stopping, the newest available view is good enough.
        let patience = self.backend.timing().stretch(CATCH_UP);
        drop(timeout(patience, views.wait_for(|view| view.revision >= revision)).await);
        self.backend.view()
    }
}

/// Runs the steps of a change. Each step has its own time limit, and `deadline` limits all steps together.
pub(super) async fn in_time<T>(
    deadline: Instant,
    steps: impl Future<Output = Result<T, ProposeError>>,
) -> Result<T, ProposeError> {
    let waited = deadline.saturating_duration_since(Instant::now()).max(PROPOSE_DEADLINE);
    let late = ProposeError::NoQuorum { waited, may_apply: true };
    timeout_at(deadline, steps).await.unwrap_or(Err(late))
}

/// How long to keep trying a change when the leader has been silent for `silence`. `silence` is deducted from the
/// budget, because the caller has probably spent that time waiting for reads.
fn patience(silence: Duration, timing: Timing) -> Duration {
    write_limit(timing, WRITE_BUDGET)
        .saturating_sub(silence)
        .clamp(WRITE_LEAST, write_limit(timing, PATIENCE))
}

#[cfg(test)]
mod tests {
    use tokio::time::sleep;

    use super::*;

    /// The loop adds up the waits of `Api::barrier` without a quorum, including its second wait while an election
    /// may be in progress, and the wait of the change that follows.
    #[test]
    fn a_read_and_the_change_after_it_take_less_than_ten_seconds_together() {
        for millis in (0..20_000).step_by(100) {
            let mut silence = Duration::from_millis(millis);
            let began = silence;
            silence += if silence > LOST_AFTER { READ_PATIENCE_LOST } else { READ_PATIENCE };
            if silence < ELECTING {
                silence += READ_PATIENCE;
            }
            let all = silence - began + patience(silence, Timing::Lan);
            assert!(all <= Duration::from_millis(9_200), "{began:?}: {all:?}");
        }
        assert_eq!(patience(Duration::ZERO, Timing::Lan), PATIENCE);
        assert!(patience(Duration::ZERO, Timing::Satellite) > Timing::Satellite.failover());
        assert_eq!(patience(Duration::from_secs(60), Timing::Lan), WRITE_LEAST);
    }

    #[tokio::test(start_paused = true)]
    async fn steps_of_one_change_end_together_by_its_deadline() {
        let steps = async {
            sleep(PATIENCE).await;
            sleep(PATIENCE).await;
            Ok(())
        };
        let began = Instant::now();
        let ended = in_time(began + PROPOSE_DEADLINE, steps).await;
        assert!(matches!(ended, Err(ProposeError::NoQuorum { may_apply: true, .. })), "{ended:?}");
        assert_eq!(began.elapsed(), PROPOSE_DEADLINE);
        assert_eq!(in_time(Instant::now() + PROPOSE_DEADLINE, async { Ok(7) }).await, Ok(7));
    }
}
