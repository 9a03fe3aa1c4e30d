//! Free resources of nodes: checks that the tasks of a plan still fit on their nodes.
//!
//! The leader uses the same rules for its decisions, so a plan that is based on the newest view is never refused.
//! Without this check, two plans based on the same view could assign the same resources twice.

use swarm_model::id::{NodeId, ServiceId};
use swarm_model::port::Port;
use swarm_model::task_template::TaskTemplate;

use super::Change;
use crate::mistake::{Mistake, plant};

impl Change<'_> {
    /// Whether `node` is a member that has room for one more task of `service` made from `template`.
    pub(super) fn has_room(
        &self,
        node: NodeId,
        service: ServiceId,
        template: &TaskTemplate,
    ) -> bool {
        let Some(found) = self.view.nodes.get(&node) else { return false };
        let mut free = found.description.resources.clone();
        let usage = self.view.usage.get(&node);
        if let Some(usage) = usage {
            free.subtract(&usage.reserved);
        }
        let taken = |port: &Port| {
            usage.is_some_and(|usage| usage.reserved.generic(&port.host().kind()) > 0)
        };
        let reservation = &template.resources.reservations;
        let fits = free.covers(reservation) && !template.ports.iter().any(taken);
        let most = template.placement.max_replicas_per_node;
        let most = usize::try_from(most).unwrap_or(usize::MAX);
        let beside = || {
            let tasks = self.view.tasks_on(node);
            tasks.filter(|task| task.service == service && task.holds_node()).count()
        };
        let mut has_room = fits && (most == 0 || beside() < most);
        plant(Mistake::PromiseTwice, &mut has_room, true);
        has_room
    }
}
