//! Prints whole objects: as JSON, with a template, or as an outline without secrets.

use clap::Args;
use serde::Deserialize as _;
use serde_json::Value;
use swarm_model::config::Data;
use swarm_model::file_system::without_passwords;
use swarm_options::template;

use super::format::Format;
use super::{escape, exact, line, secret};
use crate::exit::Failure;

/// The options of all `inspect` commands.
#[derive(Debug, Clone, Default, Args)]
pub(crate) struct InspectOptions {
    /// json (one object per line) or a template like '{{.Spec.Name}}'
    #[arg(short, long, value_name = "FORMAT")]
    pub(crate) format: Option<Format>,
    /// Show a readable outline instead of JSON
    #[arg(long, conflicts_with = "format")]
    pub(crate) pretty: bool,
    /// Read this node's own copy, without asking the leader
    #[arg(long)]
    pub(crate) stale: bool,
}

/// Prints objects to stdout, by default as one JSON array.
///
/// # Errors
/// When the template is invalid for the object, or stdout is closed.
pub(crate) fn show(objects: &[Value], options: &InspectOptions) -> Result<(), Failure> {
    if options.pretty {
        for object in objects {
            line(outline(object).trim_end())?;
        }
        return Ok(());
    }
    match &options.format {
        None | Some(Format::Table) => {
            exact(&escape::json(&format!("{:#}", Value::Array(objects.to_vec()))))
        }
        Some(format) => objects.iter().try_for_each(|object| one(object, format)),
    }
}

/// Prints one object to stdout, as indented JSON or in the given format.
///
/// # Errors
/// When the template is invalid for the object, or stdout is closed.
pub(crate) fn one(object: &Value, format: &Format) -> Result<(), Failure> {
    let usage = |error: template::TemplateError| Failure::usage(format!("--format: {error}"));
    match format {
        Format::Table => exact(&escape::json(&format!("{object:#}"))),
        Format::Json => exact(&escape::json(&object.to_string())),
        Format::Template(template) | Format::TemplateTable(template) => {
            exact(&template.render(object).map_err(usage)?)
        }
    }
}

/// An object as indented `Some Key: value` lines, without empty values.
pub(crate) fn outline(object: &Value) -> String {
    let mut text = String::new();
    write_fields(object, 0, "", &mut text);
    text
}

/// Splits the name of a field into words: `NodeID` becomes `Node ID`.
fn words(field: &str) -> String {
    let chars: Vec<char> = field.chars().collect();
    let mut text = String::new();
    for (at, char) in chars.iter().enumerate() {
        let before = at.checked_sub(1).and_then(|at| chars.get(at));
        let after = chars.get(at + 1);
        let begins = char.is_uppercase()
            && before.is_some_and(|before| {
                !before.is_uppercase() || after.is_some_and(|after| after.is_lowercase())
            });
        if begins {
            text.push(' ');
        }
        text.push(*char);
    }
    text
}

fn shown(value: &Value) -> String {
    escape::one_line(&template::plain(value))
}

/// Decodes the content of a config, which JSON has as base64 in the field `Data`. Returns `None` for any other
/// field, and for content that is empty or binary.
fn text_of(field: &str, value: &Value) -> Option<String> {
    let data = if field == "Data" { Data::deserialize(value).ok()? } else { return None };
    let text = std::str::from_utf8(data.as_slice()).ok().filter(|text| !text.is_empty())?;
    let is_text = |c: char| !c.is_control() || matches!(c, '\n' | '\r' | '\t');
    text.chars().all(is_text).then(|| text.to_owned())
}

/// Writes the fields of `value`. `parent` is the name of the field that contains `value`; that name determines
/// whether the keys are free text or field names.
fn write_fields(value: &Value, depth: usize, parent: &str, text: &mut String) {
    let Value::Object(fields) = value else { return };
    let indent = "  ".repeat(depth);
    for (field, value) in fields {
        let free = template::has_free_keys(parent);
        let key = if free { escape::one_line(field) } else { words(field) };
        if let Some(content) = text_of(field, value).filter(|_| !free) {
            text.push_str(&format!("{indent}{key}:\n"));
            for line in content.lines() {
                text.push_str(&format!("{indent}  {}\n", escape::lines(line)));
            }
            continue;
        }
        match value {
            Value::Null => {}
            Value::Object(inner) if inner.is_empty() => {}
            Value::Object(_) => {
                text.push_str(&format!("{indent}{key}:\n"));
                write_fields(value, depth + 1, field, text);
            }
            Value::Array(items) if items.iter().any(Value::is_object) => {
                text.push_str(&format!("{indent}{key}:\n"));
                for item in items {
                    text.push_str(&format!("{indent}  -\n"));
                    write_fields(item, depth + 2, field, text);
                }
            }
            Value::Array(items) => {
                let items: Vec<_> = items.iter().map(shown).collect();
                let items = match &**field {
                    "Command" => secret::words(items.iter().map(String::as_str)),
                    _ => items,
                };
                if !items.is_empty() {
                    text.push_str(&format!("{indent}{key}: {}\n", items.join(" ")));
                }
            }
            Value::String(inner) if inner.is_empty() => {}
            Value::String(inner) if parent == "Env" => {
                let value = escape::one_line(&secret::shown(field, inner));
                text.push_str(&format!("{indent}{key}: {value}\n"));
            }
            Value::String(inner) if parent == "FileSystem" => {
                let value = escape::one_line(&without_passwords(inner));
                text.push_str(&format!("{indent}{key}: {value}\n"));
            }
            Value::String(_) | Value::Bool(_) | Value::Number(_) => {
                text.push_str(&format!("{indent}{key}: {}\n", shown(value)));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn outlines_omit_empty_fields() {
        let object = json!({
            "ID": "x", "Empty": "", "None": null,
            "Spec": {"Command": ["sh", "-c"], "Env": {}, "Labels": {"myKey": "1\nID: y"}},
            "ForceUpdates": [{"OOMKilled": 1, "NodeID": "n"}]
        });
        let want = "Force Updates:\n  -\n    Node ID: n\n    OOM Killed: 1\nID: x\nSpec:\n  \
                    Command: sh -c\n  Labels:\n    myKey: 1\\nID: y\n";
        assert_eq!(outline(&object), want);
    }

    #[test]
    fn outlines_show_the_text_of_configs() {
        let outline = |data: &str| outline(&json!({"Spec": {"Data": data, "Name": "x"}}));
        assert_eq!(
            outline("YSB7CiAgYgp9Cg=="),
            "Spec:\n  Data:\n    a {\n      b\n    }\n  Name: x\n"
        );
        for binary in ["AAE=", "/w==", "no base64"] {
            assert_eq!(outline(binary), format!("Spec:\n  Data: {binary}\n  Name: x\n"));
        }
    }

    #[test]
    fn outlines_hide_secrets() {
        let object = json!({"Env": {"DB_PASSWORD": "x", "MODE": "fast"}, "Command": ["web", "--token", "x"], "Labels": {"token": "a"}});
        assert_eq!(
            outline(&object),
            "Command: web --token ********\nEnv:\n  DB_PASSWORD: ********\n  MODE: fast\nLabels:\n  token: a\n"
        );
    }

    #[test]
    fn outlines_hide_the_password_of_a_share() {
        let object = json!({"FileSystem": {"Options": "password=x,vers=3"}});
        assert_eq!(outline(&object), "File System:\n  Options: password=***,vers=3\n");
    }
}
