//! Keeps native commands from getting around the admission webhooks of a Kubernetes object.

use serde_json::Value;
use swarm_model::owner::Owner;
use swarm_model::view::View;

use crate::action::Action;

/// What a native command does to an object.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Deed {
    /// It changes only the number of tasks.
    Scale,
    /// It changes a service, and thereby its pods.
    Deploy,
    /// It changes another object.
    Update,
    /// It removes the object.
    Delete,
}

/// Says which webhooks would be asked if kubectl did the same to the object of `owner`. Selectors do not count.
pub fn bypassed(view: &View, owner: &Owner, deed: Deed) -> Option<String> {
    let key = owner.resource.as_deref().filter(|it| view.resources.get(it).is_some())?;
    let Action { group, resource, .. } = Action::on_key("", key);
    let scale = format!("{resource}/scale");
    let lists = |list: &Value, words: &[&str]| {
        list.as_array().into_iter().flatten().any(|it| words.iter().any(|word| it == word))
    };
    let covers = |rule: &Value| {
        let names = |operation: &str, group: &str, resources: &[&str]| {
            lists(&rule["operations"], &["*", operation])
                && lists(&rule["apiGroups"], &["*", group])
                && (lists(&rule["resources"], resources) || lists(&rule["resources"], &["*/*"]))
        };
        let parts = format!("{resource}/*");
        match deed {
            Deed::Scale => names("UPDATE", &group, &[&scale, &parts, "*/scale"]),
            Deed::Deploy if names("CREATE", "", &["*", "pods", "pods/*"]) => true,
            Deed::Deploy | Deed::Update => names("UPDATE", &group, &["*", &resource, &parts]),
            Deed::Delete => names("DELETE", &group, &["*", &resource, &parts]),
        }
    };
    let kinds = ["ValidatingWebhookConfiguration", "MutatingWebhookConfiguration"];
    let found = kinds.iter().flat_map(|it| view.resources.of_kind(it, None)).find(|it| {
        let body: Value = serde_json::from_str(&it.spec.body).unwrap_or_default();
        let hooks = body["webhooks"].as_array().into_iter().flatten();
        hooks.filter_map(|it| it["rules"].as_array()).flatten().any(covers)
    })?;
    Some(format!(
        "the webhooks of {} review {} {}, but do not see this command: use kubectl or `swarm apply`",
        found.spec.key.name, key.kind, key.name
    ))
}
