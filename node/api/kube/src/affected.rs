//! Finds the objects whose translation can change when an object changes.

use std::collections::BTreeSet;

use swarm_model::view::View;

use crate::cursor::Cursor;
use crate::links;
use crate::names::Key;
use crate::object_index::{ObjectIndex, WORKLOADS, pod_labels};
use crate::scaling::{AUTOSCALER, BUDGET};

const CLAIM: &str = "PersistentVolumeClaim";

/// The objects that depend on the object `key`, as it is in `world`.
pub(crate) fn by(world: &ObjectIndex<'_>, key: &Key) -> BTreeSet<Key> {
    let root = world.get(key).filter(|_| !key.kind.contains('.'));
    let Some(root) = root else { return BTreeSet::new() };
    let users = |it: &Cursor<'_>| world.linked(&links::uses(it.key()));
    let named = |is_meant: fn(&Key) -> bool| {
        links::references(&root).into_iter().filter(is_meant).filter_map(|it| world.get(&it))
    };
    let mut found = users(&root);
    match key.kind.as_str() {
        AUTOSCALER => {
            for target in named(|_| true) {
                // A declared claim refuses the change if its StatefulSet would stop mounting it.
                let stems = links::of_claim_templates(&target);
                let linked = stems.iter().flat_map(|it| world.linked(it));
                found.extend(linked.filter(|it| it.key().kind == CLAIM));
                found.push(target);
            }
        }
        BUDGET => found.extend(world.selectable_by(&root)),
        // Only a bare Pod changes with the Services that select it.
        "Service" => {
            found.extend(world.selectable_by(&root).into_iter().filter(|it| it.key().kind == "Pod"))
        }
        "StorageClass" => {
            found.extend([CLAIM, "StatefulSet"].iter().flat_map(|it| world.of_kind(it, None)))
        }
        // Any claim may be bound to any PersistentVolume.
        "PersistentVolume" => {
            let claims = world.of_kind(CLAIM, None);
            found.extend(claims.iter().flat_map(users));
            // A StatefulSet may mount a declared claim that it does not name.
            let stems = claims.iter().filter_map(|it| {
                Some(links::claims(&it.key().namespace, links::stem(&it.key().name)?))
            });
            found.extend(stems.flat_map(|it| world.linked(&it)));
            found.extend(claims);
        }
        CLAIM if !world.of_kind("PersistentVolume", None).is_empty() => {
            found.extend(world.of_kind(CLAIM, None))
        }
        kind if WORKLOADS.contains(&kind) => {
            let labels = pod_labels(&root);
            let may_select = |it: &Cursor<'_>| {
                links::required_labels(it)
                    .iter()
                    .flatten()
                    .all(|(key, value)| labels.get(key) == Some(value))
            };
            found.extend(world.selecting(&key.namespace, &labels).into_iter().filter(may_select));
            // A budget that is shared no longer applies to each workload alone.
            let budgets = found.iter().filter(|it| it.key().kind == BUDGET);
            found.extend(budgets.flat_map(|it| world.selectable_by(it)).collect::<Vec<_>>());
            found.extend(links::of_claim_templates(&root).iter().flat_map(|it| world.linked(it)));
        }
        _ => {}
    }
    if let Some(stem) = links::stem(&key.name).filter(|_| key.kind == CLAIM) {
        found.extend(world.linked(&links::claims(&key.namespace, stem)));
    }
    // A pending LoadBalancer takes over the ports or the address that another one gives up.
    if root.get("spec.type").str() == "LoadBalancer" {
        let ports =
            root.get("spec.ports").items().into_iter().filter_map(|it| it.get("port").port());
        found.extend(ports.flat_map(|it| world.linked(&links::publishes(it))));
        if !world.view.floating().is_empty() {
            found.extend(crate::floating::waiting(world.view, world.linked(links::LOAD_BALANCERS)));
        }
    }
    found.retain(|it| !world.view.separates(&key.home(), &it.key().home()));
    // A claim declares its volume again if the volume was removed, before a service makes one without an owner.
    let claims =
        found.iter().chain([&root]).flat_map(links::references).filter(|it| it.kind == CLAIM);
    claims.chain(found.iter().map(|it| it.key().clone())).collect()
}

/// The workloads that an autoscaler or a budget may apply to.
pub fn targets(view: &View, key: &Key) -> BTreeSet<Key> {
    if ![AUTOSCALER, BUDGET].contains(&key.kind.as_str()) {
        return BTreeSet::new();
    }
    by(&ObjectIndex::new(view), key)
}
