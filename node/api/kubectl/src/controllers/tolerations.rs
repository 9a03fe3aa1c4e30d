//! Evicts the pods whose `tolerationSeconds` for a taint are over. The pod's notes say when the time began.

use std::time::Duration;

use futures::FutureExt as _;
use serde_json::Value;
use swarm_kube::{History, dormant};
use swarm_model::amendment::Amend;
use swarm_model::resource::{Resource, ResourceKey};
use swarm_model::taint::{Effect, Taint};
use swarm_model::task::Task;
use swarm_model::view::View;
use swarm_native::Replacement;

use super::runner::Next;
use crate::node::Node;
use crate::show::Pod;
use crate::stored::{self, items, text};
use crate::{amend, deletion};

const SECONDS: &str = "tolerationSeconds";
const SINCE: &str = "taintedAt";

fn has_limits(record: &Resource) -> bool {
    dormant::TOLERATIONS.iter().any(|it| !dormant::ignores(&record.spec, it))
}

pub(super) fn wakes(_view: &View, changed: &Resource) -> Vec<ResourceKey> {
    Vec::from_iter(has_limits(changed).then(|| changed.spec.key.clone()))
}

/// The taints that may evict a task.
pub(super) fn taints<'a>(view: &'a View, task: &Task) -> Vec<Taint<'a>> {
    let all = task
        .node
        .and_then(|it| view.nodes.get(&it))
        .into_iter()
        .flat_map(|it| it.spec.taints.iter());
    all.filter(|it| it.effect == Effect::NoExecute).collect()
}

/// How long a pod tolerates a taint. As in Kubernetes, the first toleration that matches counts.
fn seconds(pod: &Value, taint: &Taint<'_>) -> Option<u64> {
    let first = items(&pod["spec"]["tolerations"]).iter().find(|it| {
        ["", taint.key].contains(&text(&it["key"]))
            && ["", taint.effect.name()].contains(&text(&it["effect"]))
            && (it["operator"] == "Exists" || text(&it["value"]) == taint.value)
    });
    Some(first?[SECONDS].as_i64()?.try_into().unwrap_or(0))
}

pub(super) async fn reconcile(node: &Node, view: &View, key: &ResourceKey) -> Next {
    let Some(record) =
        view.resources.get(key).filter(|it| has_limits(it) && !stored::is_terminating(it))
    else {
        return Ok(None);
    };
    let tasks = view.services_owned_by(Some(key)).flat_map(|it| view.tasks_of(it.id));
    // A pod from before version 0.10.0 keeps its old behaviour.
    let tasks: Vec<_> = tasks.filter(|it| it.is_active() && it.template.pod().is_some()).collect();
    let (body, now, mut waits) = (stored::body(record), node.0.now().as_millis(), Vec::new());
    for task in tasks {
        let limit = taints(view, task)
            .iter()
            .filter_map(|taint| match &*key.kind {
                "Pod" => seconds(&body, taint),
                _ => seconds(&History::of(&body, view).describe(&task.template).template, taint),
            })
            .min();
        let mut notes = Pod::notes(task);
        match (limit, notes[SINCE].as_u64().filter(|it| *it <= now)) {
            (None, None) => {}
            (Some(limit), Some(since)) => match limit
                .saturating_mul(1000)
                .saturating_sub(now - since)
            {
                0 if key.kind == "Pod" => deletion::delete_one(node, record, None).boxed().await?,
                0 => drop(
                    node.ask().replace_task(&task.id.to_string(), Replacement::default()).await?,
                ),
                left => waits.push(Duration::from_millis(left)),
            },
            _ => {
                stored::set(&mut notes, &[SINCE], limit.map(|_| now).into());
                let mut amendment = task.amendment.as_deref().cloned().unwrap_or_default();
                amendment.notes = notes.to_string();
                amend::commit(
                    node,
                    Amend::Task { id: task.id, version: task.meta.version, amendment },
                    false,
                )
                .await?;
                waits.push(Duration::ZERO);
            }
        }
    }
    Ok(waits.into_iter().min())
}
