//! The leader's side of a node's departure. The leader moves the node's tasks, then removes the node's vote, and
//! finally removes its membership. The departure is either completed or undone, even if the leaving node
//! disconnects in the meantime.
//!
//! A leader that loses the leadership half-way cannot undo the departure. Instead, the leaving node asks the next
//! leader to complete the departure.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use swarm_model::actor::Actor;
use swarm_model::command::Op;
use swarm_model::id::{NodeId, RequestId};
use swarm_model::node::{Availability, NodeSpec, Role};
use swarm_model::outcome::Rejection;
use swarm_net::frame;
use swarm_net::rpc::{Refusal, RefusalCode};
use swarm_net::transport::Peer;

use crate::core::Core;
use crate::departure_tracker::Ended;
use crate::leadership::Leadership;
use crate::membership::succession;

/// Time limit for moving the node's tasks. When the limit has passed, the node leaves anyway.
const MOVE_TASKS: Duration = Duration::from_secs(30);
/// Time limit for removing the leaving node's vote.
const GIVE_UP_VOTE: Duration = Duration::from_secs(20);
/// Time limit for one attempt to undo a departure.
const UNDO_ATTEMPT: Duration = Duration::from_secs(3);
/// Maximum number of attempts to undo a departure.
const UNDO_ATTEMPTS: u32 = 3;
/// Maximum duration of a departure, including the time to undo it. Each of the departure's three proposals may
/// take 10 s.
pub(crate) const LONGEST: Duration = Duration::from_secs(30 + 20 + 30 + 9);
/// The number of time limits within [`LONGEST`] that distant voters lengthen.
pub(crate) const STEPS: u32 = 4 + UNDO_ATTEMPTS;

/// The `detail` of the [`Refusal`] for a node that cannot leave because it is the last manager.
pub(crate) const LAST_MANAGER: &[u8] = b"last-manager";

/// The request of a leaving node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct LeaveRequest {
    /// The user or node that asked for the departure.
    pub(crate) actor: Actor,
    /// The request id, which is the same for all attempts.
    pub(crate) request: RequestId,
}

/// Why a step of a departure failed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Failed {
    /// This node no longer leads, or has no majority: another leader may succeed.
    #[error(transparent)]
    Lead(swarm_raft::Error),
    /// The cluster would have no manager left.
    #[error("{}", Rejection::LastManager { node: *.0 })]
    LastManager(NodeId),
    /// Any other reason. Another leader would fail, too.
    #[error("{0}")]
    Because(String),
}

impl Failed {
    /// The answer for the leaving node; `None` if another leader may succeed.
    pub(crate) fn refusal(&self) -> Option<Refusal> {
        let refusal = Refusal::new(RefusalCode::Conflict, self.to_string());
        match self {
            Self::Lead(_) => None,
            Self::LastManager(_) => Some(refusal.with_detail(Bytes::from_static(LAST_MANAGER))),
            Self::Because(_) => Some(refusal),
        }
    }
}

impl From<swarm_raft::Error> for Failed {
    fn from(error: swarm_raft::Error) -> Self {
        use swarm_raft::Error;
        match error {
            Error::NotLeader { .. } | Error::NoQuorum { .. } | Error::Unknown { .. } => {
                Self::Lead(error)
            }
            other => Self::Because(other.to_string()),
        }
    }
}

/// Responds to a leaving node once the node has left, or once the departure has been undone.
///
/// # Errors
/// [`RefusalCode::Conflict`] if the node did not leave and a retry is useless; other codes if another leader
/// should be asked.
pub(crate) async fn serve(core: Arc<Core>, from: Peer, body: Bytes) -> Result<Bytes, Refusal> {
    let request: LeaveRequest = frame::decode(&body)
        .map_err(|error| Refusal::new(RefusalCode::Malformed, error.to_string()))?;
    let Some(leadership) = core.leadership.borrow().clone() else { return Err(not_leader()) };
    let (mut ended, mine) = leadership.departures.enter(from.node_id);
    if let Some(tell) = mine {
        // The departure continues if the caller disconnects, because it must not end half-way.
        core.tasks.clone().spawn("departure", async move {
            let ended = tokio::select! {
                ended = depart(&core, &leadership, from.node_id, request) => ended,
                () = leadership.ended.cancelled() => Err(not_leader()),
            };
            leadership.departures.done(from.node_id);
            tell.send_replace(Some(ended));
        });
    }
    match ended.wait_for(Option::is_some).await.map(|ended| ended.clone()) {
        Ok(Some(Ok(()))) => Ok(Bytes::new()),
        Ok(Some(Err(refusal))) => Err(refusal),
        Ok(None) | Err(_) => Err(not_leader()),
    }
}

fn not_leader() -> Refusal {
    Refusal::new(RefusalCode::NotLeader, "this node is not the leader")
}

