//! Sets of the fields of an object, as trees in the manner of Kubernetes' format `FieldsV1`.

use std::collections::BTreeMap;

use serde_json::{Map, Value};

/// A field, and the fields below it.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Set {
    /// Whether the field itself is in the set.
    pub(crate) is_member: bool,
    /// By step: `f:NAME` for a field, `k:KEYS` or `v:VALUE` for an item of a list. None of them is empty.
    below: BTreeMap<String, Set>,
}

static EMPTY: Set = Set::new(false);

impl Set {
    pub(crate) const fn new(is_member: bool) -> Self {
        Self { is_member, below: BTreeMap::new() }
    }

    pub(crate) fn is_empty(&self) -> bool {
        !self.is_member && self.below.is_empty()
    }

    pub(crate) fn at(&self, step: &str) -> &Self {
        self.below.get(step).unwrap_or(&EMPTY)
    }

    pub(crate) fn insert(&mut self, step: String, part: Self) {
        if !part.is_empty() {
            self.below.insert(step, part);
        }
    }

    pub(crate) fn take(&mut self, step: &str) -> Self {
        self.below.remove(step).unwrap_or_default()
    }

    pub(crate) fn add(&mut self, other: &Self) {
        self.is_member |= other.is_member;
        for (step, part) in &other.below {
            self.below.entry(step.clone()).or_default().add(part);
        }
    }

    pub(crate) fn subtract(&mut self, other: &Self) {
        self.is_member &= !other.is_member;
        self.below.retain(|step, part| {
            other.below.get(step).into_iter().for_each(|it| part.subtract(it));
            !part.is_empty()
        });
    }

    /// Adds the fields of both sets to `found`, like `.spec.containers[name="web"].image`, up to a limit.
    pub(crate) fn shared_with(&self, other: &Self, path: &mut String, found: &mut Vec<String>) {
        const FOUND_MAX: usize = 64;
        if self.is_member && other.is_member && found.len() < FOUND_MAX {
            found.push(path.chars().take(1024).collect());
        }
        for (step, part) in self.below.iter().filter(|it| other.below.contains_key(it.0)) {
            let length = path.len();
            path.push_str(&describe(step));
            part.shared_with(other.at(step), path, found);
            path.truncate(length);
        }
    }

    pub(crate) fn encode(self) -> Value {
        let own = self.is_member && !self.below.is_empty();
        let own = own.then(|| (".".to_owned(), Map::new().into()));
        let below = self.below.into_iter().map(|(step, part)| (step, part.encode()));
        own.into_iter().chain(below).collect::<Map<_, _>>().into()
    }

    pub(crate) fn decode(tree: &Value) -> Self {
        let mut set = Self::default();
        for (step, below) in tree.as_object().into_iter().flatten().filter(|it| it.0 != ".") {
            // Clients may order or escape the keys differently.
            let keys = step.strip_prefix("k:").and_then(|it| it.parse::<Value>().ok());
            let is_member =
                below.as_object().is_some_and(|it| it.is_empty() || it.contains_key("."));
            let step = keys.map_or_else(|| step.clone(), |keys| format!("k:{keys}"));
            set.insert(step, Self { is_member, ..Self::decode(below) });
        }
        set
    }
}

/// A step as Kubernetes prints it.
pub(crate) fn describe(step: &str) -> String {
    match step.split_once(':').unwrap_or_default() {
        ("k", keys) => {
            let keys: Value = keys.parse().unwrap_or_default();
            let keys = keys.as_object().into_iter().flatten();
            format!("[{}]", Vec::from_iter(keys.map(|(name, it)| format!("{name}={it}"))).join(","))
        }
        ("v", value) => format!("[={value}]"),
        (_, name) => format!(".{name}"),
    }
}
