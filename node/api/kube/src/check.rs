//! Checks a Kubernetes object against the table `table/fields.txt`, which has each field with its type and effect.

use swarm_manifest::tree::Value;
use swarm_model::similar::meant;

use crate::cursor::Cursor;
use crate::kinds;
use crate::names::{is_dns, is_label_value};
use crate::object_index::template;
use crate::quantity;
use crate::table::{Effect, Field, TYPES};

/// Reports each field that is unknown, missing, of the wrong type, without effect or refused. Returns whether the
/// kind is supported.
pub(crate) fn object(root: &Cursor<'_>) -> bool {
    // The node checks a custom resource against its definition.
    if root.key().kind.contains('.') && !root.get("kind").str().contains('.') {
        return true;
    }
    let kind = match kinds::find(&root.key().kind, root.get("apiVersion").str()) {
        Ok(kind) => kind,
        Err((field, reason)) => {
            root.get(field).refuse(reason);
            return false;
        }
    };
    match kind.effect {
        Effect::Refused(reason) => {
            root.get("kind").refuse(format!("not supported: {reason}"));
            return false;
        }
        Effect::Ignored(reason) => root.warn(format!("has no effect: {reason}")),
        Effect::Same | Effect::Differs(_) if TYPES.contains_key(kind.name) => {
            value(root, kind.name)
        }
        // The API server checks the other kinds against their schemas.
        Effect::Same | Effect::Differs(_) => {}
    }
    names(root, kind.versions == kinds::RBAC || !TYPES.contains_key(kind.name));
    label_values(root);
    label_values(&template(root));
    for volume in template(root).get("spec.volumes").items() {
        let path = volume.get("hostPath.path");
        if path.str().contains("/cni/net.d") {
            path.refuse(
                "there are no CNI plug-ins: the pod network and NetworkPolicy are built in",
            );
        }
    }
    true
}

/// Checks the values of the labels of an object or a pod template. No selector could name an invalid value.
fn label_values(owner: &Cursor<'_>) {
    for (_, label) in owner.get("metadata.labels").fields() {
        if !is_label_value(label.str()) {
            label.refuse(
                "must have at most 63 letters, digits, '-', '_' and '.', and begin and end with a letter or digit",
            );
        }
    }
}

/// Checks the name and the namespace. `is_free` allows any characters in the name, as needed for the names of
/// Kubernetes RBAC roles.
fn names(root: &Cursor<'_>, is_free: bool) {
    const RULE: &str = "lower-case letters, digits and '-'";
    let (key, name) = (root.key(), root.get("metadata.name"));
    let is_label = |text: &str| is_dns(text, 63) && !text.contains('.');
    let needs_label = matches!(key.kind.as_str(), "Service" | "Namespace");
    if key.name.is_empty() {
        name.refuse("is required");
    } else if needs_label && !is_label(&key.name) {
        name.refuse(format!("must have at most 63 {RULE}"));
    } else if !is_free && !is_dns(&key.name, 253) {
        name.refuse(format!("must have at most 253 {RULE}, in parts between dots"));
    }
    if !key.namespace.is_empty() && !is_label(&key.namespace) {
        root.get("metadata.namespace").refuse(format!("must have at most 63 {RULE}"));
    }
}

/// Checks a value against `form`, which is its type in the table. Messages never quote the values of a Secret.
pub(crate) fn value(at: &Cursor<'_>, form: &str) {
    let Some(node) = at.node else { return };
    let is_object = matches!(node.value, Value::Fields(_));
    let (is_valid, expected) = if let Some(form) = form.strip_prefix("[]") {
        at.items().iter().for_each(|item| value(item, form));
        (matches!(node.value, Value::List(_)), "a list".to_owned())
    } else if let Some(form) = form.strip_prefix("{}") {
        at.fields().iter().for_each(|(_, item)| value(item, form));
        (is_object, "an object with fields".to_owned())
    } else if let Some(known) = TYPES.get(form) {
        if is_object {
            fields(at, known);
        }
        if form == "Selector" {
            crate::selector::check(at);
        }
        (is_object, "an object with fields".to_owned())
    } else {
        scalar(at, form)
    };
    if !is_valid {
        at.refuse(match at.text().filter(|it| at.key().kind != "Secret" && it.len() < 64) {
            Some(text) => format!("must be {expected}, not {text:?}"),
            None => format!("must be {expected}"),
        });
    }
}

/// Whether a scalar has this type, and a description of the type for the message.
fn scalar(at: &Cursor<'_>, form: &str) -> (bool, String) {
    let text = at.str();
    let is_name = || is_dns(text, 63) && text.contains(|c: char| c.is_ascii_lowercase());
    let (is_valid, expected) = match form {
        "any" => (true, ""),
        "text" => (at.text().is_some(), "a text"),
        "label" => {
            (text.is_empty() || is_dns(text, 63), "a name of lower-case letters, digits and '-'")
        }
        "int" => (at.count().is_some(), "a whole number that is not negative"),
        "bool" => (at.flag().is_some(), "true or false"),
        "port" => (at.port().is_some(), "a port from 1 to 65535"),
        "port-or-name" => (at.port().is_some() || is_name(), "a port from 1 to 65535, or its name"),
        "share" => {
            (text.parse::<swarm_model::share::Share>().is_ok(), "a number, or a share like 25%")
        }
        "quantity" => (quantity::units(text).is_some(), "a quantity like 500m, 2 or 128Mi"),
        words => {
            let is_known = at
                .text()
                .is_some_and(|it| it.is_empty() || words.split('|').any(|word| word == it));
            return (is_known, words.replace('|', " or "));
        }
    };
    (is_valid, expected.to_owned())
}

fn fields(at: &Cursor<'_>, known: &[Field]) {
    for (name, given) in at.fields() {
        let Some(field) = known.iter().find(|field| field.name == name) else {
            let names: Vec<&str> = known.iter().map(|field| field.name).collect();
            given.refuse(match meant(name, &names) {
                Some(meant) => format!("unknown field: did you mean {meant}?"),
                None => "unknown field: check its name and its indentation".to_owned(),
            });
            continue;
        };
        match field.effect {
            Effect::Ignored(reason) if !given.is_empty() => {
                given.warn(format!("has no effect: {reason}"))
            }
            Effect::Refused(reason) if !given.is_empty() => {
                given.refuse(format!("not supported: {reason}"))
            }
            Effect::Same | Effect::Differs(_) | Effect::Ignored(_) | Effect::Refused(_) => {}
        }
        // Go programs send 0 for a target that is not set.
        if !(name == "targetPort" && given.is_empty()) {
            value(&given, field.form);
        }
    }
    for field in known.iter().filter(|field| field.is_required) {
        let given = at.get(field.name);
        if given.node.is_none() || given.text() == Some("") {
            given.refuse("is required");
        }
    }
}
