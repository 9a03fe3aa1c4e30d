//! The progress of a service's newest update, for a caller that waits for its result.

use swarm_model::meta::Version;
use swarm_model::name::Name;
use swarm_model::service::Service;
use swarm_model::update::{NO_WAY_BACK, UpdateKind, UpdatePhase, UpdateState};

use super::report::{Cause, Ending, Expect, Phase, Seen};
use crate::counts::Counts;
use crate::holds;

/// The progress of an update.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum UpdateProgress {
    /// There is no relevant update, or it is completed.
    Free,
    /// An earlier update waits for a user's decision, or the update is on hold because the spec excludes slots
    /// from updates. Old and new tasks both run in the meantime.
    Stands(Cause, String),
    /// The update is in progress.
    Rolling(Phase, String),
    /// The canary runs, and the update waits for a user to promote it or roll it back. This is the requested
    /// result.
    Waits(String),
    /// The update did not end as requested.
    Failed(Ending, String),
}

/// The progress of the update that `expect` describes.
pub(super) fn update_progress(service: &Service, counts: Counts, expect: Expect) -> UpdateProgress {
    let since = expect.since.unwrap_or(Version(u64::MAX));
    let Some(update) = &service.update else { return UpdateProgress::Free };
    if let Some(held) = holds::held_slots(service).filter(|_| service.is_rolling()) {
        return under_hold(&service.spec.name, held, counts);
    }
    if update.id.0 < since.0 {
        return older(&service.spec.name, update);
    }
    let (name, reason) = (&service.spec.name, &update.reason);
    let verb = verb(update.kind);
    if update.awaits_promotion() {
        return UpdateProgress::Waits(format!(
            "the canary runs: {} of {} tasks are updated; `swarm service promote {name}` updates the others, \
             `swarm service rollback {name}` undoes the update",
            counts.updated, counts.desired
        ));
    }
    match (update.kind, update.phase) {
        (kind, UpdatePhase::Rolling) => {
            let why = match reason.as_str() {
                reason if !reason.is_empty() && !expect.back => format!(": {reason}"),
                _ => String::new(),
            };
            let phase = match kind {
                UpdateKind::Update => Phase::Updating,
                UpdateKind::Rollback => Phase::RollingBack,
            };
            let (done, all) = (counts.updated, counts.desired);
            UpdateProgress::Rolling(phase, format!("{verb} {name}: {done} of {all} tasks{why}"))
        }
        (_, UpdatePhase::Paused) => {
            let choices = choices(name, update);
            let message = format!(
                "{verb} {name} is paused: {reason}; correct it and update again, {choices}"
            );
            UpdateProgress::Failed(Ending::UpdatePaused, message)
        }
        (UpdateKind::Rollback, UpdatePhase::Completed) if !expect.back => {
            // The reason is empty only if a user requested the rollback.
            let reason = if reason.is_empty() { "a user asked for it" } else { reason.as_str() };
            let message = format!(
                "service {name} was rolled back: {reason}; it runs as before, see `swarm service ps {name}` \
                 and `swarm service diff {name}`"
            );
            UpdateProgress::Failed(Ending::RolledBack, message)
        }
        (UpdateKind::Update | UpdateKind::Rollback, UpdatePhase::Completed) => UpdateProgress::Free,
    }
}

/// The progress of an update that leaves out the first `held` slots.
fn under_hold(name: &Name, held: u32, counts: Counts) -> UpdateProgress {
    let (done, all) = (counts.updated, counts.desired);
    if done < all.saturating_sub(held) {
        let message = format!("updating {name}: {done} of {all} tasks");
        return UpdateProgress::Rolling(Phase::Updating, message);
    }
    let message = format!("the update of {name} is on hold: {done} of {all} tasks are updated");
    UpdateProgress::Stands(Cause::UpdatePaused, message)
}

/// The progress of an update that began before the caller's change. Such an update is relevant only if it waits
/// for a decision.
fn older(name: &Name, update: &UpdateState) -> UpdateProgress {
    if !update.awaits_user() {
        return UpdateProgress::Free;
    }
    let back = format!("`swarm service rollback {name}`");
    match (update.kind, update.phase) {
        (_, UpdatePhase::Rolling | UpdatePhase::Completed) => {
            let message = format!(
                "the canary of {name} still waits for a decision: `swarm service promote {name}` updates the \
                 other tasks, {back} undoes the update"
            );
            UpdateProgress::Stands(Cause::CanaryWaits, message)
        }
        (kind, UpdatePhase::Paused) => {
            let (verb, reason, choices) = (verb(kind), &update.reason, choices(name, update));
            let message =
                format!("{verb} {name} stays paused ({reason}): update it again, {choices}");
            UpdateProgress::Stands(Cause::UpdatePaused, message)
        }
    }
}

/// The ways to end the pause of `update`, other than a new update.
fn choices(name: &Name, update: &UpdateState) -> String {
    let resume = format!("continue with `swarm service resume {name}`");
    match update.kind {
        UpdateKind::Update if update.reason.ends_with(NO_WAY_BACK) => format!("or {resume}"),
        UpdateKind::Update => format!("{resume}, or go back with `swarm service rollback {name}`"),
        UpdateKind::Rollback => {
            let command = format!("swarm service rollback --to VERSION {name}");
            format!("{resume}, or go to another version with `{command}`")
        }
    }
}

fn verb(kind: UpdateKind) -> &'static str {
    match kind {
        UpdateKind::Update => "updating",
        UpdateKind::Rollback => "rolling back",
    }
}

/// Whether another update has replaced the expected update. An automatic rollback does not count, since a rollback
/// reports its own reason.
pub(super) fn is_replaced(service: &Service, expect: Expect, seen: &mut Seen) -> bool {
    let since = expect.since.unwrap_or(Version(u64::MAX));
    let update = service.update.as_ref().filter(|update| update.id.0 >= since.0);
    update.is_some_and(|update| {
        let elsewhere = *seen.to.get_or_insert(update.to) != update.to;
        elsewhere && (update.kind == UpdateKind::Update || expect.back)
    })
}

#[cfg(test)]
#[path = "update_tests.rs"]
mod tests;
