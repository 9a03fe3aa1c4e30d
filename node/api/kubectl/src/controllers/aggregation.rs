//! Fills each ClusterRole that has an `aggregationRule` with the rules of the roles that it selects. The built-in
//! roles are extended by three such roles, which are created when a role has their label.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use serde_json::{Value, json};
use swarm_access::resources::RBAC;
use swarm_access::roles::{EXTENSIONS, built_in};
use swarm_model::access::RoleName;
use swarm_model::resource::{Resource, ResourceKey};
use swarm_model::view::View;

use crate::node::Node;
use crate::reply::Error;
use crate::resource::Target;
use crate::stored::items;
use crate::{stored, write};

const KIND: &str = "ClusterRole";

pub(super) fn wakes(_: &View, changed: &Resource) -> Vec<ResourceKey> {
    Vec::from_iter((changed.spec.key.kind == KIND).then(|| ResourceKey::new(KIND, "", "")))
}

pub(super) async fn reconcile(
    node: &Node,
    view: &View,
    _: &ResourceKey,
) -> Result<Option<Duration>, Error> {
    if !view.resources.of_kind(KIND, None).any(|it| it.spec.body.contains("aggregat")) {
        return Ok(None);
    }
    let (version, mut roles) = (format!("{RBAC}/v1"), BTreeMap::new());
    for record in view.resources.of_kind(KIND, None) {
        let name = record.spec.key.name.as_str();
        let prefix = built_in(name).map_or("", |_| "kubernetes:");
        // Nobody has checked the author of a role that is only stored, as through a worker.
        if view
            .access
            .roles()
            .contains_key(&RoleName { namespace: None, name: format!("{prefix}{name}") })
        {
            roles.insert(name, stored::object(record));
        }
    }
    for name in EXTENSIONS {
        let label = name.replace("system:", &format!("{RBAC}/"));
        let rule = json!({"clusterRoleSelectors": [{"matchLabels": {label: "true"}}]});
        let role = json!({
            "apiVersion": version, "kind": KIND, "metadata": {"name": name}, "aggregationRule": rule,
        });
        roles.entry(name).or_insert(role);
    }
    let mut result = Ok(None);
    for (name, role) in &roles {
        if role["aggregationRule"].is_object()
            && let rules = collected(&roles, role)
            && rules != items(&role["rules"])
            && let Some(target) = Target::of(&version, &["clusterroles", name])
        {
            let mut role = role.clone();
            role["rules"] = rules.into();
            result = write::put(node, &target, role).await.and(result);
        }
    }
    result
}

/// The rules that `role` reaches. Collected rules never count as a source, so a cycle cannot keep a rule alive.
fn collected(roles: &BTreeMap<&str, Value>, role: &Value) -> Vec<Value> {
    let (mut open, mut seen, mut rules) = (vec![role], BTreeSet::new(), Vec::new());
    while let Some(collector) = open.pop() {
        for selector in items(&collector["aggregationRule"]["clusterRoleSelectors"]) {
            for (name, other) in roles {
                if !swarm_kube::selects_labels(selector, &other["metadata"]["labels"])
                    || !seen.insert(*name)
                {
                    continue;
                }
                match other["aggregationRule"].is_object() {
                    true => open.push(other),
                    false => rules.extend_from_slice(items(&other["rules"])),
                }
            }
        }
    }
    let mut texts = BTreeSet::new();
    rules.retain(|it| texts.insert(it.to_string()));
    rules
}
