//! A snapshot for the tests of statuses.

use std::sync::Arc;

use serde_json::{Value, json};
use swarm_kube::Recorded;
use swarm_model::fuzz::sample;
use swarm_model::id::{NodeId, ObjectId, ServiceId, TaskId};
use swarm_model::meta::{Meta, Version};
use swarm_model::node::{Reachability, Role};
use swarm_model::restart::RestartRecord;
use swarm_model::service::{Service, ServiceMode};
use swarm_model::share::Share;
use swarm_model::slot::Slot;
use swarm_model::task::{Task, TaskStatus};
use swarm_model::task_state::{DesiredState, ObservedState};
use swarm_model::view::View;
use swarm_native::types::{Outlook, ServiceCounts, ServiceEntry, TaskEntry};

use super::{Contents, Record, Snapshot};

/// A workload of `kind` with a running task on each of three nodes. The first node is down. The records are the
/// workload and a budget that allows one unavailable pod.
pub(crate) fn with_down_node(kind: &str, mode: ServiceMode) -> Snapshot {
    let mut spec = sample::service(mode);
    spec.min_available = Some(Share::Count(2));
    spec.task_template.placement = Default::default();
    let service = Service {
        id: ServiceId::from_raw(1),
        meta: Meta::default(),
        template_version: Version::default(),
        template: Arc::new(spec.task_template.clone()),
        spec: Arc::new(spec),
        previous_spec: None,
        removing: false,
        update: None,
        schedule: None,
        scaling: None,
        created_by: None,
    };
    let (mut view, mut tasks) = (View::default(), Vec::new());
    for number in 1..=3 {
        let mut node = sample::node(NodeId::from_raw(number), Role::Manager);
        node.status.reachability =
            if number == 1 { Reachability::Down } else { Reachability::Ready };
        tasks.push(task(&service, node.id));
        view.put_task(task(&service, node.id).task);
        view.nodes.insert(node.id, Arc::new(node));
    }
    let record = |json: Value, index: Option<usize>| {
        let object = Recorded { json, native: service.spec.name.clone(), waits: false };
        Record::new(Arc::new(object), ObjectId::default(), Meta::default(), index)
    };
    let budget =
        json!({"kind": "PodDisruptionBudget", "spec": {"selector": {}, "maxUnavailable": 1}});
    let records = vec![record(json!({"kind": kind}), Some(0)), record(budget, None)];
    let desired_tasks = swarm_control::counts(&view, &service).desired;
    let entry = ServiceEntry {
        service,
        service_status: ServiceCounts { desired_tasks, ..ServiceCounts::default() },
        update_status: None,
        run_status: None,
        next_run_at: None,
        chosen_ports: Vec::new(),
        port_conflicts: Vec::new(),
    };
    Snapshot(Arc::new(Contents {
        revision: 0,
        view: Arc::new(view),
        records,
        natives: Vec::new(),
        deleted: Vec::new(),

        services: vec![entry],
        tasks,
        nodes: Vec::new(),
        volumes: Vec::new(),
        has_cluster: false,
    }))
}

fn task(service: &Service, node: NodeId) -> TaskEntry {
    let task = Task {
        id: TaskId::from_raw(node.raw()),
        meta: Meta::default(),
        service: service.id,
        slot: Slot::Node(node),
        node: Some(node),
        template_version: service.template_version,
        template: Arc::clone(&service.template),
        desired: DesiredState::Running,
        status: TaskStatus { state: ObservedState::Running, ..TaskStatus::default() },
        not_before: None,
        restart: RestartRecord::default(),
        eviction: None,
        update: None,
        ran_at: None,
        amendment: None,
    };
    TaskEntry {
        task,
        name: String::new(),
        service_name: String::new(),
        node_hostname: String::new(),
        node_hostname_shared: false,
        outlook: Outlook::default(),
        note: String::new(),
        next_attempt_at: None,
        current: true,
        rejected_everywhere: false,
        addresses: Vec::new(),
    }
}
