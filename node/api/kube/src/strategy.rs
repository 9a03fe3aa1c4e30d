//! How the pods of a workload are replaced.

use swarm_model::service::ServiceMode;
use swarm_model::share::Share;
use swarm_model::update::{FailureAction, Order, UpdatePolicy};

use crate::cursor::Cursor;

/// A pod that exits within this time has failed, even without `minReadySeconds`.
const MONITOR_MIN_MS: u64 = 1000;

/// The default of `progressDeadlineSeconds`.
const DEADLINE_MS: u64 = 600_000;

/// Warns about the fields that only apply to updates. `root` is a workload that has no service yet.
pub(crate) fn warn_about_first_rollout(root: &Cursor<'_>) {
    let (ready, deadline) =
        (root.get("spec.minReadySeconds"), root.get("spec.progressDeadlineSeconds"));
    if !ready.is_empty() {
        ready.warn("only applies to updates: the first pods are available once they are ready");
    }
    if deadline.millis().is_some_and(|it| it != DEADLINE_MS) {
        deadline.warn("only applies to updates: wait for the first rollout with --timeout");
    }
}

/// The rules for updates. As in Kubernetes, a failed update pauses and is not rolled back.
pub(crate) fn policy(root: &Cursor<'_>, mode: ServiceMode) -> UpdatePolicy {
    let (spec, kind) = (root.get("spec"), root.key().kind.as_str());
    let replicas = match mode {
        ServiceMode::Replicated { replicas } => replicas,
        _ => 1,
    };
    let strategy = spec.get(if kind == "Deployment" { "strategy" } else { "updateStrategy" });
    let number = |field: &str, default: Share| {
        let share = strategy.get("rollingUpdate").get(field).str().parse().unwrap_or(default);
        let total = replicas.max(1) as usize;
        let count = match (kind, field, share) {
            // Kubernetes rounds this percentage down, and all others up.
            ("Deployment", "maxUnavailable", Share::Percent(percent)) => {
                total * usize::from(percent) / 100
            }
            _ => share.of(total),
        };
        u32::try_from(count).unwrap_or(u32::MAX)
    };
    let default = if kind == "Deployment" { Share::Percent(25) } else { Share::Count(0) };
    let (parallelism, order) = match (strategy.get("type").str(), number("maxSurge", default)) {
        ("Recreate", _) => (0, Some(Order::StopFirst)),
        (_, 0) => (number("maxUnavailable", default).max(1), Some(Order::StopFirst)),
        // The new pod starts first, unless it needs the ports or the volumes of the old pod.
        (_, surge) => (surge, None),
    };
    let limits = strategy.get("rollingUpdate");
    let is_zero = |field: &str| matches!(limits.get(field).str(), "0" | "0%");
    if is_zero("maxSurge") && is_zero("maxUnavailable") {
        limits.get("maxUnavailable").refuse("must not be 0 if maxSurge is 0");
    }
    if strategy.get("type").str() == "OnDelete" {
        strategy
            .get("type")
            .refuse("not supported: a change of the template always replaces the pods");
    }
    let start = spec.get("podManagementPolicy");
    if kind == "StatefulSet" && replicas > 1 && start.str() != "Parallel" {
        start
            .warn("the pods start together, not one after the other: set Parallel to confirm that");
    }
    UpdatePolicy {
        parallelism,
        order,
        monitor_ms: spec.get("minReadySeconds").millis().unwrap_or(0).max(MONITOR_MIN_MS),
        failure_action: Some(FailureAction::Pause),
        start_timeout_ms: spec
            .get("progressDeadlineSeconds")
            .millis()
            .unwrap_or(DEADLINE_MS)
            .min(24 * 3_600_000),
        ..UpdatePolicy::default()
    }
}
