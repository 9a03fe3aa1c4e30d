//! The replicated objects as series: those of kube-state-metrics, and those of services and alerts.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use swarm_control::counts;
use swarm_control::node_names::NodeNames;
use swarm_gate::Pass;
use swarm_metrics::{Exposition, Labels};
use swarm_model::alert::{AlertProblem, AlertRule};
use swarm_model::job::RunPhase;
use swarm_model::node::{Availability, Node, Reachability};
use swarm_model::ordering::OrderBy as _;
use swarm_model::task::Task;
use swarm_model::task_state::{DesiredState, ObservedState};
use swarm_model::view::View;

use super::workload::{Workload, image};

struct Writer<'a> {
    out: Exposition,
    view: &'a View,
    nodes: NodeNames<'a>,
    /// Kind, namespace and name of what has series already. A task and its replacement may have the same name.
    seen: BTreeSet<(&'static str, &'a str, String)>,
}

/// The series of everything that the caller sees.
pub(super) fn expose(pass: &Pass) -> Exposition {
    let view = &*pass.view();
    let mut writer = Writer {
        out: Exposition::default(),
        view,
        nodes: NodeNames::of(view),
        seen: BTreeSet::new(),
    };
    if pass.sees_machines() {
        view.nodes.values().for_each(|it| writer.node(it));
    }
    for service in view.services.values().filter(|it| !it.removing) {
        let workload = Workload::of(pass, service);
        let mut tasks: Vec<&Task> = view.tasks_of(service.id).map(AsRef::as_ref).collect();
        tasks.order_by_key(|it| (it.slot, Reverse(it.meta.created_at)));
        writer.service(&workload, &tasks);
        tasks.chunk_by(|one, next| one.slot == next.slot).for_each(|it| writer.slot(&workload, it));
    }
    writer.alerts(&pass.firing_alerts());
    if let Some(at) = pass.last_backup() {
        let name = "swarm_backup_last_timestamp_seconds";
        writer.out.add(
            name,
            "The last successful backup.",
            &Labels::default(),
            at.as_millis() / 1000,
        );
    }
    writer.out
}

impl<'a> Writer<'a> {
    fn flag(&mut self, name: &str, help: &str, labels: &Labels, value: bool) {
        self.out.add(name, help, labels, u8::from(value));
    }

    /// Each alert comes with whether it is silenced.
    fn alerts(&mut self, firing: &[(AlertProblem, bool)]) {
        let (mut by_rule, mut by_object) = (BTreeMap::<_, u32>::new(), BTreeMap::<_, u32>::new());
        for (problem, is_silenced) in firing {
            *by_rule.entry(problem.rule).or_default() += 1;
            let namespace = problem.namespace.as_ref().map_or("", |it| it.as_str());
            let object = (problem.rule, namespace, problem.name.as_str());
            *by_object.entry(object).or_default() += u32::from(!is_silenced);
        }
        let labels = |rule: AlertRule| {
            Labels::default().with("rule", rule.name()).with("severity", rule.severity().name())
        };
        for (rule, count) in by_rule {
            let help = "Alerts that are not resolved yet.";
            self.out.add("swarm_alerts_firing", help, &labels(rule), count);
        }
        for ((rule, namespace, name), count) in by_object {
            let labels = labels(rule).with("namespace", namespace).with("object", name);
            self.out.add("swarm_object_alerts", "Those that are not silenced.", &labels, count);
        }
    }

    fn is_new(&mut self, kind: &'static str, workload: &Workload<'a>, name: &str) -> bool {
        self.seen.insert((kind, workload.service.spec.namespace.as_str(), name.to_owned()))
    }

    fn is_ready(&self, task: &Task) -> bool {
        let node = task.node.and_then(|it| self.view.nodes.get(&it));
        task.takes_work() && node.is_some_and(|it| it.status.reachability != Reachability::Down)
    }

