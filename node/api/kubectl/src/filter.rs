//! Selects the objects of a request by namespace, name, label selector and field selector.

use std::sync::Arc;

use serde_json::Value;

use crate::call::Call;
use crate::item::Item;
use crate::reply::Error;
use crate::resource::{Resource, Target};
use crate::selector::{self, Rule, Test};

/// A rule, the paths of the value that it judges, and what stands for a missing value. The first path with a
/// value counts.
type Condition = (Rule, Vec<Vec<String>>, Option<&'static str>);

/// The conditions that an object has to meet.
#[derive(Debug, Default)]
pub(crate) struct Filter {
    /// Empty for all namespaces.
    namespace: String,
    conditions: Vec<Condition>,
    labels: Vec<Rule>,
    only_key: Option<Arc<str>>,
}

impl Filter {
    /// The filter of a request.
    ///
    /// # Errors
    /// When a selector cannot be parsed, or uses a field that is not selectable for the kind.
    pub(crate) fn of(call: &Call, target: &Target) -> Result<Self, Error> {
        let mut fields = selector::fields(call.get("fieldSelector"))?;
        if !target.name.is_empty() {
            fields.push(Rule {
                key: NAME.to_owned(),
                test: Test::In(vec![target.name.clone()]),
                is_negated: false,
            });
        }
        let namespace = target.namespace.clone();
        let is_placed = !namespace.is_empty() || !target.resource.is_namespaced();
        let only_key = only_name(&fields).filter(|_| is_placed).map(|it| Item::key(&namespace, it));
        let conditions = of_fields(&target.resource, fields)?;
        let labels = selector::labels(call.get("labelSelector"))?;
        Ok(Self { namespace, conditions, labels, only_key })
    }

    /// The key of the only object that the filter can select.
    pub(crate) fn only_key(&self) -> Option<&str> {
        self.only_key.as_deref()
    }

    /// Whether the filter selects its whole collection.
    pub(crate) fn is_empty(&self) -> bool {
        self.conditions.is_empty() && self.labels.is_empty()
    }

    /// Whether the filter selects an item of its collection.
    pub(crate) fn allows_item(&self, item: &Item) -> bool {
        self.only_key.as_ref().is_none_or(|it| *it == item.key)
            && self.labels.iter().all(|rule| rule.allows(item.label(&rule.key)))
            && self.holds(&|path| item.field(path))
    }

    pub(crate) fn allows(&self, object: &Value) -> bool {
        (self.namespace.is_empty() || object["metadata"]["namespace"] == self.namespace)
            && self
                .labels
                .iter()
                .all(|it| it.allows(object["metadata"]["labels"][&it.key].as_str()))
            && self.holds(&|path| path.iter().try_fold(object, |it, name| it.get(name)).cloned())
    }

    fn holds(&self, field: &dyn Fn(&[String]) -> Option<Value>) -> bool {
        self.conditions.iter().all(|(rule, paths, omitted)| {
            match paths.iter().filter_map(|it| field(it)).find(|it| !it.is_null()) {
                Some(Value::String(text)) => rule.allows(Some(&text)),
                None => rule.allows(*omitted),
                Some(other) => rule.allows(Some(&other.to_string())),
            }
        })
    }
}

const NAME: &str = "metadata.name";

/// The name that the rules of a field selector require.
pub(crate) fn only_name(fields: &[Rule]) -> Option<&str> {
    fields.iter().filter(|it| it.key == NAME && !it.is_negated).find_map(|rule| match &rule.test {
        Test::In(names) => names.first().map(String::as_str),
        Test::Exists | Test::Above(_) | Test::Below(_) => None,
    })
}

/// The fields that a field selector may use for a built-in kind, besides the name and the namespace.
fn selectable(resource: &Resource) -> &'static str {
    match resource.kind() {
        "Pod" => {
            "spec.nodeName spec.restartPolicy spec.schedulerName spec.serviceAccountName spec.hostNetwork \
             status.phase status.podIP status.nominatedNodeName"
        }
        "Event" if resource.version() != "v1" => {
            "regarding.kind regarding.namespace regarding.name regarding.uid regarding.apiVersion \
             regarding.resourceVersion regarding.fieldPath reason reportingController type"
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

/// Unknown fields are refused, because a misspelt field with `!=` would select all objects, even for a deletion.
fn of_fields(resource: &Resource, rules: Vec<Rule>) -> Result<Vec<Condition>, Error> {
    let mut known = vec![NAME, "metadata.namespace"];
    known.extend(selectable(resource).split_whitespace());
    known.extend(resource.custom().into_iter().flat_map(|it| &it.selectable).map(String::as_str));
    let located = |rule: Rule| {
        // Unlike a label, a missing field has the zero value of its type.
        let (path, omitted) = match rule.key.as_str() {
            field if !known.contains(&field) => {
                return Err(Error::bad(format!(
                    "field label not supported: {field}: use {}",
                    known.join(", ")
                )));
            }
            field if resource.custom().is_some() => (field.to_owned(), ""),
            "source" => ("source.component reportingComponent".to_owned(), ""),
            "reportingController" => ("reportingComponent".to_owned(), ""),
            "status.successful" => ("status.succeeded".to_owned(), "0"),
            field @ "status.replicas" => (field.to_owned(), "0"),
            field @ ("spec.hostNetwork" | "spec.unschedulable") => (field.to_owned(), "false"),
            field => (field.replace("regarding", "involvedObject"), ""),
        };
        let paths = path.split(' ').map(|it| it.split('.').map(String::from).collect());
        Ok((rule, paths.collect(), Some(omitted)))
    };
    rules.into_iter().map(located).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn fields(kind: &str, text: &str) -> Result<Vec<Condition>, Error> {
        of_fields(&Resource::built_in(kind).unwrap(), selector::fields(text)?)
    }

    #[test]
    fn a_missing_field_has_its_zero_value_and_a_missing_label_has_none() {
        let object = serde_json::json!({"metadata": {"labels": {"example.com/a": "1"}}});
        for (labels, conditions, expected) in [
            ("example.com/a=1,!b", fields("Pod", ""), true),
            ("b=", fields("Pod", ""), false),
            ("", fields("Pod", "spec.nodeName=,spec.hostNetwork=false"), true),
            ("", fields("Job", "status.successful!=0"), false),
        ] {
            let labels = selector::labels(labels).unwrap();
            let filter = Filter { conditions: conditions.unwrap(), labels, ..Filter::default() };
            assert_eq!(filter.allows(&object), expected, "{filter:?}");
        }
    }

    #[test]
    fn a_field_selector_only_takes_the_fields_of_its_kind() {
        let job = serde_json::json!({"metadata": {"name": "a"}, "status": {"succeeded": 1}});
        let conditions = fields("Job", "metadata.name=a,status.successful=1").unwrap();
        assert!(Filter { conditions, ..Filter::default() }.allows(&job));
        for (kind, text) in [("Pod", "status.phse!=Running"), ("Job", "status.phase!=Running")] {
            let message = fields(kind, text).unwrap_err().message;
            assert!(message.starts_with("field label not supported: status.ph"), "{message}");
        }
    }
}
