//! Selects the objects of a request by namespace, name, label selector and field selector.

use serde_json::Value;
use swarm_kube::has_namespace;

use crate::call::Call;
use crate::reply::Error;
use crate::resource::Target;
use crate::selector::{self, Rule, Test};

const NAMESPACE: &str = "/metadata/namespace";
const NAME: &str = "/metadata/name";
const LABELS: &str = "/metadata/labels/";

/// The conditions that an object has to meet.
#[derive(Debug)]
pub(crate) struct Filter {
    /// The key of each rule is a JSON pointer.
    rules: Vec<Rule>,
    /// Whether the request is limited to one namespace, or is for a kind without namespaces.
    is_placed: bool,
}

impl Filter {
    /// The filter of a request.
    ///
    /// # Errors
    /// When a selector cannot be parsed, or uses a field that is not selectable for the kind.
    pub(crate) fn of(call: &Call, target: &Target) -> Result<Self, Error> {
        let mut rules = label_rules(call.get("labelSelector"))?;
        rules.extend(field_rules(target.resource.kind, call.get("fieldSelector"))?);
        for (pointer, value) in [(NAMESPACE, &target.namespace), (NAME, &target.name)] {
            rules.extend((!value.is_empty()).then(|| Rule {
                key: pointer.to_owned(),
                test: Test::In(vec![value.clone()]),
                is_negated: false,
            }));
        }
        let is_placed = !target.namespace.is_empty() || !has_namespace(target.resource.kind);
        Ok(Self { rules, is_placed })
    }

    /// Whether the filter selects one name in one namespace, or one name of a kind without namespaces.
    pub(crate) fn has_one_name(&self) -> bool {
        self.is_placed
            && self.rules.iter().any(|it| {
                it.key == NAME
                    && !it.is_negated
                    && matches!(&it.test, Test::In(all) if all.len() == 1)
            })
    }

    /// Whether the filter selects the object with this namespace and name. The closure `object` builds the
    /// object's JSON. It is called only if the result depends on more than the namespace and the name.
    pub(crate) fn allows_named(
        &self,
        namespace: &str,
        name: &str,
        object: impl FnOnce() -> Value,
    ) -> bool {
        let mut needs_object = false;
        for rule in &self.rules {
            match rule.key.as_str() {
                NAMESPACE if !rule.allows(Some(namespace)) => return false,
                NAME if !rule.allows(Some(name)) => return false,
                NAMESPACE | NAME => {}
                _ => needs_object = true,
            }
        }
        !needs_object || self.allows(&object())
    }

    pub(crate) fn allows(&self, object: &Value) -> bool {
        self.rules.iter().all(|rule| match object.pointer(&rule.key) {
            Some(Value::String(text)) => rule.allows(Some(text)),
            Some(Value::Null) | None => rule.allows(omitted(&rule.key)),
            Some(other) => rule.allows(Some(&other.to_string())),
        })
    }
}

/// The value that stands for a missing label or field. Unlike a label, a field has the zero value of its type.
fn omitted(pointer: &str) -> Option<&'static str> {
    match pointer {
        "/spec/hostNetwork" => Some("false"),
        "/status/succeeded" | "/status/replicas" => Some("0"),
        _ if pointer.starts_with(LABELS) => None,
        _ => Some(""),
    }
}

/// The rules of a label selector.
fn label_rules(text: &str) -> Result<Vec<Rule>, Error> {
    let located = |rule: Rule| {
        let key = format!("{LABELS}{}", rule.key.replace('/', "~1"));
        Rule { key, ..rule }
    };
    Ok(selector::labels(text)?.into_iter().map(located).collect())
}

/// The fields that a field selector may use for objects of `kind`, besides the name and the namespace.
fn selectable(kind: &str) -> &'static str {
    match kind {
        "Pod" => {
            "spec.nodeName spec.restartPolicy spec.schedulerName spec.serviceAccountName spec.hostNetwork \
             status.phase status.podIP status.nominatedNodeName"
        }
        "Event" => {
            "involvedObject.kind involvedObject.namespace involvedObject.name involvedObject.uid \
             involvedObject.apiVersion involvedObject.resourceVersion involvedObject.fieldPath reason \
             reportingComponent source type"
        }
        "Job" => "status.successful",
        "Namespace" => "status.phase",
        "Node" => "spec.unschedulable",
        "ReplicaSet" | "ReplicationController" => "status.replicas",
        "Secret" => "type",
        "Service" => "spec.clusterIP spec.type",
        _ => "",
    }
}

/// The rules of a field selector. Unknown fields are refused, because a misspelt field with `!=` would select all
/// objects, even for a deletion.
fn field_rules(kind: &str, text: &str) -> Result<Vec<Rule>, Error> {
    let known = ["metadata.name", "metadata.namespace"]
        .into_iter()
        .chain(selectable(kind).split_whitespace());
    let known: Vec<&str> = known.collect();
    let located = |rule: Rule| {
        let key = match rule.key.as_str() {
            field if !known.contains(&field) => {
                return Err(Error::bad(format!(
                    "field label not supported: {field}: use {}",
                    known.join(", ")
                )));
            }
            "source" => "/source/component".to_owned(),
            "status.successful" => "/status/succeeded".to_owned(),
            field => format!("/{}", field.replace('.', "/")),
        };
        Ok(Rule { key, ..rule })
    };
    selector::fields(text)?.into_iter().map(located).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_missing_field_has_its_zero_value_and_a_missing_label_has_none() {
        let object = serde_json::json!({"metadata": {"labels": {"example.com/a": "1"}}});
        for (rules, expected) in [
            (label_rules("example.com/a=1,!b"), true),
            (label_rules("b="), false),
            (field_rules("Pod", "spec.nodeName=,spec.hostNetwork=false"), true),
            (field_rules("Job", "status.successful!=0"), false),
        ] {
            let filter = Filter { rules: rules.unwrap(), is_placed: false };
            assert_eq!(filter.allows(&object), expected, "{filter:?}");
        }
    }

    #[test]
    fn a_field_selector_only_takes_the_fields_of_its_kind() {
        let job = serde_json::json!({"metadata": {"name": "a"}, "status": {"succeeded": 1}});
        let rules = field_rules("Job", "metadata.name=a,status.successful=1").unwrap();
        assert!(Filter { rules, is_placed: false }.allows(&job));
        for (kind, text) in [("Pod", "status.phse!=Running"), ("Job", "status.phase!=Running")] {
            let message = field_rules(kind, text).unwrap_err().message;
            assert!(message.starts_with("field label not supported: status.ph"), "{message}");
        }
    }
}
