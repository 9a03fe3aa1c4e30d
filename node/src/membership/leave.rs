//! How a node leaves: the leader moves the node's tasks, then removes the node's vote, and finally its membership
//! ([`departure`]).
//!
//! A departure continues even if the client that requested it disconnects. The departure is either completed or
//! undone, and the response reports the outcome.
//!
//! [`departure`]: crate::membership::departure

use std::sync::Arc;
use std::time::Duration;

use swarm_gate::backend::ProposeError;
use swarm_model::actor::Actor;
use swarm_model::id::{NodeId, RequestId};
use swarm_model::node::{Node, NodeSpec, Role};
use swarm_model::view::View;
use swarm_net::frame;
use swarm_net::rpc::{Method, Refusal, RefusalCode};
use swarm_net::transport::CallError;
use tokio::sync::oneshot;
use tokio::time::Instant;

use crate::core::Core;
use crate::membership::departure::{self, Failed, LeaveRequest};

/// How long to search for a leader that completes the departure. The time is long enough for two elections, but
/// shorter than the ten seconds after which a change fails without a majority.
const FIND_LEADER: Duration = Duration::from_secs(8);
/// How long a leaving node that became the leader waits for other leaving nodes. Without this wait, several
/// leaving nodes would pass the leadership back and forth forever.
const OTHERS_FIRST: Duration = Duration::from_secs(1);
/// Time limit for one call to the leader. The leader responds only when the departure has been completed or
/// undone.
const CALL_DEADLINE: Duration = departure::LONGEST.saturating_add(Duration::from_secs(5));
/// Pause between two attempts.
const LOOK: Duration = Duration::from_millis(50);

/// Leaves the cluster. The departure continues even if the caller stops waiting for the result.
///
/// # Errors
/// Without `force`: when this is the last manager, or the cluster refuses. The error says whether any changes
/// remain.
pub(crate) async fn leave(core: &Arc<Core>, actor: Actor, force: bool) -> Result<(), ProposeError> {
    // Only a caller on the node's own socket has a uid.
    if force && actor.uid.is_some() && actor.node == core.id {
        core.standing.discards_data.cancel();
    }
    let (told, answer) = oneshot::channel();
    let leaving = core.clone();
    core.tasks.spawn("leave", async move {
        let cancel = leaving.tasks.token();
        let left = tokio::select! {
            biased;
            // This node may learn of its removal from its replica or from a refusal, before the leader's response
            // arrives. The daemon then shuts down and would never receive the response, so learning of the removal
            // counts as success.
            () = leaving.standing.dismissed.cancelled() => Ok(()),
            () = cancel.cancelled() => return,
            left = leave_now(&leaving, actor, force) => left,
        };
        if let Err(error) = &left {
            tracing::warn!(%error, "this node did not leave");
        }
        let dismissed = left.is_ok();
        // The caller may be gone.
        drop(told.send(left));
        if dismissed {
            leaving.standing.dismissed.cancel();
        }
    });
    let stopped = || ProposeError::Unavailable { reason: "the daemon is stopping".to_owned() };
    answer.await.unwrap_or_else(|_dropped| Err(stopped()))
}

async fn leave_now(core: &Core, actor: Actor, force: bool) -> Result<(), ProposeError> {
    let before = departure::spec_of(core, core.id);
    let parted = depart(core, actor).await;
    if parted.is_err()
        && !force
        && let Some(before) = &before
        && core.consensus.status_now().is_leader()
    {
        // The leader that began the departure is gone, so this node has to undo the departure itself.
        departure::undo(core, core.id, &Actor { node: core.id, uid: None, user: None }, before)
            .await;
    }
    match parted {
        Ok(()) => Ok(()),
        Err(LeaveRefusal::LastManager) if force => Ok(()),
        Err(LeaveRefusal::LastManager) => {
            let reason = "this is the last manager: promote another node first, or leave with \
                          --force, which ends the cluster";
            Err(ProposeError::Forbidden { reason: reason.to_owned() })
        }
        Err(LeaveRefusal::Because(reason)) if force => {
            tracing::warn!(%reason, "leaving without the cluster's consent");
            Ok(())
        }
        Err(LeaveRefusal::Because(reason)) => {
            let now = core.consensus.view();
            let left_over = left_over(before.as_ref(), now.nodes.get(&core.id));
            let reason = format!("the cluster did not remove this node ({reason}); {left_over}");
            Err(ProposeError::Unavailable { reason })
        }
    }
}

