//! The three kinds of patches: merge patch (RFC 7386), strategic merge patch, and JSON patch (RFC 6902).

use serde_json::{Map, Value};
use swarm_model::ordering::OrderBy as _;

/// The lists that a strategic patch merges, and the fields that can identify their items.
const MERGED: [(&str, &[&str]); 19] = [
    ("conditions", &["type"]),
    ("ephemeralContainers", &["name"]),
    ("finalizers", &[]),
    ("matchConditions", &["name"]),
    ("ownerReferences", &["uid"]),
    ("resourceClaims", &["name"]),
    ("schedulingGates", &["name"]),
    ("volumeDevices", &["devicePath"]),
    ("webhooks", &["name"]),
    ("containers", &["name"]),
    ("initContainers", &["name"]),
    ("env", &["name"]),
    ("volumes", &["name"]),
    ("imagePullSecrets", &["name"]),
    ("secrets", &["name"]),
    ("volumeMounts", &["mountPath"]),
    ("ports", &["containerPort", "port"]),
    ("hostAliases", &["ip"]),
    ("topologySpreadConstraints", &["topologyKey"]),
];
const DELETIONS: &str = "$deleteFromPrimitiveList/";
const ORDER: &str = "$setElementOrder/";
/// Maximum number of operations in a JSON patch, as in Kubernetes.
const OPERATIONS_MAX: usize = 10_000;
/// Maximum size of all values that a JSON patch adds, moves and copies, in bytes (estimated).
const WEIGHT_MAX: usize = 3 << 20;
/// Maximum depth of the result of a JSON patch.
const DEPTH_MAX: usize = 64;

/// Merges `patch` into `value`. A strategic merge patch merges lists, and a plain merge patch replaces lists.
pub(crate) fn merge(value: &mut Value, patch: &Value, is_strategic: bool) {
    let Value::Object(changes) = patch else { return value.clone_from(patch) };
    let directive = |name| changes.get(name).filter(|_| is_strategic);
    let mut fields = match value.take() {
        Value::Object(fields) if directive("$patch").is_none() => fields,
        _ => Map::new(),
    };
    if let Some(Value::Array(kept)) = directive("$retainKeys") {
        fields.retain(|name, _| kept.iter().any(|it| it == name));
    }
    let keys = |name: &str| {
        MERGED.iter().find(|(it, _)| is_strategic && *it == name).map(|(_, keys)| *keys)
    };
    for (name, change) in changes.iter().filter(|(name, _)| !is_strategic || !name.starts_with('$'))
    {
        match (change, keys(name)) {
            (Value::Null, _) => drop(fields.remove(name)),
            _ if is_strategic && change["$patch"] == "delete" => drop(fields.remove(name)),
            (Value::Array(items), Some(keys)) => {
                list(fields.entry(name).or_insert(Value::Null), items, keys)
            }
            _ => merge(fields.entry(name).or_insert(Value::Null), change, is_strategic),
        }
    }
    for (name, order) in
        changes.iter().filter_map(|(name, it)| Some((name.strip_prefix(ORDER)?, it.as_array()?)))
    {
        if let (Some(Value::Array(items)), Some(keys)) = (fields.get_mut(name), keys(name)) {
            items.order_by_key(|item| {
                order.iter().position(|it| is_same(it, item, keys)).unwrap_or(usize::MAX)
            });
        }
    }
    for (name, gone) in changes.iter().filter(|_| is_strategic) {
        let list = name.strip_prefix(DELETIONS).and_then(|it| fields.get_mut(it)?.as_array_mut());
        if let Some((items, gone)) = list.zip(gone.as_array()) {
            items.retain(|it| !gone.contains(it));
        }
    }
    *value = fields.into();
}

fn is_same(one: &Value, other: &Value, keys: &[&str]) -> bool {
    if keys.is_empty() { one == other } else { keys.iter().all(|key| one[key] == other[key]) }
}

fn list(value: &mut Value, changes: &[Value], keys: &[&str]) {
    let replaces = |it: &Value| it["$patch"] == "replace";
    let mut items = match value.take() {
        Value::Array(items) if !changes.iter().any(replaces) => items,
        _ => Vec::new(),
    };
    // A port that is listed with two protocols appears as two items with the same key. To keep both items, merge
    // only into items that existed before the patch.
    let mut added = Vec::new();
    for change in changes.iter().filter(|it| !replaces(it)) {
        let protocol =
            |it: &Value| change["protocol"].is_null() || it["protocol"] == change["protocol"];
        let same = |it: &Value| is_same(it, change, keys);
        let place =
            items.iter().position(|it| same(it) && protocol(it)).or(items.iter().position(same));
        match place {
            _ if change["$patch"] == "delete" => items.retain(|it| !same(it)),
            Some(place) => merge(&mut items[place], change, true),
            None => merge(added.push_mut(Value::Null), change, true),
        }
    }
    // As in Kubernetes, new items come first, unless the patch has them after an existing item.
    let is_led =
        changes.first().is_some_and(|first| items.iter().any(|it| is_same(it, first, keys)));
    let at = if is_led { items.len() } else { 0 };
    items.splice(at..at, added);
    *value = items.into();
}

