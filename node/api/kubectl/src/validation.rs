//! Kubernetes' rules for metadata, and for the built-in kinds that are stored without a translation. Pure.

use serde_json::{Value, json};
use swarm_kube::{is_dns, is_label_key, is_label_value};

use crate::invalid::Cause;
use crate::resource::Target;
use crate::stored::{items, text};

const ANNOTATIONS_BYTES_MAX: usize = 256 << 10;
const DATA_BYTES_MAX: usize = 1 << 20;
/// The limit of the owners, and of the finalizers, of one object.
const LIST_MAX: usize = 256;
const SUBDOMAIN: &str = "a lowercase RFC 1123 subdomain must consist of lower case alphanumeric characters, '-' \
    or '.', and must start and end with an alphanumeric character";
const LABEL: &str = "a lowercase RFC 1123 label must consist of lower case alphanumeric characters or '-', and \
    must start and end with an alphanumeric character";
const QUALIFIED: &str = "must consist of alphanumeric characters, '-', '_' or '.', must start and end with an \
    alphanumeric character, and must be no more than 63 characters";
/// The fields that cannot change, by kind.
const IMMUTABLE: [(&str, &str); 6] = [
    ("ClusterRoleBinding", "/roleRef"),
    ("EndpointSlice", "/addressType"),
    ("IngressClass", "/spec/controller"),
    ("PriorityClass", "/value"),
    ("RoleBinding", "/roleRef"),
    ("RuntimeClass", "/handler"),
];

/// The invalid fields of an object.
pub(crate) fn causes(target: &Target, new: &Value, old: Option<&Value>) -> Vec<Cause> {
    let (mut found, before) = (Vec::new(), old.unwrap_or_default());
    if old.is_none() {
        found.extend(name(target));
    }
    labels(&new["metadata"], &before["metadata"], &mut found);
    lifecycle(target, &new["metadata"], &before["metadata"], &mut found);
    if let Some(at) = crate::namespace_limits::pod_spec(target.resource.kind()) {
        sysctls(&format!("{at}/securityContext/sysctls"), new, before, &mut found);
    }
    match target.resource.kind() {
        "ConfigMap" | "Secret" => data(new, before, &mut found),
        "Ingress" => ingress(&new["spec"], &mut found),
        "RuntimeClass" if old.is_none() && !is_dns(text(&new["handler"]), 63) => {
            found.push(Cause::invalid("handler", &new["handler"], LABEL));
        }
        "Lease" => {
            let seconds = &new["spec"]["leaseDurationSeconds"];
            if seconds.as_i64().is_some_and(|it| it < 1) {
                found.push(Cause::invalid(
                    "spec.leaseDurationSeconds",
                    seconds,
                    "must be greater than 0",
                ));
            }
        }
        "Event" => {
            let about = &new.get("regarding").unwrap_or(&new["involvedObject"])["namespace"];
            if !text(about).is_empty() && *about != target.namespace {
                found.push(Cause::invalid(
                    "involvedObject.namespace",
                    about,
                    "does not match event.namespace",
                ));
            }
        }
        _ => {}
    }
    found
}

/// The immutable field that a request changes.
pub(crate) fn immutable(target: &Target, new: &Value, old: &Value) -> Option<Cause> {
    if let Some(cause) = crate::workload_rules::immutable(target.resource.kind(), new, old) {
        return Some(cause);
    }
    let (_, pointer) = IMMUTABLE.iter().find(|it| it.0 == target.resource.kind())?;
    let (was, is) = (old.pointer(pointer)?, new.pointer(pointer).unwrap_or_default());
    (was != is).then(|| Cause::invalid(pointer[1..].replace('/', "."), is, "field is immutable"))
}

