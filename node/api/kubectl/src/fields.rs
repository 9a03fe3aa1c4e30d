//! The fields of objects as Kubernetes' server-side apply sees them: paths, sets of paths, and the merging of
//! objects. This module does no I/O.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Map, Value};
use swarm_kube::schema::{self, Member};

/// The steps to a field as in `FieldsV1`: `f:NAME` for a field, and `k:KEYS` for an item of a list.
pub(crate) type Path = Vec<String>;
pub(crate) type Set = BTreeSet<Path>;

/// How a value divides into parts that can have different managers. In this file, a manager is a client that owns
/// a field.
#[derive(Debug, Clone, Copy)]
enum Shape {
    Atom,
    Message(&'static str),
    Map,
    /// A list whose items have keys.
    List(&'static Member),
}

impl Shape {
    fn of(object: &Value) -> Self {
        let text = |name| object[name].as_str().unwrap_or_default();
        Self::Message(schema::message(text("kind"), text("apiVersion")).unwrap_or_default())
    }

    fn field(self, name: &str) -> Self {
        let Self::Message(message) = self else { return Self::Atom };
        match schema::member(message, name).filter(|it| !it.is_atomic()) {
            Some(it) if it.keys().next().is_some() => Self::List(it),
            Some(it) if it.form.starts_with("{}") => Self::Map,
            Some(it) if schema::members(it.form).is_some() => Self::Message(it.form),
            Some(_) | None => Self::Atom,
        }
    }

    /// The parts of a value, each with its path step; `None` if the value is indivisible.
    fn parts(self, value: &Value) -> Option<Vec<(String, Self, &Value)>> {
        match (self, value) {
            (Self::Message(_) | Self::Map, Value::Object(fields)) => Some(
                fields
                    .iter()
                    .map(|(name, it)| (["f:", name].concat(), self.field(name), it))
                    .collect(),
            ),
            (Self::List(list), Value::Array(items)) => Some(
                items.iter().map(|it| (key(list, it), Self::Message(list.item()), it)).collect(),
            ),
            _ => None,
        }
    }

    /// The parts of a value, keyed by path step.
    fn by_step(self, value: &Value) -> BTreeMap<String, &Value> {
        self.parts(value).into_iter().flatten().map(|(step, _, it)| (step, it)).collect()
    }

    /// Copies a value, and replaces each part with the result of calling `change` on that part. If the result is
    /// `None`, the part is removed.
    fn map(
        self,
        value: &Value,
        mut change: impl FnMut(&str, Self, &Value) -> Option<Value>,
    ) -> Value {
        let Some(parts) = self.parts(value) else { return value.clone() };
        let parts = parts.into_iter().filter_map(|(step, shape, it)| {
            Some((step[2..].to_owned(), change(&step, shape, it)?))
        });
        match value.is_array() {
            true => parts.map(|(_, it)| it).collect(),
            false => parts.collect::<Map<_, _>>().into(),
        }
    }
}

/// The step to an item of a list.
fn key(list: &Member, item: &Value) -> String {
    let keys = list.keys().filter_map(|(name, default)| {
        Some((name, item.get(name).cloned().or_else(|| default.map(Value::from))?))
    });
    let keys: BTreeMap<_, _> = keys.collect();
    format!("k:{}", serde_json::to_string(&keys).unwrap_or_default())
}

/// All fields of an object that can have a manager.
#[derive(Debug, Default)]
pub(crate) struct Fields<'a> {
    /// The value of each indivisible field, and `None` for fields that have parts.
    pub(crate) values: BTreeMap<Path, Option<&'a Value>>,
    /// The fields that a client owns if it sends this object: indivisible values, items of lists, and empty
    /// objects and lists.
    pub(crate) sent: Set,
    /// The path of the first list item whose key occurs twice in its list.
    pub(crate) duplicate: Option<Path>,
}

impl<'a> Fields<'a> {
    pub(crate) fn of(object: &'a Value) -> Self {
        let mut fields = Self::default();
        fields.add(Shape::of(object), object, &mut Path::new());
        fields
    }

    fn add(&mut self, shape: Shape, value: &'a Value, path: &mut Path) {
        let is_managed = match &path[..] {
            [top] => !["f:apiVersion", "f:kind", "f:status"].contains(&top.as_str()),
            [top, name] if top == "f:metadata" => name == "f:labels" || name == "f:annotations",
            _ => true,
        };
        if !is_managed {
            return;
        }
        let parts = shape.parts(value);
        if self.values.insert(path.clone(), parts.is_none().then_some(value)).is_some() {
            self.duplicate.get_or_insert_with(|| path.clone());
        }
        if is_item(path) || parts.as_ref().is_none_or(Vec::is_empty) {
            self.sent.insert(path.clone());
        }
        for (step, shape, part) in parts.into_iter().flatten() {
            path.push(step);
            self.add(shape, part, path);
            path.pop();
        }
    }