/// Applies the operations of a JSON patch.
///
/// # Errors
/// When the patch is malformed or too large, or an operation fails. Earlier operations are not undone.
pub(crate) fn operations(value: &mut Value, patch: &Value) -> Result<(), String> {
    let steps = patch.as_array().filter(|it| it.len() <= OPERATIONS_MAX);
    let steps = steps
        .ok_or(format!("a JSON patch must be a list of at most {OPERATIONS_MAX} operations"))?;
    let mut left = WEIGHT_MAX;
    for step in steps {
        let (Some(op), Some(path)) = (step["op"].as_str(), step["path"].as_str()) else {
            return Err("each operation of a JSON patch needs op and path".to_owned());
        };
        let (from, fails) =
            (step["from"].as_str(), || format!("the operation {op} fails at {path}"));
        let new = match op {
            "add" | "replace" => step.get("value").cloned(),
            "move" => from.and_then(|from| remove(value, from)),
            "copy" => from.and_then(|from| value.pointer(from)).cloned(),
            "remove" => {
                remove(value, path).ok_or_else(fails)?;
                continue;
            }
            "test" if *value.pointer(path).unwrap_or(&Value::Null) == step["value"] => continue,
            "test" => None,
            _ => return Err(format!("the operation {op:?} is unknown")),
        };
        let new = new.ok_or_else(fails)?;
        // Repeated copies could exhaust the memory, and repeated moves could overflow the stack.
        let levels = DEPTH_MAX.checked_sub(path.matches('/').count());
        let rest = levels.and_then(|it| left.checked_sub(weight(&new, it)?));
        left = rest.ok_or("the result of the JSON patch is too large or too deeply nested")?;
        // As in Kubernetes, `replace` accepts a missing field of an object, but not a missing item of a list.
        let replaces = path.is_empty()
            || op == "replace" && parent(value, path).is_some_and(|it| it.0.is_array());
        let done = match replaces {
            true => value.pointer_mut(path).map(|old| *old = new),
            false => add(value, path, new),
        };
        done.ok_or_else(fails)?;
    }
    Ok(())
}

/// The approximate size of a value; `None` if it has more than `levels` levels.
fn weight(value: &Value, levels: usize) -> Option<usize> {
    let part = |name: &str, it| Some(name.len() + weight(it, levels.checked_sub(1)?)?);
    let parts = match value {
        Value::Array(items) => items.iter().map(|it| part("", it)).sum(),
        Value::Object(fields) => fields.iter().map(|(name, it)| part(name, it)).sum(),
        other => Some(other.as_str().map_or(0, str::len)),
    };
    Some(parts? + 8)
}

fn parent<'a>(value: &'a mut Value, path: &str) -> Option<(&'a mut Value, String)> {
    let (above, name) = path.rsplit_once('/')?;
    Some((value.pointer_mut(above)?, name.replace("~1", "/").replace("~0", "~")))
}

fn add(value: &mut Value, path: &str, new: Value) -> Option<()> {
    match parent(value, path)? {
        (Value::Object(fields), name) => drop(fields.insert(name, new)),
        (Value::Array(items), place) if place == "-" => items.push(new),
        (Value::Array(items), place) => {
            items.insert(place.parse().ok().filter(|it| *it <= items.len())?, new)
        }
        _ => return None,
    }
    Some(())
}

fn remove(value: &mut Value, path: &str) -> Option<Value> {
    match parent(value, path)? {
        (Value::Object(fields), name) => fields.remove(&name),
        (Value::Array(items), place) => {
            Some(items.remove(place.parse().ok().filter(|it| *it < items.len())?))
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_strategic_patch_merges_removes_and_orders_items() {
        let before = json!({
            "args": [1], "old": 1, "env": [{"name": "a", "value": "1"}, {"name": "b"}, {"name": "c"}],
        });
        let patch = json!({
            "args": [2], "old": null, "$setElementOrder/env": [{"name": "d"}, {"name": "a"}],
            "env": [{"name": "a", "value": "2"}, {"name": "b", "$patch": "delete"}, {"name": "d"}],
        });
        let mut value = before.clone();
        merge(&mut value, &patch, true);
        assert_eq!(
            value,
            json!({"args": [2], "env": [{"name": "d"}, {"name": "a", "value": "2"}, {"name": "c"}]})
        );
        merge(&mut value, &json!({"env": []}), false);
        assert_eq!(value["env"], json!([]));
    }

    #[test]
    fn a_json_patch_stops_at_the_first_operation_that_fails() {
        let mut value = json!({"a/b": [1]});
        let steps = json!([{"op": "add", "path": "/a~1b/-", "value": 2}, {"op": "move", "from": "/a~1b/0", "path": "/c"}]);
        assert_eq!(
            (operations(&mut value, &steps), &value),
            (Ok(()), &json!({"a/b": [2], "c": 1}))
        );
        assert!(operations(&mut value, &json!([{"op": "remove", "path": "/a~1b/1"}])).is_err());
    }

    #[test]
    fn a_json_patch_cannot_grow_without_limit() {
        let copy = json!({"op": "copy", "from": "/a", "path": "/a/-"});
        let mut value = json!({"a": [1]});
        assert_eq!(
            (operations(&mut value, &json!([copy])), &value),
            (Ok(()), &json!({"a": [1, [1]]}))
        );
        let deepen = [
            json!({"op": "add", "path": "/b", "value": {}}),
            json!({"op": "move", "from": "/a", "path": "/b/a"}),
            json!({"op": "move", "from": "/b", "path": "/a"}),
        ];
        for steps in [json!(vec![copy; 50]), deepen.iter().cycle().take(9000).cloned().collect()] {
            let refused = operations(&mut json!({"a": [1]}), &steps);
            assert!(refused.is_err_and(|why| why.contains("too large or too deeply nested")));
        }
    }
}
