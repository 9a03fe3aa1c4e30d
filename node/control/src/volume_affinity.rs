//! Finds the node that holds the volume data of a slot. The slot's tasks must run on that node.
//!
//! The state machine records the location of data; this module only derives the consequences.

use std::rc::Rc;

use swarm_model::id::{NodeId, ObjectId};
use swarm_model::service::Service;
use swarm_model::slot::Slot;
use swarm_model::task::Task;
use swarm_model::task_state::DesiredState;
use swarm_model::task_template::TaskTemplate;
use swarm_model::update::Order;
use swarm_model::view::View;

use crate::node_names::NodeNames;
use crate::round_context;

/// The location of a slot's data.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) enum Home {
    /// The slot has no data yet, or uses no volume.
    #[default]
    Anywhere,
    /// All of the slot's data is on one node.
    On {
        /// The node.
        node: NodeId,
        /// One of the volumes.
        volume: ObjectId,
    },
    /// The data is on two different nodes, so no task can use both volumes.
    Apart {
        /// A volume and its node.
        one: (ObjectId, NodeId),
        /// Another volume and its node.
        other: (ObjectId, NodeId),
    },
}

/// The number that identifies the data of `slot` in a volume. Returns `None` if the slot is tied to a node anyway.
/// That includes a standalone container with `local_volumes`, which uses the volume's directory on its own node,
/// as in Docker.
pub(crate) fn slot_number(template: &TaskTemplate, slot: Slot) -> Option<u32> {
    slot.ordinal().filter(|_| !template.standalone().is_some_and(|it| it.local_volumes))
}

/// The location of the data for a task of `slot` that is created from `template`.
pub(crate) fn home(view: &View, template: &TaskTemplate, slot: Slot) -> Home {
    let Some(number) = slot_number(template, slot) else { return Home::Anywhere };
    let mut found = Home::Anywhere;
    for volume in template.runtime.program().volumes().filter_map(|volume| volume.volume) {
        let data = view.volume_data.get(&volume);
        let Some(node) = data.and_then(|data| data.home(number)) else { continue };
        match found {
            Home::Anywhere => found = Home::On { node, volume },
            Home::On { node: other, volume: first } if other != node => {
                return Home::Apart { one: (first, other), other: (volume, node) };
            }
            Home::On { .. } | Home::Apart { .. } => {}
        }
    }
    found
}

impl Home {
    /// The node, if all data is on one node.
    pub(crate) fn node(self) -> Option<NodeId> {
        match self {
            Self::On { node, .. } => Some(node),
            Self::Anywhere | Self::Apart { .. } => None,
        }
    }
}

/// Whether tasks of `slot` can run on one node only, because the slot is tied to a node or already has volume
/// data.
pub(crate) fn is_bound(view: &View, service: &Service, slot: Slot) -> bool {
    round_context::is_bound(slot) || home(view, &service.template, slot) != Home::Anywhere
}

/// Whether the node of `task` holds the data for both the task and its replacement.
pub(crate) fn is_at_home(view: &View, service: &Service, task: &Task) -> bool {
    let templates = [&task.template, &service.template];
    task.node.is_some()
        && templates.iter().all(|template| home(view, template, task.slot).node() == task.node)
}

fn volume_name(view: &View, id: ObjectId) -> &str {
    view.objects.get(&id).map_or("?", |object| object.spec.name().as_str())
}

/// The location as text.
pub(crate) fn tell(view: &View, home: Home) -> String {
    let node_names = NodeNames::of(view);
    let tell = |volume, node| {
        format!("volume {} is on {}", volume_name(view, volume), node_names.get(node))
    };
    match home {
        Home::Anywhere => String::new(),
        Home::On { node, volume } => tell(volume, node),
        Home::Apart { one, other } => {
            format!("{}, but {}: no node has both", tell(one.0, one.1), tell(other.0, other.1))
        }
    }
}

/// Why a new task in `slot` must wait even though its node is suitable: another task is still writing to the same
/// volume. The writer is either being stopped or is the current task of `slot`.
pub(crate) fn in_use(view: &View, service: &Service, slot: Slot) -> Option<Rc<str>> {
    let node = home(view, &service.template, slot).node()?;
    let written: Vec<ObjectId> = service.template.runtime.program().written_volumes().collect();
    let shares = service.update_order() == Some(Order::StartFirst);
    if written.is_empty() || shares || !view.nodes.get(&node)?.takes_tasks() {
        return None;
    }
    let in_the_way = |task: &Task| {
        let ends = task.desired >= DesiredState::Shutdown;
        task.holds_node() && (ends || (task.service, task.slot) == (service.id, slot))
    };
    let used = |task: &Task| {
        task.template.runtime.program().written_volumes().find(|volume| written.contains(volume))
    };
    let mut others = view.tasks_on(node).filter(|task| in_the_way(task));
    let (other, volume) = others.find_map(|task| Some((task, used(task)?)))?;
    let name = view.services.get(&other.service).map_or("?", |it| it.spec.name.as_str());
    let volume = volume_name(view, volume);
    Some(format!("waits for {name}.{} to end: volume {volume} is in use", other.slot).into())
}

/// The active tasks that can run only on `node` because their volume data is there. Returns the name of each
/// task's slot, such as `db.1`, and the reason.
pub fn bound_to(view: &View, node: NodeId) -> Vec<(String, String)> {
    let bound = view.tasks_on(node).filter(|task| task.is_active()).filter_map(|task| {
        let service = view.services.get(&task.service)?;
        let home = home(view, &service.template, task.slot);
        home.node()?;
        Some((format!("{}.{}", service.spec.name, task.slot), tell(view, home)))
    });
    bound.collect()
}
