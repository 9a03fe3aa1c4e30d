//! How the pods of a workload are replaced.

use swarm_model::rollout::{Replacement, RolloutSpec};
use swarm_model::service::ServiceMode;
use swarm_model::share::Share;
use swarm_model::update::{FailureAction, Order, UpdatePolicy};

use crate::cursor::Cursor;
use crate::object_index::{NEEDS_UPGRADE, ObjectIndex, is_upgraded};

/// A pod that exits within this time has failed, even without `minReadySeconds`.
const MONITOR_MIN_MS: u64 = 1000;

/// The default of `progressDeadlineSeconds`.
const DEADLINE_MS: u64 = 600_000;

/// Whether a changed template applies only to the pods that are created later.
pub(crate) fn is_manual(root: &Cursor<'_>) -> bool {
    matches!(root.key().kind.as_str(), "ReplicaSet" | "ReplicationController")
        || root.get("spec.updateStrategy.type").str() == "OnDelete"
}

/// The rules of a workload's rollouts. `None` for a Pod, and while a member knows only the [`policy`].
pub(crate) fn rollout(world: &ObjectIndex<'_>, root: &Cursor<'_>) -> Option<Box<RolloutSpec>> {
    let (spec, kind) = (root.get("spec"), root.key().kind.as_str());
    let (is_deployment, start) = (kind == "Deployment", spec.get("ordinals.start"));
    let strategy = spec.get(if is_deployment { "strategy" } else { "updateStrategy" });
    if strategy.get("type").str() == if is_deployment { "OnDelete" } else { "Recreate" } {
        strategy.get("type").refuse(format!("is not a strategy of a {kind}"));
    }
    if kind == "Pod" || !is_upgraded(world.view) {
        Some(start).filter(|it| !it.is_empty()).inspect(|it| it.refuse(NEEDS_UPGRADE));
        return None;
    }
    let share = |field| match strategy.get("rollingUpdate").get(field).non_empty() {
        Some(text) => text.parse().unwrap_or(Share::Percent(100)),
        None if is_deployment => Share::Percent(25),
        None => Share::Count(0),
    };
    Some(Box::new(RolloutSpec {
        replacement: match strategy.get("type").str() {
            _ if is_manual(root) => Replacement::Manual,
            "Recreate" => Replacement::Recreate,
            _ => Replacement::Rolling,
        },
        max_surge: Some(share("maxSurge")),
        max_unavailable: Some(share("maxUnavailable")),
        min_ready_ms: spec.get("minReadySeconds").millis().unwrap_or(0),
        deadline_ms: Some(spec.get("progressDeadlineSeconds").millis().unwrap_or(DEADLINE_MS)),
        is_ordered: kind == "StatefulSet" && spec.get("podManagementPolicy").str() != "Parallel",
        slot_offset: start.count().unwrap_or(0),
    }))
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
        _ if kind.starts_with("Replica") => (1, None),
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
