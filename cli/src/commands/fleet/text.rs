//! Phrases about sites and rollouts.

use std::collections::BTreeMap;
use std::fmt::Display;

use serde::Serialize;
use swarm_fleet::{FleetPhase, ReleaseKind};
use swarm_model::name::Name;
use swarm_model::units::Timestamp;
use swarm_native::types::FleetEntry;

use crate::clock;

const NAMES_MAX: usize = 10;

/// A state as the API writes it.
pub(super) fn word(state: &impl Serialize) -> String {
    serde_json::json!(state).as_str().unwrap_or_default().to_owned()
}

/// `3 done, 1 offline`.
pub(crate) fn counts(all: &BTreeMap<impl Serialize, usize>) -> String {
    let parts: Vec<_> =
        all.iter().map(|(state, count)| format!("{count} {}", word(state))).collect();
    if parts.is_empty() { "no sites".to_owned() } else { parts.join(", ") }
}

pub(crate) fn pairs(all: &BTreeMap<String, impl Display>) -> String {
    Vec::from_iter(all.iter().map(|(key, value)| format!("{key}={value}"))).join(",")
}

pub(crate) fn seen(is_online: bool, at: Option<Timestamp>) -> String {
    if is_online { "online".to_owned() } else { at.map_or("never".to_owned(), clock::ago) }
}

/// The first names of `count` sites.
pub(super) fn sites(names: &[Name], count: usize) -> String {
    let shown = Vec::from_iter(names.iter().take(NAMES_MAX).map(Name::as_str)).join(", ");
    match count {
        1 => format!("1 site ({shown})"),
        0 | 2..=NAMES_MAX => format!("{count} sites ({shown})"),
        _ => format!("{count} sites ({shown} and {} more)", count - NAMES_MAX),
    }
}

/// `rolling, wave 2 of 3`.
pub(super) fn phase(fleet: &FleetEntry) -> String {
    let (status, is_removal) = (&fleet.status, fleet.kind == ReleaseKind::Removal);
    let phase = match status.phase {
        FleetPhase::Rolling | FleetPhase::Complete if is_removal => "removing".to_owned(),
        phase => word(&phase),
    };
    match status.phase {
        FleetPhase::Complete | FleetPhase::Restored => phase,
        FleetPhase::Rolling | FleetPhase::Paused | FleetPhase::Halted => {
            format!("{phase}, wave {} of {}", status.wave + 1, status.waves.len())
        }
    }
}

/// A line for each reason of failures.
pub(super) fn failures(fleet: &FleetEntry) -> Vec<String> {
    fleet
        .failures
        .iter()
        .map(|it| format!("{}: {}", sites(&it.sites, it.count), it.message))
        .collect()
}

/// The counts of a rollout. A site that was done once need not be well now.
pub(super) fn sites_by_state(fleet: &FleetEntry) -> String {
    let all = counts(&fleet.status.counts);
    if fleet.unwell.is_empty() {
        all
    } else {
        format!("{all}; of those done, {}", counts(&fleet.unwell))
    }
}
