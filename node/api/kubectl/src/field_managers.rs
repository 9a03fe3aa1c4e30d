//! Field managers: which client has set which field of an object, as in `metadata.managedFields`. Pure.

use http::StatusCode;
use serde_json::{Map, Value, json};
use swarm_kube::{HIDDEN, LAST_APPLIED};
use swarm_model::ordering::{IntoMap as _, OrderBy as _};

use crate::field_set::Set;
use crate::fields;
use crate::reply::Error;
use crate::resource::Resource;
use crate::shape::Shape;
use crate::stored::{items, set, set_meta, text};

/// The number of managers without server-side apply that an object keeps. Older ones become [`ANCIENT`].
const UPDATERS_MAX: usize = 10;
const ANCIENT: &str = "ancient-changes";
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
#[derive(Default)]
struct Entry {
    manager: Manager,
    version: String,
    time: String,
    fields: Set,
}

fn entries(object: &Value) -> Vec<Entry> {
    let entry = |it: &Value| {
        let text = |name| text(&it[name]).to_owned();
        let applies = it["operation"] == "Apply";
        Entry {
            manager: Manager { name: text("manager"), applies, subresource: text("subresource") },
            version: text("apiVersion"),
            time: text("time"),
            fields: Set::decode(&it["fieldsV1"]),
        }
    };
    items(&object["metadata"]["managedFields"]).iter().map(entry).collect()
}

/// Writes the entries into an object, in the order of Kubernetes.
fn store(object: &mut Value, mut entries: Vec<Entry>) {
    entries.retain(|it| !it.fields.is_empty());
    entries.order_by(|one, other| {
        let [one, other] = [one, other].map(|it| (!it.manager.applies, &it.time, &it.manager));
        one.cmp(&other)
    });
    let first = entries.partition_point(|it| it.manager.applies);
    let surplus = (entries.len() - first).saturating_sub(UPDATERS_MAX);
    for old in Vec::from_iter(entries.drain(first..first + surplus)) {
        entries[first].manager = Manager { name: ANCIENT.to_owned(), ..Manager::default() };
        entries[first].fields.add(&old.fields);
    }
    let entry = |Entry { manager, version, time, fields }| {
        let texts = [
            ("manager", manager.name),
            ("operation", if manager.applies { "Apply" } else { "Update" }.to_owned()),
            ("apiVersion", version),
            ("fieldsType", "FieldsV1".to_owned()),
            ("time", time),
            ("subresource", manager.subresource),
        ];
        let texts = texts.into_iter().filter(|it| !it.1.is_empty());
        let mut entry: Map<_, _> = texts.map(|(name, it)| (name.to_owned(), it.into())).collect();
        entry.insert("fieldsV1".to_owned(), fields.encode());
        Value::Object(entry)
    };
    set_meta(object, "managedFields", entries.into_iter().map(entry).collect());
}

/// Removes the entry of a manager from the list. Returns a new entry if the manager has none.
fn take(entries: &mut Vec<Entry>, manager: &Manager, version: &str) -> Entry {
    let is_own = |it: &Entry| it.manager == *manager && (manager.applies || it.version == version);
    let old = entries.iter().position(is_own).map(|at| entries.remove(at)).unwrap_or_default();
    Entry { manager: manager.clone(), version: version.to_owned(), ..old }
}

/// The fields of `set` that `manager` can own.
fn managed(resource: &Resource, manager: &Manager, mut set: Set) -> Set {
    let (mut given, mut metadata) = (set.take("f:metadata"), Set::default());
    for step in ["f:labels", "f:annotations", "f:finalizers", "f:ownerReferences", "f:generateName"]
    {
        metadata.insert(step.to_owned(), given.take(step));
    }
    set.insert("f:metadata".to_owned(), metadata);
    set.take("f:apiVersion");
    set.take("f:kind");
    if resource.has_status() && manager.subresource != "status" {
        set.take("f:status");
    }
    if resource.custom().is_none() && !manager.applies {
        disown_structs(&mut set);
    }
    set.is_member = false;
    set
}

/// In Kubernetes, these parts of built-in objects always exist, so that nobody creates them.
fn disown_structs(set: &mut Set) {
    const STRUCTS: &str = "f:metadata f:spec f:status f:template f:jobTemplate f:strategy \
        f:updateStrategy f:resources f:containers";
    set.is_member = false;
    for step in STRUCTS.split(' ') {
        let mut part = set.take(step);
        if !part.is_empty() {
            disown_structs(&mut part);
            set.insert(step.to_owned(), part);
        }
    }
}

/// Records a creation, replacement or patch: the manager becomes the owner of the fields that the request has
/// changed. `old` is null for a new object.
pub(crate) fn update(
    resource: &Resource,
    old: &Value,
    new: &mut Value,
    manager: &Manager,
    now: &str,
) {
    // A client may edit `managedFields`. An empty list does not count as an edit, since old clients drop the
    // field.
    let is_given =
        manager.subresource.is_empty() && new["metadata"]["managedFields"][0].is_object();
    let mut entries = entries(if is_given { new } else { old });
    entries.retain(|it| !it.fields.is_empty());
    // Without managers, the owners of the existing fields are unknown. Tracking begins with the first apply.
    if !entries.is_empty() || old.is_null() {
        let shape = Shape::of(resource);
        let changed = managed(resource, manager, fields::changed(shape, Some(old), new));
        let mut lost = fields::changed(shape, Some(new), old);
        lost.add(&changed);
        entries.iter_mut().for_each(|it| it.fields.subtract(&lost));
        if !changed.is_empty() {
            let mut own = take(&mut entries, manager, resource.version());
            own.fields.add(&changed);
            entries.push(Entry { time: now.to_owned(), ..own });
        }
    }
    store(new, entries);
}

