//! Replicated services: a given number of slots on any suitable nodes.
//!
//! New slots get the lowest free numbers. When a service is scaled down, `surplus` chooses the slots to remove.

use std::collections::BTreeSet;

use swarm_model::id::NodeId;
use swarm_model::rollout::RolloutSpec;
use swarm_model::service::Service;
use swarm_model::slot::Slot;
use swarm_model::task::Task;
use swarm_model::task_state::DesiredState;

use super::paced::{self, Others};
use super::permits::{Missing, PlannedSlot};
use super::placement_request::{PlacementRequest, Seed, Trial};
use super::slot::{self, SlotPlan};
use super::surplus::surplus;
use super::update::{self, Steering};
use super::{Round, by_slot, fallback, template_choice};
use crate::anchoring::forbids_return;
use crate::draft::CHANGES_MAX;
use crate::scheduler::Wish;

/// A slot that stays: its tasks and the decision for it.
type Live<'t, 'a> = (&'t [&'a Task], SlotPlan<'a>);

/// Plans the tasks of a replicated service.
pub(super) fn plan<'a>(round: &mut Round<'a, '_>, tasks: &[&'a Task], replicas: u32) {
    let wanted = usize::try_from(replicas).unwrap_or(usize::MAX);
    let mut live: Vec<Live<'_, 'a>> = Vec::new();
    // Numbers of removed slots in which a task is still ending.
    let mut ending = BTreeSet::new();
    for (slot, tasks) in by_slot(tasks) {
        let dead = tasks.iter().all(|task| task.desired == DesiredState::Remove);
        let Slot::Replica(number) = slot else {
            round.remove_tasks(tasks);
            continue;
        };
        if dead {
            round.remove_tasks(tasks);
            if tasks.iter().any(|task| slot::delays_successor(round.facts, round.service, task)) {
                ending.insert(number);
            }
        } else {
            live.push((tasks, template_choice::assess(round.facts, round.service, slot, tasks)));
        }
    }
    if let Some(rules) = &round.service.spec.rollout {
        return plan_paced(round, rules, live, &ending, replicas);
    }
    let mut freed = Vec::new();
    if live.len() > wanted {
        let slots = live.iter().map(|(_, plan)| (plan.slot, serving_node(plan)));
        let surplus = surplus(round.facts, round.service, slots, live.len() - wanted);
        let (over, spared) = live.into_iter().partition(|(_, plan)| surplus.contains(&plan.slot));
        (freed, live) = (over, spared);
        let ends = freed.iter().flat_map(|(tasks, _)| tasks.iter());
        ends.for_each(|task| round.draft.expect_end(task));
    }
    let taken: BTreeSet<Slot> = live.iter().map(|(_, plan)| plan.slot).collect();
    let free = (1..).filter(|number| !taken.contains(&Slot::Replica(*number)));
    let all = wanted - live.len();
    let (_, open): (Vec<u32>, Vec<_>) = free.take(all).partition(|number| ending.contains(number));
    let missing = Missing { all, open: open.len() };
    let planned = live.iter_mut().map(|(tasks, plan)| PlannedSlot { tasks, plan }).collect();
    let steering = update::steer(round, planned, missing);
    let Steering::GoOn { former, fresh } = steering else { return };
    // Remove the tasks of freed slots only after `steer`. If `steer` cancels the update, these slots may be needed
    // again.
    freed.iter().for_each(|(tasks, _)| round.remove_tasks(tasks));
    create_missing(round, open, former, fresh);
    for (tasks, plan) in live {
        let wish = Wish::at_home(round.facts.view, plan.service, plan.slot);
        round.act(tasks, plan, wish);
    }
}

