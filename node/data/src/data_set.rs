//! The data that belong together: all that a service keeps, joined with the services that share a part of it.
//!
//! A data set follows from the specs, and not from the tasks that happen to run. It outlasts its services.

use std::collections::{BTreeMap, BTreeSet};

use swarm_model::anchor::{StoreName, folders};
use swarm_model::backup::BackupPlan;
use swarm_model::id::{NodeId, ObjectId};
use swarm_model::node::Node;
use swarm_model::service::Service;
use swarm_model::view::View;

use crate::copies::Copies;
use crate::holders::{holds, name, namespace, reference, slots, title};
use crate::{slot_directories, volume_users};

/// The volumes that `links` leads to from `id`, through the services that mount them. A folder that has a plan
/// counts as a volume.
fn closure(view: &View, id: ObjectId, links: impl Fn(&Service) -> Vec<ObjectId>) -> Vec<ObjectId> {
    let (mut all, mut open) = (BTreeSet::new(), vec![id]);
    while let Some(id) = open.pop() {
        if all.insert(id) {
            let linked = volume_users::services(view, id).map(|it| {
                Vec::from_iter(links(it).into_iter().chain(crate::folders::plans_of(view, it)))
            });
            open.extend(linked.filter(|it| it.contains(&id)).flatten());
            open.extend(left_with(view, id));
        }
    }
    all.into_iter().collect()
}

/// The other volumes that a removed service has left with `id`, and may use again. The records must name each
/// other, so that a node can add no volume that it was not given.
pub fn left_with(view: &View, id: ObjectId) -> BTreeSet<ObjectId> {
    let recorded = |id| {
        view.backups.get(&id).filter(|_| volume_users::services(view, id).next().is_none())?;
        let ancestors = Copies::all(view, id).into_iter().flat_map(|(_, it)| it.ancestors);
        ancestors.max_by_key(|it| it.position).map(|it| it.with)
    };
    let mut others = recorded(id).unwrap_or_default();
    others.retain(|other| {
        namespace(view, *other) == namespace(view, id)
            && recorded(*other).is_some_and(|it| it.contains(&id))
    });
    others
}

/// What a new ancestor of `id` records for [`left_with`].
pub fn companions(view: &View, id: ObjectId) -> BTreeSet<ObjectId> {
    written_with(view, id).into_iter().filter(|it| *it != id).collect()
}

/// `id`, and the volumes that its services need on the same node.
pub fn volumes(view: &View, id: ObjectId) -> Vec<ObjectId> {
    closure(view, id, |service| {
        service.template.runtime.program().node_volumes().filter_map(|it| it.volume).collect()
    })
}

/// `id`, and the volumes whose files must fit its own, because the same services write to them.
pub fn written_with(view: &View, id: ObjectId) -> Vec<ObjectId> {
    closure(view, id, |service| service.template.runtime.program().written_volumes().collect())
}

/// The arguments that restore `id` together with the data that must fit it, as far as those have backups.
pub fn restored_with(view: &View, id: ObjectId) -> String {
    let nodes = || view.volume_data.get(&id).into_iter().flat_map(|it| it.nodes.keys());
    let mut ids = written_with(view, id);
    ids.retain(|it| {
        *it == id || view.backups.contains_key(it) && nodes().any(|node| holds(view, *it, *node))
    });
    Vec::from_iter(ids.into_iter().map(|it| reference(view, it))).join(" ")
}

/// What one node has of a data set.
#[derive(Debug)]
pub struct DataSet<'a> {
    view: &'a View,
    node: NodeId,
    /// The volumes that have data on the node.
    pub volumes: Vec<ObjectId>,
}

impl<'a> DataSet<'a> {
    /// The set that includes `volume`.
    pub fn of(view: &'a View, volume: ObjectId, node: NodeId) -> Self {
        let mut volumes = volumes(view, volume);
        volumes.retain(|it| holds(view, *it, node));
        Self { view, node, volumes }
    }

    fn services(&self) -> impl Iterator<Item = &'a Service> + use<'a> {
        let view = self.view;
        let users = self.volumes.iter().flat_map(|id| volume_users::services(view, *id));
        BTreeMap::from_iter(users.map(|it| (it.id, &**it))).into_values()
    }