async fn depart(
    core: &Core,
    leadership: &Leadership,
    node: NodeId,
    request: LeaveRequest,
) -> Ended {
    let Some(before) = spec_of(core, node) else { return Ok(()) };
    let actor = Actor { node, ..request.actor.clone() };
    let Err(failed) = part(core, node, &actor, request).await else { return Ok(()) };
    tracing::warn!(node_id = %node, reason = %failed, "a node could not leave");
    // Check the error as well as `leadership.ended`, because proposals begin to fail slightly before the end of
    // the leadership is reported.
    let Some(refusal) = failed.refusal() else { return Err(not_leader()) };
    if leadership.ended.is_cancelled() || spec_of(core, node).is_none() {
        return Err(not_leader());
    }
    undo(core, node, &actor, &before).await;
    Err(refusal)
}

pub(crate) fn spec_of(core: &Core, node: NodeId) -> Option<NodeSpec> {
    core.consensus.view().nodes.get(&node).map(|node| node.spec.clone())
}

/// Runs the three steps of a departure: moves the tasks, removes the vote, and removes the membership.
async fn part(
    core: &Core,
    node: NodeId,
    actor: &Actor,
    request: LeaveRequest,
) -> Result<(), Failed> {
    if is_last_manager(core, node) {
        return Err(Failed::LastManager(node));
    }
    check_succession(core, node)?;

    drain(core, node, actor).await?;
    give_up_vote(core, node).await?;
    let op = swarm_gate::calls::node_removal::command(&core.consensus.view(), core.id, node, true);
    let command = core.command_of(actor.clone(), request.request, op);
    let applied = core.consensus.propose(&command).await?;
    applied.outcome.map(drop).map_err(|rejection| refused(&rejection))
}

fn refused(rejection: &Rejection) -> Failed {
    if let Rejection::LastManager { node } = rejection {
        return Failed::LastManager(*node);
    }
    Failed::Because(rejection.to_string())
}

fn is_last_manager(core: &Core, node: NodeId) -> bool {
    let view = core.consensus.view();
    !view.nodes.values().any(|other| other.id != node && other.spec.role == Role::Manager)
}

fn check_succession(core: &Core, node: NodeId) -> Result<(), Failed> {
    succession::obstacle(core, node).map_or(Ok(()), |reason| Err(Failed::Because(reason)))
}

/// Drains `node`, and waits up to [`MOVE_TASKS`] for its tasks to move to other nodes.
async fn drain(core: &Core, node: NodeId, actor: &Actor) -> Result<(), Failed> {
    let deadline = Some(core.clock.now().after(MOVE_TASKS / 2));
    update(core, node, actor, deadline, |spec| spec.availability = Availability::Drain).await?;
    let mut views = core.consensus.views();
    let empty = views.wait_for(|view| view.tasks_on(node).next().is_none());
    if tokio::time::timeout(MOVE_TASKS, empty).await.is_err() {
        tracing::warn!(node_id = %node, "letting a node leave although tasks still run there");
    }
    Ok(())
}

/// Demotes a leaving manager to a worker, and waits until the leader has removed it from the voters.
pub(crate) async fn give_up_vote(core: &Core, node: NodeId) -> Result<(), Failed> {
    check_succession(core, node)?;
    let own = Actor { node: core.id, uid: None, user: None };
    // A witness keeps its role, and loses its vote because it is leaving.
    if !core.consensus.view().nodes.is_witness(node) {
        update(core, node, &own, None, |spec| spec.role = Role::Worker).await?;
    }
    let mut status = core.consensus.status();
    let gone = status.wait_for(|status| !status.joint && !status.voters.contains(&node));
    match tokio::time::timeout(core.stretch(GIVE_UP_VOTE), gone).await {
        Ok(Ok(_)) => Ok(()),
        Ok(Err(_)) | Err(_) => {
            Err(Failed::Because("the voters could not be changed in time".to_owned()))
        }
    }
}

/// Restores the role and availability that `node` had before it asked to leave.
pub(crate) async fn undo(core: &Core, node: NodeId, actor: &Actor, before: &NodeSpec) {
    for _ in 0..UNDO_ATTEMPTS {
        let restored = update(core, node, actor, None, |spec| {
            spec.role = before.role;
            spec.availability = before.availability;
        });
        match tokio::time::timeout(core.stretch(UNDO_ATTEMPT), restored).await {
            Ok(Ok(())) => return,
            Ok(Err(reason)) => {
                tracing::warn!(node_id = %node, %reason, "a departure could not be undone yet");
            }
            Err(_late) => {
                tracing::warn!(node_id = %node, "a departure could not be undone in time")
            }
        }
    }
}

/// Applies `change` to the current spec of `node`, and proposes the result. Callers change only the role and the
/// availability. It is not an error if the node has been removed.
async fn update(
    core: &Core,
    node: NodeId,
    actor: &Actor,
    drain_deadline: Option<swarm_model::units::Timestamp>,
    change: impl FnOnce(&mut NodeSpec),
) -> Result<(), Failed> {
    let Some(mut spec) = spec_of(core, node) else { return Ok(()) };
    let before = spec.clone();
    change(&mut spec);
    if spec == before && drain_deadline.is_none() {
        return Ok(());
    }
    let op = Op::UpdateNode { id: node, version: None, spec, drain_deadline };
    let request = RequestId::from_raw(core.draw());
    let command = core.command_of(actor.clone(), request, op);
    let applied = core.consensus.propose(&command).await?;
    applied.outcome.map(drop).map_err(|rejection| refused(&rejection))
}
