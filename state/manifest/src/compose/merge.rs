//! Merges Compose files as the Compose specification requires. Objects are merged by key, lists are appended, and
//! some keys have special rules.

use super::diagnostic::Fault;
use super::item::{Field, Item, Value};
use crate::tree::Mark;

/// How a value is merged into the value from an earlier file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Rule {
    /// Objects are merged by key, lists are appended, and other values are replaced.
    Usual,
    /// The earlier value is replaced.
    Replace,
    /// The value is an object or a list of `NAME=VALUE`, and is merged by name.
    Pairs,
    /// The value is an object or a list of names, and is merged by name.
    Names,
    /// The value is a list, a single item or an object. It is converted to a list and appended.
    Items,
    /// The value is an object, or a scalar as a short form. The scalar stands for an object that has only the
    /// given key.
    Short(&'static str),
    /// Like `Usual`, but if the two values name different log drivers, the earlier value is replaced.
    Logging,
}

fn rule(path: &[&str]) -> Rule {
    let (last, within) = match path {
        ["services", _, key] => (*key, ""),
        ["services", _, within, key] => (*key, *within),
        ["networks" | "volumes" | "configs" | "secrets", _, "labels"] => return Rule::Pairs,
        ["networks", _, "ipam", "config"] => return Rule::Replace,
        _ => return Rule::Usual,
    };
    match (within, last) {
        ("", "command" | "entrypoint") | ("healthcheck", "test") => Rule::Replace,
        ("", "environment" | "labels" | "annotations" | "sysctls")
        | ("build", "args" | "labels")
        | ("deploy", "labels") => Rule::Pairs,
        ("", "depends_on" | "networks") => Rule::Names,
        (
            "",
            "dns" | "dns_opt" | "dns_search" | "env_file" | "label_file" | "tmpfs" | "extra_hosts",
        ) => Rule::Items,
        ("", "build") => Rule::Short("context"),
        ("", "logging") => Rule::Logging,
        ("ulimits", _) => Rule::Replace,
        _ => Rule::Usual,
    }
}

/// Merges `over`, the value from the later file, into `base`. `path` is the key path of both values.
///
/// # Errors
/// When the types do not match, for example a list and an object.
pub(super) fn merged(base: Item, over: Item, path: &[&str]) -> Result<Item, Fault> {
    let rule = rule(path);
    let place = over.place.clone();
    let (base, over) = match rule {
        _ if over.value == Value::Nothing && rule != Rule::Replace => return Ok(base),
        _ if base.value == Value::Nothing => return Ok(over),
        Rule::Replace => return Ok(over),
        Rule::Usual => (base, over),
        Rule::Pairs => (by_name(base, true)?, by_name(over, true)?),
        Rule::Names => (by_name(base, false)?, by_name(over, false)?),
        Rule::Items => (listed(base), listed(over)),
        Rule::Short(key) => (unfolded(base, key), unfolded(over, key)),
        Rule::Logging => {
            let driver =
                |item: &Item| item.field("driver").and_then(Item::scalar).map(str::to_owned);
            match (driver(&base), driver(&over)) {
                (Some(old), Some(new)) if old != new => return Ok(over),
                _ => (base, over),
            }
        }
    };
    let value = match (base.value, over.value) {
        (Value::Fields(base), Value::Fields(over)) => Value::Fields(fields(base, over, path)?),
        (Value::List(mut base), Value::List(over)) => {
            base.extend(over);
            Value::List(base)
        }
        (Value::Word(_) | Value::Text(_), new @ (Value::Word(_) | Value::Text(_))) => new,
        _ => {
            let reason = format!("{} has a different type than in {}", path.join("."), base.place);
            return Err(Fault::new(&place, reason));
        }
    };
    Ok(Item { place, value })
}

/// Merges the fields of two objects.
fn fields(base: Vec<Field>, over: Vec<Field>, path: &[&str]) -> Result<Vec<Field>, Fault> {
    let mut all = base;
    for new in over {
        let at = all.iter().position(|field| field.name == new.name);
        let Some(at) = at else {
            all.push(new);
            continue;
        };
        let old = all.remove(at);
        let merged = match new.item.value {
            Value::Marked(Mark::Reset, _) => continue,
            Value::Marked(Mark::Override, item) => *item,
            value => {
                let inner: Vec<&str> = path.iter().copied().chain([new.name.as_str()]).collect();
                merged(old.item, Item { value, ..new.item }, &inner)?
            }
        };
        all.insert(at, Field { item: merged, ..new });
    }
    Ok(all)
}

/// Converts a list of names to an object. If `has_values` is set, the list items are `NAME=VALUE`.
fn by_name(item: Item, has_values: bool) -> Result<Item, Fault> {
    let Value::List(items) = &item.value else { return Ok(item) };
    let mut fields: Vec<Field> = Vec::with_capacity(items.len());
    for item in items {
        let text = item.text()?;
        let (name, value) = match text.split_once('=').filter(|_| has_values) {
            Some((name, value)) => (name, Value::Text(value.to_owned())),
            None => (text, Value::Nothing),
        };
        let (name, place) = (name.to_owned(), item.place.clone());
        fields.retain(|field| field.name != name);
        fields.push(Field { name, item: Item { value, place: place.clone() }, place });
    }
    Ok(Item::object(&item.place, fields))
}

/// Converts a single item to a list, and an object to a list of `NAME=VALUE`.
fn listed(item: Item) -> Item {
    let place = item.place.clone();
    let items = match item.value {
        Value::List(items) => items,
        Value::Fields(fields) => {
            let line = |field: Field| {
                // A name in `extra_hosts` may have a list of addresses.
                let values = field.item.items().iter().map(|it| it.scalar().unwrap_or_default());
                let value = values.collect::<Vec<_>>().join(",");
                Item::written(&field.place, format!("{}={value}", field.name))
            };
            fields.into_iter().map(line).collect()
        }
        value => vec![Item { value, place: item.place }],
    };
    Item { value: Value::List(items), place }
}

/// Expands the short form of an object: the scalar becomes the value of `key`.
fn unfolded(item: Item, key: &str) -> Item {
    if item.scalar().is_none() {
        return item;
    }
    let place = item.place.clone();
    let field = Field { name: key.to_owned(), place: place.clone(), item };
    Item::object(&place, vec![field])
}

/// Resolves leftover `!reset` and `!override` tags. A tag is left over if no earlier file has a value for the same
/// key.
pub(super) fn settled(item: Item) -> Item {
    let value = match item.value {
        Value::Marked(Mark::Override, inner) => return settled(*inner),
        Value::Marked(Mark::Reset, _) => Value::Nothing,
        Value::List(items) => Value::List(items.into_iter().map(settled).collect()),
        Value::Fields(fields) => {
            let is_kept =
                |field: &Field| !matches!(field.item.value, Value::Marked(Mark::Reset, _));
            let settle = |field: Field| Field { item: settled(field.item), ..field };
            Value::Fields(fields.into_iter().filter(is_kept).map(settle).collect())
        }
        plain @ (Value::Nothing | Value::Word(_) | Value::Text(_)) => plain,
    };
    Item { value, ..item }
}
