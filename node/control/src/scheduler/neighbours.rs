//! Applies the placement rules that depend on other tasks.
//!
//! Of a service's own tasks, only those that stay count. A task that is being replaced therefore never blocks its
//! own update.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use swarm_model::feature::Feature;
use swarm_model::neighbours::{NeighbourSpec, Relation};
use swarm_model::node::Reachability;
use swarm_model::node_index::Answers;
use swarm_model::service::Service;
use swarm_model::task::Task;
use swarm_model::task_template::TaskTemplate;
use swarm_model::view::View;

use super::node_info::NodeSet;
use super::share::Share;

/// What one service knows about the tasks of the others.
#[derive(Debug)]
pub(super) struct Neighbours<'a> {
    view: &'a View,
    service: &'a Service,
    rules: Vec<Counted<'a>>,
    /// The domains that other tasks keep this service out of, by attribute.
    closed: BTreeMap<&'a str, (Arc<Answers>, BTreeSet<u32>)>,
    /// How many of the round's placements are counted.
    seen: usize,
}

#[derive(Debug)]
struct Counted<'a> {
    rule: &'a NeighbourSpec,
    domains: Arc<Answers>,
    selects_own: bool,
    /// The selected tasks of other services, by the position of their node.
    others: Vec<u32>,
}

/// Whether a rule of the service `of` looks at the namespace of `other`.
fn reaches(view: &View, rule: &NeighbourSpec, of: &Service, other: &Service) -> bool {
    let (own, other) = (&of.spec.namespace, &other.spec.namespace);
    let is_listed = rule.namespaces.contains("*") || rule.namespaces.contains(other.as_str());
    (is_listed || rule.namespaces.is_empty() && own == other) && !view.separates(own, other)
}

fn selects(view: &View, rule: &NeighbourSpec, of: &Service, other: &Service) -> bool {
    let container = other.template.runtime.container();
    reaches(view, rule, of, other)
        && rule.selects(&|key| container?.labels.get(key).map(String::as_str))
}

/// The tasks that `rule` may select.
fn candidates<'a>(view: &'a View, rule: &NeighbourSpec) -> Vec<&'a Arc<Task>> {
    match rule.selector.iter().find(|it| !it.negated && !it.values.is_empty()) {
        Some(test) => test
            .values
            .iter()
            .flat_map(|it| view.tasks_with(Feature::Label(&test.key, it)))
            .collect(),
        None => view.tasks.values().collect(),
    }
}

impl<'a> Neighbours<'a> {
    pub(super) fn of(view: &'a View, nodes: &NodeSet<'_>, service: &'a Service) -> Self {
        let mut all = Self { view, service, rules: Vec::new(), closed: BTreeMap::new(), seen: 0 };
        let place = |task: &Task| {
            let at = nodes
                .position(task.node.filter(|_| task.service != service.id && task.is_active())?)?;
            let is_there = nodes.at(at).node.status.reachability != Reachability::Down;
            Some((&**view.services.get(&task.service).filter(|_| is_there)?, at))
        };
        for rule in &service.template.placement.neighbours {
            let Some(domains) = nodes.domains(&rule.domain) else { continue };
            let mut others = vec![0; nodes.len()];
            for task in candidates(view, rule) {
                let Some((other, at)) = place(task) else { continue };
                others[at] += u32::from(
                    reaches(view, rule, service, other) && rule.selects(&|key| task.label(key)),
                );
            }
            let selects_own = rule.weight == 0 && selects(view, rule, service, service);
            all.rules.push(Counted { rule, domains, selects_own, others });
        }
        for task in view.tasks_with(Feature::Repels) {
            if let Some((other, at)) = place(task) {
                all.close(nodes, other, &task.template, at);
            }
        }
        all
    }

