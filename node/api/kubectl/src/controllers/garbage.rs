//! Garbage collection: deletes the objects whose owners are gone, and finishes deletions in the foreground and
//! with orphans. An owner is in the namespace of its dependent, or in none.

use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt as _;
use serde_json::Value;
use swarm_kube::{Object, WORKLOADS, dormant, links};
use swarm_model::feature::Feature;
use swarm_model::node::Reachability;
use swarm_model::resource::{Resource, ResourceKey, ResourceSpec};
use swarm_model::service::Service;
use swarm_model::view::View;

use super::runner::Next;
use crate::deletion::{self, Policy};
use crate::finalizers::{self, FOREGROUND, ORPHAN};
use crate::node::Node;
use crate::owners::{Owner, owner, target_of};
use crate::stored::{self, is_terminating, items, set_meta};
use crate::{orphans, store};

/// How often an object looks for an owner that has no record, like a Node or the Pod of a workload.
const DERIVED_POLL: Duration = Duration::from_secs(10);
/// How often a deleted workload looks whether its pods have ended.
const PODS_POLL: Duration = Duration::from_millis(300);
/// The number of owners that a search for a cycle visits.
const CYCLE_MAX: usize = 1000;

fn has_owners(record: &Resource) -> bool {
    record.spec.links.iter().any(|it| it.starts_with(links::OWNED_BY))
}

fn dependents(view: &View, owner: &Resource) -> Vec<Arc<Resource>> {
    let (link, home) =
        (format!("{}{}", links::OWNED_BY, owner.id.uid()), &owner.spec.key.namespace);
    view.resources
        .linked(&link)
        .filter(|it| home.is_empty() || it.spec.key.namespace == *home)
        .filter(|it| !dormant::ignores(&it.spec, dormant::OWNERS))
        .cloned()
        .collect()
}

pub(super) fn wakes(view: &View, changed: &Resource) -> Vec<ResourceKey> {
    let key = &changed.spec.key;
    let mut keys =
        Vec::from_iter((has_owners(changed) || is_terminating(changed)).then(|| key.clone()));
    if view.resources.get(key).is_none_or(|it| it.id != changed.id || is_terminating(it)) {
        keys.extend(dependents(view, changed).iter().map(|it| it.spec.key.clone()));
    }
    if has_owners(changed) && view.resources.linked(links::TERMINATING).next().is_some() {
        keys.extend(marked_owners(view, changed).iter().map(|it| it.spec.key.clone()));
    }
    keys
}

fn marked_owners<'a>(view: &'a View, dependent: &Resource) -> Vec<&'a Arc<Resource>> {
    let body = stored::body(dependent);
    let owners = items(&body["metadata"]["ownerReferences"]).iter().filter_map(|reference| {
        let found = view.resources.get(&target_of(view, &dependent.spec.key, reference)?.key());
        found.filter(|it| is_terminating(it) && reference["uid"] == it.id.uid().to_string())
    });
    owners.collect()
}

pub(super) async fn reconcile(node: &Node, view: &View, key: &ResourceKey) -> Next {
    let Some(record) = view.resources.get(key) else { return Ok(None) };
    let mut body = stored::body(record);
    if is_terminating(record) {
        return finish(node, view, record, &body).boxed().await;
    }
    if dormant::ignores(&record.spec, dormant::OWNERS) {
        return Ok(None);
    }
    let references = items(&body["metadata"]["ownerReferences"]);
    let owners: Vec<Owner> = references.iter().map(|it| owner(node, view, key, it)).collect();
    let living = references
        .iter()
        .zip(&owners)
        .filter(|it| matches!(it.1, Owner::Stored | Owner::Unwatched));
    let living: Vec<Value> = living.map(|it| it.0.clone()).collect();
    if living.len() == owners.len() {
        return Ok(owners.contains(&Owner::Unwatched).then_some(DERIVED_POLL));
    }
    if living.is_empty() {
        let has_more = WORKLOADS.contains(&&*key.kind) || !dependents(view, record).is_empty();
        let policy = (owners.contains(&Owner::Waiting) && has_more).then_some(Policy::Foreground);
        deletion::delete_one(node, record, policy).boxed().await?;
    } else {
        set_meta(&mut body, "ownerReferences", living.into());
        store::amend(node, record, body).await?;
    }
    Ok(None)
}

