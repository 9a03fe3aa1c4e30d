//! The objects that every Kubernetes cluster has. They are stored with the first request of a client, so a cluster
//! that has no such client has none of them. Once a user changes one, it is the user's, except for the CA.

use serde_json::{Value, json};
use swarm_kube::links;
use swarm_model::edit::{Edit, Query};
use swarm_model::resource::{Resource, ResourceKey};
use swarm_model::view::View;

use crate::node::Node;
use crate::pipeline::namespace_key;
use crate::reply::Error;
use crate::resource::Target;
use crate::stored::{self, set, set_meta};
use crate::{defaults, store};

pub(crate) const NAMESPACES: [&str; 4] =
    ["default", "kube-node-lease", "kube-public", "kube-system"];
/// The kinds and names of the objects that each namespace gets.
pub(crate) const MEMBERS: [(&str, &str); 2] =
    [("ServiceAccount", "default"), ("ConfigMap", "kube-root-ca.crt")];
const STORAGE_CLASS: &str = r#"{"apiVersion": "storage.k8s.io/v1", "provisioner": "rancher.io/local-path",
    "volumeBindingMode": "WaitForFirstConsumer"}"#;
const MIRRORED_CLASS: &str = r#"{"apiVersion": "storage.k8s.io/v1", "provisioner": "swarm/mirror",
    "allowVolumeExpansion": true, "volumeBindingMode": "WaitForFirstConsumer"}"#;
const DEFAULT_CLASS: &str = "storageclass.kubernetes.io/is-default-class";

/// Whether a client has used the API.
pub(crate) fn is_active(view: &View) -> bool {
    view.resources.get(&namespace_key("kube-public")).is_some()
}

/// Stores what a request expects to exist. A node that may not write leaves that to the next one.
pub(crate) async fn prepare(daemon: &Node, target: &Target) {
    let (view, kind) = (daemon.0.backend().view(), target.resource.kind());
    let mut edits = Vec::new();
    let is_ready = || view.all_run("0.10.0") && (view.is_migrated || view.object_owners.is_empty());
    let is_first = !is_active(&view) && is_ready();
    if (is_first || is_active(&view))
        && MEMBERS.iter().any(|it| it.0 == kind)
        && view.is_tenant(&target.key().home())
        && !(is_first && NAMESPACES.contains(&&*target.namespace))
    {
        edits = members(daemon, &view, &target.namespace, true);
    }
    if is_first {
        for name in NAMESPACES {
            edits.extend(put(daemon, &view, &namespace_key(name), json!({"apiVersion": "v1"})));
            edits.extend(members(daemon, &view, name, true));
        }
        let mut class: Value = STORAGE_CLASS.parse().unwrap_or_default();
        if view
            .resources
            .of_kind("StorageClass", None)
            .all(|it| !it.spec.body.contains(DEFAULT_CLASS))
        {
            set(&mut class, &["metadata", "annotations", DEFAULT_CLASS], "true".into());
        }
        edits.extend(put(
            daemon,
            &view,
            &ResourceKey::new("StorageClass", "", "local-path"),
            class,
        ));
    }
    // Clusters of earlier versions have the other objects already.
    if (is_first || is_active(&view) && kind == "StorageClass") && view.all_run("0.13.0") {
        let key = ResourceKey::new("StorageClass", "", "mirrored");
        edits.extend(put(daemon, &view, &key, MIRRORED_CLASS.parse().unwrap_or_default()));
    }
    // A read must not wait for a quorum that is missing.
    if edits.is_empty() || daemon.read().await.is_stale() {
        return;
    }
    // In a task of its own, the audit log does not take the change for the caller's.
    let (done, ended) = tokio::sync::oneshot::channel::<()>();
    let own = daemon.clone();
    daemon.0.spawn("default objects", async move {
        if let Err(error) = Box::pin(store::edit(&own, &view, edits, false)).await {
            tracing::debug!(error = error.message, "the default objects are not stored yet");
        }
        drop(done);
    });
    let _closed = ended.await;
}

