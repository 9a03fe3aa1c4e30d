//! Turns an object as clients see it back into what its users have declared. Translated kinds are stored without
//! defaults and chosen values, so that sending an object back replaces no pod. Pure.

use serde_json::Value;
use swarm_kube::{LAST_APPLIED, REVISION_ANNOTATION, set_template};

use crate::edit::Existing;
use crate::fields::without_defaults;
use crate::resource::Target;
use crate::server_fields::is_equal_except;
use crate::shape::Shape;
use crate::stored::{IDENTITY, copy_meta, items, set};
use crate::{defaults, versions};

/// The declaration behind the admitted object `new`. `bare` is the result of the request before its defaults.
pub(crate) fn of(
    target: &Target,
    new: &Value,
    bare: Option<&Value>,
    old: Option<&Existing>,
) -> Value {
    let shape = Shape::of(&target.resource);
    let strip = |new: &Value, shown: &Value, declared: &Value| {
        without_defaults(shape, new, shown, Some(declared)).unwrap_or_default()
    };
    let mut result = bare.map_or_else(|| new.clone(), |bare| strip(new, &completed(bare), bare));
    if let Some(old) = old {
        let declared = versions::convert(old.declared.clone(), target.resource.version());
        result = strip(&result, &old.shown, &declared);
        let shown = completed(&result);
        result.get_mut("spec").into_iter().for_each(|it| pin(it, &shown["spec"], &new["spec"]));
        result = versions::replacing(&versions::stored(old.declared.clone()), result);
    }
    if target.part != "status" {
        set(
            &mut result,
            &["status"],
            old.map(|it| it.declared["status"].clone()).unwrap_or_default(),
        );
    } else if let Some(old) = old {
        // A changed condition is stored whole.
        let known = |of: &Value, it: &Value| items(&of["status"]["conditions"]).contains(it);
        let mut own = items(&new["status"]["conditions"]).to_vec();
        own.retain(|it| !known(&old.shown, it) || known(&old.declared, it));
        set(&mut result, &["status", "conditions"], Some(own).filter(|it| !it.is_empty()).into());
    }
    copy_meta(&mut result, new, &["name", "namespace", "generation", "managedFields"]);
    copy_meta(&mut result, &Value::Null, &IDENTITY);
    versions::stored(result)
}

fn completed(object: &Value) -> Value {
    let mut object = object.clone();
    defaults::add(&mut object);
    object
}

/// Declares the former defaults that the other fields no longer imply, like the pull policy of another tag.
fn pin(declared: &mut Value, shown: &Value, wanted: &Value) {
    match (declared, shown) {
        (Value::Array(all), _) if all.len() == items(wanted).len() => {
            all.iter_mut().enumerate().for_each(|(at, it)| pin(it, &shown[at], &wanted[at]));
        }
        (Value::Object(fields), Value::Object(shown)) => {
            for (name, value) in shown.iter().filter(|(name, it)| wanted[name] != **it) {
                match fields.get_mut(name) {
                    Some(part) => pin(part, value, &wanted[name]),
                    None => fields.extend(wanted.get(name).map(|it| (name.clone(), it.clone()))),
                }
            }
        }
        _ => {}
    }
}

/// Gives a workload the first of the `known` pod templates that differs from its own only in defaults.
pub(crate) fn reuse_template(workload: &mut Value, known: &[&Value]) {
    let mut other = serde_json::json!({
        "apiVersion": workload["apiVersion"], "kind": workload["kind"], "spec": workload["spec"],
    });
    let wanted = completed(&other);
    for template in known {
        set_template(&mut other, template);
        if completed(&other) == wanted {
            return set_template(workload, template);
        }
    }
}

/// Whether two declarations have the same translation: they differ only in status and bookkeeping.
pub(crate) fn is_echo(new: &Value, old: &Value) -> bool {
    let is_same = |name| {
        let ignored = [LAST_APPLIED, REVISION_ANNOTATION];
        is_equal_except(&new["metadata"][name], &old["metadata"][name], &ignored)
    };
    is_equal_except(new, old, &["metadata", "status"])
        && is_same("labels")
        && is_same("annotations")
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn pod(image: &str) -> Value {
        let spec = json!({"containers": [{"name": "a", "image": image, "tty": false}]});
        json!({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "a"}, "spec": spec})
    }

    fn after(change: impl Fn(&mut Value)) -> Value {
        let target = Target::of("v1", &["namespaces", "default", "pods", "a"]).expect("is known");
        let mut shown = completed(&pod("app:1"));
        (shown["spec"]["nodeName"], shown["status"]) = ("n1".into(), json!({"phase": "Running"}));
        let mut new = shown.clone();
        change(&mut new);
        of(&target, &new, Some(&new), Some(&Existing { declared: pod("app:1"), shown }))
    }

    #[test]
    fn defaults_the_chosen_node_and_the_copy_of_kubectl_are_no_change() {
        let annotated = |name: &str| after(|it| it["metadata"]["annotations"][name] = "{}".into());
        assert!(is_echo(&annotated(LAST_APPLIED), &pod("app:1")));
        assert!(!is_echo(&annotated("note"), &pod("app:1")));
        assert_eq!(after(|it| it["spec"]["nodeName"] = "n2".into())["spec"]["nodeName"], "n2");
    }

    #[test]
    fn a_default_stays_when_the_field_that_implied_it_changes() {
        let new = after(|it| it["spec"]["containers"][0]["image"] = "app".into());
        let container = json!({"name": "a", "image": "app", "imagePullPolicy": "IfNotPresent"});
        assert_eq!(new["spec"], json!({"containers": [container]}));
    }
}
