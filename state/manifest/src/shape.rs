//! Refuses trees that are small as text, but costly to process. Translators search fields and items linearly,
//! and copy the path of each value, so a long key above many values would take gigabytes.

use crate::json;
use crate::tree::{FIELDS_MAX, Fault, Node, Value};

/// A text up to this size has no costly shape.
pub const HARMLESS_BYTES: usize = 8 << 10;
/// The most that the paths of all values of one tree take.
const PATHS_BYTES_MAX: usize = 32 << 20;
const STEP_BYTES: usize = 32;

/// Checks the shape of a tree.
///
/// # Errors
/// When a list or an object is too wide, or the paths are too long.
pub fn check(node: &Node) -> Result<(), Fault> {
    visit(node, 0, &mut 0)
}

/// Like [`check`], for a JSON text.
///
/// # Errors
/// The reason for the refusal.
pub fn check_json(text: &str) -> Result<(), String> {
    json::parse(text).and_then(|it| check(&it)).map_err(|it| it.reason)
}

fn visit(node: &Node, path: usize, total: &mut usize) -> Result<(), Fault> {
    *total += path;
    let (path, too_wide) = (path + STEP_BYTES, || {
        Fault::new(node.line, format!("a list or map has over {FIELDS_MAX} entries"))
    });
    match &node.value {
        _ if *total > PATHS_BYTES_MAX => {
            Err(Fault::new(node.line, "too many values below long names"))
        }
        Value::Fields(fields) if fields.len() > FIELDS_MAX => Err(too_wide()),
        Value::List(items) if items.len() > FIELDS_MAX => Err(too_wide()),
        Value::Fields(fields) => {
            fields.iter().try_for_each(|it| visit(&it.node, path + it.name.len(), total))
        }
        Value::List(items) => {
            items.iter().try_for_each(|it| visit(it, path + key_bytes(it), total))
        }
        Value::Marked(_, inner) => visit(inner, path, total),
        Value::Nothing | Value::Word(_) | Value::Text(_) => Ok(()),
    }
}

/// A path may name an item of a list by any of the item's scalars.
fn key_bytes(item: &Node) -> usize {
    let Value::Fields(fields) = &item.value else { return 0 };
    fields.iter().filter_map(|it| it.node.text()).map(str::len).sum()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_value_passes_but_not_as_the_name_of_many_values() {
        let (long, many) = ("x".repeat(100_000), vec!["0"; 5000].join(","));
        assert_eq!(check_json(&format!(r#"{{"a": "{long}", "b": [{many}]}}"#)), Ok(()));
        assert!(check_json(&format!(r#"{{"{long}": [{many}]}}"#)).is_err());
        assert!(check_json(&format!(r#"[{{"name": "{long}", "env": [{many}]}}]"#)).is_err());
        assert!(check_json(&format!("[{many}, {many}, 0]")).is_err());
    }
}
