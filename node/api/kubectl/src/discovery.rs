//! API discovery: the version, the groups and their resources, and the way to OpenAPI.

use http::{Method, StatusCode};
use serde_json::{Value, json};
use swarm_access::resources::LIST;
use swarm_kube::why_unknown;

use crate::call::Call;
use crate::catalog::{Catalog, split};
use crate::openapi;
use crate::reply::{self, Error, Reply};
use crate::resource::{Resource, Target};
use crate::stored::text;

/// The minor version of Kubernetes that the server reports. The tests use kubectl of this version.
const MINOR: &str = "34";
/// The media type of the document that has all groups with their resources.
const AGGREGATED: &str = "application/json;g=apidiscovery.k8s.io;v=v2;as=APIGroupDiscoveryList";

/// The answer at `/version`. Typed clients also require the fields that describe a build of Kubernetes.
pub(crate) fn version() -> Value {
    json!({
        "buildDate": "", "compiler": "rustc", "gitCommit": "", "gitTreeState": "", "goVersion": "",
        "major": "1", "minor": MINOR, "platform": "linux",
        "gitVersion": format!("v1.{MINOR}.0+swarm-{}", env!("CARGO_PKG_VERSION")),
    })
}

/// Answers a request for discovery or OpenAPI; `None` for any other request.
pub(crate) fn answer(call: &Call, path: &[&str]) -> Option<Reply> {
    // As in Kubernetes, every known caller sees which kinds exist.
    let view = match path {
        _ if call.method != Method::GET => return None,
        ["version"] => return Some(reply::ok(&version())),
        ["api"] | ["api", "v1"] => Default::default(),
        ["api", "kinds"] | ["apis"] | ["apis", _] | ["apis", _, _] | ["openapi", ..] => {
            call.node.0.backend().definitions()
        }
        _ => return None,
    };
    let accepted = call
        .head
        .headers
        .get(http::header::ACCEPT)
        .and_then(|it| it.to_str().ok())
        .unwrap_or_default();
    if let ["openapi", rest @ ..] = path {
        return openapi::answer(Resource::all(&view), rest, accepted);
    }
    let catalog = Catalog::of(&view);
    if path == ["api", "kinds"] {
        return Some(reply::ok(&listable(call, &catalog)));
    }
    let mut versions = catalog.versions();
    versions.retain(|it| (*it == "v1") == (path[0] == "api"));
    let mut groups = versions.chunk_by(|one, other| split(one).0 == split(other).0);
    let (kind, mut document) = match path {
        [_] if accepted.contains(AGGREGATED) => {
            let mut list = json!({
                "kind": "APIGroupDiscoveryList", "apiVersion": "apidiscovery.k8s.io/v2", "metadata": {},
            });
            list["items"] = groups.map(|it| aggregated(&catalog, it)).collect();
            return Some(reply::stream(AGGREGATED, futures::stream::iter([list.to_string()])));
        }
        ["api"] => ("APIVersions", json!({"versions": versions, "serverAddressByClientCIDRs": []})),
        ["apis"] => ("APIGroupList", json!({"groups": groups.map(group).collect::<Value>()})),
        ["apis", name] => ("APIGroup", group(groups.find(|it| split(it[0]).0 == *name)?)),
        _ => {
            let version = Some(path[1..].join("/")).filter(|it| versions.contains(&&**it))?;
            (
                "APIResourceList",
                json!({"groupVersion": version, "resources": catalog.entries(&version)}),
            )
        }
    };
    (document["kind"], document["apiVersion"]) = (kind.into(), "v1".into());
    Some(reply::ok(&document))
}

/// The answer at `/api/kinds`, which Kubernetes lacks: the kinds that the caller may list in the namespace of the
/// query, or else across namespaces.
fn listable(call: &Call, catalog: &Catalog) -> Value {
    let (rights, namespace) = (call.node.0.backend().rights(), call.get("namespace"));
    let is_allowed = |it: &&Resource| {
        let place = if it.is_namespaced() { namespace } else { "" };
        let action = crate::access::action(LIST, it.group().0, [place, it.plural(), "", ""]);
        let spans = place.is_empty() && (it.is_namespaced() || it.kind() == "Namespace");
        swarm_access::admit_named(rights, &action, spans).is_ok()
    };
    let entry = |it: &Resource| {
        json!({
            "apiVersion": it.version(), "kind": it.object_kind(), "plural": it.plural(),
            "namespaced": it.is_namespaced(), "custom": it.custom().is_some(),
        })
    };
    catalog.preferred().into_iter().filter(is_allowed).map(entry).collect()
}