    /// The fields that are new, or whose value differs from the value in `old`.
    pub(crate) fn changed_since(&self, old: &Fields<'_>) -> Set {
        let differs = |path: &&Path| self.values.get(*path) != old.values.get(*path);
        self.sent.iter().filter(differs).cloned().collect()
    }
}

fn is_item(path: &[String]) -> bool {
    path.last().is_some_and(|step| step.starts_with("k:"))
}

/// Merges an applied configuration into an object.
pub(crate) fn merge(object: &Value, applied: &Value) -> Value {
    merged(Shape::of(applied), object, applied)
}

fn merged(shape: Shape, old: &Value, applied: &Value) -> Value {
    let before = shape.by_step(old);
    let mut new = shape.map(applied, |step, shape, part| {
        Some(before.get(step).map_or_else(|| part.clone(), |old| merged(shape, old, part)))
    });
    match (shape, &mut new, old) {
        (Shape::Message(_) | Shape::Map, Value::Object(fields), Value::Object(old)) => {
            for (name, value) in old {
                fields.entry(name).or_insert_with(|| value.clone());
            }
        }
        (Shape::List(list), Value::Array(items), Value::Array(old)) => {
            // The applied items appear in the order of the applied list. An item that is only in the old list
            // stays after the item that preceded it before the merge.
            let mut followers: BTreeMap<String, Vec<Value>> =
                items.iter().map(|it| (key(list, it), Vec::new())).collect();
            let mut predecessor = String::new();
            for item in old {
                match key(list, item) {
                    key if followers.contains_key(&key) => predecessor = key,
                    _ => followers.entry(predecessor.clone()).or_default().push(item.clone()),
                }
            }
            for item in std::mem::replace(items, followers.remove("").unwrap_or_default()) {
                let behind = followers.remove(&key(list, &item));
                items.extend([item].into_iter().chain(behind.into_iter().flatten()));
            }
        }
        _ => {}
    }
    new
}

/// Removes the fields in `gone`. Objects and lists that become empty are removed too, unless they are in `kept`.
pub(crate) fn prune(object: &Value, gone: &Set, kept: &Set) -> Value {
    pruned(Shape::of(object), object, &[], gone, kept).unwrap_or_default()
}

fn pruned(shape: Shape, value: &Value, path: &[String], gone: &Set, kept: &Set) -> Option<Value> {
    let count = |value: &Value| shape.parts(value).map(|it| it.len());
    let (before, is_gone) = (count(value), gone.contains(path));
    if is_gone && (before.is_none() || is_item(path)) {
        return None;
    }
    let new = shape.map(value, |step, shape, part| {
        pruned(shape, part, &[path, &[step.to_owned()]].concat(), gone, kept)
    });
    let is_emptied = count(&new) == Some(0) && (before != Some(0) || is_gone);
    (!is_emptied || kept.contains(path)).then_some(new)
}

/// Removes the defaults that a client has only echoed. `declared` is the object without defaults, `shown` is the
/// object as the client has read it, and `new` is the object that the client sends back. If a part is equal in
/// `new` and `shown`, the client has not changed it, so the part is taken from `declared` instead.
pub(crate) fn without_defaults(new: &Value, shown: &Value, declared: &Value) -> Value {
    restored(Shape::of(new), new, shown, Some(declared)).unwrap_or_default()
}

fn restored(shape: Shape, new: &Value, shown: &Value, declared: Option<&Value>) -> Option<Value> {
    if new == shown {
        return declared.cloned();
    }
    let (shown, declared) = (shape.by_step(shown), declared.map(|it| shape.by_step(it)));
    let (declared, repeated) = (declared.unwrap_or_default(), repeated(shape, new));
    Some(shape.map(new, |step, shape, part| match shown.get(step) {
        Some(shown) if !repeated.contains(step) => {
            restored(shape, part, shown, declared.get(step).copied())
        }
        Some(_) | None => Some(part.clone()),
    }))
}

/// The steps that match more than one item of a list.
fn repeated(shape: Shape, value: &Value) -> BTreeSet<String> {
    let mut seen = BTreeSet::new();
    let steps = shape.parts(value).into_iter().flatten().map(|(step, ..)| step);
    steps.filter(|step| !seen.insert(step.clone())).collect()
}

/// A set in the format `FieldsV1`.
pub(crate) fn encode(set: &Set) -> Value {
    let mut tree = Value::Object(Map::new());
    for path in set {
        let node = path.iter().fold(&mut tree, |node, step| &mut node[step]);
        // The set is sorted, so the fields below a path come directly after that path.
        let has_parts = set.range::<Path, _>(path..).nth(1).is_some_and(|it| it.starts_with(path));
        *node = if has_parts { serde_json::json!({".": {}}) } else { Map::new().into() };
    }
    tree
}

/// Decodes a set from the format `FieldsV1`.
pub(crate) fn decode(tree: &Value) -> Set {
    let mut set = Set::new();
    for (step, below) in tree.as_object().into_iter().flatten().filter(|(step, _)| *step != ".") {
        // Normalize the keys, because clients may order or escape them differently.
        let keys = step.strip_prefix("k:").and_then(|it| {
            serde_json::to_string(&serde_json::from_str::<BTreeMap<String, Value>>(it).ok()?).ok()
        });
        let step = keys.map_or_else(|| step.clone(), |keys| format!("k:{keys}"));
        if below.as_object().is_some_and(|it| it.is_empty() || it.contains_key(".")) {
            set.insert(vec![step.clone()]);
        }
        set.extend(decode(below).into_iter().map(|rest| [vec![step.clone()], rest].concat()));
    }
    set
}

/// A path as Kubernetes prints it, like `.spec.containers[name="web"].image`.
pub(crate) fn describe(path: &[String]) -> String {
    let step = |step: &String| match step.strip_prefix("k:") {
        Some(keys) => {
            let keys: BTreeMap<String, Value> = serde_json::from_str(keys).unwrap_or_default();
            let keys: Vec<String> = keys.iter().map(|(name, it)| format!("{name}={it}")).collect();
            format!("[{}]", keys.join(","))
        }
        None => format!(".{}", step.strip_prefix("f:").unwrap_or(step)),
    };
    path.iter().map(step).collect()
}
