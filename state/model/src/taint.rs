//! Taints of nodes, and tolerations of tasks. Both keep the text that the user wrote.

use std::collections::BTreeMap;
use std::fmt;

/// The effect of a taint on tasks that do not tolerate it, from weak to strong.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Effect {
    /// The node is the last choice.
    PreferNoSchedule,
    /// The node gets no new tasks.
    NoSchedule,
    /// The node also loses its running tasks.
    NoExecute,
}

impl Effect {
    /// The effect with this name.
    pub fn named(name: &str) -> Option<Self> {
        let all = [Self::PreferNoSchedule, Self::NoSchedule, Self::NoExecute];
        all.into_iter().find(|effect| effect.name() == name)
    }

    /// Its name, as in Kubernetes.
    pub fn name(self) -> &'static str {
        match self {
            Self::PreferNoSchedule => "PreferNoSchedule",
            Self::NoSchedule => "NoSchedule",
            Self::NoExecute => "NoExecute",
        }
    }
}

/// One taint of a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Taint<'a> {
    /// Its key.
    pub key: &'a str,
    /// Its value; may be empty.
    pub value: &'a str,
    /// Its effect.
    pub effect: Effect,
}

impl<'a> Taint<'a> {
    /// Reads one item of a list. An item without a known effect is read as a value with the effect `NoSchedule`.
    /// A typo therefore neither opens the node to new tasks nor stops the node's running tasks.
    fn read(key: &'a str, item: &'a str) -> Self {
        let (value, effect) = item.rsplit_once(':').unwrap_or(("", item));
        match Effect::named(effect) {
            Some(effect) => Self { key, value, effect },
            None => Self { key, value: item, effect: Effect::NoSchedule },
        }
    }

    fn is_tolerated_by(&self, toleration: &str) -> bool {
        let (rest, effect) = toleration.split_once(':').unwrap_or((toleration, self.effect.name()));
        let (key, value) = rest.split_once('=').unwrap_or((rest, self.value));
        (key == "*" || key == self.key) && value == self.value && effect == self.effect.name()
    }
}

impl fmt::Display for Taint<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let equals = if self.value.is_empty() { "" } else { "=" };
        write!(f, "{}{equals}{}:{}", self.key, self.value, self.effect.name())
    }
}

/// The taints of a node: for each key, a list of `VALUE:EFFECT` with commas.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Taints(pub BTreeMap<String, String>);

impl Taints {
    /// The taints, sorted by key.
    pub fn iter(&self) -> impl Iterator<Item = Taint<'_>> {
        self.0.iter().flat_map(|(key, items)| {
            items.split(',').map(move |item| Taint::read(key, item.trim()))
        })
    }
}

impl From<&[Taint<'_>]> for Taints {
    fn from(taints: &[Taint<'_>]) -> Self {
        let mut lists = BTreeMap::<String, String>::new();
        for Taint { key, value, effect } in taints {
            let items = lists.entry((*key).to_owned()).or_default();
            let comma = if items.is_empty() { "" } else { "," };
            items.extend([comma, *value, ":", effect.name()]);
        }
        Self(lists)
    }
}

/// A list of `KEY[=VALUE][:EFFECT]` with commas. The key `*` matches all keys.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Tolerations(pub String);

impl Tolerations {
    /// Whether an item tolerates `taint`.
    pub fn cover(&self, taint: &Taint<'_>) -> bool {
        self.0.split(',').any(|it| taint.is_tolerated_by(it.trim()))
    }
}