/// [`CALL_DEADLINE`], with the time that distant voters add to each step of the departure.
fn call_deadline(core: &Core) -> Duration {
    CALL_DEADLINE + departure::STEPS * core.stretch(Duration::ZERO)
}

fn is_last_manager(view: &View, me: NodeId) -> bool {
    let manager = |node: &Node| node.spec.role == Role::Manager;
    let mut others = view.nodes.values().filter(|node| node.id != me);
    view.nodes.get(&me).is_some_and(|node| manager(node)) && !others.any(|node| manager(node))
}

/// Describes the changes that a failed departure left behind, and how to finish or undo them. Pure.
fn left_over(before: Option<&NodeSpec>, now: Option<&Arc<Node>>) -> String {
    let (Some(before), Some(now)) = (before, now) else {
        return "use --force to leave anyway".to_owned();
    };
    let mut undo = Vec::new();
    if now.spec.role != before.role {
        undo.push("`swarm node promote`".to_owned());
    }
    if now.spec.availability != before.availability {
        undo.push(format!("`swarm node update --availability {}`", before.availability));
    }
    if undo.is_empty() {
        return "the node remains a member, unchanged; use --force to leave anyway".to_owned();
    }
    format!(
        "it is a {} with availability {} now: leave again or use --force, or restore its former settings with \
         {} on a manager",
        now.spec.role,
        now.spec.availability,
        undo.join(" and ")
    )
}

/// Why a node did not leave.
#[derive(Debug, PartialEq, Eq)]
enum LeaveRefusal {
    LastManager,
    Because(String),
}

/// Asks the leader to remove this node. The leader may change in the meantime, and this node may become the
/// leader.
async fn depart(core: &Core, actor: Actor) -> Result<(), LeaveRefusal> {
    let request = LeaveRequest { actor, request: RequestId::from_raw(core.draw()) };
    let began = Instant::now();
    let (mut trouble_since, mut asked, mut leads_since) = (None, false, None);
    loop {
        let answer = if core.consensus.status_now().is_leader() {
            let leads_since = *leads_since.get_or_insert_with(Instant::now);
            let at_once = !asked && leads_since.duration_since(began) < LOOK;
            if others_leave(core)
                || !(at_once || leads_since.elapsed() > core.stretch(OTHERS_FIRST))
            {
                trouble_since = None;
                tokio::time::sleep(LOOK).await;
                continue;
            }
            if is_last_manager(&core.consensus.view(), core.id) {
                return Err(LeaveRefusal::LastManager);
            }
            match step_down(core).await {
                Ok(()) => Answer::Again("no other node is the leader".to_owned()),
                Err(Failed::Lead(error)) => Answer::Again(error.to_string()),
                Err(Failed::LastManager(_)) => Answer::Refused(LeaveRefusal::LastManager),
                Err(Failed::Because(reason)) => Answer::Refused(LeaveRefusal::Because(reason)),
            }
        } else if is_last_manager(&core.consensus.view(), core.id) {
            return Err(LeaveRefusal::LastManager);
        } else {
            (asked, leads_since) = (true, None);
            say(core, &request).await
        };
        let reason = match answer {
            Answer::LetGo => return Ok(()),
            Answer::Refused(kept) => return Err(kept),
            Answer::Again(reason) => reason,
        };
        if trouble_since.get_or_insert_with(Instant::now).elapsed() > core.stretch(FIND_LEADER) {
            return Err(LeaveRefusal::Because(reason));
        }
        tokio::time::sleep(LOOK).await;
    }
}

/// Whether this leader is handling the departures of other nodes right now.
fn others_leave(core: &Core) -> bool {
    core.leadership.borrow().as_ref().is_some_and(|it| it.departures.any())
}

