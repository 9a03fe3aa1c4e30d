//! Counts pods against PodDisruptionBudgets as the user declared them. Uses no I/O.
//!
//! The `MinAvailable` of a service can be lower than the minimum that its budget declares, because an update must
//! be able to stop a pod. That reason does not apply to evictions, so they are checked against the declared
//! minimum.

use serde_json::Value;
use swarm_kube::selects_labels;
use swarm_model::share::Share;

use crate::snapshot::{Record, Snapshot};

/// The pods of one workload under a budget.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Count {
    pub(crate) wanted: usize,
    pub(crate) ready: usize,
    /// How many pods must stay ready.
    pub(crate) least: usize,
}

impl Count {
    /// The pods of all workloads that `budget` selects, and these workloads.
    pub(crate) fn of<'a>(snapshot: &'a Snapshot, budget: &Record) -> (Self, Vec<&'a Record>) {
        let spec = &budget.object.json["spec"];
        let is_selected = |it: &&Record| {
            let pod = it.object.json.pointer("/spec/template").unwrap_or(&it.object.json);
            !it.is_native()
                && it.kind() != "CronJob"
                && it.namespace() == budget.namespace()
                && selects_labels(&spec["selector"], &pod["metadata"]["labels"])
        };
        let all: Vec<&Record> = snapshot.workloads().filter(is_selected).collect();
        let services = all.iter().filter_map(|it| snapshot.service(it));
        let wanted = services.map(|it| it.service_status.desired_tasks as usize).sum();
        let ready = all
            .iter()
            .filter(|it| it.text("/metadata/deletionTimestamp").is_empty())
            .flat_map(|it| snapshot.tasks_of(it))
            .filter(|it| snapshot.is_ready(&it.task))
            .count();
        (Self { wanted, ready, least: declared(spec, wanted) }, all)
    }

    /// How many ready pods may be evicted.
    pub(crate) fn spare(self) -> usize {
        self.ready.saturating_sub(self.least)
    }
}

/// How many of the `wanted` pods must stay available according to the spec of a budget.
fn declared(spec: &Value, wanted: usize) -> usize {
    let pods = |field: &str| {
        let text = spec[field].as_str().map_or_else(|| spec[field].to_string(), str::to_owned);
        text.parse::<Share>().ok().map(|it| it.of(wanted))
    };
    pods("minAvailable")
        .or(pods("maxUnavailable").map(|it| wanted.saturating_sub(it)))
        .unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use serde_json::json;
    use swarm_model::service::ServiceMode;

    use super::*;
    use crate::snapshot::testing::with_down_node;

    #[test]
    fn a_pod_on_a_down_node_uses_up_the_budget() {
        let snapshot = with_down_node("StatefulSet", ServiceMode::Replicated { replicas: 3 });
        let (count, _) = Count::of(&snapshot, &snapshot.records[1]);
        assert_eq!((count.wanted, count.ready, count.least, count.spare()), (3, 2, 2, 0));
    }

    #[test]
    fn shares_are_rounded_up_as_in_kubernetes() {
        for (spec, least) in [
            (json!({"minAvailable": 3}), 3),
            (json!({"minAvailable": "50%"}), 2),
            (json!({"maxUnavailable": 0}), 3),
            (json!({"maxUnavailable": "50%"}), 1),
            (json!({"maxUnavailable": 9}), 0),
            (json!({}), 0),
        ] {
            assert_eq!(declared(&spec, 3), least, "{spec}");
        }
    }
}
