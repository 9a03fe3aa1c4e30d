//! The columns of `kubectl get` for a custom kind, and the part of JSONPath that they use.

use serde_json::{Value, json};

use super::values::plain;
use crate::age::age;
use crate::definition::Version;
use crate::stored::{entries, items, text};

/// The `columnDefinitions` of a table.
pub(crate) fn columns(version: &Version) -> Value {
    let fixed = [
        json!({"name": "Name", "type": "string", "format": "name"}),
        json!({"name": "Age", "type": "date"}),
    ];
    let own = items(&version.columns);
    let column = |it: &Value| {
        let source = it["jsonPath"].as_str();
        let about = source
            .map(|it| format!("Custom resource definition column (in JSONPath format): {it}"));
        json!({
            "name": it["name"], "type": it["type"], "format": text(&it["format"]),
            "description": it["description"].as_str().or(about.as_deref()).unwrap_or_default(),
            "priority": it["priority"].as_i64().unwrap_or(0),
        })
    };
    fixed[..1 + usize::from(own.is_empty())].iter().chain(own).map(column).collect()
}

/// The `cells` of an object's row.
pub(crate) fn cells(version: &Version, object: &Value) -> Value {
    let cell = |column: &Value| match (
        text(&column["type"]),
        first(text(&column["jsonPath"]), object, 0)?,
    ) {
        (_, Value::Null) => None,
        ("string", value) => Some(plain(value).into()),
        ("date", value) => Some(age(value).into()),
        ("integer" | "number", value @ Value::Number(_)) | ("boolean", value @ Value::Bool(_)) => {
            Some(value.clone())
        }
        _ => None,
    };
    let (own, metadata) = (items(&version.columns), &object["metadata"]);
    let mut cells = vec![metadata["name"].clone()];
    cells.extend(own.is_empty().then(|| age(&metadata["creationTimestamp"]).into()));
    cells.extend(own.iter().map(|it| cell(it).unwrap_or_default()));
    cells.into()
}

/// The first value that `path` selects.
fn first<'a>(path: &str, value: &'a Value, depth: usize) -> Option<&'a Value> {
    if path.is_empty() || depth > 32 {
        return path.is_empty().then_some(value);
    }
    let mut children = items(value).iter().chain(entries(value).map(|it| it.1));
    let next = |path, value| first(path, value, depth + 1);
    if let Some(rest) = path.strip_prefix("..") {
        // A second descent would multiply the cost.
        let own = (!rest.contains("..")).then_some(&path[1..])?;
        return next(own, value).or_else(|| children.find_map(|it| next(path, it)));
    }
    if let Some(filter) = path.strip_prefix("[?(") {
        let (filter, rest) = filter.split_once(")]")?;
        let (left, right) =
            filter.split_once("==").or(filter.split_once("!=")).unwrap_or((filter, ""));
        let (left, wanted) =
            (left.trim().strip_prefix('@')?, right.trim().trim_matches(['"', '\'']));
        let passes =
            |it: &Value| right.is_empty() || (plain(it) == wanted) == filter.contains("==");
        return children
            .filter(|it| next(left, it).is_some_and(passes))
            .find_map(|it| next(rest, it));
    }
    let (step, rest) = match path.strip_prefix('.') {
        Some(path) => {
            let mut ends = path.match_indices(['.', '[']).map(|it| it.0);
            path.split_at(ends.find(|at| !path[..*at].ends_with('\\')).unwrap_or(path.len()))
        }
        None => path.strip_prefix('[')?.split_once(']')?,
    };
    match value {
        _ if step.is_empty() => next(rest, value),
        _ if step == "*" || step.starts_with(':') => children.find_map(|it| next(rest, it)),
        Value::Array(list) => {
            let at: isize = step.split([':', ',']).next()?.parse().ok()?;
            next(rest, list.get(if at < 0 { list.len() } else { 0 }.checked_add_signed(at)?)?)
        }
        _ => next(rest, value.get(step.trim_matches(['"', '\'']).replace('\\', ""))?),
    }
}
