//! The configured webhooks, and the requests that each of them selects.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};

use serde_json::Value;
use swarm_kube::selects_labels;
use swarm_model::meta::Version;
use swarm_model::resource::ResourceKey;
use swarm_model::view::View;

use super::review::Review;
use crate::resource::Resource;
use crate::stored::items;

pub(super) const MUTATING: &str = "MutatingWebhookConfiguration";
pub(super) const VALIDATING: &str = "ValidatingWebhookConfiguration";

/// The webhooks of each kind, with the versions of the configurations from which they were read.
type Parsed = Mutex<BTreeMap<&'static str, (Vec<Version>, Vec<Hook>)>>;

/// One webhook. Cheap to clone.
#[derive(Clone)]
pub(super) struct Hook {
    /// The entry of the configuration, with its defaults.
    pub(super) settings: Arc<Value>,
    pub(super) is_mutating: bool,
}

/// A request for a named object sees its namespace, and all objects without one, such as webhooks.
fn state(review: &Review<'_>) -> Arc<View> {
    review.node.0.backend().view()
}

impl Hook {
    /// The webhooks of all configurations of `kind`, in the order of their calls.
    pub(super) fn all(review: &Review<'_>, kind: &'static str) -> Vec<Self> {
        let view = state(review);
        let stored = || view.resources.of_kind(kind, None);
        let versions: Vec<Version> = stored().map(|it| it.meta.version).collect();
        if versions.is_empty() || matches!(review.target.resource.kind(), MUTATING | VALIDATING) {
            return Vec::new();
        }
        let parsed = review.node.0.backend().shared::<Parsed>();
        let mut parsed = parsed.lock().unwrap_or_else(PoisonError::into_inner);
        let (known, hooks) = parsed.entry(kind).or_default();
        if *known != versions {
            (*known, *hooks) = (versions, Vec::new());
            for configuration in stored() {
                for settings in items(&crate::stored::object(configuration)["webhooks"]) {
                    let settings = Arc::new(settings.clone());
                    hooks.push(Self { settings, is_mutating: kind == MUTATING });
                }
            }
        }
        hooks.clone()
    }

    pub(super) fn repeats(&self) -> bool {
        self.settings["reinvocationPolicy"] == "IfNeeded"
    }

    /// The version in which the webhook wants to see the request; `None` if it does not select the request.
    pub(super) fn wanted(&self, review: &Review<'_>, object: &Value) -> Option<Resource> {
        let asked = &review.target.resource;
        let rules = items(&self.settings["rules"]).iter().filter(|it| covers(it, review));
        let versions: Vec<&Value> = rules.flat_map(|it| items(&it["apiVersions"])).collect();
        if versions.is_empty() || !self.selects(review, object) {
            return None;
        }
        let (group, version) = asked.group();
        if versions.iter().any(|it| *it == "*" || *it == version) {
            return Some(asked.clone());
        }
        let view = (self.settings["matchPolicy"] != "Exact").then(|| state(review))?;
        versions.into_iter().find_map(|it| {
            let version = format!("{group}/{}", it.as_str()?);
            Some(crate::resource::Target::within(&view, &version, &[asked.plural()])?.resource)
        })
    }

    fn selects(&self, review: &Review<'_>, object: &Value) -> bool {
        let mut forms = [Some(object), review.old].into_iter().flatten().filter(|it| !it.is_null());
        let namespace = match (review.target.resource.kind(), review.target.namespace.as_str()) {
            ("Namespace", _) => forms.clone().next().map(|it| {
                labels_of_namespace(it, it["metadata"]["name"].as_str().unwrap_or_default())
            }),
            (_, "") => None,
            (_, name) => {
                let key = ResourceKey::new("Namespace", "", name);
                let stored = state(review).resources.get(&key).map(|it| crate::stored::object(it));
                Some(labels_of_namespace(&stored.unwrap_or_default(), name))
            }
        };
        let selector = &self.settings["objectSelector"];
        namespace.is_none_or(|it| selects_labels(&self.settings["namespaceSelector"], &it))
            && forms.any(|it| selects_labels(selector, &it["metadata"]["labels"]))
    }
}

fn labels_of_namespace(object: &Value, name: &str) -> Value {
    let mut labels = object["metadata"]["labels"].as_object().cloned().unwrap_or_default();
    labels.insert("kubernetes.io/metadata.name".to_owned(), name.into());
    labels.into()
}

/// Whether a rule covers the request, in any version.
fn covers(rule: &Value, review: &Review<'_>) -> bool {
    let resource = &review.target.resource;
    let lists =
        |field: &str, word: &str| items(&rule[field]).iter().any(|it| it == "*" || it == word);
    let names_it = |pattern: &str| {
        let (plural, part) = pattern.split_once('/').unwrap_or((pattern, ""));
        (plural == "*" || plural == resource.plural())
            && (part == "*" || part == review.target.part)
    };
    rule["scope"] != if resource.is_namespaced() { "Cluster" } else { "Namespaced" }
        && lists("operations", review.operation.names().0)
        && lists("apiGroups", resource.group().0)
        && items(&rule["resources"]).iter().filter_map(Value::as_str).any(names_it)
}
