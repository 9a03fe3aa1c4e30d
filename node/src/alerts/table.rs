//! The changes that nodes make to the table of alerts by themselves.

use swarm_model::alert::{AlertEdit, AlertProblem};
use swarm_model::command::Op;
use swarm_model::encoding::{Format, beyond};
use swarm_model::units::Timestamp;
use swarm_model::view::View;

use crate::core::Core;

/// The format of the last release, to which a failed upgrade returns.
const RELEASED: Format = Format::Thirteenth;

/// Whether a node may write to the table unasked.
pub(super) fn is_writable(core: &Core, view: &View) -> bool {
    all_keep(view, core.clock.now(), Format::Tenth, !view.alerts.is_empty())
}

/// Drops the problems that an older member could not read. They would keep all other alerts from being stored.
pub(super) fn keep_storable(view: &View, now: Timestamp, problems: &mut Vec<AlertProblem>) {
    let oldest = view.nodes.values().map(|it| Format::of_program(&it.description.version)).min();
    let mut format = oldest.unwrap_or(Format::NEWEST);
    if format > RELEASED && !problems.is_empty() {
        let is_used = || beyond(RELEASED, &*view.alerts).is_some();
        if all_keep(view, now, format, false) || is_used() {
            return;
        }
        format = RELEASED;
    }
    problems.retain(|it| beyond(format, it).is_none());
}

/// Whether all members read `format`. Its first use keeps older programs from reading the state, so that waits
/// while a node has just been upgraded.
fn all_keep(view: &View, now: Timestamp, format: Format, is_used: bool) -> bool {
    view.nodes.values().all(|it| !it.description.predates(format))
        && (is_used || view.nodes.unsettled_until(now).is_none())
}

/// Proposes an edit that only the leader may make, and returns whether it was applied.
pub(super) async fn decide(core: &Core, edit: AlertEdit) -> bool {
    let command = core.own_command(Op::Alerts(Box::new(edit)));
    core.consensus.propose(&command).await.is_ok_and(|it| it.outcome.is_ok())
}

/// Sends an edit to the leader.
pub(super) async fn report(core: &Core, edit: AlertEdit) -> Result<(), String> {
    Box::pin(crate::data::volumes::propose_own(core, Op::Alerts(Box::new(edit)), None)).await
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use swarm_model::fuzz::sample;
    use swarm_model::id::{Incarnation, NodeId};
    use swarm_model::node::{Reachability, Role, SETTLED};

    use super::*;

    #[test]
    fn a_new_rule_waits_only_for_an_upgrade_and_holds_up_no_other() {
        let (old, new) =
            (swarm_alerts::federation::hub_restored(1), swarm_alerts::cluster::stays_locked(""));
        // Each case has the versions of a node's starts, which are a minute apart.
        let minute = Duration::from_secs(60);
        for (versions, uptime, expect) in [
            (&["0.12.0", "0.12.0"][..], SETTLED, 1),
            (&["0.12.0", "0.13.0"], Duration::ZERO, 1),
            (&["0.12.0", "0.13.0"], SETTLED, 2),
            (&["0.12.0", "0.13.0", "0.13.0"], Duration::ZERO, 1),
            (&["0.12.0", "0.13.0", "0.13.0"], SETTLED - minute, 2),
            (&["0.12.0", "0.13.0", "0.12.0"], SETTLED, 1),
            (&["0.12.0", "0.13.0", "0.12.0", "0.13.0"], SETTLED - minute, 1),
            (&["0.13.0", "0.13.0"], Duration::ZERO, 2),
        ] {
            let mut node = sample::node(NodeId::from_raw(1), Role::Worker);
            node.description.version = versions[0].to_owned();
            let mut sent = node.description.clone();
            for (boot, version) in (2..).zip(&versions[1..]) {
                sent.version = (*version).to_owned();
                node.meta.updated_at = node.meta.updated_at.after(minute);
                node.description = node.description_after(sent.clone(), node.meta.updated_at);
                (node.status.incarnation, node.status.reachability) =
                    (Incarnation::of_boot(boot, 0), Reachability::Ready);
            }
            let (now, mut view) = (node.meta.updated_at.after(uptime), View::default());
            view.nodes.insert(node.id, node.into());
            let mut problems = Vec::from_iter(old.clone().into_iter().chain([new.clone()]));
            keep_storable(&view, now, &mut problems);
            assert_eq!(problems.len(), expect, "{versions:?} {uptime:?}");
        }
    }
}
