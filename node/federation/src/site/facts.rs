//! What a site reports about itself.

use std::collections::BTreeSet;

use swarm_fleet::SiteFacts;
use swarm_model::node::Reachability;
use swarm_model::view::View;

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
