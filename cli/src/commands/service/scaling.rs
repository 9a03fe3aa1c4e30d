//! Describes the state of autoscaling, and retries changes that conflicted with an autoscaling step.

use swarm_manifest::duration;
use swarm_model::service::{ServiceMode, ServiceSpec};
use swarm_native::types::ServiceEntry;

use crate::clock::{ago, now};

/// The bounds of autoscaling, the reason for the current number of tasks, and whether that number is about to
/// decrease. `None` without autoscaling.
pub(super) fn scaling_line(entry: &ServiceEntry) -> Option<String> {
    let spec = &entry.service.spec;
    let (scale, ServiceMode::Replicated { replicas }) = (spec.autoscale?, spec.mode) else {
        return None;
    };
    let (name, min, max, aim) = (&spec.name, scale.min, scale.max, scale.cpu_percent);
    let aim = if aim == 0 { String::new() } else { format!(", at {aim}% of their CPU") };
    let tasks = if replicas == 1 { "task" } else { "tasks" };
    let mut line = format!("scaling of {name}: {replicas} {tasks} ({min} to {max}{aim})");
    let state = entry.service.scaling.as_ref();
    if let Some((at, state)) = state.and_then(|state| Some((state.scaled_at?, state))) {
        line = format!("{line} since {}: {}", ago(at), state.reason);
    }
    if let Some((since, state)) = state.and_then(|state| Some((state.low_since?, state))) {
        let span = duration::in_words(scale.shrinks_at(since).since(now())).to_lowercase();
        line = format!(
            "{line}; scales down to {} in {span}, unless more are needed before then",
            state.low_most
        );
    }
    let kept = spec.min_available.filter(|share| share.of(replicas as usize) >= replicas as usize);
    if let Some(share) = kept.filter(|_| replicas > min) {
        line = format!("{line}; --min-available {share} prevents scaling down");
    }
    Some(line)
}

