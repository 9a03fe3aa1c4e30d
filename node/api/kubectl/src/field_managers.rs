//! Field managers: which client has set which field of an object, as in `metadata.managedFields`. Pure.

use http::StatusCode;
use serde_json::{Value, json};
use swarm_kube::{HIDDEN, LAST_APPLIED};

use crate::fields::{self, Fields, Path, Set};
use crate::reply::Error;

/// If an object has no managers, the first apply assigns all existing fields to this manager. An object has no
/// managers if `swarm apply` has written it.
const FIRST: &str = "before-first-apply";

/// The identity of a manager.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Manager {
    pub(crate) name: String,
    /// Whether the manager uses server-side apply.
    pub(crate) applies: bool,
    /// The subresource that the manager has written, like `scale`; empty for the object itself.
    pub(crate) subresource: String,
}

/// An entry of `managedFields`.
#[derive(Debug)]
struct Entry {
    manager: Manager,
    time: Value,
    fields: Set,
}

fn entries(object: &Value) -> Vec<Entry> {
    let entry = |it: &Value| {
        let text = |name| it[name].as_str().unwrap_or_default().to_owned();
        let applies = it["operation"] == "Apply";
        Entry {
            manager: Manager { name: text("manager"), applies, subresource: text("subresource") },
            time: it["time"].clone(),
            fields: fields::decode(&it["fieldsV1"]),
        }
    };
    object["metadata"]["managedFields"].as_array().into_iter().flatten().map(entry).collect()
}

/// Writes the entries into an object. Fields that the object does not have are left out of the entries.
fn store(mut object: Value, entries: Vec<Entry>) -> Value {
    object["metadata"]["managedFields"] = encode(&object, &Fields::of(&object), entries);
    object
}

fn encode(object: &Value, present: &Fields<'_>, mut entries: Vec<Entry>) -> Value {
    entries.iter_mut().for_each(|it| it.fields.retain(|path| present.values.contains_key(path)));
    entries.retain(|it| !it.fields.is_empty());
    let entry = |it: &Entry| {
        let mut entry = json!({
            "manager": it.manager.name, "operation": if it.manager.applies { "Apply" } else { "Update" },
            "apiVersion": object["apiVersion"], "fieldsType": "FieldsV1",
        });
        entry["fieldsV1"] = fields::encode(&it.fields);
        if it.time.is_string() {
            entry["time"] = it.time.clone();
        }
        if !it.manager.subresource.is_empty() {
            entry["subresource"] = it.manager.subresource.as_str().into();
        }
        entry
    };
    entries.iter().map(entry).collect()
}

/// Removes the entry of a manager from the list, and returns the entry with its position. Returns a new entry if
/// the manager has none.
fn take(entries: &mut Vec<Entry>, manager: &Manager) -> (usize, Entry) {
    match entries.iter().position(|it| it.manager == *manager) {
        Some(place) => (place, entries.remove(place)),
        None => (
            entries.len(),
            Entry { manager: manager.clone(), time: Value::Null, fields: Set::new() },
        ),
    }
}

/// Records a creation, replacement or patch: the manager becomes the owner of the fields that the request has
/// changed. `old` is null for a new object.
pub(crate) fn update(old: &Value, mut new: Value, manager: &Manager, now: &str) -> Value {
    // A client may edit `managedFields`. An empty list does not count as an edit, since old clients drop the
    // field.
    let (given, before) = (entries(&new), Fields::of(old));
    let mut entries = if given.is_empty() { entries(old) } else { given };
    entries.retain(|it| !it.fields.is_empty());
    if entries.is_empty() && !old.is_null() && !before.sent.is_empty() {
        // The object has no managers, so the owners of its existing fields are unknown. Tracking only begins with
        // the first apply.
        return store(new, entries);
    }
    let after = Fields::of(&new);
    let changed = after.changed_since(&before);
    let (place, mut own) = take(&mut entries, manager);
    entries.iter_mut().for_each(|it| it.fields.retain(|path| !changed.contains(path)));
    if !changed.is_empty() {
        own.time = now.into();
    }
    own.fields.extend(changed);
    entries.insert(place, own);
    let managers = encode(&new, &after, entries);
    new["metadata"]["managedFields"] = managers;
    new
}

