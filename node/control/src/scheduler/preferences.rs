//! Placement preferences of a service, level by level.
//!
//! Preferences are nested in their written order: each preference subdivides the nodes that tie on the previous
//! preference. Consecutive affinities form one level, and their weights are added.

use swarm_model::placement::{Affinity, AffinityTarget, Preference};
use swarm_model::service::Service;
use swarm_model::task::Task;

use super::node_info::NodeSet;
use crate::round_context::RoundContext;

/// One level of the nested preferences.
#[derive(Debug)]
pub(super) enum Level {
    /// Spread evenly over the values of this attribute (an index from [`NodeSet::attribute`]).
    Even(usize),
    /// Highest score first; one score per node.
    Best(Vec<i64>),
}

/// The preferences of a service.
#[derive(Debug)]
pub(super) struct Preferences {
    /// Outermost first.
    pub(super) levels: Vec<Level>,
    /// Whether the fullest node is the best one, instead of the emptiest.
    pub(super) packs: bool,
    /// The first level without the scores for other tasks, once it has such scores.
    base: Option<Vec<i64>>,
}

impl Preferences {
    /// Sets the scores for other tasks. They are added to the leading affinities.
    pub(super) fn rescore(&mut self, scores: Vec<i64>) {
        if !matches!(self.levels.first(), Some(Level::Best(_))) {
            self.levels.insert(0, Level::Best(vec![0; scores.len()]));
        }
        if let Some(Level::Best(first)) = self.levels.first_mut() {
            let base = self.base.get_or_insert_with(|| first.clone());
            *first = base.iter().zip(scores).map(|(base, more)| base + more).collect();
        }
    }

    /// The preferences of `service`. `holds` takes an affinity's target and returns for each node whether the node
    /// matches that target.
    pub(super) fn of<'a>(
        nodes: &mut NodeSet<'a>,
        service: &'a Service,
        holds: &mut dyn FnMut(&NodeSet<'a>, &AffinityTarget) -> Vec<bool>,
    ) -> Self {
        let mut preferences = Self { levels: Vec::new(), packs: false, base: None };
        for preference in &service.template.placement.preferences {
            match preference {
                Preference::Spread(attribute) => {
                    let attribute = nodes.attribute(attribute);
                    preferences.levels.push(Level::Even(attribute));
                }
                Preference::Binpack => preferences.packs = true,
                Preference::Affinity(Affinity { to, weight }) => {
                    let met = holds(nodes, to);
                    let mut scores = match preferences.levels.pop() {
                        Some(Level::Best(scores)) => scores,
                        other => {
                            preferences.levels.extend(other);
                            vec![0; nodes.len()]
                        }
                    };
                    for (score, met) in scores.iter_mut().zip(met) {
                        *score += if met { i64::from(*weight) } else { 0 };
                    }
                    preferences.levels.push(Level::Best(scores));
                }
            }
        }
        preferences
    }

    /// Whether the service has no preferences, so that nodes are ranked only by their number of tasks.
    pub(super) fn is_plain(&self) -> bool {
        self.levels.is_empty() && !self.packs
    }
}

/// For each node, whether it matches the target of an affinity. Tasks that are being stopped do not count.
pub(super) fn meets(
    facts: RoundContext<'_>,
    nodes: &NodeSet<'_>,
    own: &Service,
    target: &AffinityTarget,
) -> Vec<bool> {
    match target {
        AffinityTarget::Node(rule) => {
            (0..nodes.len()).map(|at| rule.allows(nodes.at(at).node)).collect()
        }
        AffinityTarget::Service(name) => {
            let mut met = vec![false; nodes.len()];
            let Some(service) = facts.view.service_from(own.spec.home(), name) else { return met };
            let tasks = facts.view.tasks_of(service.id).map(AsRef::as_ref);
            for task in tasks.filter(|task: &&Task| task.is_active()) {
                if let Some(at) = task.node.and_then(|node| nodes.position(node)) {
                    met[at] = true;
                }
            }
            met
        }
    }
}