    fn node(&mut self, node: &Node) {
        let labels = Labels::default().with("node", self.nodes.get(node.id));
        let info =
            labels.with("kubelet_version", &node.description.version).with("system_uuid", node.id);
        self.flag("kube_node_info", "A node.", &info, true);
        self.flag(
            "kube_node_role",
            "The role of a node.",
            &labels.with("role", node.spec.role),
            true,
        );
        let is_closed = node.spec.availability != Availability::Active;
        self.flag(
            "kube_node_spec_unschedulable",
            "Whether a node is paused or drained.",
            &labels,
            is_closed,
        );
        for (status, state) in [
            ("true", Reachability::Ready),
            ("false", Reachability::Down),
            ("unknown", Reachability::Unknown),
        ] {
            let labels = labels.with("condition", "Ready").with("status", status);
            self.flag(
                "kube_node_status_condition",
                "The state of a node.",
                &labels,
                node.status.reachability == state,
            );
        }
    }

    fn service(&mut self, workload: &Workload<'a>, tasks: &[&Task]) {
        let (service, namespace) = (workload.service, workload.namespace());
        let labels = namespace.with("service", &service.spec.name);
        if self.is_new("Namespace", workload, "") {
            self.flag("kube_namespace_labels", "A namespace with services.", &namespace, true);
        }
        if service.template.standalone().is_some() {
            return;
        }
        let restarts: u64 =
            tasks.iter().filter(|it| it.is_active()).map(|it| u64::from(it.restart.streak)).sum();
        self.out.add(
            "swarm_service_restarts",
            "Consecutive restarts of the slots.",
            &labels,
            restarts,
        );
        if service.spec.mode.is_job() {
            let successes =
                self.view.runs_of(service.id).filter(|it| it.phase == RunPhase::Complete);
            if let Some(end) = successes.filter_map(|it| it.ended_at).max() {
                let name = "swarm_job_last_success_timestamp_seconds";
                self.out.add(
                    name,
                    "The end of the last successful run.",
                    &labels,
                    end.as_millis() / 1000,
                );
            }
            let has_failed = self
                .view
                .current_run(service.id)
                .is_some_and(|it| matches!(it.phase, RunPhase::Failed { .. }));
            self.flag(
                "swarm_job_failed",
                "Whether the newest run has failed.",
                &labels,
                has_failed,
            );
            return;
        }
        let ready: BTreeSet<_> =
            tasks.iter().filter(|it| self.is_ready(it)).map(|it| it.slot).collect();
        let (ready, desired) = (ready.len(), counts(self.view, service).desired as usize);
        self.out.add(
            "swarm_service_desired_tasks",
            "Slots that should have a task.",
            &labels,
            desired,
        );
        self.out.add("swarm_service_ready_tasks", "Slots with a ready task.", &labels, ready);
        self.replicas(workload, desired, ready);
    }

    fn replicas(&mut self, workload: &Workload<'a>, desired: usize, ready: usize) {
        let (kind, names): (_, &[&str]) = match workload.kind {
            "Deployment" => (
                "deployment",
                &[
                    "labels",
                    "spec_replicas",
                    "status_replicas_available",
                    "status_replicas_unavailable",
                ],
            ),
            "StatefulSet" => ("statefulset", &["labels", "replicas", "status_replicas_ready"]),
            "DaemonSet" => {
                ("daemonset", &["labels", "status_desired_number_scheduled", "status_number_ready"])
            }
            _ => return,
        };
        if self.is_new(kind, workload, workload.name) {
            let (labels, lacking) =
                (workload.namespace().with(kind, workload.name), desired.saturating_sub(ready));
            let values = [
                ("A workload.", 1),
                ("Desired pods.", desired),
                ("Ready pods.", ready),
                ("Missing pods.", lacking),
            ];
            for (name, (help, value)) in names.iter().zip(values) {
                self.out.add(&format!("kube_{kind}_{name}"), help, &labels, value);
            }
        }
    }

    /// Adds the pods among the `tasks` of a slot, which begin with the newest.
    fn slot(&mut self, workload: &Workload<'a>, tasks: &[&Task]) {
        let has_exited =
            |it: &Task| it.status.state.is_terminal() && it.status.state != ObservedState::Shutdown;
        for (at, task) in tasks.iter().enumerate() {
            let is_result = at == 0 && has_exited(task) && task.desired != DesiredState::Remove;
            if !task.is_active() && !is_result {
                continue;
            }
            let name = workload.pod_name(task);
            if self.is_new("Pod", workload, &name) {
                let mut earlier = tasks[at + 1..].to_vec();
                earlier.retain(|it| has_exited(it) && it.template_version == task.template_version);
                let pod = workload.namespace().with("pod", name);
                self.pod(workload, task, &pod);
                self.container(task, &earlier, &pod.with("container", &workload.container));
            }
        }
    }

