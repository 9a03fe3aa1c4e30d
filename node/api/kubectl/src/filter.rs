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
    /// The values that match; `None` for any.
    values: Option<Vec<String>>,
    is_negated: bool,
}

/// The conditions that an object has to meet.
#[derive(Debug)]
pub(crate) struct Filter {
    rules: Vec<Rule>,
    /// Whether the request is not for all namespaces.
    is_placed: bool,
}

impl Filter {
    /// The filter of a request.
    ///
    /// # Errors
    /// When a selector cannot be read.
    pub(crate) fn of(call: &Call, target: &Target) -> Result<Self, Error> {
        let label = |key: &str| format!("{LABELS}{}", key.replace('/', "~1"));
        let mut rules = parse(call.get("labelSelector"), &label)?;
        rules.extend(parse(call.get("fieldSelector"), &|key| {
            format!("/{}", key.replace('.', "/"))
        })?);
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

    /// Whether it asks for one name in one namespace, or for one name of a kind without namespaces.
    pub(crate) fn has_one_name(&self) -> bool {
        self.is_placed
            && self.rules.iter().any(|it| {
                it.pointer == NAME
                    && !it.is_negated
                    && it.values.as_ref().is_some_and(|all| all.len() == 1)
            })
    }

    /// The same as [`Self::allows`], but only calls `object` if the namespace and the name do not decide.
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
}
