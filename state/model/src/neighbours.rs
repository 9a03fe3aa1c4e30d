//! Placement rules that depend on where other tasks run. They apply when a task is placed, and stop no task.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

/// A rule about the tasks in a node's domain. Tasks beyond the border of a tenant never count.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(rename_all = "PascalCase", default)]
pub struct NeighbourSpec {
    /// A task counts if its container labels pass all of these.
    pub selector: Vec<LabelTestSpec>,
    /// The namespaces whose tasks count, or `*`; the service's own when empty.
    pub namespaces: BTreeSet<String>,
    /// An attribute like `node.labels.zone`. The nodes with one value of it form a domain.
    pub domain: String,
    /// What the rule asks for.
    pub relation: Relation,
    /// From 1 to 100, the rule is a preference about the tasks of other services. With 0, it is required.
    pub weight: u8,
    /// For `spread`: how many more tasks a domain may have than the emptiest one.
    pub max_skew: u32,
    /// For `spread`: with fewer domains, the emptiest one counts as empty.
    pub min_domains: u32,
    /// For `spread`: whether nodes that fail the service's constraints count.
    pub counts_all_nodes: bool,
}

/// What a rule asks of a domain.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(rename_all = "lowercase")]
pub enum Relation {
    /// It has a selected task.
    #[default]
    Near,
    /// It has no selected task, and gets none later.
    Apart,
    /// It has about as many selected tasks as the others.
    Spread,
}

/// A condition on one label.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(rename_all = "PascalCase", default)]
pub struct LabelTestSpec {
    /// The label.
    pub key: String,
    /// The values that pass; any value when empty.
    pub values: BTreeSet<String>,
    /// Whether the result is inverted.
    pub negated: bool,
}

impl NeighbourSpec {
    /// Whether the selector accepts the labels that `label` looks up.
    pub fn selects<'a>(&self, label: &dyn Fn(&str) -> Option<&'a str>) -> bool {
        self.selector
            .iter()
            .all(|test| crate::labels::passes(label(&test.key), &test.values, test.negated))
    }

    /// Whether the rule also keeps the selected tasks away.
    pub fn repels(&self) -> bool {
        self.relation == Relation::Apart && self.weight == 0
    }

    /// Total size of the rule's strings, in bytes.
    pub(crate) fn size(&self) -> usize {
        let texts = self.selector.iter().flat_map(|it| it.values.iter().chain([&it.key]));
        texts.chain(&self.namespaces).chain([&self.domain]).map(|it| it.len() + 8).sum()
    }
}
