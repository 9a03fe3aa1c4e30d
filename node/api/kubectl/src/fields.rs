//! Compares and merges objects field by field, as Kubernetes' server-side apply does. Pure.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Map, Value};
use swarm_model::ordering::IntoMap as _;

use crate::field_set::{Set, describe};
use crate::shape::{List, Shape};

/// A part of a value that can have its own manager, with the step that leads to it.
type Part<'s, 'v> = (String, Shape<'s>, &'v Value);

/// The parts of a value; `None` if the value is indivisible.
fn parts<'s, 'v>(shape: Shape<'s>, value: &'v Value) -> Option<Vec<Part<'s, 'v>>> {
    match value {
        Value::Object(fields) if !shape.is_atomic() => Some(
            fields
                .iter()
                .map(|(name, it)| (["f:", name].concat(), shape.field(name), it))
                .collect(),
        ),
        Value::Array(items) => match shape.list() {
            List::Atomic => None,
            List::Set => {
                Some(items.iter().map(|it| (format!("v:{it}"), shape.item(), it)).collect())
            }
            List::Map(keys) => {
                Some(items.iter().map(|it| (key(&keys, it), shape.item(), it)).collect())
            }
        },
        _ => None,
    }
}

fn key(keys: &[(&str, Option<Value>)], item: &Value) -> String {
    let keys = keys.iter().filter_map(|(name, default)| {
        Some(((*name).to_owned(), item.get(name).or(default.as_ref())?.clone()))
    });
    format!("k:{}", Value::Object(keys.collect()))
}

fn by_step<'v>(shape: Shape<'_>, value: &'v Value) -> BTreeMap<String, &'v Value> {
    parts(shape, value).into_iter().flatten().map(|(step, _, it)| (step, it)).into_map()
}

/// Copies a value, and replaces each part with the result of `change`. `None` removes the part.
fn map(
    shape: Shape<'_>,
    value: &Value,
    change: &mut dyn FnMut(&str, Shape<'_>, &Value) -> Option<Value>,
) -> Value {
    let Some(parts) = parts(shape, value) else { return value.clone() };
    let parts = parts
        .into_iter()
        .filter_map(|(step, shape, it)| Some((step[2..].to_owned(), change(&step, shape, it)?)));
    match value.is_array() {
        true => parts.map(|(_, it)| it).collect(),
        false => parts.collect::<Map<_, _>>().into(),
    }
}

/// The fields that a client owns if it applies this value: indivisible values, items, entries of maps, and
/// empty objects.
///
/// # Errors
/// When two items of a list have the same key.
pub(crate) fn sent(shape: Shape<'_>, value: &Value) -> Result<Set, String> {
    let parts = parts(shape, value);
    let mut set = Set::new(parts.as_ref().is_none_or(|it| it.is_empty() && value.is_object()));
    let outer = shape;
    for (step, shape, part) in parts.into_iter().flatten() {
        let is_free = matches!(shape, Shape::Unknown)
            || matches!(outer, Shape::Custom(it) if it.property(&step[2..]).is_none());
        if !set.at(&step).is_empty() {
            return Err(format!(": duplicate entries for key {}", describe(&step)));
        }
        let mut below = sent(shape, part).map_err(|why| describe(&step) + &why)?;
        below.is_member |= value.is_array() || is_free;
        set.insert(step, below);
    }
    Ok(set)
}

/// The fields of `new` that `old` lacks, or has with another value.
pub(crate) fn changed(shape: Shape<'_>, old: Option<&Value>, new: &Value) -> Set {
    if old == Some(new) {
        return Set::default();
    }
    let Some(parts) = parts(shape, new) else { return Set::new(true) };
    let (mut set, before) = (Set::new(old.is_none()), by_step(shape, old.unwrap_or_default()));
    for (step, shape, part) in parts {
        let below = changed(shape, before.get(&step).copied(), part);
        set.insert(step, below);
    }
    set
}

/// Merges an applied configuration into an object.
pub(crate) fn merge(shape: Shape<'_>, old: &Value, applied: &Value) -> Value {
    let Some((before, given)) = parts(shape, old).zip(parts(shape, applied)) else {
        return applied.clone();
    };
    let known = by_step(shape, old);
    let mut new = map(shape, applied, &mut |step, shape, part| {
        Some(known.get(step).map_or_else(|| part.clone(), |old| merge(shape, old, part)))
    });
    match (&mut new, old) {
        (Value::Object(fields), Value::Object(old)) => {
            for (name, value) in old {
                fields.entry(name).or_insert_with(|| value.clone());
            }
        }
        (Value::Array(items), Value::Array(_)) => {
            // The applied items keep their order. Any other item stays after the item that preceded it.
            let mut followers: BTreeMap<&str, Vec<Value>> =
                given.iter().map(|it| (it.0.as_str(), Vec::new())).into_map();
            let mut predecessor = "";
            for (step, _, item) in &before {
                match followers.contains_key(step.as_str()) {
                    true => predecessor = step,
                    false => followers.entry(predecessor).or_default().push((*item).clone()),
                }
            }
            let applied = std::mem::replace(items, followers.remove("").unwrap_or_default());
            for (item, (step, ..)) in applied.into_iter().zip(&given) {
                items.push(item);
                items.extend(followers.remove(step.as_str()).unwrap_or_default());
            }
        }
        _ => {}
    }
    new
}

/// Removes the fields in `former` that are not in `kept`. An object in which nothing is kept goes with its
/// defaults, unless it `is_open` to what nobody owns.
pub(crate) fn prune(shape: Shape<'_>, value: &Value, [former, kept]: [&Set; 2]) -> Value {
    map(shape, value, &mut |step, shape, part| {
        let (former, kept) = (former.at(step), kept.at(step));
        if former.is_empty() {
            return Some(part.clone());
        }
        if value.is_array() && former.is_member && !kept.is_member {
            return None;
        }
        // A mutating webhook adds labels and items that nobody owns.
        let is_open = part.is_array()
            || matches!(step, "f:metadata" | "f:labels" | "f:annotations" | "f:data");
        let rest = prune(shape, part, [former, kept]);
        let has_rest = is_open && parts(shape, &rest).is_some_and(|it| !it.is_empty());
        (!kept.is_empty() || has_rest).then_some(rest)
    })
}

/// Removes the defaults that a client has only echoed. `declared` is the object without defaults, `shown` is the
/// object as the client has read it, and `new` is the object that the client sends back. If a part is equal in
/// `new` and `shown`, the client has not changed it, so the part is taken from `declared` instead.
pub(crate) fn without_defaults(
    shape: Shape<'_>,
    new: &Value,
    shown: &Value,
    declared: Option<&Value>,
) -> Option<Value> {
    if new == shown {
        return declared.cloned();
    }
    let (shown, declared) = (by_step(shape, shown), by_step(shape, declared.unwrap_or_default()));
    let mut seen = BTreeSet::new();
    let steps = parts(shape, new).into_iter().flatten().map(|(step, ..)| step);
    let repeated: BTreeSet<String> = steps.filter(|step| !seen.insert(step.clone())).collect();
    Some(map(shape, new, &mut |step, shape, part| match shown.get(step) {
        Some(shown) if !repeated.contains(step) => {
            without_defaults(shape, part, shown, declared.get(step).copied())
        }
        Some(_) | None => Some(part.clone()),
    }))
}
