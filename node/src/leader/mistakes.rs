//! The mistakes that tests plant in the leader's decisions; see [`swarm_state::mistake`].
//!
//! `swarm_control` knows no mistakes, so they falsify its view or its plan. Without the feature, nothing changes.

use std::sync::Arc;

use swarm_model::anchor::anchor;
use swarm_model::node::Reachability;
use swarm_model::plan::{Change, Plan};
use swarm_model::service::Service;
use swarm_model::task_state::DesiredState;
use swarm_model::view::View;
use swarm_state::mistake::{Mistake, planted};

/// The view on which the leader decides.
pub(super) fn view(true_view: &Arc<View>) -> Arc<View> {
    let mut view = Arc::clone(true_view);
    if planted(Mistake::IgnoreData) {
        Arc::make_mut(&mut view).volume_data.clear();
    }
    if planted(Mistake::IgnoreAnchor) {
        for service in true_view.services.values() {
            let mut service = Service::clone(service);
            Arc::make_mut(&mut service.spec).failover.identity = false;
            Arc::make_mut(&mut view).put_service(service);
        }
    }
    view
}

/// The plan that the leader proposes.
pub(super) fn plan(view: &View, mut plan: Plan) -> Plan {
    if planted(Mistake::StopSilent) {
        let silent = view.nodes.values().filter(|it| it.status.reachability == Reachability::Down);
        let lost = silent.flat_map(|node| view.tasks_on(node.id)).filter(|task| {
            let service = view.services.get(&task.service);
            task.is_active() && service.is_some_and(|it| anchor(view, it, task).is_none())
        });
        let desired = DesiredState::Shutdown;
        let stops =
            lost.map(|it| Change::SetDesired { task: it.id, version: it.meta.version, desired });
        plan.changes.extend(stops);
    }
    plan
}