/// Does the next step for an object that is marked for deletion.
async fn finish(node: &Node, view: &View, record: &Resource, body: &Value) -> Next {
    let (key, uid, names) = (&record.spec.key, record.id.uid().to_string(), finalizers::of(body));
    let done = if names.contains(&ORPHAN) {
        let all = dependents(view, record);
        for dependent in &all {
            let mut body = stored::body(dependent);
            let mut rest = items(&body["metadata"]["ownerReferences"]).to_vec();
            rest.retain(|it| it["uid"] != uid);
            set_meta(&mut body, "ownerReferences", rest.into());
            store::amend(node, dependent, body).await?;
        }
        if orphans::mark(node, view, key).boxed().await? || !all.is_empty() {
            return Ok(Some(Duration::ZERO));
        }
        ORPHAN
    } else if names.contains(&FOREGROUND) {
        if key.kind != "Pod" && view.services_owned_by(Some(key)).next().is_some() {
            return stop(node, view, record).boxed().await;
        }
        if view
            .services_with(Feature::Removing)
            .any(|it| it.spec.owner.is(key) && has_pods(view, it))
        {
            return Ok(Some(PODS_POLL));
        }
        if is_blocked(view, record) {
            return Ok(None);
        }
        FOREGROUND
    } else if finalizers::hold(view, key, body) {
        // The node of a pod may go down, which changes no task.
        return Ok((key.kind == "Pod" && names.is_empty()).then_some(DERIVED_POLL));
    } else {
        ""
    };
    deletion::finalize(node, record, done).boxed().await.map(|()| None)
}

/// Whether a service has a task on a node that is not down.
pub(super) fn has_pods(view: &View, service: &Service) -> bool {
    let mut nodes = view
        .tasks_of(service.id)
        .filter(|it| it.holds_node())
        .filter_map(|it| view.nodes.get(&it.node?));
    nodes.any(|it| it.status.reachability != Reachability::Down)
}

/// Removes the service of a workload, but keeps its record.
async fn stop(node: &Node, view: &View, record: &Resource) -> Next {
    let (reading, key) = (node.read_cluster().await?, &record.spec.key);
    let Some(target) = deletion::target_of(view, key) else { return Ok(None) };
    store::check_unchanged(view, reading.view(), key)?;
    let mut changes =
        store::translate(&target, vec![Object::named(key.clone())], true, reading.view())?;
    changes.removed_resources.retain(|it| it != key);
    changes.resources.push(ResourceSpec { waits: true, ..record.spec.clone() });
    store::commit(node, &reading, &target, changes, false).await?;
    Ok(Some(PODS_POLL))
}

/// Whether an owner has to wait for a dependent. It does not wait for one that waits for it in turn, and an
/// object of the cluster does not wait for a tenant.
fn is_blocked(view: &View, owner: &Resource) -> bool {
    let (mut above, mut at, uid) = (vec![owner], 0, owner.id.uid().to_string());
    while let Some(next) = above.get(at).copied().filter(|_| above.len() < CYCLE_MAX) {
        for found in marked_owners(view, next) {
            if above.iter().all(|it| it.id != found.id) {
                above.push(found);
            }
        }
        at += 1;
    }
    dependents(view, owner).iter().any(|it| {
        let blocks = |it: &Value| it["uid"] == uid && it["blockOwnerDeletion"] == true;
        above.iter().all(|other| other.id != it.id)
            && !view.separates(&it.spec.key.home(), &owner.spec.key.home())
            && items(&stored::body(it)["metadata"]["ownerReferences"]).iter().any(blocks)
    })
}
