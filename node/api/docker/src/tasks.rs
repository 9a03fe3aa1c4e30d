//! `/tasks`: lists and inspects the tasks of services, and streams their logs.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;

use serde::Serialize;
use serde_json::value::RawValue;
use swarm_model::id::{ServiceId, TaskId};
use swarm_model::probe::HealthState;
use swarm_model::slot::Slot;
use swarm_model::task::{ExitStatus, Task};
use swarm_model::task_state::ObservedState;
use swarm_model::task_template::TaskTemplate;
use swarm_model::units::Timestamp;
use swarm_model::view::View;
use swarm_node::api::types::TaskEntry;

use super::attachments::{Attachment, Attachments};
use super::call::Call;
use super::error::Error;
use super::filters::Filters;
use super::logs::{self, Source};
use super::node::path;
use super::object_meta::{Index, ObjectMeta};
use super::reply::{self, Reply};
use super::response_cache::{self, Volatile};
use super::spec;
use super::spec::types::{Empty, Port};

/// A task in Docker's form.
#[derive(Debug, Serialize)]
#[serde(rename_all = "PascalCase")]
struct Shown<'a> {
    #[serde(rename = "ID")]
    id: TaskId,
    #[serde(flatten)]
    stamp: ObjectMeta,
    labels: Empty,
    spec: Rc<RawValue>,
    #[serde(rename = "ServiceID")]
    service: ServiceId,
    slot: u32,
    #[serde(rename = "NodeID")]
    node: String,
    status: Status<'a>,
    desired_state: String,
    networks_attachments: Vec<Attachment>,
    #[serde(skip_serializing_if = "Option::is_none")]
    job_iteration: Option<Index>,
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "PascalCase")]
struct Status<'a> {
    timestamp: Timestamp,
    state: String,
    message: &'a str,
    err: &'a str,
    container_status: ContainerStatus,
    port_status: PortStatus,
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "PascalCase")]
struct ContainerStatus {
    #[serde(rename = "ContainerID")]
    id: TaskId,
    #[serde(rename = "PID")]
    pid: u32,
    exit_code: i32,
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "PascalCase")]
struct PortStatus {
    ports: Vec<Port>,
}

/// The number of a slot. Docker numbers the slots of jobs from 0.
fn number(slot: Slot) -> u32 {
    match slot {
        Slot::Replica(number) => number,
        Slot::Job { index, .. } => index.saturating_sub(1),
        Slot::Node(_) | Slot::JobNode { .. } => 0,
    }
}

/// The state that Docker's clients see. An unhealthy task runs until it is drained, but the clients would
/// count it as a success of its update.
fn state(observed: ObservedState, health: Option<HealthState>) -> ObservedState {
    match (observed, health) {
        (ObservedState::Running, Some(HealthState::Unhealthy)) => ObservedState::Failed,
        _ => observed,
    }
}

/// The exit code as a shell shows it.
fn exit_code(exit: ExitStatus) -> i32 {
    exit.code.or(exit.signal.map(|signal| 128 + signal)).unwrap_or_default()
}

/// Translates tasks from `view` into Docker's form. Templates and networks make up most of the output, so each
/// template and network is translated only once.
fn to_docker<'a>(view: &View, tasks: impl IntoIterator<Item = &'a Task>) -> Vec<Shown<'a>> {
    let mut attachments = Attachments::new(view);
    let mut specs: BTreeMap<*const TaskTemplate, Rc<RawValue>> = BTreeMap::new();
    let shown = |task: &'a Task| {
        let (status, known) = (&task.status, specs.entry(Arc::as_ptr(&task.template)));
        let observed = if status.is_restarting() { ObservedState::Starting } else { status.state };
        Shown {
            id: task.id,
            stamp: task.meta.into(),
            labels: Empty {},
            spec: known.or_insert_with(|| reply::fragment(&spec::template(&task.template))).clone(),
            service: task.service,
            slot: number(task.slot),
            node: task.node.map(|node| node.to_string()).unwrap_or_default(),
            status: Status {
                timestamp: status.since,
                state: state(observed, status.health.as_ref().map(|it| it.status))
                    .to_string()
                    .to_lowercase(),
                message: &status.message,
                err: &status.error,
                container_status: ContainerStatus {
                    id: task.id,
                    pid: status.pid.unwrap_or_default(),
                    exit_code: status.exit.map_or(0, exit_code),
                },
                port_status: PortStatus { ports: spec::endpoint_ports(task.ports()) },
            },
            desired_state: task.desired.to_string().to_lowercase(),
            networks_attachments: attachments.of(task),
            job_iteration: task.slot.run().map(|index| Index { index }),
        }
    };
    tasks.into_iter().map(shown).collect()
}

