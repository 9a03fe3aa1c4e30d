//! The API groups and subresources that have no stored objects: metrics, the operations on pods, and the reviews
//! with which `kubectl auth` asks about the user's identity and permissions.

use futures::FutureExt as _;
use http::Method;
use serde_json::{Value, json};

use crate::call::Call;
use crate::reply::{self, Error, Reply};
use crate::resource::Target;
use crate::reviews::{AUTHENTICATION, AUTHORIZATION};
use crate::{metrics, reviews};

const GROUPS: [&str; 3] = [AUTHENTICATION, AUTHORIZATION, metrics::VERSION];
/// The API version, name, kind and verbs of each resource.
const RESOURCES: [(&str, &str, &str, &[&str]); 12] = [
    ("v1", "pods/attach", "PodAttachOptions", &["create", "get"]),
    ("v1", "pods/eviction", "Eviction", &["create"]),
    ("v1", "pods/exec", "PodExecOptions", &["create", "get"]),
    ("v1", "pods/log", "Pod", &["get"]),
    ("v1", "pods/portforward", "PodPortForwardOptions", &["create", "get"]),
    ("v1", "serviceaccounts/token", "TokenRequest", &["create"]),
    (AUTHENTICATION, "tokenreviews", "TokenReview", &["create"]),
    (AUTHENTICATION, "selfsubjectreviews", "SelfSubjectReview", &["create"]),
    (AUTHORIZATION, "selfsubjectaccessreviews", "SelfSubjectAccessReview", &["create"]),
    (AUTHORIZATION, "selfsubjectrulesreviews", "SelfSubjectRulesReview", &["create"]),
    (metrics::VERSION, "nodes", "NodeMetrics", &["get", "list"]),
    (metrics::VERSION, "pods", "PodMetrics", &["get", "list"]),
];

/// The entries for the discovery document of an API version.
fn resources(version: &str) -> impl Iterator<Item = Value> {
    RESOURCES.into_iter().filter(move |it| it.0 == version).map(move |(_, name, kind, verbs)| {
        let mut entry = json!({
            "name": name, "singularName": "", "kind": kind, "namespaced": name == "pods" || version == "v1",
            "verbs": verbs,
        });
        // Without these fields, `kubectl drain` deletes pods instead of evicting them.
        if kind == "Eviction" {
            (entry["group"], entry["version"]) = ("policy".into(), "v1".into());
        }
        entry
    })
}

/// Adds the virtual groups and subresources to the discovery document at `path`.
pub(crate) fn announce(path: &[&str], mut document: Value) -> Value {
    let group = |full: &str| {
        let (name, version) = full.split_once('/')?;
        let version = json!({"groupVersion": full, "version": version});
        Some(json!({"name": name, "versions": [version], "preferredVersion": version}))
    };
    let (field, more): (_, Vec<Value>) = match path {
        ["apis"] => ("groups", GROUPS.into_iter().filter_map(group).collect()),
        ["api", "v1"] => ("resources", resources("v1").collect()),
        _ => return document,
    };
    if let Some(Value::Array(list)) = document.get_mut(field) {
        list.extend(more);
    }
    document
}

/// Answers a request for one of the virtual groups; `None` for any other request.
pub(crate) async fn answer(call: &Call, path: &[&str]) -> Option<Result<Reply, Error>> {
    if let (
        &Method::POST,
        ["api", "v1", "namespaces", namespace, "serviceaccounts", name, "token"],
    ) = (&call.method, path)
    {
        return Some(crate::tokens::request(call, namespace, name).boxed().await);
    }
    if let Some(document) = call.node.0.gate().token_document(call.head.uri.path()) {
        return Some(Ok(reply::ok(&document)));
    }
    let ["apis", group, version, rest @ ..] = path else { return None };
    let version = GROUPS.into_iter().find(|it| it.split_once('/') == Some((group, version)))?;
    Some(match (call.method.clone(), version, rest) {
        (Method::GET, _, []) => Ok(reply::ok(&json!({
            "kind": "APIResourceList", "apiVersion": "v1", "groupVersion": version,
            "resources": resources(version).collect::<Value>(),
        }))),
        (Method::GET, metrics::VERSION, _) if call.is("watch") => {
            Err(Error::unsupported("metrics cannot be watched"))
        }
        (Method::GET, metrics::VERSION, _) => {
            let is_measured =
                |it: &Target| matches!(it.resource.kind, "Pod" | "Node") && it.part.is_empty();
            let target = Target::of("v1", rest).filter(is_measured)?;
            metrics::answer(call, &target).boxed().await
        }
        (Method::POST, AUTHENTICATION, ["tokenreviews"]) => crate::tokens::check(call),
        (Method::POST, AUTHENTICATION, ["selfsubjectreviews"]) => Ok(reviews::user(call)),
        (Method::POST, AUTHORIZATION, ["selfsubjectaccessreviews"]) => reviews::access(call),
        (Method::POST, AUTHORIZATION, ["selfsubjectrulesreviews"]) => reviews::rules(call),
        _ => return None,
    })
}
