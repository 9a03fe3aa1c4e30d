//! Gives each namespace its default objects, and empties a namespace that is marked for deletion.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt as _;
use serde_json::{Value, json};
use swarm_kube::{WORKLOADS, links, provisioner};
use swarm_model::feature::Feature;
use swarm_model::ordering::OrderBy as _;
use swarm_model::resource::{Resource, ResourceKey};
use swarm_model::view::View;

use super::runner::Next;
use crate::node::Node;
use crate::pipeline::namespace_key;
use crate::reply::Error;
use crate::stored::{self, is_terminating, items};
use crate::{deletion, finalizers, provided, store};

/// How often a namespace looks whether its pods and volumes are gone.
const POLL: Duration = Duration::from_millis(300);

pub(super) fn wakes(view: &View, changed: &Resource) -> Vec<ResourceKey> {
    let key = &changed.spec.key;
    match (&*key.kind, &*key.name) {
        // The first client has come.
        ("Namespace", "kube-public") => {
            view.resources.of_kind("Namespace", None).map(|it| it.spec.key.clone()).collect()
        }
        ("Namespace", _) => vec![key.clone()],
        own => {
            let home = namespace_key(&key.namespace);
            let matters = provided::MEMBERS.contains(&own)
                || view.resources.get(&home).is_some_and(|it| is_terminating(it));
            Vec::from_iter(matters.then_some(home))
        }
    }
}

pub(super) async fn reconcile(node: &Node, view: &View, key: &ResourceKey) -> Next {
    let Some(record) = view.resources.get(key).filter(|it| is_terminating(it)) else {
        return provided::reconcile(node, view, &key.name).await.map(|()| None);
    };
    let body = stored::body(record);
    let holders =
        body["spec"].get("finalizers").map_or(vec!["kubernetes".into()], |it| items(it).to_vec());
    // A user who clears `spec.finalizers` gives up on the finalizers of the content.
    let is_forced = holders.is_empty();
    let mut content: Vec<_> = view.resources.linked(&links::inside(&key.name)).cloned().collect();
    // Claims go with the namespace itself, which decides about their data.
    content.retain(|it| {
        it.spec.key.kind != "PersistentVolumeClaim"
            || !is_forced
                && (!finalizers::of(&stored::body(it)).is_empty()
                    || provisioner::disposable_volume(view, it).is_some())
    });
    content.order_by_key(|it| !WORKLOADS.contains(&&*it.spec.key.kind));
    if is_forced {
        for object in content {
            if let Some(target) = deletion::target_of(view, &object.spec.key) {
                deletion::remove(node, &node.0.backend().view(), &target, false).boxed().await?;
            }
        }
    } else if let Some(due) = due(view, &key.name, content) {
        let (is_waiting, has_none) = (due.iter().all(|it| is_terminating(it)), due.is_empty());
        let result = deletion::delete_all(node, view, due).boxed().await;
        if is_waiting || result.is_err() {
            store::amend(node, record, explained(view, key, body, result.as_ref().err())).await?;
        }
        return result.map(|()| has_none.then_some(POLL));
    }
    let is_free = finalizers::of(&body).is_empty() && holders.iter().all(|it| it == "kubernetes");
    let Some(target) = deletion::target_of(view, key).filter(|_| is_free) else { return Ok(None) };
    deletion::remove(node, view, &target, false).boxed().await?;
    Ok(Some(POLL))
}

/// The part of `content` to delete or to wait for now; `None` if the namespace is empty.
///
/// Pods go first. A workload with finalizers is not awaited, because its controller may wait for the deletion of
/// another object. NetworkPolicies go last, so that the pods of such a workload stay confined.
fn due(
    view: &View,
    namespace: &str,
    mut content: Vec<Arc<Resource>>,
) -> Option<Vec<Arc<Resource>>> {
    let is_first = |it: &Arc<Resource>| {
        it.spec.key.kind == "Pod" || WORKLOADS.contains(&&*it.spec.key.kind) && !is_terminating(it)
    };
    let has_pods = view
        .services_with(Feature::Removing)
        .any(|it| it.spec.namespace.as_str() == namespace && super::garbage::has_pods(view, it));
    // Orphaned pods go with the namespace itself.
    let has_orphans =
        || view.services_with(Feature::Namespace(namespace)).any(|it| it.spec.is_orphaned);
    if has_pods || content.iter().any(is_first) {
        content.retain(is_first);
    } else if content.iter().any(|it| {
        WORKLOADS.contains(&&*it.spec.key.kind)
            || has_orphans() && it.spec.key.kind != "NetworkPolicy"
    }) {
        content.retain(|it| it.spec.key.kind != "NetworkPolicy");
    }
    (has_pods || !content.is_empty()).then_some(content)
}

/// The Namespace with the conditions that say why it stays.
fn explained(view: &View, key: &ResourceKey, mut body: Value, failure: Option<&Error>) -> Value {
    let mut counts: BTreeMap<String, usize> = BTreeMap::new();
    for object in view.resources.linked(&links::inside(&key.name)).filter(|it| is_terminating(it)) {
        for name in finalizers::of(&stored::body(object)) {
            *counts.entry(name.to_owned()).or_default() += 1;
        }
    }
    let counts =
        counts.iter().take(20).map(|(name, count)| format!("{name} in {count} resource instances"));
    let counts = Some(Vec::from_iter(counts).join(", ")).filter(|it| !it.is_empty());
    let remaining =
        counts.map(|it| format!("Some content in the namespace has finalizers remaining: {it}"));
    // A changed message would start the next attempt at once.
    let mut known = items(&body["status"]["conditions"]).iter();
    let known = known
        .find(|it| it["reason"] == "ContentDeletionFailed")
        .and_then(|it| it["message"].as_str());
    let failure =
        failure.filter(|it| it.code != 409).map(|it| known.unwrap_or(&it.message).to_owned());
    let all = [
        ("NamespaceDeletionContentFailure", ["ContentDeletionFailed", "ContentDeleted"], failure),
        (
            "NamespaceFinalizersRemaining",
            ["SomeFinalizersRemain", "ContentHasNoFinalizers"],
            remaining,
        ),
    ];
    let since = body["metadata"]["deletionTimestamp"].clone();
    let all = all.into_iter().map(|(kind, [yes, no], message)| {
        let (status, reason) = if message.is_some() { ("True", yes) } else { ("False", no) };
        let mut condition =
            json!({"type": kind, "status": status, "reason": reason, "lastTransitionTime": since});
        stored::set(&mut condition, &["message"], message.into());
        condition
    });
    stored::set(&mut body, &["status", "conditions"], all.collect());
    body
}
