//! Converts schemas to OpenAPI 2, and encodes what Go clients read of them in the protobuf messages of gnostic.
//! Protobuf merges the repetitions of a field, so a document is the sequence of its paths and definitions.

use serde_json::{Value, json};

use crate::stored::{entries, items, text};
use crate::structural::{INT_OR_STRING, JUNCTORS, PRESERVES};

/// The fields `swagger: "2.0"` and `info: {title: "swarm", version: "1"}`.
pub(crate) const HEAD: &[u8] = b"\n\x032.0\x12\x0a\n\x05swarm\x12\x011";

/// Visits the schemas of the fields and items of a schema.
pub(crate) fn each_below(schema: &mut Value, visit: fn(&mut Value)) {
    for (name, part) in schema.as_object_mut().into_iter().flatten() {
        match (name.as_str(), part) {
            ("items" | "additionalProperties", part) => visit(part),
            ("properties", Value::Object(all)) => all.values_mut().for_each(visit),
            _ => {}
        }
    }
}

/// Converts a schema of OpenAPI 3. Clients validate with the result, so what it cannot express is left open.
pub(crate) fn downgrade(schema: &mut Value) {
    let reference = schema["allOf"][0]["$ref"]
        .as_str()
        .map(|it| it.replace("components/schemas", "definitions"));
    if let Some(other) =
        schema["oneOf"][1]["type"].as_str().filter(|_| schema[INT_OR_STRING] != true)
    {
        *schema = json!({"type": "string", "format": if other == "integer" { "int-or-string" } else { "" }});
    }
    let is_open = schema["nullable"] == true || schema[PRESERVES] == true;
    let is_untyped = schema["nullable"] == true || is_open && schema["type"] == "array";
    let mut required = items(&schema["required"]).to_vec();
    required.retain(|it| {
        let field = &schema["properties"][text(it)];
        field["nullable"] != true && field["default"].is_null()
    });
    let Value::Object(fields) = schema else { return };
    fields.retain(|name, value| match name.as_str() {
        "items" | "properties" => !is_open,
        "type" => !is_untyped,
        "description" => value != "",
        "default" | "nullable" | "required" => false,
        name => !JUNCTORS.contains(&name),
    });
    fields.extend(reference.map(|it| ("$ref".to_owned(), it.into())));
    if !required.is_empty() {
        fields.insert("required".to_owned(), required.into());
    }
    each_below(schema, downgrade);
}

/// `content` inside of nested fields with these numbers.
fn field(numbers: &[usize], content: &[u8]) -> Vec<u8> {
    numbers.iter().rev().fold(content.to_vec(), |inner, number| {
        let mut out = Vec::new();
        for mut varint in [number << 3 | 2, inner.len()] {
            while varint > 0x7f {
                out.push(varint.to_le_bytes()[0] | 0x80);
                varint >>= 7;
            }
            out.push(varint.to_le_bytes()[0]);
        }
        [out, inner].concat()
    })
}

fn named(numbers: &[usize], name: &str, content: &[u8]) -> Vec<u8> {
    field(numbers, &[field(&[1], name.as_bytes()), field(&[2], content)].concat())
}

fn texts(numbers: &[usize], value: &Value) -> Vec<u8> {
    let all = items(value).iter().chain([value]).filter_map(Value::as_str);
    all.flat_map(|it| field(numbers, it.as_bytes())).collect()
}

/// A schema or an operation, whose extensions have the field number `extensions`.
fn message(value: &Value, extensions: usize) -> Vec<u8> {
    let schema = |it| message(it, 31);
    let query = |it: &Value| {
        [texts(&[2], &it["in"]), texts(&[4], &it["name"]), texts(&[6], &it["type"])].concat()
    };
    let mut out = Vec::new();
    for (name, value) in entries(value) {
        out.extend(match name.as_str() {
            "$ref" => texts(&[1], value),
            "format" => texts(&[2], value),
            "description" => texts(&[4], value),
            "consumes" => texts(&[7], value),
            "parameters" => {
                items(value).iter().flat_map(|it| field(&[8, 1, 2, 3], &query(it))).collect()
            }
            "required" => texts(&[19], value),
            "additionalProperties" => field(&[21, 1], &schema(value)),
            "type" => texts(&[22, 1], value),
            "items" => field(&[23, 1], &schema(value)),
            "properties" => {
                entries(value).flat_map(|it| named(&[25, 1], it.0, &schema(it.1))).collect()
            }
            _ if name.starts_with("x-") => {
                named(&[extensions], name, &field(&[2], value.to_string().as_bytes()))
            }
            _ => continue,
        });
    }
    out
}

pub(crate) fn definition((name, schema): (String, Value)) -> Vec<u8> {
    named(&[9, 1], &name, &message(&schema, 31))
}

pub(crate) fn path((name, item): (String, Value)) -> Vec<u8> {
    let methods = [("get", 2), ("put", 3), ("post", 4), ("delete", 5), ("patch", 8)];
    let encoded = |(method, number)| {
        item.get(method).map(|it| field(&[number], &message(it, 13))).unwrap_or_default()
    };
    named(&[8, 2], &name, &methods.map(encoded).concat())
}
