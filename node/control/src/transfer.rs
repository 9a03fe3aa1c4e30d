//! The leader's decisions about moves and restores: which node suits the users, which tasks stop and wait, and
//! when a transfer is given up. The nodes of a transfer take its other steps.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

use swarm_model::id::NodeId;
use swarm_model::node::{Availability, Reachability};
use swarm_model::ordering::IntoMap as _;
use swarm_model::plan::Change;
use swarm_model::service::{Service, ServiceMode};
use swarm_model::slot::Slot;
use swarm_model::task_state::DesiredState;
use swarm_model::transfer::{Transfer, TransferEdit, TransferReport, TransferStep};
use swarm_model::units::Timestamp;
use swarm_model::view::View;

use crate::enforcer::meets_constraints;
use crate::rootless::lacks_root;
use crate::round_context::RoundContext;
use crate::scheduler::{Scheduler, Wish};

/// How long a transfer waits for a node that is down, as long as the users run.
pub const PATIENCE: Duration = Duration::from_secs(600);

/// Why `node` cannot run all of these slots together.
pub fn refusal(
    view: &View,
    users: &[(&Service, Slot)],
    node: NodeId,
    now: Timestamp,
) -> Option<String> {
    let mut without = view.clone();
    for task in users.iter().flat_map(|(service, slot)| view.tasks_in(service.id, *slot)) {
        without.remove_task(task.id);
    }
    let (nothing, target) = (Default::default(), view.nodes.get(&node)?);
    let demand: BTreeMap<_, _> = users.iter().map(|it| (it.0.id, users.len())).into_map();
    let mut scheduler =
        Scheduler::new(RoundContext::for_reading(&without, now, &nothing), demand, BTreeSet::new());
    users.iter().find_map(|(service, slot)| {
        let runs = matches!(service.spec.mode, ServiceMode::Replicated { replicas } if slot.number() <= replicas)
            || view.tasks_in(service.id, *slot).any(|task| task.is_active());
        let storage = crate::slot_storage::node(view, service, *slot);
        let is_fixed = matches!(storage, Ok(Some((own, _))) if own != node);
        let why = match runs {
            _ if lacks_root(service, target) => Some("the node runs no containers".into()),
            _ if is_fixed => Some("its persistent volume is on another node".into()),
            true => scheduler.place(service, &Wish::on(node)).err(),
            false => (!meets_constraints(service, target)).then(|| "its constraints exclude the node".into()),
        };
        Some(format!("{}.{slot}: {}", service.spec.name, why?))
    })
}

/// Why a new task of `slot`, which has to run on `node`, waits for a transfer.
pub(crate) fn wait_reason(
    view: &View,
    service: &Service,
    slot: Slot,
    node: Option<NodeId>,
) -> Option<Rc<str>> {
    // A slot without data must not start empty while its data are being restored.
    let is_awaited = |it: &Transfer| node.is_none() && it.from.is_none() && it.occupies(it.to);
    // A task that may get any node could get a locked one, and would be stopped again and again.
    let place = node.or(service.template.standalone().map(|it| it.node));
    let holds = |it: &Transfer| is_awaited(it) || it.locks(place.unwrap_or(it.to));
    let mut transfers = view.transfers.values().filter(|it| holds(it));
    transfers.find_map(|it| Some(it.wait_reason(it.mount(&service.template, slot)?).into()))
}

/// Whether a task of `slot` starts on the paused or drained `node`, because a transfer has stopped the slot there.
pub(crate) fn resumes_on(
    facts: RoundContext<'_>,
    service: &Service,
    slot: Slot,
    node: NodeId,
) -> bool {
    facts.view.transfers.values().any(|it| it.stopped.contains(&(service.id, slot)))
        && facts.view.nodes.get(&node).is_some_and(|node| {
            node.status.reachability == Reachability::Ready
                && node.spec.availability != Availability::Active
                && node.drain.and_then(|it| it.deadline).is_none_or(|at| at > facts.now)
                && meets_constraints(service, node)
        })
}

/// The changes that end the remaining users of locked data: those of a lost node, and those that were placed late.
pub fn stops(view: &View) -> Vec<Change> {
    let mut changes = Vec::new();
    for transfer in view.transfers.values() {
        for node in transfer.nodes().filter(|it| transfer.locks(*it)) {
            let is_awaited = transfer.stopped_nodes(view).any(|it| it == node);
            for user in transfer.users(view, node) {
                let (task, version) = (user.id, user.meta.version);
                if is_awaited && user.is_active() {
                    changes.push(Change::SetDesired {
                        task,
                        version,
                        desired: DesiredState::Shutdown,
                    });
                } else if !is_awaited && transfer.step != TransferStep::Stopping {
                    let reason = "its volume was restored on another node".to_owned();
                    changes.push(Change::Orphan { task, version, reason });
                }
            }
        }
    }
    changes
}

/// The report that ends the wait of `transfer` for a node or a volume that is lost.
pub fn verdict(view: &View, transfer: &Transfer, now: Timestamp) -> Option<TransferEdit> {
    let patience = match &transfer.step {
        // The node has not learned that its pause was accepted.
        TransferStep::Filling if transfer.is_pause() && now.since(transfer.since) > PATIENCE => {
            return Some(TransferEdit::Cancel(transfer.id));
        }
        TransferStep::Filling => PATIENCE,
        TransferStep::Stopping => Duration::ZERO,
        TransferStep::Switched { pending } => {
            let removed = pending.iter().find(|it| !view.nodes.contains_key(*it))?;
            return Some(TransferEdit::Report(transfer.id, *removed, TransferReport::Renamed));
        }
        TransferStep::Failed(_) => return None,
    };
    let loss = |id| {
        let Some(node) = view.nodes.get(&id) else {
            return Some("the old node was removed".to_owned());
        };
        let is_lost = node.status.reachability == Reachability::Down
            && now.since(node.status.since) >= patience;
        is_lost.then(|| format!("{} is down", node.description.hostname))
    };
    let why = transfer.obstacle(view).or_else(|| transfer.stopped_nodes(view).find_map(loss))?;
    Some(TransferEdit::Report(transfer.id, transfer.to, TransferReport::Failed(why)))
}