/// Gives up the leadership, because a leader cannot remove itself. If no other voter responds, this node gives up
/// its vote instead, so that another manager becomes a voter and can take over.
async fn step_down(core: &Core) -> Result<(), Failed> {
    if core.consensus.transfer_leadership(|_| true).await.is_ok() {
        return Ok(());
    }
    let Some(before) = departure::spec_of(core, core.id) else { return Ok(()) };
    let parted = departure::give_up_vote(core, core.id).await;
    if parted.is_err() {
        departure::undo(core, core.id, &Actor { node: core.id, uid: None, user: None }, &before)
            .await;
    }
    parted
}

#[derive(Debug, PartialEq, Eq)]
enum Answer {
    LetGo,
    /// A retry is useless.
    Refused(LeaveRefusal),
    /// No leader could answer: try again.
    Again(String),
}

async fn say(core: &Core, request: &LeaveRequest) -> Answer {
    let Some(leader) = core.leader().filter(|leader| *leader != core.id) else {
        return Answer::Again("no other node is the leader".to_owned());
    };
    let body = frame::encode(request);
    let mut status = core.consensus.status();
    let answer = tokio::select! {
        answer = core.transport.call(leader, Method::Leave, body, call_deadline(core)) => answer,
        // A dead leader never answers.
        _ = status.wait_for(|status| status.leader != Some(leader)) => {
            return Answer::Again("the leader was lost".to_owned());
        }
    };
    match answer {
        Ok(_) => Answer::LetGo,
        Err(CallError::Refused(refusal)) => meaning(refusal),
        Err(error) => Answer::Again(error.to_string()),
    }
}

/// Interprets a leader's refusal. Pure.
fn meaning(refusal: Refusal) -> Answer {
    match refusal.code {
        // The leader removed this node before it could answer.
        RefusalCode::Removed => Answer::LetGo,
        // The leader may learn sooner than this node that the other managers have left.
        RefusalCode::Conflict if refusal.detail == departure::LAST_MANAGER => {
            Answer::Refused(LeaveRefusal::LastManager)
        }
        RefusalCode::Conflict => Answer::Refused(LeaveRefusal::Because(refusal.message)),
        _ => Answer::Again(refusal.message),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use swarm_model::fuzz::sample;
    use swarm_model::node::Availability;

    fn node(id: u128, role: Role, availability: Availability) -> Arc<Node> {
        let mut node = sample::node(NodeId::from_raw(id), role);
        node.spec.availability = availability;
        Arc::new(node)
    }

    #[test]
    fn only_a_manager_without_other_managers_is_the_last() {
        let check = |roles: &[Role], expect| {
            let mut view = View::default();
            for (id, role) in (1..).zip(roles) {
                let node = node(id, *role, Availability::Active);
                view.nodes.insert(node.id, node);
            }
            assert_eq!(is_last_manager(&view, NodeId::from_raw(1)), expect, "{roles:?}");
        };
        check(&[Role::Manager], true);
        check(&[Role::Manager, Role::Worker], true);
        check(&[Role::Manager, Role::Manager], false);
        check(&[Role::Worker, Role::Manager], false);
        check(&[], false);
    }

    #[test]
    fn a_failed_leave_reports_the_remaining_steps() {
        let before = node(1, Role::Manager, Availability::Active);
        let check = |now: Option<Arc<Node>>, expect: &str| {
            let text = left_over(Some(&before.spec), now.as_ref());
            assert!(text.contains(expect), "{text}");
        };
        check(Some(before.clone()), "remains a member, unchanged");
        check(Some(node(1, Role::Manager, Availability::Drain)), "--availability active");
        check(Some(node(1, Role::Worker, Availability::Active)), "swarm node promote");
        check(None, "--force");
    }

    #[test]
    fn only_the_refusal_of_a_removed_node_means_that_it_has_left() {
        let of = |code| meaning(Refusal::new(code, "why"));
        assert_eq!(of(RefusalCode::Removed), Answer::LetGo);
        assert_eq!(of(RefusalCode::NotLeader), Answer::Again("why".to_owned()));
        assert_eq!(
            of(RefusalCode::Conflict),
            Answer::Refused(LeaveRefusal::Because("why".to_owned()))
        );
    }

    #[test]
    fn a_node_learns_from_the_leader_that_it_is_the_last_manager() {
        let refusal =
            Failed::LastManager(NodeId::from_raw(1)).refusal().expect("the failure is final");
        assert_eq!(meaning(refusal), Answer::Refused(LeaveRefusal::LastManager));
    }
}
