//! Selects the objects of a request by namespace, name, label selector and field selector.

use serde_json::Value;
use swarm_kube::has_namespace;

use crate::call::Call;
use crate::reply::Error;
use crate::resource::Target;

const NAMESPACE: &str = "/metadata/namespace";
const NAME: &str = "/metadata/name";
const LABELS: &str = "/metadata/labels/";

/// One condition of a selector.
#[derive(Debug)]
struct Rule {
    /// The JSON pointer of the label or field.
    pointer: String,
    /// The values that match; `None` if any value matches.
    values: Option<Vec<String>>,
    is_negated: bool,
}

/// The conditions that an object has to meet.
#[derive(Debug)]
pub(crate) struct Filter {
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
        let mut rules = parse(call.get("labelSelector"), &label)?;
        rules.extend(field_rules(target.resource.kind, call.get("fieldSelector"))?);
        for (pointer, value) in [(NAMESPACE, &target.namespace), (NAME, &target.name)] {
            let values = Some(vec![value.clone()]);
            rules.extend((!value.is_empty()).then(|| Rule {
                pointer: pointer.to_owned(),
                values,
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
                it.pointer == NAME
                    && !it.is_negated
                    && it.values.as_ref().is_some_and(|all| all.len() == 1)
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
            match rule.pointer.as_str() {
                NAMESPACE if !rule.allows(Some(namespace)) => return false,
                NAME if !rule.allows(Some(name)) => return false,
                NAMESPACE | NAME => {}
                _ => needs_object = true,
            }
        }
        !needs_object || self.allows(&object())
    }

    pub(crate) fn allows(&self, object: &Value) -> bool {
        self.rules.iter().all(|rule| {
            match object.pointer(&rule.pointer) {
                Some(Value::String(text)) => rule.allows(Some(text)),
                Some(Value::Null) | None if rule.pointer.starts_with(LABELS) => rule.allows(None),
                // Unlike a label, a missing field counts as empty.
                Some(Value::Null) | None => rule.allows(Some("").filter(|_| rule.values.is_some())),
                Some(other) => rule.allows(Some(&other.to_string())),
            }
        })
    }
}

impl Rule {
    fn allows(&self, value: Option<&str>) -> bool {
        let is_in =
            |value: &str| self.values.as_ref().is_none_or(|all| all.iter().any(|it| it == value));
        value.is_some_and(is_in) != self.is_negated
    }
}

/// The JSON pointer of a label.
fn label(key: &str) -> String {
    format!("{LABELS}{}", key.replace('/', "~1"))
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
fn field_rules(kind: &str, selector: &str) -> Result<Vec<Rule>, Error> {
    let known = ["metadata.name", "metadata.namespace"]
        .into_iter()
        .chain(selectable(kind).split_whitespace());
    let known: Vec<&str> = known.collect();
    let located = |rule: Rule| {
        let pointer = match rule.pointer.as_str() {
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
        Ok(Rule { pointer, ..rule })
    };
    parse(selector, &str::to_owned)?.into_iter().map(located).collect()
}

/// The rules of a selector like `a=1,b notin (2,3),!c`.
fn parse(selector: &str, pointer: &dyn Fn(&str) -> String) -> Result<Vec<Rule>, Error> {
    let mut is_in_list = false;
    let separates = move |c: char| {
        is_in_list = c == '(' || is_in_list && c != ')';
        c == ',' && !is_in_list
    };
    let rule = |text: &str| {
        let signs = [("!=", true), ("==", false), ("=", false), (" notin ", true), (" in ", false)];
        let found =
            signs.iter().find_map(|(sign, is_negated)| Some((text.split_once(sign)?, *is_negated)));
        let (key, values, is_negated) = match found {
            Some(((key, values), is_negated)) => {
                let values = values.trim().trim_matches(['(', ')']).split(',');
                (key.trim(), Some(values.map(|it| it.trim().to_owned()).collect()), is_negated)
            }
            None => (text.trim_start_matches('!'), None, text.starts_with('!')),
        };
        match !key.is_empty()
            && key.chars().all(|c| c.is_ascii_alphanumeric() || "-_./".contains(c))
        {
            true => Ok(Rule { pointer: pointer(key), values, is_negated }),
            false => Err(Error::bad(format!("{text:?} is not a selector like app=web"))),
        }
    };
    selector.split(separates).map(str::trim).filter(|it| !it.is_empty()).map(rule).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn selectors_compare_with_values_and_lists() {
        let object = serde_json::json!({"a": "1", "b": "2", "d": false});
        let allows = |text| {
            parse(text, &|key| format!("/{key}"))
                .map(|rules| Filter { rules, is_placed: false }.allows(&object))
                .ok()
        };
        for text in ["", "a=1,b==2", "a in (0, 1),b notin (1,3)", "a,!c", "c!=1", "c=", "d=false"] {
            assert_eq!(allows(text), Some(true), "{text}");
        }
        for text in ["a=2", "a=1,c", "!a", "b notin (2)", "c in (1)"] {
            assert_eq!(allows(text), Some(false), "{text}");
        }
        assert_eq!(allows("a>1"), None);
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
