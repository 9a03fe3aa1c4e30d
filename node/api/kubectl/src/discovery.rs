//! API discovery: the version, the resources, and OpenAPI.

use std::collections::BTreeSet;

use serde_json::{Map, Value, json};
use swarm_kube::has_namespace;

use crate::resource::Resource;

/// The version of Kubernetes whose kubectl is tested.
const MINOR: &str = "34";
const SHORT_NAMES: [(&str, &str); 19] = [
    ("ConfigMap", "cm"),
    ("CronJob", "cj"),
    ("DaemonSet", "ds"),
    ("Deployment", "deploy"),
    ("Endpoints", "ep"),
    ("Event", "ev"),
    ("HorizontalPodAutoscaler", "hpa"),
    ("Ingress", "ing"),
    ("Namespace", "ns"),
    ("Node", "no"),
    ("PersistentVolume", "pv"),
    ("PersistentVolumeClaim", "pvc"),
    ("Pod", "po"),
    ("PodDisruptionBudget", "pdb"),
    ("ReplicaSet", "rs"),
    ("ReplicationController", "rc"),
    ("Service", "svc"),
    ("ServiceAccount", "sa"),
    ("StatefulSet", "sts"),
];
/// The kinds of `kubectl get all`, besides those that have replicas.
const IN_ALL: [&str; 6] =
    ["Pod", "Service", "DaemonSet", "Job", "CronJob", "HorizontalPodAutoscaler"];

/// The document at a path; `None` if the path is not one of discovery.
pub(crate) fn document(path: &[&str]) -> Option<Value> {
    let versions: BTreeSet<&str> = Resource::all().iter().map(|it| it.version).collect();
    let known = |version: String| versions.get(&*version).copied();
    Some(match path {
        ["version"] => json!({
            "major": "1", "minor": MINOR, "platform": "linux",
            "gitVersion": format!("v1.{MINOR}.0+swarm-{}", env!("CARGO_PKG_VERSION")),
        }),
        ["api"] => {
            json!({"kind": "APIVersions", "versions": ["v1"], "serverAddressByClientCIDRs": []})
        }
        ["apis"] => {
            let group = |full: &&str| {
                let (name, version) = full.split_once('/')?;
                let version = json!({"groupVersion": full, "version": version});
                Some(json!({"name": name, "versions": [version], "preferredVersion": version}))
            };
            json!({
                "kind": "APIGroupList", "apiVersion": "v1",
                "groups": versions.iter().filter_map(group).collect::<Value>(),
            })
        }
        ["api", "v1"] | ["apis", _, _] => resources(known(path[1..].join("/"))?),
        ["openapi", "v3"] => {
            let entry = |it: &&str| {
                (root(it), json!({"serverRelativeURL": format!("/openapi/v3/{}", root(it))}))
            };
            json!({"paths": versions.iter().map(entry).collect::<Map<_, _>>()})
        }
        ["openapi", "v3", _, version @ ..] => openapi(known(version.join("/"))?),
        _ => return None,
    })
}

fn root(version: &str) -> String {
    format!("{}/{version}", if version == "v1" { "api" } else { "apis" })
}

fn resources(version: &str) -> Value {
    let mut list = Vec::new();
    for it in Resource::all().into_iter().filter(|it| it.version == version) {
        let verbs = ["get", "list", "watch", "create", "update", "patch", "delete"];
        let short =
            SHORT_NAMES.iter().filter(|(kind, _)| *kind == it.kind).map(|(_, short)| *short);
        let is_in_all = it.has_replicas() || IN_ALL.contains(&it.kind);
        list.push(json!({
            "name": it.plural(), "singularName": it.kind.to_lowercase(), "kind": it.kind,
            "namespaced": has_namespace(it.kind), "verbs": verbs[..if it.is_derived() { 3 } else { 7 }],
            "shortNames": short.collect::<Value>(),
            "categories": is_in_all.then_some("all").into_iter().collect::<Value>(),
        }));
        list.extend(it.has_replicas().then(|| json!({
            "name": it.plural() + "/scale", "singularName": "", "kind": "Scale", "group": "autoscaling",
            "version": "v1", "namespaced": true, "verbs": ["get", "patch", "update"],
        })));
    }
    json!({"kind": "APIResourceList", "apiVersion": "v1", "groupVersion": version, "resources": list})
}

/// An OpenAPI document without schemas. It tells kubectl that the server validates fields, and which patch types
/// it accepts.
fn openapi(version: &str) -> Value {
    let path = |it: Resource| {
        let (group, short) = it.group();
        let patch = json!({
            "x-kubernetes-group-version-kind": {"group": group, "version": short, "kind": it.kind},
            "parameters": [{"name": "fieldValidation", "in": "query", "schema": {"type": "string"}}],
            "requestBody": {"content": {"application/strategic-merge-patch+json": {}}},
        });
        (format!("/{}/{}/{{name}}", root(version), it.plural()), json!({"patch": patch}))
    };
    let paths: Map<_, _> =
        Resource::all().into_iter().filter(|it| it.version == version).map(path).collect();
    json!({
        "openapi": "3.0.0", "info": {"title": "swarm", "version": MINOR}, "paths": paths,
        "components": {"schemas": {}},
    })
}
