//! The [meanings](swarm_model::traffic) of a view's resources. Only a changed resource is read again. Pure.

use std::sync::Arc;

use imbl::OrdMap;
use imbl::ordmap::DiffItem;
use swarm_model::id::ObjectId;
use swarm_model::labels::Labels;
use swarm_model::namespace::Namespace;
use swarm_model::resource::{Resource, ResourceKey, Resources};
use swarm_model::traffic::{Backend, Meaning, Peer, Policy, Reader};

const FIRST: ObjectId = ObjectId::from_raw(0);
const LAST: ObjectId = ObjectId::from_raw(u128::MAX);

type PlacedPolicy = Arc<(Namespace, Policy)>;

/// Cheap to clone.
#[derive(Debug, Clone, Default)]
pub(super) struct Meanings {
    /// Each policy with its own namespace, under each namespace whose tasks it concerns. `None` stands for all
    /// namespaces on the same side of the tenants' borders.
    pub(super) policies: OrdMap<(Option<Namespace>, ObjectId), PlacedPolicy>,
    pub(super) labels: OrdMap<Namespace, Arc<Labels>>,
    /// By the owner of their balancer.
    pub(super) backends: OrdMap<(ResourceKey, ObjectId), Arc<Vec<Backend>>>,
}

impl Meanings {
    /// Follows a change from `old` to `new`.
    pub(super) fn advance(&mut self, read: Reader, [old, new]: [&Resources; 2]) {
        for change in old.all().diff(new.all()) {
            if let DiffItem::Remove(_, it) | DiffItem::Update { old: (_, it), .. } = &change {
                self.set(read, it, false);
            }
            if let DiffItem::Add(_, it) | DiffItem::Update { new: (_, it), .. } = &change {
                self.set(read, it, true);
            }
        }
    }

    fn set(&mut self, read: Reader, resource: &Resource, exists: bool) {
        match (read(&resource.spec), exists) {
            (None, _) => {}
            (Some(Meaning::Labels(name, labels)), true) => {
                drop(self.labels.insert(name, labels.into()))
            }
            (Some(Meaning::Labels(name, _)), false) => drop(self.labels.remove(&name)),
            (Some(Meaning::Backends(key, all)), true) => {
                drop(self.backends.insert((key, resource.id), all.into()))
            }
            (Some(Meaning::Backends(key, _)), false) => {
                drop(self.backends.remove(&(key, resource.id)))
            }
            (Some(Meaning::Policy(policy)), _) => {
                let entry = Arc::new((resource.spec.key.home(), policy));
                for key in concerned(&entry.0, &entry.1).into_iter().map(|it| (it, resource.id)) {
                    if exists {
                        self.policies.insert(key, entry.clone());
                    } else {
                        self.policies.remove(&key);
                    }
                }
            }
        }
    }

    /// The policies that may concern the tasks of `namespace`, with their ids and their own namespaces.
    pub(super) fn policies_for(
        &self,
        namespace: &Namespace,
    ) -> impl Iterator<Item = (ObjectId, &Namespace, &Policy)> {
        let keys = [None, Some(namespace.clone())].into_iter();
        let all = keys.flat_map(|it| self.policies.range((it.clone(), FIRST)..=(it, LAST)));
        all.map(|(key, it)| (key.1, &it.0, &it.1))
    }

    /// The backends for the balancer of `owner`.
    pub(super) fn backends_of(&self, owner: &ResourceKey) -> impl Iterator<Item = &Backend> {
        self.backends
            .range((owner.clone(), FIRST)..=(owner.clone(), LAST))
            .flat_map(|it| it.1.iter())
    }
}

/// The namespaces of the tasks that `policy` applies to or selects.
fn concerned(own: &Namespace, policy: &Policy) -> Vec<Option<Namespace>> {
    let mut all = vec![Some(own.clone())];
    let rules = policy.incoming.iter().chain(&policy.outgoing).flatten();
    for peer in rules.flat_map(|it| it.peers.iter().flatten()) {
        let Peer::Tasks { namespaces, .. } = peer else { continue };
        match namespaces
            .iter()
            .find(|it| it.key.is_none() && !it.is_negated && !it.values.is_empty())
        {
            Some(named) => {
                all.extend(named.values.iter().filter_map(|it| it.parse().ok()).map(Some))
            }
            None => return vec![None],
        }
    }
    // A labelled port belongs to the destination, which may be any task.
    let mut ports = policy.outgoing.iter().flatten().flat_map(|it| it.ports.iter().flatten());
    if ports.any(|it| matches!(it, swarm_model::traffic::Ports::Labelled(..))) {
        vec![None]
    } else {
        all
    }
}
