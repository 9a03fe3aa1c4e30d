//! Prunes values of Kubernetes' built-in types.

use serde_json::Value;
use swarm_kube::schema;

use super::path::Path;
use crate::invalid::CAUSES_MAX;

/// Notes a field that `message` lacks. A custom object has no message.
pub(super) fn note_unknown(path: &Path<'_>, message: &str, found: &mut Vec<String>) {
    if let Path::Field(_, name) = path
        && found.len() < CAUSES_MAX
    {
        found.push(format!("unknown field \"{path}\"{}", schema::hint(message, name)));
    }
}

/// Removes the fields that the type `form` lacks.
pub(super) fn prune(form: &str, value: &mut Value, path: &Path<'_>, found: &mut Vec<String>) {
    match (form.split_at_checked(2), value) {
        (Some(("[]", form)), Value::Array(items)) => {
            for (at, item) in items.iter_mut().enumerate() {
                prune(form, item, &Path::Index(path, at), found);
            }
        }
        (Some(("{}", form)), Value::Object(fields)) => {
            for (name, item) in fields {
                prune(form, item, &Path::Field(path, name), found);
            }
        }
        (_, Value::Object(fields)) if schema::members(form).is_some() => {
            fields.retain(|name, value| {
                let path = Path::Field(path, name);
                match schema::member(form, name) {
                    Some(member) => prune(member.form, value, &path, found),
                    None if matches!(&**name, "apiVersion" | "kind")
                        && schema::member(form, "metadata").is_some() => {}
                    None => {
                        note_unknown(&path, form, found);
                        return false;
                    }
                }
                true
            })
        }
        _ => {}
    }
}
