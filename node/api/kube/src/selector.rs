//! Label selectors.

use std::collections::BTreeMap;

use crate::cursor::Cursor;

/// Whether `labels` contains every name and value of the map that `wanted` points to.
pub(crate) fn has_all(wanted: &Cursor<'_>, labels: &BTreeMap<String, String>) -> bool {
    wanted.map().iter().all(|(name, value)| labels.get(name) == Some(value))
}

/// Whether a selector with `matchLabels` and `matchExpressions` selects these labels. A missing selector selects
/// nothing.
pub(crate) fn selects(selector: &Cursor<'_>, labels: &BTreeMap<String, String>) -> bool {
    let holds = |rule: &Cursor<'_>| {
        let value = labels.get(rule.get("key").str());
        let is_in = value.is_some_and(|it| rule.get("values").texts().contains(&it.as_str()));
        match rule.get("operator").str() {
            "In" => is_in,
            "NotIn" => !is_in,
            "Exists" => value.is_some(),
            "DoesNotExist" => value.is_none(),
            _ => false,
        }
    };
    selector.node.is_some()
        && has_all(&selector.get("matchLabels"), labels)
        && selector.get("matchExpressions").items().iter().all(holds)
}
