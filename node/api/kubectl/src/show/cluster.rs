//! Nodes and namespaces, and helpers for the metadata and conditions that many kinds share.

use serde_json::{Value, json};
use swarm_model::meta::Meta;
use swarm_model::node::{Availability, Reachability, Role};
use swarm_model::units::Timestamp;
use swarm_native::types::NodeEntry;

use crate::snapshot::Snapshot;
use crate::taints;

/// The label with the name of a namespace. Every namespace has this label.
pub(super) const NAME_LABEL: &str = "kubernetes.io/metadata.name";

/// The fields of the metadata that the cluster sets.
pub(super) fn metadata(uid: impl ToString, meta: &Meta) -> Value {
    json!({
        "uid": uid.to_string(), "resourceVersion": meta.version.0.to_string(),
        "creationTimestamp": meta.created_at.to_string(),
    })
}

pub(super) fn condition(kind: &str, holds: bool, reason: &str, since: Timestamp) -> Value {
    let status = if holds { "True" } else { "False" };
    let time = crate::protobuf::time(since);
    let mut all =
        json!({"type": kind, "status": status, "reason": reason, "lastTransitionTime": time});
    omit_empty(&mut all, &[]);
    all
}

/// A condition or a state with its message, if there is one.
pub(super) fn explained(mut condition: Value, message: &str) -> Value {
    if !message.is_empty() {
        condition["message"] = message.into();
    }
    condition
}

/// Removes the fields that are empty or zero, as Kubernetes does, except for the `required` ones.
pub(super) fn omit_empty(object: &mut Value, required: &[&str]) {
    let empty = [Value::Null, 0.into(), "".into(), false.into(), json!([]), json!({})];
    if let Value::Object(fields) = object {
        fields.retain(|name, it| !empty.contains(it) || required.contains(&name.as_str()));
    }
}

pub(super) fn node(view: &swarm_model::view::View, entry: &NodeEntry) -> Value {
    let unique = view.unique_name(&entry.node);
    let (node, about) = (&entry.node, &entry.node.description);
    let arch = match about.arch.as_str() {
        "x86_64" => "amd64",
        "aarch64" => "arm64",
        other => other,
    };
    let mut labels = json!(node.spec.labels);
    for (name, value) in [("hostname", unique.as_str()), ("os", &about.os), ("arch", arch)] {
        labels[format!("kubernetes.io/{name}")] = value.into();
    }
    if node.spec.role == Role::Manager {
        labels["node-role.kubernetes.io/control-plane"] = "".into();
    }
    if node.is_witness() {
        labels["node-role.kubernetes.io/witness"] = "".into();
    }
    let mut metadata = metadata(node.id, &node.meta);
    (metadata["name"], metadata["labels"]) = (unique.as_str().into(), labels);
    let notes: Value = serde_json::from_str(&node.notes).unwrap_or_default();
    metadata["annotations"] = notes["annotations"].clone();
    omit_empty(&mut metadata, &[]);
    let capacity = json!({
        "cpu": format!("{}m", about.resources.cpu.0), "memory": about.resources.memory.0.to_string(),
        // There is no limit, but clients divide by this number.
        "pods": "1000",
    });
    let address = node.status.addr.rsplit_once(':').map(|(ip, _port)| ip.trim_matches(['[', ']']));
    let is_ready = node.status.reachability == Reachability::Ready;
    let mut spec = json!({"unschedulable": node.spec.availability != Availability::Active});
    omit_empty(&mut spec, &[]);
    let taints = taints::shown(&node.spec.taints);
    if !taints.is_empty() {
        spec["taints"] = taints.into();
    }
    let mut object = json!({
        "kind": "Node", "apiVersion": "v1", "metadata": metadata,
        "spec": spec,
        "status": {
            "capacity": capacity, "allocatable": capacity,
            "addresses": [{"type": "InternalIP", "address": address}, {"type": "Hostname", "address": unique}],
            "conditions": [condition("Ready", is_ready, "", node.status.since)],
            // Typed clients require all ten fields, including the fields that a node does not report.
            "nodeInfo": {
                "architecture": arch, "operatingSystem": about.os,
                "kubeletVersion": format!("swarm-{}", about.version),
                "containerRuntimeVersion": format!("swarm://{}", about.version),
                "bootID": "", "kernelVersion": "", "kubeProxyVersion": "", "machineID": "", "osImage": "",
                "systemUUID": "",
            },
        },
    });
    crate::stored::merge_status(&mut object, &notes);
    object
}

/// The namespaces that exist without being declared: `default`, and those with objects or settings.
pub(super) fn implied_namespaces(snapshot: &Snapshot) -> Vec<Value> {
    let mut names = super::claims::namespaces(snapshot);
    let resources = &snapshot.view.resources;
    names.extend(resources.namespaces().chain(["default"]).map(|it| (it, None)));
    names.extend(snapshot.view.namespaces.all().keys().map(|it| (it.as_str(), None)));
    for name in resources.of_kind("Namespace", None).map(|it| &*it.spec.key.name).chain([""]) {
        names.remove(name);
    }
    let namespace = |(name, deleted): (&str, Option<&str>)| {
        let mut metadata = json!({"name": name, "uid": name, "resourceVersion": "1"});
        metadata["labels"][NAME_LABEL] = name.into();
        if let Some(time) = deleted {
            metadata["deletionTimestamp"] = time.into();
        }
        let phase = if deleted.is_some() { "Terminating" } else { "Active" };
        json!({"kind": "Namespace", "apiVersion": "v1", "metadata": metadata, "status": {"phase": phase}})
    };
    names.into_iter().map(namespace).collect()
}