fn name(target: &Target) -> Option<Cause> {
    let Target { name, namespace, resource, .. } = target;
    let is_label = |it: &str| is_dns(it, 63) && !it.contains('.');
    let is_free = resource.kind() == "Event" || resource.group().0 == swarm_access::resources::RBAC;
    let rule = match resource.kind() {
        _ if name.is_empty() => {
            return Some(Cause::required("metadata.name", "name or generateName is required"));
        }
        _ if resource.is_namespaced() && !is_label(namespace) => {
            return Some(Cause::invalid("metadata.namespace", &json!(namespace), LABEL));
        }
        "Namespace" | "Service" if !is_label(name) => LABEL,
        _ if !is_free && name.len() > 253 => "must be no more than 253 characters",
        _ if !is_free && !is_dns(name, 253) => SUBDOMAIN,
        _ if name.contains(['/', '%']) || name.contains(char::is_control) => {
            "may not contain '/' or '%'"
        }
        _ if name == "." || name == ".." => "may not be '.' or '..'",
        _ => return None,
    };
    Some(Cause::invalid("metadata.name", &json!(name), rule))
}

fn entries(map: &Value) -> impl Iterator<Item = (&String, &Value)> {
    map.as_object().into_iter().flatten()
}

fn too_long(path: &str, most: usize) -> Cause {
    Cause::new("FieldValueTooLong", path, "Too long", &format!("may not be more than {most} bytes"))
}

/// Earlier versions have stored labels and annotations without these checks, so unchanged ones pass.
fn labels(new: &Value, old: &Value, found: &mut Vec<Cause>) {
    for (key, value) in entries(&new["labels"]).filter(|(key, it)| old["labels"][key] != **it) {
        if !is_label_key(key) {
            found.push(Cause::invalid(
                "metadata.labels",
                &json!(key),
                format!("name part {QUALIFIED}"),
            ));
        } else if !is_label_value(text(value)) {
            found.push(Cause::invalid(
                "metadata.labels",
                value,
                format!("a valid label {QUALIFIED}"),
            ));
        }
    }
    for (key, _) in entries(&new["annotations"]).filter(|it| old["annotations"][it.0].is_null()) {
        if !is_label_key(&key.to_lowercase()) {
            found.push(Cause::invalid(
                "metadata.annotations",
                &json!(key),
                format!("name part {QUALIFIED}"),
            ));
        }
    }
    let [new, old]: [usize; 2] = [new, old]
        .map(|it| entries(&it["annotations"]).map(|(key, it)| key.len() + text(it).len()).sum());
    found.extend(
        (new > ANNOTATIONS_BYTES_MAX.max(old))
            .then(|| too_long("metadata.annotations", ANNOTATIONS_BYTES_MAX)),
    );
}

fn lifecycle(target: &Target, new: &Value, old: &Value, found: &mut Vec<Cause>) {
    const FINALIZERS: &str = "metadata.finalizers";
    let (finalizers, owners) = (items(&new["finalizers"]), items(&new["ownerReferences"]));
    if finalizers.len().max(owners.len()) > LIST_MAX {
        return found.push(Cause::forbidden(
            "metadata",
            format!("more than {LIST_MAX} owners or finalizers"),
        ));
    }
    for added in finalizers.iter().filter(|it| !items(&old["finalizers"]).contains(it)) {
        let is_standard = ["kubernetes", "orphan", "foregroundDeletion"].contains(&text(added));
        if !is_label_key(text(added)) {
            found.push(Cause::invalid(FINALIZERS, added, format!("name part {QUALIFIED}")));
        } else if target.resource.version() == "v1" && !is_standard && !text(added).contains('/') {
            let why = "name is neither a standard finalizer name nor is it fully qualified";
            found.push(Cause::invalid(FINALIZERS, added, why));
        } else if old["deletionTimestamp"].is_string() {
            let why = "no new finalizers can be added if the object is being deleted, found new finalizers";
            found.push(Cause::forbidden(FINALIZERS, format!("{why} []string{{{added}}}")));
        }
    }
    for owner in owners.iter().filter(|it| !items(&old["ownerReferences"]).contains(it)) {
        for field in ["apiVersion", "kind", "name", "uid"] {
            let path = format!("metadata.ownerReferences.{field}");
            match text(&owner[field]).len() {
                0 => found.push(Cause::invalid(path, &json!(""), "must not be empty")),
                1..=512 => {}
                _ => found.push(too_long(&path, 512)),
            }
        }
    }
    if owners.iter().filter(|it| it["controller"] == true).count() > 1 {
        let why = "Only one reference can have Controller set to true";
        found.push(Cause::invalid("metadata.ownerReferences", &new["ownerReferences"], why));
    }
}

