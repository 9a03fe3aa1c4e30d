//! Removes the fields of a custom object that its schema lacks, and adds the defaults.

use serde_json::Value;

use super::messages;
use super::path::Path;
use crate::structural::{EMBEDDED, IMPLICIT, PRESERVES, Schema};

/// No defaults are added beyond this size, at which the object is refused anyway.
pub(super) const DEFAULTS_BYTES_MAX: usize = 2 << 20;

/// `preserves` is set for the items of a list that preserves unknown fields.
pub(super) fn prune(
    schema: &Schema,
    preserves: bool,
    value: &mut Value,
    path: &Path<'_>,
    found: &mut Vec<String>,
) {
    let preserves = preserves || schema.is(PRESERVES);
    match value {
        Value::Array(items) => {
            let Some(schema) = schema.item() else { return };
            for (at, item) in items.iter_mut().enumerate() {
                prune(schema, preserves, item, &Path::Index(path, at), found);
            }
        }
        Value::Object(fields) => {
            let is_resource = matches!(path, Path::Root) || schema.is(EMBEDDED);
            fields.retain(|name, value| {
                let path = Path::Field(path, name);
                match schema.field(name) {
                    _ if is_resource && IMPLICIT.contains(&&**name) => {
                        messages::prune("ObjectMeta", value, &path, found);
                    }
                    Some(schema) => prune(schema, false, value, &path, found),
                    None if preserves => {}
                    None => {
                        messages::note_unknown(&path, "", found);
                        return false;
                    }
                }
                true
            });
        }
        // Go writes 1.0 as 1, and its clients read no integer from the former.
        Value::Number(number) if number.is_f64() => {
            if let Some(Ok(whole)) = number.to_string().strip_suffix(".0").map(str::parse::<i64>) {
                *number = whole.into();
            }
        }
        _ => {}
    }
}

/// Adds defaults while `bytes_left` lasts. A null counts as missing, unless its field is nullable.
pub(super) fn default(schema: &Schema, value: &mut Value, bytes_left: &mut usize) {
    let mut given = |schema: &Schema| {
        let default = Some(schema.get("default")).filter(|it| !it.is_null() && *bytes_left > 0)?;
        *bytes_left = bytes_left.saturating_sub(default.to_string().len() + 4);
        Some(default.clone())
    };
    if value.is_null() && !schema.is("nullable") {
        *value = given(schema).unwrap_or_default();
    }
    match value {
        Value::Array(items) => {
            let Some(schema) = schema.item() else { return };
            items.iter_mut().for_each(|it| default(schema, it, bytes_left));
        }
        Value::Object(fields) => {
            for (name, schema) in &schema.properties {
                if !fields.contains_key(&**name) {
                    fields.extend(given(schema).map(|it| (name.to_string(), it)));
                }
            }
            fields.retain(|name, value| {
                let Some(schema) = schema.field(name) else { return true };
                default(schema, value, bytes_left);
                !value.is_null() || schema.is("nullable")
            });
        }
        _ => {}
    }
}