/// Server-side apply: merges the configuration into the object. A field is removed if `manager` no longer sends
/// the field and no other manager owns the field. `old` is null for a new object.
///
/// # Errors
/// When a field of another manager would change and `force` is not set, or two items of a list have the same key.
pub(crate) fn apply(
    resource: &Resource,
    old: &Value,
    applied: &Value,
    manager: &Manager,
    force: bool,
    now: &str,
) -> Result<Value, Error> {
    let shape = Shape::of(resource);
    let sent = fields::sent(shape, applied).map_err(|why| untyped(&why))?;
    let (sent, mut entries) = (managed(resource, manager, sent), entries(old));
    if entries.is_empty() && !old.is_null() {
        let first = Manager { name: FIRST.to_owned(), ..Manager::default() };
        let fields = managed(resource, &first, fields::changed(shape, None, old));
        entries = vec![Entry { fields, ..take(&mut entries, &first, resource.version()) }];
    }
    let mut own = take(&mut entries, manager, resource.version());
    let mut kept = sent.clone();
    entries.iter().for_each(|it| kept.add(&it.fields));
    let mut new = fields::prune(shape, &fields::merge(shape, old, applied), [&own.fields, &kept]);
    let mut changed = fields::changed(shape, Some(old), &new);
    // kubectl may take over the fields that its client-side apply has set.
    let copy = old["metadata"]["annotations"][LAST_APPLIED].as_str();
    let copy = copy.filter(|_| manager.name == "kubectl" && manager.subresource.is_empty());
    if !force {
        let mut contested = changed.clone();
        copy.into_iter().for_each(|copy| contested.subtract(&set_by_copy(shape, copy, old)));
        check_conflicts(&mut entries, &contested)?;
    }
    changed.add(&fields::changed(shape, Some(&new), old));
    entries.iter_mut().for_each(|it| it.fields.subtract(&changed));
    if copy.is_some() && !applied["metadata"]["annotations"][LAST_APPLIED].is_string() {
        // A later client-side apply computes its changes from this copy.
        set(&mut new, &["metadata", "annotations", LAST_APPLIED], format!("{applied}\n").into());
    }
    if !changed.is_empty() {
        now.clone_into(&mut own.time);
    }
    entries.push(Entry { fields: sent, ..own });
    store(&mut new, entries);
    Ok(new)
}

/// The error for a configuration that does not fit its schema. Kubernetes has this status for it, too.
pub(crate) fn untyped(why: &str) -> Error {
    Error::internal(format!("failed to create typed patch object: {why}"))
}

/// Whether two objects have the same managers, apart from their times.
pub(crate) fn are_same(one: &Value, other: &Value) -> bool {
    let [one, other] = [one, other].map(|object| {
        entries(object).into_iter().map(|it| ((it.manager, it.version), it.fields)).into_map()
    });
    one == other
}

/// The fields that still have the values from kubectl's last client-side apply. `copy` is the annotation in which
/// kubectl has stored those values.
fn set_by_copy(shape: Shape<'_>, copy: &str, old: &Value) -> Set {
    let mut copy: Value = copy.parse().unwrap_or_default();
    if old["kind"] == "Secret" {
        // The copy of a Secret has only the keys.
        let keys =
            ["data", "stringData"].into_iter().filter_map(|it| copy[it].as_object()).flatten();
        let known =
            |key: &str, it: &Value| if it == HIDDEN { &old["data"][key] } else { it }.clone();
        let data: Map<_, _> = keys.map(|(key, it)| (key.clone(), known(key, it))).collect();
        set(&mut copy, &["data"], data.into());
    }
    let mut same = fields::changed(shape, None, &copy);
    // The copy may have quantities in another form.
    if let Some(message) = swarm_kube::schema::message(text(&old["kind"]), text(&old["apiVersion"]))
        && crate::field_types::check(&mut copy, message).is_ok()
    {
        crate::defaults::add(&mut copy);
    }
    same.subtract(&fields::changed(shape, Some(old), &copy));
    same
}

/// Refuses an apply that changes the fields of other managers, with the same text as in Kubernetes.
fn check_conflicts(others: &mut [Entry], changed: &Set) -> Result<(), Error> {
    others.order_by(|one, other| one.manager.cmp(&other.manager));
    let (mut causes, mut lines) = (Vec::new(), Vec::new());
    for Entry { manager, version, fields, .. } in others {
        let (mut who, mut paths) = (format!("{:?}", manager.name), Vec::new());
        if !manager.subresource.is_empty() {
            who += &format!(" with subresource {:?}", manager.subresource);
        }
        if !manager.applies {
            who += &format!(" using {version}");
        }
        fields.shared_with(changed, &mut String::new(), &mut paths);
        lines.extend(paths.first().map(|_| format!("conflicts with {who}:")));
        for path in paths {
            let message = format!("conflict with {who}");
            causes
                .push(json!({"reason": "FieldManagerConflict", "field": path, "message": message}));
            lines.push(format!("- {path}"));
        }
    }
    let message = match &causes[..] {
        [] => return Ok(()),
        [one] => format!("1 conflict: {}: {}", text(&one["message"]), text(&one["field"])),
        all => format!("{} conflicts: {}", all.len(), lines.join("\n")),
    };
    let error = Error::new(StatusCode::CONFLICT, format!("Apply failed with {message}"));
    Err(Error { details: json!({"causes": causes}), ..error })
}

#[cfg(test)]
mod tests;
