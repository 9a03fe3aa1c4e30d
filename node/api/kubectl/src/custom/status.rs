//! The status of a CustomResourceDefinition. It is stored together with the definition, so a kind is served as
//! soon as its creation is acknowledged.

use std::collections::BTreeSet;

use serde_json::{Value, json};
use swarm_model::clock::Clock as _;
use swarm_model::view::View;
use swarm_net::clock::SystemClock;

use crate::definition::{Definition, has_condition};
use crate::stored::{items, text};

/// The finalizer that keeps a definition until its objects are gone.
pub(crate) const CLEANUP: &str = "customresourcecleanup.apiextensions.k8s.io";
/// The names that are unique in an API group, each with the reason of a conflict.
const UNIQUE: [(&str, &str); 5] = [
    ("plural", "PluralConflict"),
    ("singular", "SingularConflict"),
    ("shortNames", "ShortNamesConflict"),
    ("kind", "KindConflict"),
    ("listKind", "ListKindConflict"),
];

/// `status` must be an object or null.
fn set_condition(status: &mut Value, name: &str, is_true: bool, reason: &str, message: &str) {
    let (mut all, truth) =
        (items(&status["conditions"]).to_vec(), if is_true { "True" } else { "False" });
    let same = all.iter().find(|it| it["type"] == name && it["status"] == truth);
    let now = || crate::protobuf::time(SystemClock.now()).into();
    let since = same.map_or_else(now, |it| it["lastTransitionTime"].clone());
    let new = json!({
        "type": name, "status": truth, "reason": reason, "message": message, "lastTransitionTime": since,
    });
    match all.iter_mut().find(|it| it["type"] == name) {
        Some(old) => *old = new,
        None => all.push(new),
    }
    status["conditions"] = all.into();
}

fn words(name: &Value) -> impl Iterator<Item = &str> {
    items(name).iter().chain([name]).filter_map(Value::as_str)
}

/// A field of an object, made an object itself.
fn part<'a>(object: &'a mut Value, name: &str) -> Option<&'a mut Value> {
    let part = object.as_object_mut()?.entry(name).or_insert(Value::Null);
    if !part.is_object() {
        *part = json!({});
    }
    Some(part)
}

/// Accepts the names that no other definition has, and notes the storage version.
pub(crate) fn set_status(view: &View, definition: &mut Value) {
    let mut others = Definition::all(view, Some(text(&definition["spec"]["group"])));
    others.retain(|it| definition["metadata"]["name"] != it.name);
    let mut taken = BTreeSet::new();
    for other in &others {
        taken.extend(UNIQUE.iter().flat_map(|it| words(&other.names.all[it.0])));
    }
    let storage = items(&definition["spec"]["versions"]).iter().find(|it| it["storage"] == true);
    let (storage, mut conflict) = (storage.map(|it| it["name"].clone()), None);
    let mut names = definition["spec"]["names"].as_object().cloned().unwrap_or_default();
    let Some(status) = part(definition, "status") else { return };
    for (field, reason) in UNIQUE {
        let Some(word) = names.get(field).and_then(|it| words(it).find(|it| taken.contains(it)))
        else {
            continue;
        };
        conflict = Some((reason, format!("{word:?} is already in use")));
        names.remove(field);
        let empty = matches!(field, "kind" | "plural").then(|| "".into());
        names.extend(
            status["acceptedNames"].get(field).cloned().or(empty).map(|it| (field.to_owned(), it)),
        );
    }
    status["acceptedNames"] = names.into();
    let is_accepted = conflict.is_none();
    let (reason, message) = conflict.unwrap_or(("NoConflicts", "no conflicts found".to_owned()));
    set_condition(status, "NamesAccepted", is_accepted, reason, &message);
    if is_accepted || has_condition(status, "Established") {
        set_condition(
            status,
            "Established",
            true,
            "InitialNamesAccepted",
            "the initial names have been accepted",
        );
    } else {
        set_condition(status, "Established", false, "NotAccepted", "not all names are accepted");
    }
    let stored = items(&status["storedVersions"]);
    status["storedVersions"] =
        stored.iter().cloned().chain(storage.filter(|it| !stored.contains(it))).collect();
}

/// Marks a definition whose deletion is requested. It gets no more objects.
pub(crate) fn begin_deletion(definition: &mut Value) {
    let Some(status) = part(definition, "status").filter(|it| !has_condition(it, "Terminating"))
    else {
        return;
    };
    let message =
        "CustomResourceDefinition marked for deletion; CustomResource deletion will begin soon";
    set_condition(status, "Terminating", true, "InstanceDeletionPending", message);
    let Some(metadata) = part(definition, "metadata") else { return };
    let others = items(&metadata["finalizers"]).iter().filter(|it| *it != CLEANUP);
    metadata["finalizers"] = others.cloned().chain([CLEANUP.into()]).collect();
}