fn data(new: &Value, old: &Value, found: &mut Vec<Cause>) {
    let (mut bytes, is_secret) = (0, new["kind"] == "Secret");
    for field in ["data", "binaryData"] {
        for (key, value) in entries(&new[field]) {
            let is_plain = |c: char| c.is_ascii_alphanumeric() || matches!(c, '-' | '_' | '.');
            let mut refuse =
                |why| found.push(Cause::invalid(format!("{field}[{key}]"), &json!(key), why));
            if !key.chars().all(is_plain)
                || matches!(key.as_str(), "" | ".")
                || key.starts_with("..")
                || key.len() > 253
            {
                refuse(
                    "a valid config key must consist of alphanumeric characters, '-', '_' or '.'",
                );
            } else if field == "data" && !new["binaryData"][key].is_null() {
                refuse("duplicate of key present in binaryData");
            }
            bytes += match is_secret || field == "binaryData" {
                true => text(value).trim_end_matches('=').len() * 3 / 4,
                false => text(value).len(),
            };
        }
    }
    found.extend(
        (bytes > DATA_BYTES_MAX)
            .then(|| too_long(if is_secret { "data" } else { "[]" }, DATA_BYTES_MAX)),
    );
    // The values of a Secret are compared when they are encrypted.
    let is_hidden =
        is_secret && entries(&old["data"]).all(|it| it.1 == swarm_kube::HIDDEN || it.1 == "");
    for field in ["immutable", "data", "binaryData"] {
        let is_same = new[field] == old[field] || new[field].is_null() && old[field] == json!({});
        if old["immutable"] == true && !is_hidden && !is_same {
            found.push(Cause::forbidden(field, "field is immutable when `immutable` is set"));
        }
    }
}

fn sysctls(pointer: &str, new: &Value, old: &Value, found: &mut Vec<Cause>) {
    const RULE: &str =
        "must consist of lower case letters, digits, '-' and '_', in parts between '.' or '/'";
    let [new, old] = [new, old].map(|it| items(it.pointer(pointer).unwrap_or_default()));
    let is_part = |it: &str| is_dns(&it.replace('_', "-"), 253);
    for (at, sysctl) in new.iter().enumerate().filter(|_| new != old) {
        if !text(&sysctl["name"]).split('/').all(is_part) {
            let path = format!("{}[{at}].name", pointer[1..].replace('/', "."));
            found.push(Cause::invalid(path, &sysctl["name"], RULE));
        }
    }
}

/// Controllers rely on these fields.
fn ingress(spec: &Value, found: &mut Vec<Cause>) {
    const TYPES: [&str; 3] = ["Exact", "ImplementationSpecific", "Prefix"];
    if items(&spec["rules"]).is_empty() && spec["defaultBackend"].is_null() {
        found.push(Cause::invalid(
            "spec",
            &spec["rules"],
            "either `defaultBackend` or `rules` must be specified",
        ));
    }
    for (at, rule) in items(&spec["rules"]).iter().enumerate() {
        let host = text(&rule["host"]);
        if !host.is_empty() && !is_dns(host.strip_prefix("*.").unwrap_or(host), 253) {
            found.push(Cause::invalid(format!("spec.rules[{at}].host"), &rule["host"], SUBDOMAIN));
        }
        for (number, path) in items(&rule["http"]["paths"]).iter().enumerate() {
            let place = |field| format!("spec.rules[{at}].http.paths[{number}].{field}");
            match text(&path["pathType"]) {
                "" => found.push(Cause::required(place("pathType"), "pathType must be specified")),
                "Exact" | "Prefix" if !text(&path["path"]).starts_with('/') => {
                    found.push(Cause::invalid(
                        place("path"),
                        &path["path"],
                        "must be an absolute path",
                    ));
                }
                known if TYPES.contains(&known) => {}
                _ => found.push(Cause::unsupported(place("pathType"), &path["pathType"], &TYPES)),
            }
            if path["backend"]["service"].is_null() == path["backend"]["resource"].is_null() {
                found.push(Cause::invalid(
                    place("backend"),
                    &json!(""),
                    "resource or service backend is required",
                ));
            }
        }
    }
}
