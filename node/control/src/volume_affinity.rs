//! Finds the node that holds the volumes and folders of a slot. The slot's tasks must run on that node.
//!
//! The state machine records the location of data; this module only derives the consequences.

use std::rc::Rc;

use swarm_data::data_set::restored_with;
use swarm_model::anchor::{Store, StoreName, folders, moves_with_state, stores, written_shares};
use swarm_model::feature::Feature;
use swarm_model::id::{NodeId, ObjectId};
use swarm_model::node::Reachability;
use swarm_model::service::{Service, ServiceMode};
use swarm_model::slot::Slot;
use swarm_model::task::Task;
use swarm_model::task_state::DesiredState;
use swarm_model::update::Order;
use swarm_model::view::View;
use swarm_model::volume_data::remedy;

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
        /// The key of one of the volumes or folders.
        volume: ObjectId,
    },
    /// The data was on a node that has been removed. The slot waits for an import, or for consent to start empty.
    Lost {
        /// The volume.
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

/// The location of the data for a task of `slot` that is created from the template of `service`.
pub(crate) fn home(view: &View, service: &Service, slot: Slot) -> Home {
    let own = crate::slot_storage::node(view, service, slot).ok().flatten();
    let mut found = own.map_or(Home::Anywhere, |(node, volume)| Home::On { node, volume });
    for store in stores(&service.spec, &service.template, slot) {
        let (volume, Some(node)) = (store.id, store.node_for(view, service)) else { continue };
        if !view.nodes.contains_key(&node) {
            return Home::Lost { volume };
        }
        match found {
            Home::Anywhere => found = Home::On { node, volume },
            Home::On { node: other, volume: first } if other != node => {
                found = Home::Apart { one: (first, other), other: (volume, node) };
            }
            Home::On { .. } | Home::Lost { .. } | Home::Apart { .. } => {}
        }
    }
    found
}

impl Home {
    /// The node, if all data is on one node.
    pub(crate) fn node(self) -> Option<NodeId> {
        match self {
            Self::On { node, .. } => Some(node),
            Self::Anywhere | Self::Lost { .. } | Self::Apart { .. } => None,
        }
    }
}

/// Whether tasks of `slot` can run on one node only, because the slot is tied to a node or already has volume
/// data.
pub(crate) fn is_bound(view: &View, service: &Service, slot: Slot) -> bool {
    round_context::is_bound(slot) || home(view, service, slot) != Home::Anywhere
}

/// The name of the volume or folder with the key `id`, in which `slot` has data.
fn name<'a>(service: &'a Service, slot: Slot, id: ObjectId) -> StoreName<'a> {
    let found = stores(&service.spec, &service.template, slot).find(|store| store.id == id);
    found.map_or(StoreName::Volume("?"), |store| store.name)
}

/// The location of the data of `slot` as text.
pub(crate) fn tell(view: &View, service: &Service, slot: Slot, home: Home) -> String {
    let node_names = NodeNames::of(view);
    let tell = |id, node| format!("{} is on {}", name(service, slot, id), node_names.get(node));
    match home {
        Home::Anywhere => String::new(),
        Home::On { node, volume } => tell(volume, node),
        Home::Lost { volume } => format!("{} was on a removed node", name(service, slot, volume)),
        Home::Apart { one, other } => {
            format!("{}, but {}: no node has both", tell(one.0, one.1), tell(other.0, other.1))
        }
    }
}

/// Why no node can run a task of `slot` whose data is at `home`; `None` if a node may be able to.
pub(crate) fn obstacle(view: &View, service: &Service, slot: Slot, home: Home) -> Option<String> {
    match home {
        Home::Anywhere | Home::On { .. } => crate::slot_storage::node(view, service, slot).err(),
        Home::Apart { one, other } => {
            let remedy = [(other.0, one.1), (one.0, other.1)].into_iter().find_map(|(id, to)| {
                let (swarm, volume) =
                    (service.spec.namespace.command(), view.objects.get(&id)?.spec.name());
                let name = NodeNames::of(view).get(to);
                let to = if name.hostname_shared { to.short() } else { name.to_string() };
                Some(format!("; run `{swarm} volume move {volume} --to {to}`"))
            });
            Some(tell(view, service, slot, home) + &remedy.unwrap_or_default())
        }
        Home::Lost { volume } => {
            let remedy = loss_remedy(view, volume, name(service, slot, volume), service);
            Some(format!("{}: {remedy}", tell(view, service, slot, home)))
        }
    }
}

/// Why a task that is tied to `node` waits after a cluster with scheduled backups has lost members: the node may
/// be about to get the data of one of them.
pub(crate) fn unrestored(
    view: &View,
    service: &Service,
    slot: Slot,
    node: NodeId,
) -> Option<Rc<str>> {
    let applies =
        slot.ordinal().is_none() && view.backups.contains_key(&swarm_model::backup::CLUSTER);
    let lost = &view.cluster.as_ref().filter(|_| applies)?.left_out;
    let name = &service
        .template
        .runtime
        .program()
        .node_volumes()
        .find(|mount| {
            let data = mount.volume.and_then(|id| view.volume_data.get(&id));
            data.is_some_and(|it| {
                !it.nodes.contains_key(&node) && it.nodes.keys().any(|it| lost.contains_key(it))
            })
        })?
        .name;
    Some(
        format!(
            "volume {name} was on a removed node: {}",
            remedy(&service.spec.namespace, name, service.spec.name.as_str())
        )
        .into(),
    )
}