/// Removes the desired state `accepted` from `filters`. Docker documents this state, but no task here has it.
/// Returns whether it was the only desired state, so that no task matches.
fn remove_accepted(filters: &mut Filters) -> bool {
    let states = filters.take("desired-state");
    for state in states.iter().filter(|state| *state != "accepted") {
        filters.add("desired-state", state);
    }
    !states.is_empty() && states.iter().all(|state| state == "accepted")
}

/// Lists tasks.
pub(crate) async fn list(call: &Call) -> Result<Reply, Error> {
    let mut filters = Filters::of(&call.query)?;
    let current = filters.take("_up-to-date").iter().any(|value| value == "true");
    let matches_nothing = remove_accepted(&mut filters);
    let reading = call.node.reading().await;
    let tasks = reading.tasks_matching(&filters.to_text())?;
    let tasks = if matches_nothing { Vec::new() } else { tasks };
    let wanted = tasks.iter().filter(|entry| entry.current || !current).map(|entry| &entry.task);
    let wanted = wanted.filter(|task| task.template.standalone().is_none());
    let volatile = Volatile::Tasks(wanted.clone().map(|task| (task.id, task.desired)).collect());
    response_cache::reuse(call, reading.view(), volatile, || Ok(to_docker(reading.view(), wanted)))
}

/// Shows one task.
pub(crate) async fn inspect(call: &Call, task: &str) -> Result<Reply, Error> {
    let reading = call.node.reading().await;
    let entry = reading.task(task)?;
    reply::ok(&to_docker(reading.view(), [&entry.task])[0])
}

/// Streams the output of a task.
pub(crate) async fn logs(call: &Call, task: &str) -> Result<Reply, Error> {
    let target = path("tasks", task);
    let entry: TaskEntry = call.node.get(&target, &[]).await?;
    let container = entry.task.template.runtime.container();
    let source = Source {
        path: format!("{target}/logs"),
        service: entry.task.service,
        has_terminal: container.is_some_and(|container| container.tty),
    };
    logs::stream(call, source).await
}

#[cfg(test)]
mod tests {
    use super::*;
    use swarm_model::id::NodeId;

    #[test]
    fn the_desired_state_accepted_matches_no_task() {
        let mut filters = Filters::one("desired-state", "accepted");
        assert!(remove_accepted(&mut filters));
        assert_eq!(filters, Filters::default());
        assert!(!remove_accepted(&mut filters), "without a filter, all tasks match");
        filters.add("desired-state", "accepted");
        filters.add("desired-state", "running");
        assert!(!remove_accepted(&mut filters));
        assert_eq!(filters, Filters::one("desired-state", "running"));
    }

    #[test]
    fn an_unhealthy_task_has_failed_while_it_is_drained() {
        use ObservedState::{Failed, Running, Shutdown};
        assert_eq!(state(Running, Some(HealthState::Unhealthy)), Failed);
        assert_eq!(state(Running, Some(HealthState::Healthy)), Running);
        assert_eq!(state(Shutdown, Some(HealthState::Unhealthy)), Shutdown);
    }

    #[test]
    fn slots_and_exit_codes_have_the_numbers_of_docker() {
        let node = NodeId::from_raw(1);
        let slots = [
            Slot::Replica(2),
            Slot::Job { run: 3, index: 1 },
            Slot::Node(node),
            Slot::JobNode { run: 1, node },
        ];
        assert_eq!(slots.map(number), [2, 0, 0, 0]);
        let ended = |code, signal| exit_code(ExitStatus { code, signal, oom_killed: false });
        assert_eq!((ended(Some(3), None), ended(None, Some(9))), (3, 137));
    }
}
