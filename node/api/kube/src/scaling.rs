//! Translates HorizontalPodAutoscalers and PodDisruptionBudgets into settings of the targeted services.

use swarm_model::autoscale::{Autoscale, DEFAULT_WINDOW_MS, ScalePace, ScaleRules};
use swarm_model::service::{ServiceMode, ServiceSpec};
use swarm_model::share::Share;
use swarm_model::update::Order;

use crate::cursor::Cursor;
use crate::links;
use crate::names::Names as _;
use crate::names::SERVICE_LABEL;
use crate::object_index::{NEEDS_0_11, ObjectIndex, WORKLOADS, has_0_11, pod_labels};
use crate::selector::selects;
use crate::{quantity, unmanaged_targets};

pub(crate) const AUTOSCALER: &str = "HorizontalPodAutoscaler";
pub(crate) const BUDGET: &str = "PodDisruptionBudget";

/// Whether an autoscaler or a budget applies to a workload.
fn is_for(rule: &Cursor<'_>, workload: &Cursor<'_>) -> bool {
    let (target, key) = (rule.get("spec.scaleTargetRef"), workload.key());
    match rule.key().kind.as_str() {
        BUDGET => selects(&rule.get("spec.selector"), &pod_labels(workload)),
        _ => target.get("kind").str() == key.kind && target.get("name").str() == key.name,
    }
}

/// The spec of a workload's autoscaler or budget. A second autoscaler or budget for the same workload is refused.
fn only<'a>(world: &'a ObjectIndex<'_>, kind: &str, workload: &Cursor<'_>) -> Option<Cursor<'a>> {
    let mut rules = match kind {
        BUDGET => world.selecting(&workload.key().namespace, &pod_labels(workload)),
        _ => world.linked(&links::uses(workload.key())),
    };
    rules.retain(|rule| rule.key().kind == kind && is_for(rule, workload));
    if let [first, second, ..] = &rules[..] {
        second.refuse(format!("{} already has {}", workload.key().title(), first.key().title()));
    }
    rules.first().map(|rule| rule.get("spec"))
}

/// Checks an autoscaler or a budget, even if its workload does not exist yet.
pub(crate) fn check(world: &ObjectIndex<'_>, root: &Cursor<'_>) {
    let mut workloads = world.selectable_by(root);
    let named =
        links::references(root).into_iter().filter(|it| WORKLOADS.contains(&it.kind.as_str()));
    workloads.extend(named.filter_map(|it| world.get(&it)));
    workloads.retain(|workload| is_for(root, workload));
    let spec = root.get("spec");
    if root.key().kind == AUTOSCALER {
        rules(world, &spec);
        let kind = spec.get("scaleTargetRef.kind");
        if !matches!(
            kind.str(),
            "Deployment" | "StatefulSet" | "ReplicaSet" | "ReplicationController"
        ) {
            kind.refuse("must be a kind that has replicas");
        }
    } else if spec.get("minAvailable").node.is_some() && spec.get("maxUnavailable").node.is_some() {
        spec.refuse("must have either minAvailable or maxUnavailable");
    }
    let is_native = check_native(world, &spec, !workloads.is_empty());
    // helm sends a budget before its workload.
    let is_early = world.may_wait && root.key().kind == BUDGET;
    if workloads.is_empty() && !is_native && !is_early {
        root.warn("has no effect yet: no workload matches");
    }
}

/// Reports an autoscaler or a budget that aims at a service without a manifest. Returns whether it does.
fn check_native(world: &ObjectIndex<'_>, spec: &Cursor<'_>, has_workload: bool) -> bool {
    if spec.key().kind == BUDGET {
        let at = spec.get("selector");
        return unmanaged_targets::check(world, &at, has_workload, "--min-available", |labels| {
            selects(&at, labels)
        });
    }
    let at = spec.get("scaleTargetRef.name");
    unmanaged_targets::check(world, &at, has_workload, "--autoscale", |labels| {
        labels.get(SERVICE_LABEL).is_some_and(|name| name.as_str() == at.str())
    })
}