/// Reapplies a user's change to a service that was autoscaled in the meantime. `old` is the spec that the user
/// read, `spec` is the user's changed version, and `new` is the service's current spec. Returns `None` if `old`
/// and `new` are equal, or if they differ by anything other than an autoscaling step.
pub(super) fn rebase(
    old: &ServiceSpec,
    new: &ServiceSpec,
    spec: &ServiceSpec,
) -> Option<ServiceSpec> {
    if old == new || !old.differs_only_in_scale(new) {
        return None;
    }
    let mut spec = spec.clone();
    // A number of replicas given by the user is kept.
    if spec.mode == old.mode {
        spec.mode = match (new.mode, &spec.autoscale) {
            (ServiceMode::Replicated { replicas }, Some(bounds)) => {
                ServiceMode::Replicated { replicas: bounds.nearest(replicas) }
            }
            (mode, _) => mode,
        };
    }
    Some(spec)
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicU32, Ordering};

    use serde_json::{Value, json};
    use swarm_model::units::Timestamp;

    use super::*;
    use crate::commands::fake_node::{self, FakeNode, written};
    use crate::exit::Exit;

    /// The service `web` with autoscaling and this number of replicas.
    fn web(replicas: u32) -> Value {
        let mut service = fake_node::service("Update", "Completed", "");
        service["Spec"]["Mode"] = json!({"Replicated": {"Replicas": replicas}});
        service["Spec"]["Autoscale"] = json!({"Min": 1, "Max": 9, "CPUPercent": 70});
        service
    }

    #[test]
    fn the_line_shows_the_bounds_the_reason_and_a_pending_decrease() {
        let line = |change: &dyn Fn(&mut ServiceEntry)| {
            let mut entry = serde_json::from_value(web(4)).expect("is a service");
            change(&mut entry);
            scaling_line(&entry).expect("is autoscaled")
        };
        let whole = "scaling of web: 4 tasks (1 to 9, at 70% of their CPU)";
        assert_eq!(line(&|_| ()), whole);
        let now = now();
        let then = Timestamp::from_millis(now.as_millis() - 120_500);
        let scaled = |entry: &mut ServiceEntry| {
            let state = entry.service.scaling.get_or_insert_default();
            (state.scaled_at, state.reason) = (Some(then), "they are busy".to_owned());
        };
        let since = format!("{whole} since 2 minutes ago: they are busy");
        assert_eq!(line(&scaled), since);
        let waits = |entry: &mut ServiceEntry| {
            scaled(entry);
            let state = entry.service.scaling.get_or_insert_default();
            (state.low_since, state.low_most) = (Some(now), 2);
        };
        let low =
            format!("{since}; scales down to 2 in 3 minutes, unless more are needed before then");
        assert_eq!(line(&waits), low);
        let kept = |entry: &mut ServiceEntry| {
            let spec = std::sync::Arc::make_mut(&mut entry.service.spec);
            spec.min_available = Some("100%".parse().expect("is a share"));
        };
        assert_eq!(line(&kept), format!("{whole}; --min-available 100% prevents scaling down"));
        let plain = fake_node::service("Update", "Completed", "");
        assert_eq!(scaling_line(&serde_json::from_value(plain).expect("is one")), None);
    }

    #[test]
    fn a_rebased_change_keeps_given_values_and_takes_the_others_from_the_step() {
        let spec = |replicas: u32| {
            let entry: ServiceEntry = serde_json::from_value(web(replicas)).expect("is a service");
            ServiceSpec::clone(&entry.service.spec)
        };
        let mut changed =
            ServiceSpec { depends_on: vec!["db".parse().expect("a name")], ..spec(2) };
        let upon = rebase(&spec(2), &spec(7), &changed).expect("only scaled");
        assert_eq!(upon, ServiceSpec { mode: spec(7).mode, ..changed.clone() });
        let bounds = changed.autoscale.as_mut().expect("is autoscaled");
        bounds.max = 5;
        let upon = rebase(&spec(2), &spec(7), &changed).expect("only scaled");
        assert_eq!(upon.mode, spec(5).mode, "the replicas must be clamped to the new bounds");
        changed.mode = spec(4).mode;
        assert_eq!(rebase(&spec(2), &spec(7), &changed), Some(changed.clone()));
        assert_eq!(rebase(&spec(2), &spec(2), &changed), None);
        assert_eq!(
            rebase(&spec(2), &changed, &changed),
            None,
            "the specs differ in more than the number of replicas"
        );
    }

    /// A fake node on which autoscaling keeps changing the service `web`. `steps` is the number of these changes
    /// before an update succeeds. If `label` is set, another user also changes a label.
    fn busy_node(steps: u32, label: Option<&'static str>) -> FakeNode {
        let looks = AtomicU32::new(0);
        FakeNode::new(move |request| {
            if request.starts_with("GET ") {
                let step = looks.fetch_add(1, Ordering::Relaxed).min(steps);
                let mut service = web(2 + step);
                service["Meta"]["Version"] = json!(9 + step);
                if let Some(label) = label.filter(|_| step > 0) {
                    service["Spec"]["Labels"] = json!({"by": label});
                }
                return service;
            }
            match request.ends_with(&format!("version={}", 9 + steps)) {
                true => written(20),
                false => json!({"Message": "it was changed", "Code": "version_conflict"}),
            }
        })
    }

    #[tokio::test]
    async fn a_change_is_repeated_after_a_step_of_autoscaling() {
        let line = "service update --detach --priority 60 web";
        let node = busy_node(2, None);
        assert_eq!(node.run(line).await, Ok(()));
        assert_eq!(node.changes().len(), 3);
        let node = busy_node(1, Some("somebody"));
        let refused = node.run(line).await.expect_err("another user changed a label");
        assert_eq!((refused.exit, node.changes().len()), (Exit::Conflict, 1));
    }

    #[tokio::test]
    async fn a_change_conflicts_with_another_users_pause() {
        let looks = AtomicU32::new(0);
        let node = FakeNode::new(move |request| {
            if !request.starts_with("GET ") {
                return json!({"Message": "it was changed", "Code": "version_conflict"});
            }
            let look = looks.fetch_add(1, Ordering::Relaxed).min(1);
            let phase = if look == 0 { "Rolling" } else { "Paused" };
            let mut service = fake_node::service("Update", phase, "");
            service["Meta"]["Version"] = json!(9 + look);
            service
        });
        let refused = node.run("service update --detach --priority 60 web").await;
        assert_eq!(refused.expect_err("it was paused").exit, Exit::Conflict);
        assert_eq!(node.changes().len(), 1);
    }

    #[tokio::test]
    async fn a_change_is_repeated_after_a_step_of_an_update() {
        let node = |steps: u32, code: &'static str| {
            let looks = AtomicU32::new(0);
            FakeNode::new(move |request| {
                if request.starts_with("GET ") {
                    let mut service = web(2);
                    let step = looks.fetch_add(1, Ordering::Relaxed).min(steps);
                    service["Meta"]["Version"] = json!(9 + step);
                    return service;
                }
                match request.ends_with(&format!("version={}", 9 + steps)) {
                    true => written(20),
                    false => json!({"Message": "it was changed", "Code": code}),
                }
            })
        };
        for line in ["service update --detach --priority 60 web", "service scale --detach web=3"] {
            let updating = node(2, "version_conflict");
            assert_eq!(updating.run(line).await, Ok(()));
            assert_eq!(updating.changes().len(), 3);
            let always_updating = node(99, "version_conflict");
            assert_eq!(always_updating.run(line).await.expect_err("gives up").exit, Exit::Conflict);
            assert_eq!(always_updating.changes().len(), 6);
            let outdated = node(2, "revision_conflict");
            let refused = outdated.run(line).await.expect_err("a revision conflict is final");
            assert_eq!((refused.exit.code(), outdated.changes().len()), (4, 1));
        }
    }
}
