//! The field `spec.taints` of a Node.

use std::collections::BTreeMap;

use serde_json::{Value, json};
use swarm_model::released_labels::{Field as _, TAINT_PREFIX};
use swarm_model::taint::{Effect, Taint, Taints};

/// The taints in the labels of a node, as the items of `spec.taints`.
pub(crate) fn shown(taints: &Taints) -> Vec<Value> {
    let show = |Taint { key, value, effect }: Taint<'_>| match value {
        "" => json!({"key": key, "effect": effect.name()}),
        _ => json!({"key": key, "value": value, "effect": effect.name()}),
    };
    taints.iter().map(show).collect()
}

/// Converts the taints of a Node to labels. Returns the labels for the `old` and for the `new` version of the
/// Node.
///
/// # Errors
/// When `new` adds an invalid taint.
pub(crate) fn labels(old: &Value, new: &Value) -> Result<[BTreeMap<String, String>; 2], String> {
    let (before, after) = (read(old)?, read(new)?);
    let is_plain =
        |text: &str| text.chars().all(|it| it.is_ascii_alphanumeric() || "-_./".contains(it));
    // Check only the new taints. Labels from `swarm node update` may have any text, and must not block other
    // changes.
    for taint in after.iter().filter(|it| !before.contains(it)) {
        if taint.key.is_empty() || !is_plain(taint.key) || !is_plain(taint.value) {
            return Err(format!(
                "spec.taints: {taint}: needs a key, and may only have letters, digits, '-', '_', '.' and '/'"
            ));
        }
        if after.iter().filter(|it| (it.key, it.effect) == (taint.key, taint.effect)).count() > 1 {
            return Err(format!("spec.taints: {taint}: another taint has this key and effect"));
        }
    }
    Ok([before, after].map(|taints| {
        let mut labels = BTreeMap::new();
        Taints::from(&taints[..]).put(&mut labels, TAINT_PREFIX);
        labels
    }))
}

fn read(node: &Value) -> Result<Vec<Taint<'_>>, String> {
    match &node["spec"]["taints"] {
        Value::Null => Ok(Vec::new()),
        Value::Array(items) => items.iter().map(taint).collect(),
        _ => Err("spec.taints: must be a list".to_owned()),
    }
}

fn taint(item: &Value) -> Result<Taint<'_>, String> {
    let Some(effect) = Effect::named(text(item, "effect")?) else {
        let why = "spec.taints: the effect must be NoSchedule, PreferNoSchedule or NoExecute";
        return Err(why.to_owned());
    };
    Ok(Taint { key: text(item, "key")?, value: text(item, "value")?, effect })
}

fn text<'a>(item: &'a Value, field: &str) -> Result<&'a str, String> {
    match &item[field] {
        Value::Null => Ok(""),
        Value::String(text) => Ok(text.as_str()),
        _ => Err(format!("spec.taints: the {field} must be a string")),
    }
}
