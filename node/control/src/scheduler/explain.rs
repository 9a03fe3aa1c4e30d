//! Explains placement: why one more task fits on a node, or fits on no node. The explanation has a one-line
//! summary for task lists, and a result per node for `swarm service explain`.
//!
//! This module uses the same filters and the same ranking as the scheduler.

use std::collections::{BTreeMap, BTreeSet};

use swarm_model::explanation::{NodeVerdict, PreferenceScore, Score};
use swarm_model::id::NodeId;
use swarm_model::node_name::NodeName;
use swarm_model::ordering::OrderBy as _;
use swarm_model::placement::{Affinity, Preference};
use swarm_model::service::Service;
use swarm_model::task::Task;
use swarm_model::view::View;

use super::class::{self, Class};
use super::filter::{self, Refusal};
use super::node_info::NodeSet;
use super::pending_reason::{GROUPS_MAX, no_suitable_node};
use super::preempt;
use super::preferences::{self, Level};
use super::share::is_rejection;
use crate::node_names::NodeNames;
use crate::rootless::lacks_root;
use crate::round_context::RoundContext;

/// The rank of a node in one level of the placement preferences; lower is better. A level either spreads tasks
/// over a node attribute or prefers the nodes with the highest score. Earlier levels take precedence.
type LevelRank = (i64, u64, String);

/// The result for one more task of a service.
#[derive(Debug)]
pub(crate) struct OneMore {
    /// Why no node is suitable, in one line; empty if a node is suitable.
    pub(crate) refusal: String,
    /// A text that names the tasks of lower priority that would be stopped to make room for the task; may be
    /// empty.
    pub(crate) preemption: String,
    /// The result for each node, the best one first.
    pub(crate) nodes: Vec<NodeVerdict>,
}

/// The result for one more task of `service`. The parameter `may` says whether the service's dependencies allow
/// the task to start.
pub(crate) fn one_more(facts: RoundContext<'_>, service: &Service, may: bool) -> OneMore {
    let view = facts.view;
    let mut nodes = NodeSet::new(view, &BTreeSet::new());
    let class = Class::new(facts, &mut nodes, service, usize::MAX);
    let packs = service.template.placement.preferences.contains(&Preference::Binpack);
    let counts = |at: usize| {
        class.shares[at].staying > 0 || filter::check(&class.candidate(&nodes, at)).is_ok()
    };
    let counted: Vec<bool> = (0..nodes.len()).map(counts).collect();
    let level_ranks = level_ranks(&nodes, &class, &counted);
    let scores = preference_scores(facts, &nodes, &class, &level_ranks);
    let rejections = rejections(view, service);
    let networks = &service.template.runtime.program().networks;
    let full = networks.iter().find(|it| view.is_network_full(it.network));
    let mut verdicts = Vec::new();
    let mut refused = Vec::new();
    for (at, (level_rank, preferences)) in level_ranks.into_iter().zip(scores).enumerate() {
        let place = class.candidate(&nodes, at);
        let mut refusals = filter::refusals(&place);
        let would_reject = !place.lacks_root && lacks_root(service, place.node);
        refusals.extend(would_reject.then_some(Refusal::Rootless));
        refusals.extend(full.map(|it| Refusal::FullNetwork(&it.name)));
        refusals.extend(rejections.get(&place.node.id).copied().map(Refusal::Rejected));
        refused.extend(refusals.first().copied());
        let rank = class::rank(&nodes, &class.shares, at, packs);
        let score = Score {
            preferences,
            last_choice: class.shares[at].fails_often(),
            service_tasks: class.shares[at].staying,
            tasks: nodes.at(at).tasks,
            free_cpu: place.free.cpu,
            free_memory: place.free.memory,
        };
        let verdict = NodeVerdict {
            node: place.node.id,
            hostname: place.node.description.hostname.clone(),
            refusals: refusals.iter().map(ToString::to_string).collect(),
            score,
        };
        verdicts.push(((!verdict.refusals.is_empty(), level_rank, rank), verdict));
    }
    let fits = refused.len() < nodes.len();
    verdicts.order_by(|(left, _), (right, _)| left.cmp(right));
    let refusal =
        if fits { String::new() } else { no_suitable_node(refused.into_iter(), nodes.len()) };
    let node_names = NodeNames::of(view);
    let may_preempt = !fits && may && full.is_none();
    let room = if may_preempt { preempt::outlook(facts, &mut nodes, &class) } else { None };
    OneMore {
        refusal,
        preemption: room
            .map(|(at, tasks)| would_end(view, &node_names.get(nodes.at(at).node.id), &tasks))
            .unwrap_or_default(),
        nodes: verdicts.into_iter().map(|(_, verdict)| verdict).collect(),
    }
}