    /// Notes the rules of another service's task on the node `at`. Returns whether they close a new domain.
    fn close(
        &mut self,
        nodes: &NodeSet<'_>,
        other: &Service,
        template: &'a TaskTemplate,
        at: usize,
    ) -> bool {
        let mut is_new = false;
        for rule in template.placement.neighbours.iter().filter(|it| it.repels()) {
            if selects(self.view, rule, other, self.service)
                && let Some(domains) =
                    nodes.domains(&rule.domain).filter(|it| it.text(at).is_some())
            {
                let number = domains.number(at);
                is_new |= self
                    .closed
                    .entry(&rule.domain)
                    .or_insert((domains, BTreeSet::new()))
                    .1
                    .insert(number);
            }
        }
        is_new
    }

    /// Counts the round's new placements. Returns whether they matter.
    pub(super) fn follow(&mut self, nodes: &NodeSet<'_>, placed: &Placed<'a>) -> bool {
        let list = if self.rules.is_empty() { &placed.repelling } else { &placed.all };
        let mut matters = false;
        for &(other, at) in &list[std::mem::replace(&mut self.seen, list.len())..] {
            if other.id == self.service.id {
                matters |= self.rules.iter().any(|it| it.selects_own);
                continue;
            }
            matters |= self.close(nodes, other, &other.template, at);
            for counted in
                self.rules.iter_mut().filter(|it| selects(self.view, it.rule, self.service, other))
            {
                counted.others[at] += 1;
                matters = true;
            }
        }
        matters
    }

    /// Marks the nodes that break a rule, and returns the scores of the preferences, if there are any.
    pub(super) fn judge(
        &self,
        nodes: &NodeSet<'_>,
        constraints: &[usize],
        shares: &mut [Share],
    ) -> Option<Vec<i64>> {
        if self.rules.is_empty() && self.closed.is_empty() {
            return None;
        }
        let mut scores = None;
        for (at, share) in shares.iter_mut().enumerate() {
            let is_closed =
                self.closed.values().any(|(domains, closed)| closed.contains(&domains.number(at)));
            share.broken = is_closed.then_some(Relation::Apart);
        }
        for Counted { rule, domains, selects_own, others } in &self.rules {
            let mut sums = BTreeMap::<u32, u32>::new();
            for (at, share) in
                shares.iter().enumerate().filter(|(at, _)| domains.text(*at).is_some())
            {
                // A domain that can take no task must not hold back the others.
                let meets =
                    rule.counts_all_nodes || constraints.iter().all(|it| nodes.allows(*it, at));
                if rule.relation != Relation::Spread
                    || meets && nodes.at(at).open && !share.is_barred()
                {
                    *sums.entry(domains.number(at)).or_default() +=
                        others[at] + share.staying * u32::from(*selects_own);
                }
            }
            let least = sums
                .values()
                .copied()
                .min()
                .filter(|_| sums.len() >= rule.min_domains as usize)
                .unwrap_or(0);
            let is_first = *selects_own && sums.values().all(|it| *it == 0);
            for (at, share) in shares.iter_mut().enumerate() {
                let sum = sums.get(&domains.number(at)).copied();
                let (holds, sign) = match rule.relation {
                    Relation::Near => (sum.is_some_and(|it| it > 0 || is_first), 1),
                    Relation::Apart => (sum.is_none_or(|it| it == 0), -1),
                    Relation::Spread => (
                        sum.is_some_and(|it| it + u32::from(*selects_own) - least <= rule.max_skew),
                        -1,
                    ),
                };
                if rule.weight > 0 {
                    let scores: &mut Vec<i64> = scores.get_or_insert_with(|| vec![0; nodes.len()]);
                    scores[at] += sign * i64::from(rule.weight) * i64::from(sum.unwrap_or(0));
                } else if !holds {
                    share.broken = Some(rule.relation);
                }
            }
        }
        scores
    }
}

/// The placements of one round: services, and the positions of nodes.
#[derive(Debug, Default)]
pub(super) struct Placed<'a> {
    all: Vec<(&'a Service, usize)>,
    /// Only these matter to a service without rules.
    repelling: Vec<(&'a Service, usize)>,
}

impl<'a> Placed<'a> {
    pub(super) fn add(&mut self, service: &'a Service, at: usize) {
        self.all.push((service, at));
        if service.template.placement.neighbours.iter().any(NeighbourSpec::repels) {
            self.repelling.push((service, at));
        }
    }
}
