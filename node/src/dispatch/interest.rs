//! Tells whether a revision can change the assignments of a node, at a cost that depends only on the revision.

use std::collections::BTreeSet;

use imbl::OrdMap;
use imbl::ordmap::DiffItem;
use swarm_model::address::Holder;
use swarm_model::id::{NodeId, ObjectId, ServiceId, TaskId};
use swarm_model::outcome::Kind;
use swarm_model::view::View;

/// What the tasks of one node refer to. It is valid until one of these tasks changes.
pub(super) struct Interest {
    node: NodeId,
    services: BTreeSet<ServiceId>,
    objects: BTreeSet<ObjectId>,
    /// Inputs name their secrets, which may not exist yet.
    has_inputs: bool,
}

impl Interest {
    pub(super) fn of(view: &View, node: NodeId) -> Self {
        let tasks = || view.tasks_on(node).filter(|task| !task.status.state.is_terminal());
        let uses = tasks().flat_map(|task| task.template.runtime.program().uses());
        Self {
            node,
            services: tasks().map(|task| task.service).collect(),
            objects: uses.map(|it| it.id).collect(),
            has_inputs: tasks().any(|task| task.template.inputs().is_some()),
        }
    }

    pub(super) fn is_touched(&self, old: &View, new: &View) -> bool {
        let here = Some(self.node);
        differs(&old.tasks, &new.tasks, |_, task| task.node == here)
            || new.nodes.get(&self.node) != old.nodes.get(&self.node)
            || !new.namespaces.all().ptr_eq(old.namespaces.all())
            || differs(&old.services, &new.services, |id, _| self.services.contains(id))
            || differs(&old.objects, &new.objects, |id, object| {
                self.objects.contains(id) || self.has_inputs && object.spec.kind() == Kind::Secret
            })
            || differs(&old.addresses, &new.addresses, |(_, holder), _| {
                let Holder::Task(id) = holder else { return false };
                new.tasks.get(id).is_some_and(|task| task.node == here)
            })
    }
}

/// The tasks whose assignments to `node` may differ between two views; `None` if all may.
pub(super) fn affected(old: &View, new: &View, node: NodeId) -> Option<BTreeSet<TaskId>> {
    if new.nodes.get(&node) != old.nodes.get(&node)
        || !new.namespaces.all().ptr_eq(old.namespaces.all())
    {
        return None;
    }
    let mut tasks: BTreeSet<TaskId> = keys(&old.tasks, &new.tasks).collect();
    for (_, holder) in keys(&old.addresses, &new.addresses) {
        if let Holder::Task(id) = holder {
            tasks.insert(id);
        }
    }
    let services: BTreeSet<ServiceId> = keys(&old.services, &new.services).collect();
    let objects: BTreeSet<ObjectId> = keys(&old.objects, &new.objects).collect();
    if !services.is_empty() || !objects.is_empty() {
        let users = new.tasks_on(node).filter(|task| {
            services.contains(&task.service)
                || task.template.inputs().is_some() && !objects.is_empty()
                || task.template.runtime.program().uses().any(|it| objects.contains(&it.id))
        });
        tasks.extend(users.map(|it| it.id));
    }
    Some(tasks)
}

/// The keys of the entries that differ.
fn keys<'a, K: Ord + Copy, V: PartialEq>(
    old: &'a OrdMap<K, V>,
    new: &'a OrdMap<K, V>,
) -> impl Iterator<Item = K> {
    old.diff(new).map(|item| match item {
        DiffItem::Add(key, _)
        | DiffItem::Remove(key, _)
        | DiffItem::Update { new: (key, _), .. } => *key,
    })
}

/// Whether an entry that `matters` was added, changed or removed.
fn differs<K: Ord + Clone, V: PartialEq + Clone>(
    old: &OrdMap<K, V>,
    new: &OrdMap<K, V>,
    matters: impl Fn(&K, &V) -> bool,
) -> bool {
    !old.ptr_eq(new)
        && old.diff(new).any(|item| match item {
            DiffItem::Add(key, value)
            | DiffItem::Remove(key, value)
            | DiffItem::Update { new: (key, value), .. } => matters(key, value),
        })
}

#[cfg(test)]
mod tests {
    use swarm_model::fuzz::sample;
    use swarm_model::object::Object;

    use super::*;
    use swarm_model::fuzz::assigned::{NODE, task};

    #[test]
    fn a_task_and_its_config_concern_only_its_node() {
        let touched = |old: &View, new: &View| {
            [NODE, NodeId::from_raw(99)].map(|node| Interest::of(old, node).is_touched(old, new))
        };
        let (mut old, mut task) = (View::default(), task(1, "a"));
        task.template = sample::template().into();
        let used = task.template.runtime.program().uses().next().expect("the sample has one").id;
        old.put_task(task);
        assert_eq!(touched(&View::default(), &old), [true, false]);
        assert_eq!(touched(&old, &View::default()), [true, false]);
        for id in [used, ObjectId::from_raw(9999)] {
            let mut new = old.clone();
            new.put_object(Object { id, meta: Default::default(), spec: sample::config().into() });
            assert_eq!(touched(&old, &new), [id == used, false]);
        }
    }
}