/// The rest of [`plan`] for a service with a paced rollout.
fn plan_paced<'a>(
    round: &mut Round<'a, '_>,
    rules: &RolloutSpec,
    live: Vec<Live<'_, 'a>>,
    ending: &BTreeSet<u32>,
    replicas: u32,
) {
    let (service, wanted) = (round.service, replicas as usize);
    let range = rules.slot_offset + 1..=rules.slot_offset + replicas;
    let unwanted: BTreeSet<Slot> = if service.spec.has_identity() || rules.is_ordered {
        live.iter().map(|it| it.1.slot).filter(|it| !range.contains(&it.number())).collect()
    } else if live.len() > wanted {
        let slots = live
            .iter()
            .map(|(_, it)| (it.slot, serving_node(it).filter(|_| paced::is_served(round, it))));
        surplus(round.facts, service, slots, live.len() - wanted)
    } else {
        BTreeSet::new()
    };
    let (mut freed, mut live): (Vec<_>, Vec<_>) =
        live.into_iter().partition(|it| unwanted.contains(&it.1.slot));
    let taken: BTreeSet<Slot> = live.iter().map(|it| it.1.slot).collect();
    let missing = wanted - live.len();
    let free = range.filter(|it| !taken.contains(&Slot::Replica(*it))).take(missing);
    let open = free.filter(|it| !ending.contains(it)).collect();
    let mut others =
        Others { missing, open, is_shrinking: !freed.is_empty() || !ending.is_empty() };
    let mut spared = Vec::new();
    if rules.is_ordered {
        let is_due = missing == 0
            && ending.is_empty()
            && live.iter().all(|it| paced::is_served(round, &it.1));
        spared.extend(freed.drain(..freed.len().saturating_sub(usize::from(is_due))));
        spared.iter_mut().for_each(|it| it.1.next = slot::Next::Nothing);
    }
    freed.iter().for_each(|(tasks, _)| round.remove_tasks(tasks));
    let former = fallback::version(round, rules);
    let most = paced::max_unavailable(round, rules, wanted);
    let turns = former.map_or(0, |former| fallback::assess(round, former, &mut live, most));
    let planned = live.iter_mut().map(|(tasks, plan)| PlannedSlot { tasks, plan }).collect();
    paced::steer(round, rules, planned, &mut others);
    let (behind, ahead) = others
        .open
        .into_iter()
        .partition(|it| crate::holds::stays_behind(service, Slot::Replica(*it)));
    create_missing(round, behind, round.facts.former.get(&service.id), 0);
    create_missing(round, ahead, former, turns);
    for (tasks, plan) in live.into_iter().chain(spared) {
        fallback::act(round, tasks, plan);
    }
}

/// Requests tasks in the `open` slots. During an update, `former` is the service with its previous template. The
/// first `turns` slots then get the new template at once, and the remaining slots start with the previous
/// template, unless a newer one has used their state.
fn create_missing<'a>(
    round: &mut Round<'a, '_>,
    open: Vec<u32>,
    former: Option<&'a Service>,
    turns: usize,
) {
    for (at, number) in open.into_iter().enumerate() {
        if round.needs.new.len() >= CHANGES_MAX {
            round.draft.leave(round.service.id);
            break;
        }
        let permitted = former.is_some() && at < turns;
        let slot = Slot::Replica(number);
        let may_return = |it: &&Service| {
            !forbids_return(round.facts.view, round.service, slot, it.template_version)
        };
        let service = former.filter(|_| !permitted).filter(may_return).unwrap_or(round.service);
        let need = PlacementRequest {
            service,
            slot,
            wish: Wish::at_home(round.facts.view, service, slot),
            old: None,
            replaced: Vec::new(),
            voluntary: false,
            trial: if permitted { Trial::First } else { Trial::None },
        };
        round.needs.new.push((Seed::default(), need));
    }
}

/// The node where a slot's task runs.
fn serving_node(plan: &SlotPlan<'_>) -> Option<NodeId> {
    let serving = plan.old.map(|old| old.task).or(plan.keep)?;
    if slot::runs(serving) { serving.node } else { None }
}