/// The target CPU utilization of an autoscaler in percent, and its other rules.
fn rules(world: &ObjectIndex<'_>, spec: &Cursor<'_>) -> (u32, Option<ScaleRules>) {
    let (mut cpu, mut rules) =
        (spec.get("targetCPUUtilizationPercentage").count(), ScaleRules::default());
    let (is_known, mut others) = (has_0_11(world.view), Vec::new());
    for metric in spec.get("metrics").items() {
        let target = metric.get("resource.target");
        let percent = target.get("averageUtilization").count().filter(|it| *it > 0);
        let value = quantity::thousandths(target.get("averageValue").str()).filter(|it| *it > 0);
        match (metric.get("resource.name").str(), percent, value) {
            ("cpu", Some(_), _) => cpu = percent,
            ("cpu" | "memory", None, None) if !target.is_recorded() => {
                target.refuse("needs an averageUtilization or an averageValue above 0")
            }
            _ if !is_known => others.push(metric),
            ("cpu", _, Some(it)) => rules.cpu_milli = it.try_into().unwrap_or(u32::MAX),
            ("memory", Some(it), _) => rules.memory_percent = it,
            ("memory", _, Some(it)) => {
                rules.memory_bytes = it.div_ceil(1000).try_into().unwrap_or(u64::MAX)
            }
            _ => others.push(metric),
        }
    }
    let cpu = cpu.or((rules != ScaleRules::default()).then_some(0));
    let why =
        if is_known { "only the CPU and memory of whole pods are measured" } else { NEEDS_0_11 };
    for other in others {
        match cpu {
            Some(_) => other.warn(format!("has no effect: {why}")),
            None => other.refuse(format!("not supported: {why}")),
        }
    }
    let up = spec.get("behavior.scaleUp");
    rules.up_window_ms =
        up.get("stabilizationWindowSeconds").count().unwrap_or(0).saturating_mul(1000);
    (rules.up, rules.down) = (pace(&up), pace(&spec.get("behavior.scaleDown")));
    let rules = Some(rules).filter(|it| *it != ScaleRules::default());
    if rules.is_some() && !is_known {
        spec.get("behavior").warn(format!("has no effect: {NEEDS_0_11}"));
    }
    (cpu.unwrap_or(80), rules.filter(|_| is_known))
}

/// The policies of one direction.
fn pace(at: &Cursor<'_>) -> ScalePace {
    let (select, mut pace) = (at.get("selectPolicy").str(), ScalePace::default());
    if select == "Disabled" {
        return ScalePace { tasks_period_ms: 1, ..pace };
    }
    for policy in at.get("policies").items() {
        let (value, period) = match policy.get("type").str() {
            "Pods" => (&mut pace.tasks, &mut pace.tasks_period_ms),
            _ => (&mut pace.percent, &mut pace.percent_period_ms),
        };
        match (policy.get("value").count(), policy.get("periodSeconds").count()) {
            _ if *period > 0 => policy.warn("has no effect: the first policy of each type applies"),
            (Some(count @ 1..), Some(seconds @ 1..=1800)) => {
                (*value, *period) = (count, seconds * 1000)
            }
            _ => policy.refuse("needs a value above 0, and periodSeconds from 1 to 1800"),
        }
    }
    let tolerance = at.get("tolerance").non_empty().and_then(quantity::thousandths);
    let tolerance_percent = tolerance.map(|it| (it / 10).try_into().unwrap_or(u8::MAX));
    ScalePace { is_strict: select == "Min", tolerance_percent, ..pace }
}