/// Creates or renews the objects of a declared namespace, or removes those of a namespace that is gone.
pub(crate) async fn reconcile(node: &Node, view: &View, name: &str) -> Result<(), Error> {
    let key = namespace_key(name);
    let is_declared = view.resources.get(&key).is_some();
    let edits = if !is_active(view) {
        Vec::new()
    } else if !is_declared && NAMESPACES.contains(&name) {
        Vec::from_iter(put(node, view, &key, json!({"apiVersion": "v1"})))
    } else if is_declared || name.parse().is_ok_and(|it| view.is_tenant(&it)) {
        // The removal of a tenant takes several steps, and would fail if its objects came back.
        members(node, view, name, is_declared)
    } else {
        let keys = MEMBERS.map(|(kind, own)| ResourceKey::new(kind, name, own)).into_iter();
        let own =
            keys.filter(|it| view.resources.get(it).is_some_and(|it| links::is_provided(&it.spec)));
        own.map(|key| Edit::RemoveResource { key }).collect()
    };
    if edits.is_empty() { Ok(()) } else { store::edit(node, view, edits, false).await.map(drop) }
}

/// Gives a provided ServiceAccount its account, which it only needs for a token.
pub(crate) async fn open_account(daemon: &Node, namespace: &str, name: &str) -> Result<(), Error> {
    if let Some(target) = Target::of("v1", &["namespaces", namespace, "serviceaccounts", name]) {
        prepare(daemon, &target).await;
    }
    let key = ResourceKey::new("ServiceAccount", namespace, name);
    let reading = daemon.read_cluster().await?;
    if let Some(record) =
        reading.view().resources.get(&key).filter(|it| links::is_provided(&it.spec))
    {
        let mut changes =
            swarm_kube::Changes { resources: vec![record.spec.clone()], ..Default::default() };
        changes.require(reading.view(), Query::Resource(key));
        daemon.0.commit(&reading, changes, false).await?;
    }
    Ok(())
}

fn members(node: &Node, view: &View, namespace: &str, may_create: bool) -> Vec<Edit> {
    let member = |(kind, name)| {
        let (key, mut object) =
            (ResourceKey::new(kind, namespace, name), json!({"apiVersion": "v1"}));
        if kind == "ConfigMap" {
            // The CA is created with the first pod, or when the port is opened.
            let authority = node.0.authority().unwrap_or_default();
            if let Some(edit) = view.resources.get(&key).and_then(|it| restored(it, &authority)) {
                return Some(edit);
            }
            set(&mut object, &["data", "ca.crt"], authority.into());
        }
        put(node, view, &key, object).filter(|_| may_create || view.resources.get(&key).is_some())
    };
    MEMBERS.into_iter().filter_map(member).collect()
}

/// The edit that puts the CA back into a ConfigMap that a client has written, such as a copy from another cluster.
/// One of a set or from before 0.10.0 stays as it was declared.
fn restored(record: &Resource, authority: &str) -> Option<Edit> {
    let (spec, mut body) = (&record.spec, stored::body(record));
    let is_exempt = links::is_provided(spec) || links::is_former(spec) || spec.set.is_some();
    if is_exempt || body["data"]["ca.crt"] == authority {
        return None;
    }
    set(&mut body, &["data", "ca.crt"], authority.into());
    Some(Edit::PutResource {
        id: record.id,
        spec: Box::new(store::spec(&spec.key, Some(record), &body)),
    })
}

/// The edit that stores an object, unless it is stored already, or belongs to a user.
fn put(node: &Node, view: &View, key: &ResourceKey, mut object: Value) -> Option<Edit> {
    set(&mut object, &["kind"], key.kind.as_str().into());
    set_meta(&mut object, "name", key.name.as_str().into());
    set_meta(&mut object, "namespace", Some(&*key.namespace).filter(|it| !it.is_empty()).into());
    defaults::add(&mut object);
    if view
        .resources
        .get(key)
        .is_some_and(|old| !links::is_provided(&old.spec) || stored::body(old) == object)
    {
        return None;
    }
    let mut spec = Box::new(store::spec(key, None, &object));
    spec.links.push(links::PROVIDED.to_owned());
    Some(Edit::PutResource { id: store::new_id(node), spec })
}