fn group(versions: &[&str]) -> Value {
    let all: Value =
        versions.iter().map(|it| json!({"groupVersion": it, "version": split(it).1})).collect();
    json!({"name": split(versions[0]).0, "versions": all, "preferredVersion": all[0]})
}

/// An API group with its resources.
fn aggregated(catalog: &Catalog, versions: &[&str]) -> Value {
    let one = |full: &&str| {
        let (entries, (group, version)) = (catalog.entries(full), split(full));
        let base = |it: &Value, field: &str, name: &str| {
            let [group, version] = [("group", group), ("version", version)]
                .map(|own| it[own.0].as_str().unwrap_or(own.1));
            json!({
                field: name, "verbs": it["verbs"],
                "responseKind": {"group": group, "version": version, "kind": it["kind"]},
            })
        };
        let resource = |it: &Value| {
            let name = Some(text(&it["name"])).filter(|it| !it.contains('/'))?;
            let part = |it: &Value| {
                Some(base(
                    it,
                    "subresource",
                    text(&it["name"]).strip_prefix(name)?.strip_prefix('/')?,
                ))
            };
            let mut shown = base(it, "resource", name);
            shown["scope"] = if it["namespaced"] == true { "Namespaced" } else { "Cluster" }.into();
            shown["singularResource"] = it["singularName"].clone();
            shown["subresources"] = entries.iter().filter_map(part).collect();
            for field in
                ["shortNames", "categories"].into_iter().filter(|name| it[*name].is_array())
            {
                shown[field] = it[field].clone();
            }
            Some(shown)
        };
        json!({
            "version": version, "freshness": "Current",
            "resources": entries.iter().filter_map(resource).collect::<Value>(),
        })
    };
    json!({"metadata": {"name": split(versions[0]).0}, "versions": versions.iter().map(one).collect::<Value>()})
}

fn local_target(call: &Call) -> Option<Target> {
    match &call.path.iter().map(String::as_str).collect::<Vec<_>>()[..] {
        ["api", version, rest @ ..] => Target::of(version, rest),
        ["apis", group, version, rest @ ..] => {
            Target::within(&call.node.0.backend().view(), &format!("{group}/{version}"), rest)
        }
        _ => None,
    }
}

/// The objects that the path of an admitted request refers to.
pub(crate) async fn target(call: &Call) -> Option<Target> {
    if let Some(found) = local_target(call) {
        return Some(found);
    }
    // The definition may have been created through another node just now.
    Box::pin(call.node.read()).await;
    local_target(call)
}

/// The warning for an admitted request to a deprecated version of a custom kind.
pub(crate) fn deprecation(call: &Call) -> Option<String> {
    call.path.get(1).filter(|it| !swarm_access::resources::is_built_in(it))?;
    local_target(call)?.resource.custom()?.warning.clone()
}

/// The error for a path that is not served. For a removed API version, the error gives the reason.
pub(crate) fn not_found(path: &[&str]) -> Error {
    let mut message = "the server could not find the requested resource".to_owned();
    if let ["apis", group, version, "namespaces", _, plural, ..]
    | ["apis", group, version, plural, ..] = path
        && swarm_access::resources::is_built_in(group)
        && let Some(known) = Resource::all_built_in().find(|it| it.plural() == *plural)
        && let Some(reason) = why_unknown(known.kind(), &format!("{group}/{version}"))
    {
        message += &format!(": {reason}");
    }
    Error::new(StatusCode::NOT_FOUND, message)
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
            ("apis/example.com/v1/services", "the requested resource"),
        ] {
            let status = not_found(&path.split('/').collect::<Vec<_>>()).status();
            assert_eq!(status["reason"], "NotFound");
            assert!(status["message"].as_str().is_some_and(|it| it.ends_with(words)), "{status}");
        }
    }
}