/// What ends the wait of `service` for the lost data in `store`.
pub fn loss_remedy(view: &View, id: ObjectId, store: StoreName<'_>, service: &Service) -> String {
    let (namespace, service) = (&service.spec.namespace, service.spec.name.as_str());
    let swarm = namespace.command();
    match store {
        _ if view.backups.contains_key(&id) => {
            let names = restored_with(view, id);
            format!(
                "restore the last backup with `{swarm} volume restore {names}`, or start empty with `{swarm} \
                 service accept-loss {service}`"
            )
        }
        StoreName::Volume(volume) => remedy(namespace, volume, service),
        StoreName::Folder(_) => format!(
            "restore the folder on a node and run `{swarm} service accept-loss --node NODE {service}`, or start \
             empty with `{swarm} service accept-loss {service}`"
        ),
    }
}

/// Why a new task in `slot` must wait even though its node is suitable: another task is still writing to the same
/// volume. The writer is either being stopped or is the current task of `slot`.
pub(crate) fn in_use(view: &View, service: &Service, slot: Slot) -> Option<Rc<str>> {
    let node = home(view, service, slot).node()?;
    let written: Vec<ObjectId> = service.template.runtime.program().written_volumes().collect();
    let shares = service.update_order() == Some(Order::StartFirst);
    if written.is_empty() || shares || !view.nodes.get(&node)?.takes_tasks() {
        return None;
    }
    let in_the_way = |task: &Task| {
        let ends = task.desired >= DesiredState::Shutdown || is_removed(view, task);
        task.holds_node() && (ends || (task.service, task.slot) == (service.id, slot))
    };
    let used = |task: &Task| {
        task.template.runtime.program().written_volumes().find(|volume| written.contains(volume))
    };
    let mut others = view.tasks_on(node).filter(|task| in_the_way(task));
    let (other, volume) = others.find_map(|task| Some((task, used(task)?)))?;
    let name = view.services.get(&other.service).map_or("?", |it| it.spec.name.as_str());
    let volume = self::name(service, slot, volume);
    Some(format!("waits for {name}.{} to end: {volume} is in use", other.slot).into())
}

/// Whether the service of `task` is being removed. The task may not have been told to stop yet.
fn is_removed(view: &View, task: &Task) -> bool {
    view.services.get(&task.service).is_none_or(|service| service.removing)
}

/// The nodes on which a task of a removed service may still write to a folder of `service`, as after a rename. A
/// new task takes its node at once and waits there, because only the removed service leads to that node.
pub(crate) fn removed_writers(view: &View, service: &Service) -> Vec<NodeId> {
    let mut nodes = Vec::new();
    for own in folders(&service.spec, &service.template).filter(|it| it.is_declared) {
        for other in view.services_with(Feature::Removing).filter(|it| it.removing) {
            let writes =
                |task: &Task| folders(&other.spec, &task.template).any(|it| it.path == own.path);
            let writers = view.tasks_of(other.id).filter(|task| task.holds_node() && writes(task));
            nodes.extend(writers.filter_map(|task| task.node));
        }
    }
    nodes
}

/// Why a new task in `slot` must wait for a removed service of the same name: the slot has an identity or data,
/// and the task of the removed service may still run.
pub(crate) fn namesake(view: &View, service: &Service, slot: Slot) -> Option<Rc<str>> {
    if !service.spec.has_identity() && home(view, service, slot) == Home::Anywhere {
        return None;
    }
    let name = &service.spec.name;
    let removed =
        view.services_with(Feature::Removing).filter(|it| it.removing && it.spec.name == *name);
    let removed = removed.filter(|it| !view.separates(&it.spec.namespace, &service.spec.namespace));
    let task = removed.flat_map(|it| view.tasks_in(it.id, slot)).find(|it| it.holds_node())?;
    let node = NodeNames::of(view).get(task.node?);
    Some(format!("waits for {name}.{slot} of the removed service to end on {node}").into())
}

/// Why a new task in `slot` must wait for an ending task of another service, which may still write to the same
/// share. A task whose folder is known to be on its node is left to [`removed_writers`].
pub(crate) fn share_in_use(view: &View, service: &Service, slot: Slot) -> Option<Rc<str>> {
    if !moves_with_state(view, service, slot) {
        return None;
    }
    let own: Vec<_> = written_shares(&service.template).collect();
    let is_up =
        |node| view.nodes.get(&node).is_some_and(|it| it.status.reachability != Reachability::Down);
    let is_local =
        |store: Store<'_>| matches!(store.name, StoreName::Folder(_)) && store.node(view).is_some();
    let ends =
        |it: &Service| it.removing || it.spec.mode == ServiceMode::Replicated { replicas: 0 };
    let ending = view.services_with_any([Feature::Removing, Feature::Stopped].into_iter());
    ending.into_iter().filter(|it| ends(it)).find_map(|other| {
        let share = written_shares(&other.template).find(|it| own.contains(it))?;
        let task = view.tasks_of(other.id).find(|task| {
            task.holds_node()
                && task.node.is_some_and(is_up)
                && !stores(&other.spec, &task.template, task.slot).any(is_local)
        })?;
        Some(
            format!("waits for {}.{} to end: {share} is in use", other.spec.name, task.slot).into(),
        )
    })
}
