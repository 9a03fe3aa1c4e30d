//! Echoes: objects that a client has read and sends back unchanged. An echo must not change any running workload.
//! The functions here are pure.

use serde_json::Value;
use swarm_kube::{LAST_APPLIED, is_equivalent};

use crate::edit::Existing;
use crate::{fields, versions};

/// Whether `new` differs from `old` only in defaults and in the clients' own bookkeeping. `new` is the object to
/// store.
pub(crate) fn is_echo(new: &Value, old: &Existing) -> bool {
    let [declared, shown] =
        [&old.declared, &old.shown].map(|it| essence(versions::stored(it.clone())));
    let new = fields::without_defaults(&essence(new.clone()), &shown, &declared);
    new == declared
}

/// An object without its status, and with only the metadata that users declare.
fn essence(mut object: Value) -> Value {
    let Some(fields) = object.as_object_mut() else { return object };
    fields.remove("status");
    if let Some(Value::Object(metadata)) = fields.get_mut("metadata") {
        if let Some(Value::Object(annotations)) = metadata.get_mut("annotations") {
            annotations.remove(LAST_APPLIED);
        }
        metadata.retain(|name, value| {
            ["labels", "annotations", "ownerReferences"].contains(&name.as_str())
                && value.as_object().is_none_or(|it| !it.is_empty())
        });
    }
    object
}

/// The API shows a Pod with default values and with the node that the scheduler chose. If a client applies that
/// spec unchanged, this function removes those values again, because storing them would replace the pod.
pub(crate) fn remove_defaults(pod: &mut Value, old: &Existing) {
    if pod["kind"] == "Pod" && is_equivalent(&pod["spec"], &old.shown["spec"]) {
        pod["spec"] = old.declared["spec"].clone();
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn pod(image: &str, node: Option<&str>) -> Value {
        let mut pod = json!({
            "apiVersion": "v1", "kind": "Pod", "metadata": {"name": "a"},
            "spec": {"containers": [{"name": "a", "image": image}]},
        });
        node.inspect(|it| pod["spec"]["nodeName"] = (*it).into());
        pod
    }

    fn existing() -> Existing {
        let mut shown = pod("app", Some("n1"));
        shown["spec"]["securityContext"] = json!({});
        shown["status"] = json!({"phase": "Running"});
        Existing { declared: pod("app", None), shown }
    }

    #[test]
    fn defaults_and_the_copy_of_kubectl_are_no_change() {
        let mut new = existing().shown;
        new["metadata"]["annotations"][LAST_APPLIED] = "{}".into();
        assert!(is_echo(&new, &existing()));
        new["metadata"]["annotations"]["note"] = "".into();
        assert!(!is_echo(&new, &existing()));
        assert!(!is_echo(&pod("other", None), &existing()));
    }

    #[test]
    fn the_chosen_node_is_only_declared_together_with_another_change() {
        for (mut given, want) in [
            (pod("app", Some("n1")), pod("app", None)),
            (pod("app", Some("n2")), pod("app", Some("n2"))),
            (pod("other", Some("n1")), pod("other", Some("n1"))),
        ] {
            remove_defaults(&mut given, &existing());
            assert_eq!(given, want);
        }
    }
}
