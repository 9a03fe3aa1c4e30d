//! Combines the requests and limits of a pod's containers into the resources of one task.

use std::collections::BTreeSet;

use swarm_model::resources::{DEVICE_PREFIX, ResourceRequirements};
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

/// A pod's resources: the sum over the containers that run together, or an init container's amount if that amount
/// is higher.
pub(super) fn of_pod(spec: &Cursor<'_>) -> ResourceRequirements {
    let is_sidecar = |it: &Cursor<'_>| it.get("restartPolicy").str() == "Always";
    let (mut together, inits): (Vec<_>, Vec<_>) =
        spec.get("initContainers").items().into_iter().partition(is_sidecar);
    together.extend(spec.get("containers").items());
    let total = |list: &str, name: &str, unit: u128| {
        let sum =
            together.iter().filter_map(|it| amount(it, list, name)).fold(0, u128::saturating_add);
        let most = inits.iter().filter_map(|it| amount(it, list, name)).fold(sum, u128::max);
        u64::try_from(most.div_ceil(unit)).unwrap_or(u64::MAX)
    };
    let limit = |name: &str, unit: u128| {
        let has_limit =
            |it: &&Cursor<'_>| amount(it, "limits", name).is_some_and(|limit| limit > 0);
        let limited = together.iter().find(has_limit)?;
        if !together.iter().all(|it| has_limit(&it)) {
            let reason = "has no effect: a pod only has a limit if all its containers have one";
            limited.get("resources.limits").get(name).warn(reason);
            return None;
        }
        let (most, field) =
            (total("limits", name, unit), limited.get("resources.limits").get(name));
        if name == "memory" && most < MEMORY_BYTES_MIN {
            field.refuse(
                "must be at least 4Ki: the suffix m means thousandths, and Mi means mebibytes",
            );
            return None;
        }
        if most < total("requests", name, unit) {
            // Kubernetes lets an init container without a limit use what it requests, and more.
            let is_valid = |it: &Cursor<'_>| {
                !has_limit(&it) || amount(it, "requests", name) <= amount(it, "limits", name)
            };
            if together.iter().chain(&inits).all(is_valid) {
                field.warn("has no effect: an init container without a limit requests more");
            } else {
                field.refuse(format!("the pod's limit must not be below its request for {name}"));
            }
            return None;
        }
        Some(most)
    };
    let mut resources = ResourceRequirements::default();
    resources.reservations.cpu = MilliCpu(total("requests", "cpu", 1));
    resources.reservations.memory = Bytes(total("requests", "memory", 1000));
    resources.limits.cpu = limit("cpu", 1).map(MilliCpu);
    resources.limits.memory = limit("memory", 1000).map(Bytes);
    let mut devices = BTreeSet::new();
    for container in together.iter().chain(&inits) {
        for (name, at) in ["resources.requests", "resources.limits"]
            .iter()
            .flat_map(|it| container.get(it).fields())
        {
            match (name, name.split_once('/')) {
                ("cpu" | "memory", _) => {}
                ("ephemeral-storage", _) => at.warn("has no effect: the disk of a node is shared"),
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
    resources
}
