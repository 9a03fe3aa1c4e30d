//! Taints of nodes, and tolerations of tasks. Taints and tolerations are stored as labels.
//!
//! The node label `swarm.taint/KEY` holds a list of `VALUE:EFFECT`. The container label `swarm.tolerations` holds
//! a list of `KEY[=VALUE][:EFFECT]`, in which the key `*` matches all keys. Commas separate the items of both
//! lists.

use std::collections::BTreeMap;
use std::fmt;
use std::ops::Bound;

use swarm_model::node::Node;
use swarm_model::service::{Service, ServiceMode};
use swarm_model::task_template::TaskTemplate;

/// The prefix of the node labels that hold taints. The rest of the label's name is the key of the taints.
pub const LABEL_PREFIX: &str = "swarm.taint/";
/// The container label that holds the tolerations.
const TOLERATIONS_LABEL: &str = "swarm.tolerations";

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
    /// Reads one item of a label. An item without a known effect is read as a value with the effect `NoSchedule`.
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

/// The taints in the labels of a node, sorted by key.
pub fn from_labels(labels: &BTreeMap<String, String>) -> impl Iterator<Item = Taint<'_>> {
    labels
        .range::<str, _>((Bound::Excluded(LABEL_PREFIX), Bound::Unbounded))
        .map_while(|(label, items)| Some((label.strip_prefix(LABEL_PREFIX)?, items)))
        .flat_map(|(key, items)| items.split(',').map(move |item| Taint::read(key, item.trim())))
}

/// The labels that give a node these taints.
pub fn to_labels(taints: &[Taint<'_>]) -> BTreeMap<String, String> {
    let mut labels = BTreeMap::<String, String>::new();
    for Taint { key, value, effect } in taints {
        let items = labels.entry(format!("{LABEL_PREFIX}{key}")).or_default();
        let comma = if items.is_empty() { "" } else { "," };
        items.extend([comma, *value, ":", effect.name()]);
    }
    labels
}

/// The strongest taint of `node` that `template` does not tolerate.
pub(crate) fn untolerated<'a>(template: &TaskTemplate, node: &'a Node) -> Option<Taint<'a>> {
    let is_tolerated = |taint: &Taint<'_>| {
        let list = template.runtime.container().and_then(|it| it.labels.get(TOLERATIONS_LABEL));
        list.is_some_and(|list| list.split(',').any(|it| taint.is_tolerated_by(it.trim())))
    };
    from_labels(&node.spec.labels).filter(|it| !is_tolerated(it)).max_by_key(|it| it.effect)
}

/// The effect of the taints of `node` on a task of `service` that is created from `template`.
///
/// Standalone containers ignore taints, because they belong to their node. Global jobs ignore taints too. The
/// state machine chooses the nodes for a global job's run without checking taints, so the run would otherwise wait
/// forever for a tainted node.
pub(crate) fn effect(service: &Service, template: &TaskTemplate, node: &Node) -> Option<Effect> {
    let taint = untolerated(template, node)?;
    let is_global_job = matches!(service.spec.mode, ServiceMode::GlobalJob {});
    (!is_global_job && template.standalone().is_none()).then_some(taint.effect)
}

/// Whether the taints of `node` allow a new task of `service`.
pub fn admits(service: &Service, node: &Node) -> bool {
    effect(service, &service.template, node) < Some(Effect::NoSchedule)
}