    fn pod(&mut self, workload: &Workload<'a>, task: &Task, pod: &Labels) {
        let placed =
            task.node.map_or_else(|| pod.clone(), |it| pod.with("node", self.nodes.get(it)));
        let info =
            placed.with("created_by_kind", workload.kind).with("created_by_name", workload.name);
        self.flag("kube_pod_info", "A pod.", &info.with("uid", task.id.uid()), true);
        let phase = match task.status.state {
            ObservedState::Complete => "Succeeded",
            state if state.is_terminal() => "Failed",
            state if state == ObservedState::Running || task.status.health.is_some() => "Running",
            _ => "Pending",
        };
        for it in ["Pending", "Running", "Succeeded", "Failed"] {
            self.flag(
                "kube_pod_status_phase",
                "The phase of a pod.",
                &pod.with("phase", it),
                it == phase,
            );
        }
        let reserved = &task.template.resources.reservations;
        let requests = [reserved.cpu.0, reserved.memory.0].map(|it| (it > 0).then_some(it));
        for (name, help, values) in [
            ("kube_pod_container_resource_requests", "A reservation.", requests),
            ("kube_pod_container_resource_limits", "A limit.", workload.limits(self.view, task)),
        ] {
            for (value, (resource, unit, scale)) in
                values.into_iter().zip([("cpu", "core", 1e3), ("memory", "byte", 1.0)])
            {
                let Some(value) = value else { continue };
                let labels =
                    placed.with("container", &workload.container).with("resource", resource);
                self.out.add(name, help, &labels.with("unit", unit), value as f64 / scale);
            }
        }
    }

    fn container(&mut self, task: &Task, earlier: &[&Task], labels: &Labels) {
        let (status, has_ended) = (&task.status, task.status.state.is_terminal());
        let is_probed = status.state == ObservedState::Starting && status.health.is_some();
        let runs = status.runs() || is_probed && !status.is_restarting();
        let restarts = earlier.len() as u64 + status.restarts.map_or(0, |it| u64::from(it.count));
        // Only the last few tasks of a slot are kept.
        let restarts = restarts.max(u64::from(task.restart.streak));
        self.flag(
            "kube_pod_container_info",
            "A container.",
            &labels.with("image", image(task)),
            true,
        );
        self.out.add(
            "kube_pod_container_status_restarts_total",
            "Restarts of a container.",
            labels,
            restarts,
        );
        for (name, value) in [
            ("kube_pod_container_status_ready", self.is_ready(task)),
            ("kube_pod_container_status_running", runs),
            ("kube_pod_container_status_waiting", !runs && !has_ended),
            ("kube_pod_container_status_terminated", has_ended),
        ] {
            self.flag(name, "Whether a container is in this state.", labels, value);
        }
        if !runs && !has_ended {
            let reason = match task.node {
                None => "Pending",
                Some(_) if restarts > 0 || status.is_restarting() => "CrashLoopBackOff",
                Some(_) => "ContainerCreating",
            };
            let name = "kube_pod_container_status_waiting_reason";
            self.flag(name, "Why a container waits.", &labels.with("reason", reason), true);
        }
        if let Some(exit) =
            status.restarts.and_then(|it| it.last_exit).or_else(|| earlier.first()?.status.exit)
        {
            let reason = if exit.oom_killed {
                "OOMKilled"
            } else if exit.success() {
                "Completed"
            } else {
                "Error"
            };
            let (name, help) =
                ("kube_pod_container_status_last_terminated", "How the previous run ended.");
            self.flag(&format!("{name}_reason"), help, &labels.with("reason", reason), true);
            self.out.add(&format!("{name}_exitcode"), help, labels, exit.shell_code());
        }
    }
}
