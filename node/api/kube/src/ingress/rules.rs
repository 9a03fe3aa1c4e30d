//! Reads the rules of an Ingress as routes.

use serde_json::Value;
use swarm_model::kind::Kind;
use swarm_model::name::Name;
use swarm_model::route::{ALL_HOSTS, PathMatch, RouteSpec};
use swarm_model::view::View;

use super::annotations::Annotations;
use crate::names::{Key, secret_key};

/// With more paths, all routes are closed.
const PATHS_MAX: usize = 256;

fn items(list: &Value) -> &[Value] {
    list.as_array().map_or(&[], Vec::as_slice)
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

/// The routes without their ports, each with its backend. Of two for one address, the first wins.
pub(super) fn of<'a>(view: &View, key: &Key, body: &'a Value) -> Vec<(RouteSpec, &'a Value)> {
    let (spec, annotations) = (&body["spec"], Annotations(&body["metadata"]["annotations"]));
    let rules = items(&spec["rules"]).iter().flat_map(|rule| {
        items(&rule["http"]["paths"])
            .iter()
            .map(move |path| (text(&rule["host"]), path, &path["backend"]))
    });
    let fallback =
        spec.get("defaultBackend").filter(|it| it.is_object()).map(|it| ("", &Value::Null, it));
    let rules = Vec::from_iter(rules.chain(fallback).take(PATHS_MAX + 1));

    let mut common = annotations.route();
    if let Some(name) = annotations.password_secret() {
        common.password_secret = secret(view, key, name, "auth");
        if common.password_secret.is_none() {
            common.closed =
                "its Secret lacks the key auth, or that has more than 16 KiB".to_owned();
        }
    }
    if rules.len() > PATHS_MAX {
        common.closed = format!("the Ingress has more than {PATHS_MAX} paths");
    }

    let mut all: Vec<(RouteSpec, &Value)> = Vec::new();
    for (host, rule, backend) in rules {
        let mut route = at_path(
            common.clone(),
            rule,
            annotations.has_patterns(),
            view.is_sandboxed(&key.home()),
        );
        route.host = if host.is_empty() { ALL_HOSTS } else { host }.to_owned();
        let tls = items(&spec["tls"]).iter().find(|it| covers(items(&it["hosts"]), host));
        route.redirect = Some(annotations.redirects(tls.is_some()));
        if let Some(tls) = tls.filter(|_| !host.is_empty()) {
            let parts = ["tls.crt", "tls.key"]
                .map(|part| secret(view, key, text(&tls["secretName"]), part));
            route.certificate_secrets = Option::from_iter(parts).unwrap_or_default();
        }
        if !all.iter().any(|(other, _)| other.has_address_of(&route)) {
            all.push((route, backend));
        }
    }
    all
}

fn at_path(
    mut route: RouteSpec,
    rule: &Value,
    has_patterns: bool,
    is_sandboxed: bool,
) -> RouteSpec {
    let path = text(&rule["path"]);
    if route.rewrite == path {
        route.rewrite.clear();
    }
    // With patterns, ingress-nginx ignores the case of every path. Only a guard depends on that.
    let needs_any_case = route.is_guarded() && !is_sandboxed && path.len() > 1;
    let is_pattern = has_patterns
        && (needs_any_case || path.contains(['(', '[', '*', '+', '?', '$', '|', '\\']));
    route.path_match = match text(&rule["pathType"]) {
        _ if is_pattern => Some(PathMatch::Pattern),
        "Exact" => Some(PathMatch::Exact),
        _ => None,
    };
    route.path =
        if route.path_match.is_some() { path } else { path.trim_end_matches('/') }.to_owned();
    route
}

fn covers(hosts: &[Value], host: &str) -> bool {
    let parent = host.split_once('.').map(|(_, parent)| parent);
    let is_wildcard = |it: &Value| text(it).strip_prefix("*.").is_some_and(|it| Some(it) == parent);
    hosts.is_empty() || hosts.iter().any(|it| it == host || is_wildcard(it))
}

/// The native secret with one key of a Secret.
fn secret(view: &View, key: &Key, name: &str, part: &str) -> Option<Name> {
    let (native, owner) = secret_key(view, &key.namespace, name, part);
    view.route_secret(&key.home(), &native)?;
    view.object_in(&key.home(), Kind::Secret, &native)?.spec.owner().is(&owner).then_some(native)
}
