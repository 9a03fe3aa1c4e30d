//! OpenAPI schemas for `kubectl explain`. The description of each field states the field's effect in swarm.
//!
//! A *message* is a protobuf message of the Kubernetes API, such as `PodSpec`. The *table of fields* is
//! `fields.txt`, which lists the effect of each field.

use serde_json::{Map, Value, json};

use super::schema::{self, Member};
use super::{Effect, Field, TYPES};
use crate::kinds::KINDS;
use crate::names::hash;

const STATUS: &str = "Set by the cluster, and through the subresource `status`.";
const OWN: &str = "See docs/reference/fleet-kinds.md.";

/// The source of the descriptions for the fields of a message.
#[derive(Clone, Copy)]
enum Source<'a> {
    /// A type in the table of fields.
    Table(&'static str),
    /// The table has no rows for the message's fields, so each field gets the description of the enclosing field
    /// or kind.
    Enclosing(&'a str),
    /// No descriptions. The message has the same name as in Kubernetes.
    Plain,
}

/// Like [`add_schemas`] for a kind and its API version, but without descriptions. `None` adds only the metadata.
pub fn add_plain_schemas(schemas: &mut Map<String, Value>, kind: Option<(&str, &str)>) {
    let message = kind.map_or(Some("ObjectMeta"), |it| schema::message(it.0, it.1));
    let name = message.map(|it| add_message(schemas, it, Source::Plain));
    if let Some((name, (kind, version))) = name.zip(kind) {
        name_kind(&mut schemas[&name], kind, version, "");
    }
}

/// Adds the schema of a kind, and the schemas that it refers to.
pub fn add_schemas(schemas: &mut Map<String, Value>, kind: &str, version: &str) {
    let Some(known) = KINDS.iter().find(|it| it.name == kind) else {
        if let Some(message) = schema::message(kind, version).filter(|it| it.starts_with("swarm."))
        {
            let name = add_message(schemas, message, Source::Enclosing(OWN));
            name_kind(&mut schemas[&name], kind, version, OWN);
        }
        return;
    };
    // The fields of most refused kinds are not in the schema.
    let message = schema::message(kind, version).unwrap_or(known.name);
    let about = match known.effect {
        Effect::Same => describe(known.effect),
        Effect::Differs(result) => format!("In this cluster: {result}."),
        Effect::Ignored(reason) => format!("Recorded with a warning, but has no effect: {reason}."),
        Effect::Refused(reason) => format!("Cannot be applied: {reason}."),
    };
    let source = match TYPES.contains_key(kind) {
        true => Source::Table(known.name),
        false if crate::is_plain(kind) => Source::Plain,
        false => Source::Enclosing(&about),
    };
    let name = add_message(schemas, message, source);
    name_kind(&mut schemas[&name], kind, version, &about);
}

fn name_kind(root: &mut Value, kind: &str, version: &str, about: &str) {
    let (group, short) = version.split_once('/').unwrap_or(("", version));
    for (field, value) in [("apiVersion", version), ("kind", kind)] {
        root["properties"][field] =
            json!({"type": "string", "description": format!("Must be {value}.")});
    }
    root["description"] = about.into();
    root["x-kubernetes-group-version-kind"] =
        json!([{"group": group, "version": short, "kind": kind}]);
}

fn describe(effect: Effect) -> String {
    match effect {
        Effect::Same => "Honoured as in Kubernetes.".to_owned(),
        Effect::Differs(remark) => format!("Differs from Kubernetes: {remark}."),
        Effect::Ignored(reason) => format!("Ignored with a warning: {reason}."),
        Effect::Refused(reason) => format!("Refused: {reason}."),
    }
}

/// Adds the schema of a message, and returns its name. kubectl shows the part of the name after the last dot.
fn add_message(schemas: &mut Map<String, Value>, message: &str, source: Source<'_>) -> String {
    let (name, rows) = match source {
        Source::Table(owner) => (format!("{owner}.{message}"), &TYPES[owner][..]),
        Source::Enclosing(about) => (format!("{:x}.{message}", hash(about)), &[][..]),
        Source::Plain => (schema::full_name(message), &[][..]),
    };
    if schemas.contains_key(&name) {
        return name;
    }
    // A message may contain itself.
    schemas.insert(name.clone(), Value::Null);
    let (mut properties, mut required) = (Map::new(), Vec::new());
    for member in schema::json_members(message) {
        let row = rows.iter().find(|it| it.name == member.name);
        let about = match (row, source) {
            (_, Source::Plain) => String::new(),
            _ if member.name == "status" && member.form != "text" => STATUS.to_owned(),
            (Some(row), _) if row.effect == Effect::Same && TYPES.contains_key(row.item()) => {
                "Each of its fields says what it does.".to_owned()
            }
            (None, Source::Enclosing(about)) => about.to_owned(),
            (row, _) => describe(row.map_or(Effect::Refused("unknown field"), |it| it.effect)),
        };
        required.extend(row.filter(|it| it.is_required).map(|it| it.name));
        properties.insert(member.name.to_owned(), property(schemas, member, row, &about));
    }
    let mut schema = json!({"type": "object"});
    if !properties.is_empty() {
        schema["properties"] = properties.into();
    }
    if !required.is_empty() {
        schema["required"] = required.into();
    }
    schemas.insert(name.clone(), schema);
    name
}

fn property(
    schemas: &mut Map<String, Value>,
    member: &Member,
    row: Option<&Field>,
    about: &str,
) -> Value {
    let form = row.map_or("any", Field::item);
    let source = match about {
        "" => Source::Plain,
        _ if TYPES.contains_key(form) => Source::Table(form),
        _ => Source::Enclosing(about),
    };
    let mut item = item(schemas, member.union().map_or(member.item(), |_| "any"), source);
    if let Some(words) = row.and_then(Field::words) {
        item["enum"] = words.collect();
    }
    let mut property = match member.form.get(..2) {
        Some("[]") => json!({"type": "array", "items": item}),
        Some("{}") => json!({"type": "object", "additionalProperties": item}),
        _ => item,
    };
    property["description"] = about.into();
    // kubectl computes the patches of `apply` from these extensions.
    for (flag, name) in [("patch=", "strategy"), ("by=", "merge-key")] {
        if let Some(value) = member.flag(flag) {
            property[format!("x-kubernetes-patch-{name}")] = value.into();
        }
    }
    let keys: Vec<&str> = member.keys().map(|(key, _default)| key).collect();
    if !keys.is_empty() {
        property["x-kubernetes-list-type"] = "map".into();
        property["x-kubernetes-list-map-keys"] = keys.into();
    }
    if member.is_set() {
        property["x-kubernetes-list-type"] = "set".into();
    }
    if member.is_atomic() {
        property["x-kubernetes-map-type"] = "atomic".into();
    }
    property
}

/// The schema of a single value.
fn item(schemas: &mut Map<String, Value>, form: &str, source: Source<'_>) -> Value {
    let mut text_or = |name: &str, other: &str| {
        schemas.insert(name.to_owned(), json!({"oneOf": [{"type": "string"}, {"type": other}]}));
        name.to_owned()
    };
    let name = match form {
        "text" => return json!({"type": "string"}),
        "bytes" => return json!({"type": "string", "format": "byte"}),
        "float" => return json!({"type": "number"}),
        "any" => return json!({}),
        "time" | "microtime" => return json!({"type": "string", "format": "date-time"}),
        "bool" => return json!({"type": "boolean"}),
        "int" => return json!({"type": "integer"}),
        "json" => return json!({"type": "object"}),
        "quantity" => text_or("io.k8s.apimachinery.pkg.api.resource.Quantity", "number"),
        "int-or-text" => text_or("io.k8s.apimachinery.pkg.util.intstr.IntOrString", "integer"),
        message => add_message(schemas, message, source),
    };
    json!({"allOf": [{"$ref": format!("#/components/schemas/{name}")}]})
}
