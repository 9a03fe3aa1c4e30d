//! Compares two answers field by field, without the values that each server generates.

use std::collections::BTreeSet;

use serde_json::{Value, json};

use super::script::{Request, at, first_word};

/// Fields that both answers have to have, with any value.
const GENERATED: [&str; 7] =
    ["uid", "resourceVersion", "continue", "clusterIP", "clusterIPs", "nodePort", "description"];

/// Whether a text is a time, a uid, or an age in a table.
fn is_generated(text: &str) -> bool {
    let shape: String =
        text.chars().map(|it| if it.is_ascii_hexdigit() { '0' } else { it }).collect();
    shape.starts_with("0000-00-00T00:00:00")
        || shape == "00000000-0000-0000-0000-000000000000"
        || matches!(shape.as_str(), "0s" | "00s")
}

fn hide(value: &Value, has_managers: bool) -> Value {
    match value {
        Value::String(text) if is_generated(text) => "…".into(),
        Value::Array(items) => items.iter().map(|it| hide(it, has_managers)).collect(),
        Value::Object(fields) => {
            let kept = fields.iter().filter(|it| has_managers || it.0 != "managedFields");
            kept.map(|(name, value)| {
                let varies = GENERATED.contains(&name.as_str())
                    || (name == "name" && fields.contains_key("generateName"));
                let is_hidden = varies && value != "None";
                (name.clone(), if is_hidden { "…".into() } else { hide(value, has_managers) })
            })
            .collect()
        }
        other => other.clone(),
    }
}

/// Whether a pointer with `*` selects the field `path` or one of its parents.
fn covers(pointer: &str, path: &str) -> bool {
    let mut steps = path.split('/');
    let mut wanted = pointer.trim_end_matches('/').split('/');
    wanted.all(|wanted| steps.next().is_some_and(|it| wanted == "*" || wanted == it))
}

/// A field with the value null equals a missing one, as it does for clients.
fn compare(path: &str, theirs: &Value, ours: &Value, skipped: &[&str], found: &mut Vec<String>) {
    match (theirs, ours) {
        _ if theirs == ours || skipped.iter().any(|it| covers(it, path)) => {}
        (Value::Object(left), Value::Object(right)) => {
            for name in left.keys().chain(right.keys()).collect::<BTreeSet<_>>() {
                let path = format!("{path}/{}", name.replace('/', "~1"));
                compare(&path, &theirs[name], &ours[name], skipped, found);
            }
        }
        (Value::Array(left), Value::Array(right)) if left.len() == right.len() => {
            for (index, (theirs, ours)) in left.iter().zip(right).enumerate() {
                compare(&format!("{path}/{index}"), theirs, ours, skipped, found);
            }
        }
        _ => found.push(format!("{path} is {:.250}, in Kubernetes {theirs}", ours.to_string())),
    }
}

/// One line for each difference that the request does not allow.
pub(super) fn differences(request: &Request, theirs: &Value, ours: &Value) -> Vec<String> {
    let mut parts: Vec<_> = request.lines("only").flat_map(str::split_whitespace).collect();
    if parts.is_empty() {
        parts.push("");
    }
    let mut skipped: Vec<_> = request.lines("differs").map(|it| first_word(it).0).collect();
    if request.line("says").is_some() {
        skipped.extend(["/message", "/details"]);
    }
    // A node serves objects as they are stored. Kubernetes omits these fields in lists of built-in kinds.
    if theirs["items"][0]["kind"].is_null() {
        skipped.extend(["/items/*/kind", "/items/*/apiVersion"]);
    }
    let mut found = Vec::new();
    for part in parts {
        let has_managers = request.verb == "APPLY" || part.contains("managedFields");
        let [theirs, ours] = [theirs, ours].map(|it| at(&hide(it, has_managers), part));
        compare(part, &theirs, &ours, &skipped, &mut found);
    }
    found
}

#[test]
fn only_generated_values_and_stated_differences_are_left_out() -> anyhow::Result<()> {
    let requests = super::script::parse("list 200 GET pods\n  differs /items/*/a a reason")?;
    let theirs = json!({"uid": "1", "items": [{"a": 1, "b": 1, "uid": "2"}]});
    let ours = json!({"uid": "3", "items": [{"a": 2, "b": 2}]});
    let wanted = ["/items/0/b is 2, in Kubernetes 1", r#"/items/0/uid is null, in Kubernetes "…""#];
    assert_eq!(differences(&requests[0], &theirs, &ours), wanted);
    Ok(())
}