/// The latest error message of each node that rejected the current version of `service`.
fn rejections<'v>(view: &'v View, service: &Service) -> BTreeMap<NodeId, &'v str> {
    let mut tasks: Vec<&Task> = view.tasks_of(service.id).map(AsRef::as_ref).collect();
    tasks.retain(|task| is_rejection(task, service));
    tasks.order_by_key(|task| task.meta.version);
    tasks.iter().filter_map(|task| Some((task.node?, task.status.error.as_str()))).collect()
}

/// The rank of each node in each level of the service's preferences. Each level divides the nodes into groups,
/// such as zones. A node's tasks count towards the total of its group only if the node is marked in `counted`.
fn level_ranks(nodes: &NodeSet<'_>, class: &Class<'_>, counted: &[bool]) -> Vec<Vec<LevelRank>> {
    let count = nodes.len();
    let mut level_ranks = vec![Vec::<LevelRank>::new(); count];
    // The group of each node, identified by the node's values in the levels so far.
    let mut group: Vec<Vec<(i64, String)>> = vec![Vec::new(); count];
    for level in &class.preferences.levels {
        for (at, group) in group.iter_mut().enumerate() {
            group.push(match level {
                Level::Best(scores) => (-scores[at], String::new()),
                Level::Even(attribute) => {
                    let text = nodes.text(*attribute, at);
                    (i64::from(text.is_some()), text.unwrap_or_default().to_owned())
                }
            });
        }
        // Tasks of the service, tasks of all services, and number of nodes in each group.
        let mut sums: BTreeMap<&[_], (i64, u64, u64)> = BTreeMap::new();
        for at in (0..count).filter(|at| counted[*at]) {
            let (own, all, size) = sums.entry(&group[at]).or_default();
            *own += i64::from(class.shares[at].staying);
            *all += u64::from(nodes.at(at).tasks);
            *size += 1;
        }
        for at in 0..count {
            let level_rank = match level {
                Level::Best(scores) => (-scores[at], 0, String::new()),
                Level::Even(_) => {
                    let (own, all, size) = sums.get(&*group[at]).copied().unwrap_or_default();
                    let value = group[at].last().map(|(_, value)| value.clone());
                    (own, all * 1000 / size.max(1), value.unwrap_or_default())
                }
            };
            level_ranks[at].push(level_rank);
        }
    }
    level_ranks
}

/// For each node, its scores in a form that can be displayed: one entry per preference.
fn preference_scores(
    facts: RoundContext<'_>,
    nodes: &NodeSet<'_>,
    class: &Class<'_>,
    level_ranks: &[Vec<LevelRank>],
) -> Vec<Vec<PreferenceScore>> {
    let mut scores = vec![Vec::new(); nodes.len()];
    let levels = class.preferences.levels.iter().enumerate();
    let mut even = levels.filter(|(_, level)| matches!(level, Level::Even(_)));
    for preference in &class.service.template.placement.preferences {
        let tell = |tasks: i64, value: String| PreferenceScore {
            tasks: u32::try_from(tasks).unwrap_or(u32::MAX),
            preference: preference.clone(),
            value,
        };
        match preference {
            Preference::Spread(_) => {
                let Some((level, _)) = even.next() else { continue };
                for (score, level_rank) in scores.iter_mut().zip(level_ranks) {
                    let (tasks, _, value) = &level_rank[level];
                    score.push(tell(*tasks, value.clone()));
                }
            }
            Preference::Binpack => {
                for (at, score) in scores.iter_mut().enumerate() {
                    score.push(tell(0, nodes.at(at).fullness().to_string()));
                }
            }
            Preference::Affinity(Affinity { to, weight }) => {
                for (score, met) in
                    scores.iter_mut().zip(preferences::meets(facts, nodes, class.service, to))
                {
                    score.push(tell(0, if met { *weight } else { 0 }.to_string()));
                }
            }
        }
    }
    scores
}

/// Describes the tasks that would be stopped on a node.
fn would_end(view: &View, place: &NodeName, tasks: &[&Task]) -> String {
    let name = |task: &&Task| {
        let service = view.services.get(&task.service);
        let service = service.map_or("?", |service| service.spec.name.as_str());
        format!("{service}.{}", task.slot)
    };
    let names: Vec<String> = tasks.iter().take(GROUPS_MAX).map(name).collect();
    let more = match tasks.len().saturating_sub(names.len()) {
        0 => String::new(),
        more => format!(" and {more} more"),
    };
    format!("on {place} {}{more} would end", names.join(", "))
}
