//! Label selectors.

use std::collections::BTreeMap;

use serde_json::{Value as Json, json};

use crate::cursor::Cursor;
use crate::record;

/// Whether `labels` contains every name and value of the map that `wanted` points to.
pub(crate) fn has_all(wanted: &Cursor<'_>, labels: &BTreeMap<String, String>) -> bool {
    wanted.map().iter().all(|(name, value)| labels.get(name) == Some(value))
}

/// Refuses the expressions of a label selector that would select all objects or none by mistake.
pub(crate) fn check(selector: &Cursor<'_>) {
    for rule in selector.get("matchExpressions").items() {
        let (operator, values) = (rule.get("operator"), rule.get("values"));
        match (operator.str(), values.is_empty()) {
            ("In" | "NotIn", true) => values.refuse("is required for In and NotIn"),
            ("Exists" | "DoesNotExist", false) => {
                values.refuse("must be empty for Exists and DoesNotExist");
            }
            ("Gt" | "Lt", _) => operator.refuse("must be In or NotIn or Exists or DoesNotExist"),
            _ => {}
        }
    }
}

/// Like [`selects_labels`], for a selector in a manifest.
pub(crate) fn selects(selector: &Cursor<'_>, labels: &BTreeMap<String, String>) -> bool {
    selects_labels(&record::json(selector, "Selector"), &json!(labels))
}

/// Whether a selector with `matchLabels` and `matchExpressions` selects these labels. A missing selector selects
/// nothing.
pub fn selects_labels(selector: &Json, labels: &Json) -> bool {
    let holds = |rule: &Json| {
        let value = labels.get(rule["key"].as_str().unwrap_or_default());
        let is_in = rule["values"].as_array().zip(value).is_some_and(|(all, it)| all.contains(it));
        match rule["operator"].as_str() {
            Some("In") => is_in,
            Some("NotIn") => !is_in,
            Some("Exists") => value.is_some(),
            Some("DoesNotExist") => value.is_none(),
            _ => false,
        }
    };
    let mut wanted = selector["matchLabels"].as_object().into_iter().flatten();
    selector.is_object()
        && wanted.all(|(name, value)| labels.get(name) == Some(value))
        && selector["matchExpressions"].as_array().into_iter().flatten().all(holds)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_selector_has_labels_and_expressions() {
        let labels = json!({"example.com/app": "web", "tier": "front"});
        let selects = |it: Json| selects_labels(&it, &labels);
        assert!(selects(json!({})) && !selects(Json::Null));
        assert!(selects(json!({"matchLabels": {"example.com/app": "web"}})));
        assert!(!selects(json!({"matchLabels": {"tier": "back"}})));
        for (operator, expected) in
            [("In", true), ("NotIn", false), ("Exists", true), ("DoesNotExist", false)]
        {
            let expression = json!({"key": "tier", "operator": operator, "values": ["front"]});
            assert_eq!(selects(json!({"matchExpressions": [expression]})), expected, "{operator}");
        }
    }
}
