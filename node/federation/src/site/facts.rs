//! What a site reports about itself.

use std::collections::BTreeSet;

use swarm_fleet::{FleetReport, SiteFacts, SiteProblem, Summary};
use swarm_gate::alerts::quorum;
use swarm_model::access::hub::{HubRights, HubTerms};
use swarm_model::alert::{AlertProblem, AlertRule, AlertSeverity};
use swarm_model::node::Reachability;
use swarm_model::ordering::OrderBy as _;
use swarm_model::view::View;

use super::records;
use crate::federation::Federation;

const NO_QUORUM: &str = "the site has no quorum";

pub(super) fn count(items: impl Iterator) -> u32 {
    u32::try_from(items.count()).unwrap_or(u32::MAX)
}

pub(super) fn of(view: &View) -> SiteFacts {
    let nodes = || view.nodes.values().map(|it| &it.description).filter(|it| !it.arch.is_empty());
    let numbers =
        |version: &&String| Vec::from_iter(version.split('.').map(|it| it.parse::<u32>().ok()));
    let architectures = nodes().map(|it| match it.arch.as_str() {
        "x86_64" => "amd64",
        "aarch64" => "arm64",
        other => other,
    });
    let mut facts = SiteFacts {
        version: nodes().map(|it| &it.version).min_by_key(numbers).cloned().unwrap_or_default(),
        architectures: BTreeSet::from_iter(architectures).into_iter().map(str::to_owned).collect(),
        nodes: count(view.nodes.values()),
        nodes_ready: count(
            view.nodes.values().filter(|it| it.status.reachability == Reachability::Ready),
        ),
        milli_cpus: nodes().map(|it| it.resources.cpu.0).sum(),
        memory_bytes: nodes().map(|it| it.resources.memory.0).sum(),
        alerts: count(view.alerts.firing()),
        downloaded_bytes: crate::transfer::downloaded(view),
        ..SiteFacts::default()
    };
    for service in view.services.values().filter(|it| !it.removing && !it.spec.mode.is_job()) {
        let counts = swarm_control::counts(view, service);
        facts.tasks = facts.tasks.saturating_add(counts.desired);
        facts.tasks_running += counts.running;
    }
    facts
}

/// `problem` as a hub may learn it. The rights `tenants` cover only the state of nodes and its own tenants.
fn for_hub(terms: Option<&HubTerms>, view: &View, problem: &AlertProblem) -> Option<AlertProblem> {
    let is_readable = terms.is_none_or(|terms| {
        terms.rights != HubRights::Tenants
            || problem.namespace.as_ref().is_some_and(|it| terms.mark(view, it).is_some())
    });
    if is_readable { Some(problem.clone()) } else { swarm_alerts::for_everyone(problem) }
}

/// `summary` with the present problems, ready to be sent. A leader keeps its link after it has lost the
/// quorum, but its view no longer changes.
pub(super) fn with_problems(fed: &Federation, view: &View, mut summary: Summary) -> Summary {
    let node = &**fed.host().backend();
    summary.notes.retain(|it| it != NO_QUORUM);
    if quorum::lost_for(node).is_some() {
        summary.notes.insert(0, NO_QUORUM.to_owned());
        let heard = node.heard();
        let reached = view.nodes.keys().filter(|id| **id == node.node_id() || heard.contains(id));
        summary.facts.nodes_ready = count(reached);
    }
    let outage = quorum::lasting(node, view);
    summary.problems = problems(fed, view, outage.as_ref(), &summary.fleets);
    summary.bounded()
}

/// The alerts of this site, worst first. The hub learns of failed releases and unhealthy fleets from `fleets`.
fn problems(
    fed: &Federation,
    view: &View,
    outage: Option<&AlertProblem>,
    fleets: &[FleetReport],
) -> Vec<SiteProblem> {
    let Some(source) = fed.host().backend().problem_source() else { return Vec::new() };
    let is_covered = |problem: &AlertProblem| {
        let service = problem.target.service().and_then(|id| view.services.get(&id));
        let Some(spec) = service.map(|it| &it.spec) else {
            return problem.rule == AlertRule::ReleaseFailed;
        };
        let covering =
            fleets.iter().filter(|it| it.needs_alert() || problem.rule == AlertRule::UpdateFailed);
        let mut homes = covering.filter_map(|it| records::home(view, &it.fleet));
        homes.any(|it| it.has(&spec.namespace, &spec.owner))
    };
    let terms = HubTerms::of(view);
    let lasting = outage.into_iter().chain(source.lasting(&view.alerts, fed.host().now()));
    let told =
        lasting.filter(|it| !is_covered(it)).filter_map(|it| for_hub(terms.as_ref(), view, it));
    let mut all = Vec::from_iter(told.map(|it| SiteProblem {
        group: swarm_alerts::federation::group(&it),
        critical: it.rule.severity() == AlertSeverity::Critical,
        summary: it.summary,
        cause: it.cause,
    }));
    all.order_by_key(|it| !it.critical);
    all
}
