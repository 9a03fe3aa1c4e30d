//! Connects this node's agent to the leader: over the mesh, or directly to the leader loop in the same process.

use std::net::SocketAddr;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use futures::FutureExt;
use futures::future::BoxFuture;
use swarm_agent::restart::LeaderCheck;
use swarm_agent::status_table::StatusTable;
use swarm_model::assignment::AssignmentMessage;
use swarm_model::id::NodeId;
use swarm_model::node::NodeLink;
use swarm_model::timing::Timing;
use swarm_net::frame;
use swarm_net::rpc::Method;
use swarm_net::transport::{CallError, MessageStream};
use tokio::sync::{mpsc, watch};

use crate::core::Core;
use crate::dispatch::client::OpenSession;
use crate::dispatch::wire::Hello;
use crate::membership::{metered, removal_notice};
use crate::{dispatch, propose};

/// Time limit for the leader to accept a session.
const OPEN_DEADLINE: Duration = Duration::from_secs(3);
/// How long an ended task waits for an answer from the leader before this node restarts the task itself, on a
/// local network.
const LEADER_PATIENCE: Duration = Duration::from_millis(500);
/// Maximum number of queued messages between an agent and a leader loop in the same process.
const LOCAL_MESSAGES: usize = 16;

/// Keeps a session with the leader until the node stops.
pub(crate) fn start(
    core: &Arc<Core>,
    board: Arc<StatusTable>,
    inputs: mpsc::Sender<AssignmentMessage>,
) {
    let opener = Arc::new(MeshSessions::new(core.clone()));
    let (status, cancel) = (core.consensus.status(), core.tasks.token());
    core.tasks.spawn("session", dispatch::client::run(opener, status, board, inputs, cancel));
}

/// Opens sessions for one node.
#[derive(Debug)]
pub(crate) struct MeshSessions {
    core: Arc<Core>,
    /// This node's address. Opening a session reports the address to the leader, and marks the value as seen in
    /// this receiver. A later change therefore means that the session is outdated.
    told: Mutex<watch::Receiver<SocketAddr>>,
}

impl MeshSessions {
    /// Sessions for the node of `core`.
    pub(crate) fn new(core: Arc<Core>) -> Self {
        let told = Mutex::new(core.place.subscribe());
        Self { core, told }
    }
}

impl OpenSession for MeshSessions {
    fn open(&self, leader: NodeId) -> BoxFuture<'static, Result<MessageStream, CallError>> {
        let core = self.core.clone();
        let mut told = self.told.lock().unwrap_or_else(PoisonError::into_inner);
        let addr = told.borrow_and_update().to_string();
        drop(told);
        let hello = frame::encode(&Hello {
            incarnation: core.incarnation,
            description: core.description.clone(),
            addr,
        });
        if leader != core.id {
            return async move {
                let opened =
                    core.transport.open(leader, Method::Session, hello, OPEN_DEADLINE).await;
                if let Err(CallError::Refused(refusal)) = &opened {
                    removal_notice::heed(&core, leader, refusal);
                }
                opened
            }
            .boxed();
        }
        async move {
            let (ours, theirs) = MessageStream::pair(LOCAL_MESSAGES);
            let key = core.identity.borrow().public_key();
            let serving = dispatch::session::serve(core.clone(), core.id, Some(key), hello, theirs);
            core.tasks.spawn("own session", serving);
            Ok(ours)
        }
        .boxed()
    }

    fn heartbeat(&self) -> BoxFuture<'_, Option<u64>> {
        Box::pin(async {
            let (core, mut views) = (&self.core, self.core.consensus.cluster_views());
            drop(views.wait_for(|view| view.nodes.is_metered(core.id)).await);
            tokio::time::sleep(NodeLink::BEAT).await;
            metered::bytes_per_day(core, core.id)
        })
    }

    fn pause(&self, pause: Duration) -> BoxFuture<'_, ()> {
        self.core.consensus.pause(pause).boxed()
    }

    fn outdated(&self) -> BoxFuture<'static, ()> {
        let mut told = self.told.lock().unwrap_or_else(PoisonError::into_inner).clone();
        async move {
            if told.changed().await.is_err() {
                std::future::pending().await
            }
        }
        .boxed()
    }
}

/// Asks the leader for a linearizable read. Only a leader with a majority answers.
#[derive(Debug)]
pub(crate) struct LeaderProbe(pub(crate) Arc<Core>);

impl LeaderCheck for LeaderProbe {
    fn answers(&self) -> BoxFuture<'static, bool> {
        let core = self.0.clone();
        async move {
            // A leader that cannot write still answers reads.
            let is_stuck = core.leader() == Some(core.id) && core.disk.check().is_err();
            let patience = patience(core.consensus.timing(), core.silence());
            let read = propose::read_barrier_within(&core, patience);
            core.standing.fence.is_none() && !is_stuck && read.await.is_ok()
        }
        .boxed()
    }
}

/// How long the leader may take to confirm a read. A distant leader gets the time for two round trips, unless its
/// `silence` has lasted longer than that already.
fn patience(timing: Timing, silence: Option<Duration>) -> Duration {
    let whole = LEADER_PATIENCE + timing.answer_time().saturating_sub(Timing::Lan.answer_time());
    if silence.is_some_and(|silence| silence > whole) { LEADER_PATIENCE } else { whole }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_distant_leader_has_time_to_answer_unless_it_is_silent_already() {
        let (round_trip, minute) = (Duration::from_millis(600), Duration::from_secs(60));
        assert_eq!(patience(Timing::Lan, Some(Duration::ZERO)), LEADER_PATIENCE);
        assert!(patience(Timing::Satellite, Some(round_trip)) > round_trip * 2);
        assert_eq!(patience(Timing::Satellite, Some(minute)), LEADER_PATIENCE);
    }
}
