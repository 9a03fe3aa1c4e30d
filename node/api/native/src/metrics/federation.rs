//! The series of sites and fleets. Their number does not grow with the sites, and no label comes from a site.

use std::collections::BTreeSet;

use serde::Serialize;
use swarm_access::Action;
use swarm_access::resources::{LIST, SITES, USAGE};
use swarm_federation::{alerts, hub};
use swarm_fleet::status::{self, RolloutState, RolloutStatus, SiteCondition};
use swarm_fleet::{FleetId, FleetPhase};
use swarm_metrics::{Exposition, Labels};

use crate::state::Api;

/// The number of offline sites that get a series of their own.
const NAMED_MAX: usize = 100;

/// Adds what the caller may see. A worker knows no summaries, and so has no series of a hub.
pub(super) fn expose(out: &mut Exposition, api: &Api) {
    let (fed, rights) = (&api.federation, api.backend.rights());
    if !fed.is_used() {
        return;
    }
    let only = api.backend.selection().namespace();
    let sees = |id: &FleetId| {
        only.as_ref().is_none_or(|it| *it == id.namespace)
            && rights.allows(&Action::new(LIST, USAGE, Some(&id.namespace)))
    };
    // Two namespaces of the hub can have one name here.
    let mut seen = BTreeSet::new();
    for (id, fleet) in alerts::installed(fed) {
        if sees(&id) && seen.insert(id.clone()) {
            let (labels, running) = (labels(&id), fleet.running.as_ref());
            let help = "The release of a fleet that has passed its soak on this site, or 0.";
            out.add("swarm_release_number", help, &labels, running.map_or(0, |it| it.order.number));
            let help = "Whether this site has rolled back the last release that it tried.";
            out.add(
                "swarm_release_failed",
                help,
                &labels,
                u8::from(alerts::failure(&fleet).is_some()),
            );
        }
    }
    let hub = fed.hub();
    if hub.settings().is_none() || fed.manager().is_err() {
        return;
    }
    if rights.allows(&Action::new(LIST, SITES, None)) {
        sites(out, &hub::sites(fed));
    }
    let reports = hub::reports(fed);
    for (id, _) in hub.fleets().filter(|it| sees(it.0)) {
        if let Some(status) = status::fleet(&hub, &reports, id) {
            rollout(out, &labels(id), &status);
        }
    }
}

fn labels(id: &FleetId) -> Labels {
    Labels::default().with("namespace", &id.namespace).with("fleet", &id.name)
}

/// A state as the JSON of the API has it.
fn word(state: impl Serialize) -> String {
    serde_json::to_string(&state).unwrap_or_default().replace('"', "")
}

fn sites(out: &mut Exposition, all: &[hub::SiteEntry]) {
    use SiteCondition::{
        Cloned, Degraded, Failed, Healthy, Held, NeverReported, Offline, Pending, Updating,
    };
    for state in
        [Pending, Cloned, NeverReported, Offline, Held, Failed, Updating, Degraded, Healthy]
    {
        let (labels, sites) = (Labels::default().with("state", word(state)), all.iter());
        out.add(
            "swarm_sites",
            "The sites of this hub.",
            &labels,
            sites.filter(|it| it.state == state).count(),
        );
    }
    let offline = all.iter().filter(|it| it.state == Offline && !it.by_files);
    let mut offline: Vec<_> = offline.filter_map(|it| Some((it.seen?, &it.name))).collect();
    offline.sort_unstable();
    for (seen, name) in offline.into_iter().take(NAMED_MAX) {
        out.add(
            "swarm_site_last_seen_timestamp_seconds",
            "When a site lost its link. Only the 100 that have been offline for longest.",
            &Labels::default().with("site", name),
            seen.as_millis() / 1000,
        );
    }
}

fn rollout(out: &mut Exposition, labels: &Labels, status: &RolloutStatus) {
    use FleetPhase::{Complete, Halted, Paused, Restored, Rolling};
    let sites = || status.sites.iter();
    for (name, help, value) in [
        ("release", "The newest release.", status.release),
        (
            "completed_release",
            "The last release that passed all waves, or 0.",
            status.completed.unwrap_or(0),
        ),
        (
            "wave",
            "The last wave that was opened, from 1.",
            (status.wave + 1).min(status.waves.len()) as u64,
        ),
        ("waves", "The number of waves.", status.waves.len() as u64),
        (
            "healthy_sites",
            "The online sites with healthy services.",
            sites().filter(|it| it.healthy).count() as u64,
        ),
        (
            "drifted_sites",
            "The sites with local changes.",
            sites().filter(|it| it.drifted).count() as u64,
        ),
    ] {
        out.add(&format!("swarm_fleet_{name}"), help, labels, value);
    }
    for phase in [Rolling, Paused, Halted, Restored, Complete] {
        let (labels, value) = (labels.with("phase", word(phase)), u8::from(phase == status.phase));
        out.add("swarm_fleet_phase", "The state of the rollout.", &labels, value);
    }
    let mut counts = status.counts.clone();
    for state in [RolloutState::Done, RolloutState::Failed] {
        counts.entry(state).or_default();
    }
    for (state, count) in counts {
        let labels = labels.with("state", word(state));
        out.add("swarm_fleet_sites", "The sites by their state in the rollout.", &labels, count);
    }
}
