//! API discovery: the version, the resources, and OpenAPI.

use std::collections::BTreeSet;

use http::StatusCode;
use serde_json::{Map, Value, json};
use swarm_kube::{add_schemas, has_namespace, why_unknown};

use crate::reply::Error;
use crate::resource::Resource;

/// The minor version of Kubernetes that the server reports. The tests use kubectl of this version.
const MINOR: &str = "34";
const SHORT_NAMES: [(&str, &str); 23] = [
    ("ConfigMap", "cm"),
    ("CronJob", "cj"),
    ("CustomResourceDefinition", "crd"),
    ("DaemonSet", "ds"),
    ("Deployment", "deploy"),
    ("Endpoints", "ep"),
    ("Event", "ev"),
    ("HorizontalPodAutoscaler", "hpa"),
    ("Ingress", "ing"),
    ("LimitRange", "limits"),
    ("Namespace", "ns"),
    ("Node", "no"),
    ("PersistentVolume", "pv"),
    ("PersistentVolumeClaim", "pvc"),
    ("Pod", "po"),
    ("PodDisruptionBudget", "pdb"),
    ("ReplicaSet", "rs"),
    ("ReplicationController", "rc"),
    ("ResourceQuota", "quota"),
    ("Service", "svc"),
    ("ServiceAccount", "sa"),
    ("StatefulSet", "sts"),
    ("StorageClass", "sc"),
];
/// The kinds that `kubectl get all` lists in addition to the kinds with replicas.
const IN_ALL: [&str; 6] =
    ["Pod", "Service", "DaemonSet", "Job", "CronJob", "HorizontalPodAutoscaler"];

/// The discovery document at a path; `None` if the path is not a discovery path.
pub(crate) fn document(path: &[&str]) -> Option<Value> {
    let versions = std::cell::LazyCell::new(|| {
        BTreeSet::from_iter(Resource::all().iter().map(|it| it.version))
    });
    let known = |version: String| versions.get(&*version).copied();
    Some(match path {
        // Typed clients also require the fields that describe a build of Kubernetes.
        ["version"] => json!({
            "buildDate": "", "compiler": "rustc", "gitCommit": "", "gitTreeState": "", "goVersion": "",
            "major": "1", "minor": MINOR, "platform": "linux",
            "gitVersion": format!("v1.{MINOR}.0+swarm-{}", env!("CARGO_PKG_VERSION")),
        }),
        ["api"] => {
            json!({"kind": "APIVersions", "versions": ["v1"], "serverAddressByClientCIDRs": []})
        }
        ["apis"] => {
            // The newest version of a group is the preferred one.
            let group = |full: &&str| {
                let (name, _) = full.split_once('/')?;
                let all = versions.iter().rev().filter_map(|full| {
                    let version = full.strip_prefix(name)?.strip_prefix('/')?;
                    Some(json!({"groupVersion": full, "version": version}))
                });
                let all: Value = all.collect();
                (all[0]["groupVersion"] == *full)
                    .then(|| json!({"name": name, "versions": all, "preferredVersion": all[0]}))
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

/// The error for a path that is not served. For a removed API version or a custom resource, the error gives the
/// reason.
pub(crate) fn not_found(path: &[&str]) -> Error {
    let mut message = "the server could not find the requested resource".to_owned();
    if let ["apis", group, version, "namespaces", _, plural, ..]
    | ["apis", group, version, plural, ..] = path
    {
        let kind = Resource::all().into_iter().find(|it| it.plural() == *plural).map(|it| it.kind);
        let is_custom = group.contains('.') && !group.ends_with(".k8s.io");
        let reason = kind.or(is_custom.then_some(""));
        if let Some(reason) = reason.and_then(|it| why_unknown(it, &format!("{group}/{version}"))) {
            message += &format!(": {reason}");
        }
    }
    Error::new(StatusCode::NOT_FOUND, message)
}

fn root(version: &str) -> String {
    format!("{}/{version}", if version == "v1" { "api" } else { "apis" })
}

fn resources(version: &str) -> Value {
    let mut list = Vec::new();
    for it in Resource::all().into_iter().filter(|it| it.version == version) {
        let verbs =
            ["get", "list", "watch", "create", "update", "patch", "delete", "deletecollection"];
        let count = if it.is_derived() { 3 } else { 7 + usize::from(it.has_collection_delete()) };
        let short =
            SHORT_NAMES.iter().filter(|(kind, _)| *kind == it.kind).map(|(_, short)| *short);
        let is_in_all = it.has_replicas() || IN_ALL.contains(&it.kind);
        list.push(json!({
            "name": it.plural(), "singularName": it.kind.to_lowercase(), "kind": it.kind,
            "namespaced": has_namespace(it.kind), "verbs": verbs[..count],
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

/// An OpenAPI document. Its paths tell kubectl that the server validates fields, and which patch types the server
/// accepts.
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
    let (mut paths, mut schemas) = (Map::new(), Map::new());
    for it in Resource::all().into_iter().filter(|it| it.version == version) {
        paths.extend([path(it)]);
        add_schemas(&mut schemas, it.kind, version);
    }
    json!({
        "openapi": "3.0.0", "info": {"title": "swarm", "version": MINOR}, "paths": paths,
        "components": {"schemas": schemas},
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_path_that_is_not_served_says_why() {
        for (path, words) in [
            (
                "apis/batch/v1beta1/namespaces/a/cronjobs/b",
                "was removed from Kubernetes: use batch/v1",
            ),
            ("apis/example.com/v1/widgets", "custom resources need an operator"),
            ("apis/coordination.k8s.io/v1/leases", "the requested resource"),
        ] {
            let status = not_found(&path.split('/').collect::<Vec<_>>()).status();
            assert_eq!(status["reason"], "NotFound");
            assert!(status["message"].as_str().is_some_and(|it| it.ends_with(words)), "{status}");
        }
    }

    #[test]
    fn the_schemas_say_what_each_field_does() {
        let document = openapi("v1");
        let about = |path: &str| {
            let pod = &document["components"]["schemas"]["Pod.Pod"];
            let field = path.split('.').fold(pod, |at, name| {
                let target = at.get("items").unwrap_or(at)["allOf"][0]["$ref"].as_str();
                &target.and_then(|it| document.pointer(&it[1..])).unwrap_or(at)["properties"][name]
            });
            field["description"].as_str().unwrap_or_default()
        };
        assert_eq!(about("spec.containers.image"), "Honoured as in Kubernetes.");
        assert!(about("spec.enableServiceLinks").starts_with("Ignored with a warning: pods"));
        assert!(about("spec.volumes.nfs.server").starts_with("Refused: mount it on the nodes"));
        assert!(!document.to_string().contains("unknown field"));
    }
}