/// Adds the autoscaler of a workload to its service.
pub(crate) fn autoscale(world: &ObjectIndex<'_>, root: &Cursor<'_>, service: &mut ServiceSpec) {
    let Some(spec) = only(world, AUTOSCALER, root) else { return };
    // As in Kubernetes, a workload with zero replicas is not scaled.
    let ServiceMode::Replicated { replicas: replicas @ 1.. } = &mut service.mode else { return };
    let window = spec.get("behavior.scaleDown.stabilizationWindowSeconds").millis();
    let (cpu_percent, rules) = rules(world, &spec);
    if rules.is_some_and(|it| it.memory_percent > 0)
        && service.task_template.resources.reservations.memory.0 == 0
    {
        spec.get("metrics").warn("the utilization of memory needs pods that request memory");
    }
    let autoscale = Autoscale {
        min: spec.get("minReplicas").count().unwrap_or(1),
        max: spec.get("maxReplicas").count().unwrap_or(1),
        cpu_percent,
        window_ms: window.unwrap_or(DEFAULT_WINDOW_MS),
        rules,
    };
    let (nearest, given) = (autoscale.nearest(*replicas), root.get("spec.replicas"));
    let is_set = given.node.is_some() && !root.is_recorded();
    if nearest != *replicas && is_set && world.live(root.key()).is_some() {
        given.warn(format!(
            "is outside the autoscaler's limits, {} to {}: the number of pods becomes {nearest}, and stays so \
             if the autoscaler is deleted",
            autoscale.min, autoscale.max
        ));
    }
    *replicas = nearest;
    service.autoscale = Some(autoscale);
}

/// A service with the number of tasks of `current`, as far as the service's autoscaler allows. The service is
/// unchanged if `current` is `None`.
pub(crate) fn keep(service: ServiceSpec, current: Option<ServiceMode>) -> ServiceSpec {
    let mode = match (service.autoscale, current) {
        (Some(bounds), Some(ServiceMode::Replicated { replicas })) => {
            ServiceMode::Replicated { replicas: bounds.nearest(replicas) }
        }
        (None, Some(mode)) => mode,
        (Some(_), Some(_)) | (_, None) => service.mode,
    };
    ServiceSpec { mode, ..service }
}

/// Adds the disruption budget of a workload to its service.
pub(crate) fn budget(world: &ObjectIndex<'_>, root: &Cursor<'_>, service: &mut ServiceSpec) {
    let Some(spec) = only(world, BUDGET, root) else { return };
    // A budget of several workloads is no minimum of one of them. Evictions count their pods together.
    let is_shared = |it: Cursor<'_>| {
        world.selectable_by(&it).iter().any(|other| other.key() != root.key() && is_for(&it, other))
    };
    if root.key().kind == "Pod" || world.get(spec.key()).is_some_and(is_shared) {
        return;
    }
    let replicas = match (service.autoscale, service.mode) {
        (Some(autoscale), _) => autoscale.min,
        (None, ServiceMode::Replicated { replicas }) => replicas,
        (None, _) => return,
    };
    let share = |field| spec.get(field).str().parse::<Share>().ok();
    let mut least = match (share("minAvailable"), share("maxUnavailable")) {
        (Some(share), _) => share,
        (None, Some(Share::Count(count))) => Share::Count(replicas.saturating_sub(count)),
        (None, Some(Share::Percent(percent))) => Share::Percent(100 - percent),
        (None, None) => return,
    };
    let task = &service.task_template;
    let order = service.update.order.or_else(|| task.default_order());
    let stops_first = order == Some(Order::StopFirst) || !task.ports.is_empty();
    if stops_first && least.of(replicas as usize) >= replicas as usize {
        least = Share::Count(replicas.saturating_sub(1));
        // With a rollout, the lower minimum applies only to native drains.
        if service.rollout.is_none() {
            spec.warn(format!(
            "keeps only {least} pods of {} available, because an update stops the old pod first",
            root.key().title()
        ));
        }
    }
    service.min_available = Some(least);
}

/// Whether a workload has an autoscaler.
pub(crate) fn is_scaled(world: &ObjectIndex<'_>, root: &Cursor<'_>) -> bool {
    only(world, AUTOSCALER, root).is_some()
}