    /// A folder of the set that has data on the node.
    pub fn folder(&self) -> Option<StoreName<'a>> {
        self.find_folder(|_| true)
    }

    /// Whether each volume and folder of the set has backups.
    pub fn is_protected(&self) -> bool {
        let is_listed =
            |folder: StoreName<'_>| self.volumes.iter().any(|id| title(self.view, *id) == folder);
        self.volumes.iter().all(|it| self.view.backups.contains_key(it))
            && self.find_folder(|it| !is_listed(it)).is_none()
    }

    fn find_folder(&self, counts: impl Fn(StoreName<'_>) -> bool) -> Option<StoreName<'a>> {
        let Self { view, node, .. } = *self;
        let numbers = self.volumes.iter().flat_map(|id| slots(view, *id, node));
        let numbers = BTreeSet::from_iter(numbers.chain([1]));
        self.services().find_map(|service| {
            let mut stores = folders(&service.spec, &service.template)
                .flat_map(|folder| numbers.iter().map(move |it| folder.store(&service.spec, *it)));
            stores
                .find(|store| store.node(view) == Some(node) && counts(store.name))
                .map(|store| store.name)
        })
    }

    /// Why the cluster cannot restore the whole set on another node by itself.
    pub fn failover_obstacle(&self) -> Option<String> {
        let view = self.view;
        if let Some(folder) = self.folder() {
            return Some(format!("its tasks also need {folder}, which only a command restores"));
        }
        if let Some(other) = self.volumes.iter().find(|it| !fails_over(view, **it)) {
            let name = name(view, *other);
            return Some(format!(
                "its tasks also need volume {name}, which lacks --on-node-loss restore"
            ));
        }
        // A standalone container stays behind.
        let (containers, followers): (Vec<_>, Vec<_>) =
            self.services().partition(|it| it.template.standalone().is_some());
        if let Some(only) = containers.first().filter(|_| followers.is_empty()) {
            return Some(format!(
                "only the container {} uses it, which cannot leave its node",
                only.spec.name
            ));
        }
        let has_own_data = |node| {
            self.volumes.iter().any(|id| {
                holds(view, *id, node) && slot_directories::on(view, *id, self.node).is_empty()
            })
        };
        let rules =
            Vec::from_iter(followers.iter().flat_map(|it| &it.template.placement.constraints));
        let suits = |node: &Node| {
            node.id != self.node
                && !node.is_witness()
                && !has_own_data(node.id)
                && rules.iter().all(|rule| rule.allows(node))
        };
        let has_heir = view.nodes.values().any(|it| suits(it));
        (!has_heir)
            .then(|| "each other node is excluded by constraints, or has its own data".to_owned())
    }

    /// The command that restores the set on another node.
    pub fn restore_command(&self) -> String {
        let names =
            Vec::from_iter(self.volumes.iter().map(|it| reference(self.view, *it))).join(" ");
        let first = self.volumes.first().and_then(|it| namespace(self.view, *it));
        let swarm = first.map(|it| it.command()).unwrap_or_default();
        format!("{swarm} volume restore {names} --node NODE")
    }
}

/// Whether the policy of the volume asks for a restore after the loss of its node.
pub fn fails_over(view: &View, id: ObjectId) -> bool {
    view.backups.get(&id).is_some_and(|it| it.policy.restore_after_ms.is_some())
}

/// The volumes that `node` saves in one run with `id`: those with the same schedule, and those that fail over
/// together, whatever their schedules.
pub fn backup_group(view: &View, id: ObjectId, node: NodeId) -> Vec<ObjectId> {
    group(view, id, node, |plan| !plan.is_read_only)
}

/// Like [`backup_group`], but also in a drill, which saves nothing.
pub fn scheduled_with(view: &View, id: ObjectId, node: NodeId) -> Vec<ObjectId> {
    group(view, id, node, |_| true)
}

fn group(
    view: &View,
    id: ObjectId,
    node: NodeId,
    counts: fn(&BackupPlan) -> bool,
) -> Vec<ObjectId> {
    let plan = |id| view.backups.get(&id).filter(|it| counts(it));
    let schedule = |id| plan(id).map(|it| (&it.policy.schedule, &it.policy.time_zone));
    let mut ids = written_with(view, id);
    ids.retain(|it| *it == id || holds(view, *it, node) && plan(*it).is_some());
    if !ids.iter().all(|it| fails_over(view, *it)) {
        ids.retain(|it| schedule(*it) == schedule(id));
    }
    ids
}

/// The slots that run on `node`, and would fail the failover of the others because no backup has them.
pub fn unsaved_slots(view: &View, id: ObjectId, node: NodeId) -> Vec<u32> {
    if !fails_over(view, id) {
        return Vec::new();
    }
    let saved = Vec::from_iter(
        Copies::all(view, id).into_iter().flat_map(|(_, it)| it.ancestors).flat_map(|it| it.slots),
    );
    let runs = |slot| {
        view.tasks_on(node).any(|it| {
            it.slot.ordinal() == Some(slot) && it.status.runs() && volume_users::uses(it, id)
        })
    };
    slot_directories::on(view, id, node)
        .into_keys()
        .filter(|it| !saved.contains(it) && runs(*it))
        .collect()
}
