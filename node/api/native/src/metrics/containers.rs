//! The counters of tasks, as the series of cAdvisor.

use std::collections::BTreeMap;

use swarm_control::node_names::NodeNames;
use swarm_control::task_name;
use swarm_gate::Pass;
use swarm_metrics::{Exposition, Labels};
use swarm_model::id::NodeId;
use swarm_model::view::View;
use swarm_runtime::{Counters, TaskCounters};

use super::workload::{Workload, image};

/// Adds the series of the tasks on `node`.
pub(super) fn expose(
    out: &mut Exposition,
    pass: &Pass,
    view: &View,
    node: NodeId,
    all: &TaskCounters,
) {
    let (name, mut workloads) = (NodeNames::of(view).get(node), BTreeMap::new());
    for task in view.tasks_on(node) {
        let Some((counters, service)) = all.get(&task.id).zip(view.services.get(&task.service))
        else {
            continue;
        };
        let workload = workloads.entry(service.id).or_insert_with(|| Workload::of(pass, service));
        let labels = workload
            .namespace()
            .with("pod", workload.pod_name(task))
            .with("container", &workload.container)
            .with("node", &name)
            .with("name", format!("{}.{}", task_name(view, task), task.id))
            .with("image", image(task))
            .with("container_label_com_docker_swarm_service_name", &service.spec.name);
        let [_cpu, limit] = workload.limits(view, task);
        out.add(
            "container_spec_memory_limit_bytes",
            "The limit, or 0 for none.",
            &labels,
            limit.unwrap_or(0),
        );
        out.add(
            "container_last_seen",
            "The time of the scrape.",
            &labels,
            pass.now().as_millis() / 1000,
        );
        of_task(out, &labels, counters);
    }
}

fn of_task(out: &mut Exposition, labels: &Labels, it: &Counters) {
    for (name, help, micros) in [
        ("container_cpu_usage_seconds_total", "CPU time.", Some(it.cpu_us)),
        (
            "container_cpu_cfs_throttled_seconds_total",
            "Time lost to the CPU limit.",
            it.throttled_us,
        ),
    ] {
        micros.into_iter().for_each(|micros| out.add(name, help, labels, micros as f64 / 1e6));
    }
    for (name, help, value) in [
        (
            "container_memory_working_set_bytes",
            "Memory without inactive files.",
            Some(it.memory.working_set),
        ),
        ("container_memory_usage_bytes", "Memory with all cached files.", Some(it.memory.total)),
        ("container_memory_rss", "Anonymous memory in bytes.", Some(it.memory.rss)),
        ("container_oom_events_total", "Processes killed for lack of memory.", it.oom_kills),
        ("container_fs_reads_bytes_total", "Bytes read from disks.", it.disk.map(|both| both[0])),
        ("container_fs_writes_bytes_total", "Bytes written to disks.", it.disk.map(|both| both[1])),
        (
            "container_start_time_seconds",
            "When the program started.",
            Some(it.started_at.as_millis() / 1000),
        ),
    ] {
        value.into_iter().for_each(|value| out.add(name, help, labels, value));
    }
    for (direction, columns) in ["receive", "transmit"].iter().zip(it.network.iter().flatten()) {
        for (unit, value) in ["bytes", "packets", "errors", "packets_dropped"].iter().zip(columns) {
            let name = format!("container_network_{direction}_{unit}_total");
            out.add(&name, "The sum of the task's own interfaces.", labels, value);
        }
    }
}
