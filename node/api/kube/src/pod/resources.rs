//! Combines the requests and limits of a pod's containers into the resources of one task.

use std::collections::BTreeSet;

use swarm_model::resources::{DEVICE_PREFIX, Limits, ResourceRequirements};
use swarm_model::units::{Bytes, MilliCpu};

use crate::cursor::Cursor;
use crate::quantity::thousandths;

/// The lowest memory limit that a task can have.
const MEMORY_BYTES_MIN: u64 = 4096;

/// A container's request or limit for the resource `name`, in thousandths of the resource's unit. `list` is either
/// `requests` or `limits`. The request defaults to the limit.
pub(super) fn amount(container: &Cursor<'_>, list: &str, name: &str) -> Option<u128> {
    let given = |list| {
        let amounts = container.get("resources").get(list).fields();
        thousandths(amounts.iter().find(|(it, _)| *it == name)?.1.str())
    };
    given(list).or_else(|| given("limits").filter(|_| list == "requests"))
}

/// The limits of a container, or those that a pod's spec sets for all its containers.
pub(super) fn limits(at: &Cursor<'_>) -> Limits {
    let limit = |name: &str, unit: u128| {
        let (field, most) = (
            at.get("resources.limits").get(name),
            amount(at, "limits", name).filter(|it| *it > 0)?,
        );
        let units = u64::try_from(most.div_ceil(unit)).unwrap_or(u64::MAX);
        if name == "memory" && units < MEMORY_BYTES_MIN {
            field.refuse(
                "must be at least 4Ki: the suffix m means thousandths, and Mi means mebibytes",
            );
        } else if amount(at, "requests", name) > Some(most) {
            field.refuse(format!("the limit must not be below its request for {name}"));
        } else {
            return Some(units);
        }
        None
    };
    Limits {
        cpu: limit("cpu", 1).map(MilliCpu),
        memory: limit("memory", 1000).map(Bytes),
        pids: None,
    }
}

/// The resources of a pod, and the limit for its files. Containers that run together add up. A pod has a limit if
/// all its containers have one; with `limits_all`, init containers need none.
pub(super) fn of_pod(spec: &Cursor<'_>, limits_all: bool) -> (ResourceRequirements, Option<Bytes>) {
    let inits = spec
        .get("initContainers")
        .items()
        .into_iter()
        .map(|it| (it.get("restartPolicy").str() == "Always", it));
    let all: Vec<_> =
        inits.chain(spec.get("containers").items().into_iter().map(|it| (true, it))).collect();
    let total = |list: &str, name: &str, unit: u128| {
        let (mut sum, mut most) = (0_u128, 0);
        for (stays, container) in &all {
            let with = sum.saturating_add(amount(container, list, name).unwrap_or(0));
            (sum, most) = (if *stays { with } else { sum }, with.max(most));
        }
        let is_given = most == 0 || spec.get("resources").get(list).get(name).node.is_some();
        let most = amount(spec, list, name).filter(|_| is_given).unwrap_or(most);
        u64::try_from(most.div_ceil(unit)).unwrap_or(u64::MAX)
    };
    let limit = |name: &str, unit: u128, has: fn(Limits) -> bool| {
        let is_limited = has(limits(spec))
            || all.iter().all(|(stays, it)| has(limits(it)) || limits_all && !stays);
        Some(total("limits", name, unit))
            .filter(|it| is_limited && (has(limits(spec)) || *it >= total("requests", name, unit)))
    };
    let mut resources = ResourceRequirements::default();
    resources.reservations.cpu = MilliCpu(total("requests", "cpu", 1));
    resources.reservations.memory = Bytes(total("requests", "memory", 1000));
    resources.limits.cpu = limit("cpu", 1, |it| it.cpu.is_some()).map(MilliCpu);
    resources.limits.memory = limit("memory", 1000, |it| it.memory.is_some()).map(Bytes);
    let mut devices = BTreeSet::new();
    for (_, container) in &all {
        for (name, at) in ["resources.requests", "resources.limits"]
            .iter()
            .flat_map(|it| container.get(it).fields())
        {
            match (name, name.split_once('/')) {
                ("cpu" | "memory" | "ephemeral-storage", _) => {}
                (_, Some((_, class))) => drop(devices.insert((name, class))),
                (_, None) => at.refuse(
                    "not supported: resources are cpu, memory and devices like nvidia.com/gpu",
                ),
            }
        }
    }
    let device = |(name, class)| (format!("{DEVICE_PREFIX}{class}"), total("requests", name, 1000));
    resources.reservations.generic =
        devices.into_iter().map(device).filter(|(_, count)| *count > 0).collect();
    (resources, Some(total("limits", "ephemeral-storage", 1000)).filter(|it| *it > 0).map(Bytes))
}