/// Server-side apply: merges the configuration into the object. A field is removed if `manager` no longer sends
/// the field and no other manager owns the field. `old` is null for a new object.
///
/// # Errors
/// When a field of another manager would change and `force` is not set, or two items of a list have the same key.
pub(crate) fn apply(
    old: &Value,
    applied: &Value,
    manager: &Manager,
    force: bool,
    now: &str,
) -> Result<Value, Error> {
    let (before, given) = (Fields::of(old), Fields::of(applied));
    if let Some(path) = &given.duplicate {
        return Err(Error::bad(format!(
            "{}: duplicate entries for this key",
            fields::describe(path)
        )));
    }
    let mut entries = entries(old);
    if entries.is_empty() && !old.is_null() {
        let manager = Manager { name: FIRST.to_owned(), ..Manager::default() };
        entries.push(Entry { manager, time: Value::Null, fields: before.sent.clone() });
    }
    let (place, mut own) = take(&mut entries, manager);
    let changed = given.changed_since(&before);
    // kubectl may take over the fields that its client-side apply has set.
    let copy = old["metadata"]["annotations"][LAST_APPLIED].as_str();
    let copy = copy.filter(|_| manager.name == "kubectl" && manager.subresource.is_empty());
    let inherited = copy.map(|copy| set_by_copy(copy, old, &before)).unwrap_or_default();
    let mut conflicts: Vec<(&Manager, &Path)> = Vec::new();
    for other in entries.iter().filter(|_| !force) {
        let paths = other.fields.intersection(&changed).filter(|it| !inherited.contains(*it));
        conflicts.extend(paths.map(|path| (&other.manager, path)));
    }
    if !conflicts.is_empty() {
        return Err(conflict(conflicts, applied["apiVersion"].as_str().unwrap_or_default()));
    }
    entries.iter_mut().for_each(|it| it.fields.retain(|path| !changed.contains(path)));
    let kept: Set = entries.iter().flat_map(|it| &it.fields).chain(&given.sent).cloned().collect();
    let gone: Set = own.fields.difference(&kept).cloned().collect();
    let mut new = fields::prune(&fields::merge(old, applied), &gone, &kept);
    if copy.is_some()
        && let Some(Value::Object(annotations)) = new.pointer_mut("/metadata/annotations")
        && !applied["metadata"]["annotations"][LAST_APPLIED].is_string()
    {
        // Update kubectl's copy of the last applied configuration, because a later client-side apply computes its
        // changes from that copy.
        annotations.insert(LAST_APPLIED.to_owned(), format!("{applied}\n").into());
    }
    if !changed.is_empty() || own.fields != given.sent {
        (own.time, own.fields) = (now.into(), given.sent);
    }
    entries.insert(place, own);
    Ok(store(new, entries))
}

/// The fields that still have the values from kubectl's last client-side apply. `copy` is the annotation in which
/// kubectl has stored those values.
fn set_by_copy(copy: &str, old: &Value, before: &Fields<'_>) -> Set {
    let Ok(Value::Object(mut copy)) = serde_json::from_str(copy) else { return Set::new() };
    // kubectl's copy can differ from the object in form. A Secret's copy has only the keys, and other copies may
    // have quantities as numbers instead of strings.
    copy.extend(["apiVersion", "kind"].map(|name| (name.to_owned(), old[name].clone())));
    let mut copy = Value::from(copy);
    if old["kind"] == "Secret" && copy["stringData"].is_object() {
        let keys = json!({"data": copy["stringData"]});
        copy = fields::merge(&copy, &keys);
    }
    let is_same = |path: &Path, value: &Value| {
        let now = before.values.get(path).copied().flatten();
        let text = value.to_string();
        *value == HIDDEN || now.is_some_and(|now| now == value || *now == text)
    };
    let values = Fields::of(&copy).values.into_iter();
    values.filter(|(path, it)| it.is_some_and(|it| is_same(path, it))).map(|it| it.0).collect()
}

/// The error for an apply that conflicts with other managers, with the same text as in Kubernetes.
fn conflict(mut conflicts: Vec<(&Manager, &Path)>, version: &str) -> Error {
    conflicts.sort();
    let who = |manager: &Manager| {
        let mut text = format!("{:?}", manager.name);
        if !manager.subresource.is_empty() {
            text += &format!(" with subresource {:?}", manager.subresource);
        }
        if manager.applies { text } else { format!("{text} using {version}") }
    };
    let message = if let [(manager, path)] = conflicts[..] {
        format!("1 conflict: conflict with {}: {}", who(manager), fields::describe(path))
    } else {
        let mut lines = Vec::new();
        for same in conflicts.chunk_by(|one, other| one.0 == other.0) {
            lines.push(format!("conflicts with {}:", who(same[0].0)));
            lines.extend(same.iter().map(|(_, path)| format!("- {}", fields::describe(path))));
        }
        format!("{} conflicts: {}", conflicts.len(), lines.join("\n"))
    };
    let cause = |(manager, path): &(&Manager, &Path)| {
        json!({
            "reason": "FieldManagerConflict", "field": fields::describe(path),
            "message": format!("conflict with {}", who(manager)),
        })
    };
    Error {
        details: json!({"causes": conflicts.iter().map(cause).collect::<Value>()}),
        ..Error::new(StatusCode::CONFLICT, format!("Apply failed with {message}"))
    }
}

#[cfg(test)]
mod tests;
