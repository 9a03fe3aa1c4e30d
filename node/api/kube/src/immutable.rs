//! The fields that cannot change once their object exists.

use serde_json::{Value as Json, json};

use crate::cursor::Cursor;
use crate::fingerprint::canonical;
use crate::object_index::ObjectIndex;
use crate::{claim_template, data, record};

const REASON: &str = "field is immutable: delete the object, and create it again";

/// The immutable fields of a kind. An immutable field that is still empty may be set later, except for the
/// selector.
fn fields(kind: &str) -> &'static [&'static str] {
    match kind {
        "Deployment" | "ReplicaSet" | "DaemonSet" | "Job" => &["selector"],
        "StatefulSet" => &["selector", "serviceName"],
        "PersistentVolumeClaim" => &["storageClassName", "volumeName"],
        _ => &[],
    }
}

/// Refuses each immutable field that differs between `old` and `new`. `before` has `old`.
pub(crate) fn check(before: &ObjectIndex<'_>, old: &Cursor<'_>, new: &Cursor<'_>) {
    let kind = new.key().kind.as_str();
    for field in fields(kind) {
        let (was, at) = (value(old, field), new.get("spec").get(field));
        // A missing selector is reported as required.
        let is_missing = *field == "selector" && kind != "Job" && at.node.is_none();
        // Clients write back the class and the volume that are shown for a provisioned claim.
        let is_missing = is_missing
            || kind == "PersistentVolumeClaim"
                && at.node.is_none()
                && (old.get("spec").get(field).str() == "local-path"
                    || *field == "storageClassName"
                        && old
                            .get("metadata.annotations")
                            .map()
                            .contains_key(crate::provisioner::ASKS[0])
                    || crate::binding::provisioned_for(old.get("spec").get(field).str()).is_some());
        if (!was.is_empty() || *field == "selector") && was != value(new, field) && !is_missing {
            at.refuse(REASON);
        }
    }
    if kind == "StatefulSet" && claims(old) != claims(new) {
        new.get("spec.volumeClaimTemplates").refuse(REASON);
    } else if kind == "StatefulSet" {
        check_classes(before, old, new);
    }
    if kind == "Job" && changes_only_completions(old, new) {
        new.get("spec.completions").refuse(REASON);
    }
    if kind == "Secret" && secret_type(old) != secret_type(new) {
        new.get("type").refuse(REASON);
    }
    if matches!(kind, "ConfigMap" | "Secret") && old.get("immutable").is_true() {
        if !new.get("immutable").is_true() {
            new.get("immutable").refuse(REASON);
        }
        if content(old) != content(new) {
            new.get("data").refuse(REASON);
        }
    }
}

/// Refuses another class for a claim template that binds PersistentVolumes, because its pods keep binding them.
fn check_classes(before: &ObjectIndex<'_>, old: &Cursor<'_>, new: &Cursor<'_>) {
    let stored = old.get("spec.volumeClaimTemplates").items();
    for (was, template) in stored.iter().zip(new.get("spec.volumeClaimTemplates").items()) {
        let class = template.get("spec.storageClassName");
        if was.get("spec.storageClassName").text() != class.text()
            && claim_template::binds(before, was)
        {
            class.refuse(REASON);
        }
    }
}

/// The data of a ConfigMap, or the keys of a Secret. The record of a Secret has no values, so the node compares
/// them when it encrypts them.
fn content<'a>(root: &Cursor<'a>) -> Vec<(&'a str, Vec<u8>)> {
    let is_secret = root.key().kind == "Secret";
    let known = |bytes: Vec<u8>| if is_secret { vec![u8::from(bytes.is_empty())] } else { bytes };
    data::bytes(root).into_iter().map(|(key, bytes)| (key, known(bytes))).collect()
}

/// The value of a spec field, or the field's default. The value is normalised: order and empty parts are ignored.
fn value(root: &Cursor<'_>, field: &str) -> String {
    let (key, at) = (root.key(), root.get("spec").get(field));
    let json: Json = match (key.kind.as_str(), field) {
        ("Job", _) if at.is_empty() => json!({"matchLabels": {"job-name": key.name}}),
        (_, "selector") => record::json(&at, "Selector"),
        _ => at.str().into(),
    };
    canonical(&json, false)
}

/// Whether a Job gets another number of completions with the same template. Only a new template starts another
/// run, and a run keeps the number that it started with.
fn changes_only_completions(old: &Cursor<'_>, new: &Cursor<'_>) -> bool {
    let template =
        |root: &Cursor<'_>| canonical(&record::json(root, "Job")["spec"]["template"], false);
    let was = old.get("spec.completions").count().or(old.get("spec.parallelism").count());
    let differs =
        new.get("spec.completions").count().is_some_and(|it| it != was.unwrap_or(1).max(1));
    differs && template(old) == template(new)
}

/// The names of a StatefulSet's claim templates. These names decide which data the StatefulSet's pods get.
fn claims<'a>(root: &Cursor<'a>) -> Vec<&'a str> {
    let templates = root.get("spec.volumeClaimTemplates").items();
    templates.iter().map(|it| it.get("metadata.name").str()).collect()
}

fn secret_type<'a>(root: &Cursor<'a>) -> &'a str {
    root.get("type").non_empty().unwrap_or("Opaque")
}
