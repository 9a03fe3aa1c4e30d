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
use swarm_model::task_state::{DesiredState, ObservedState};
use swarm_model::task_template::TaskTemplate;
use swarm_model::units::Timestamp;
use swarm_model::view::View;

use super::attachments::{Attachment, Attachments};
use super::call::Call;
use super::error::Error;
use super::filters::Filters;
use super::logs;
use super::object_meta::{Index, ObjectMeta};
use super::reply::{self, Reply};
use super::response_cache::{self, Volatile};
use super::spec::types::{Empty, Port};
use super::spec::{self, round_trip};

/// The values of the filter `desired-state`. No task has the state `accepted`, which Docker documents.
const DESIRED_STATES: [&str; 6] =
    ["accepted", "ready", "running", "complete", "shutdown", "remove"];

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
    #[serde(skip_serializing_if = "Option::is_none")]
    slot: Option<u32>,
    #[serde(rename = "NodeID", skip_serializing_if = "String::is_empty")]
    node: String,
    status: Status<'a>,
    desired_state: &'static str,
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
    #[serde(skip_serializing_if = "str::is_empty")]
    err: &'a str,
    #[serde(skip_serializing_if = "Option::is_none")]
    container_status: Option<ContainerStatus>,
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
    /// Only the ports in host mode. The other ports belong to the service.
    #[serde(skip_serializing_if = "Vec::is_empty")]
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

/// The desired state that Docker's clients see. The task of a job is meant to complete, not to keep running.
fn desired_state(slot: Slot, desired: DesiredState, observed: ObservedState) -> &'static str {
    let is_job = slot.run().is_some();
    match desired {
        DesiredState::Running if is_job => "complete",
        DesiredState::Shutdown if is_job && observed == ObservedState::Complete => "complete",
        DesiredState::Ready => "ready",
        DesiredState::Running => "running",
        DesiredState::Shutdown => "shutdown",
        DesiredState::Remove => "remove",
    }
}

/// The spec of a task, as the client has sent it for the service if that spec is still known.
fn task_spec(view: &View, task: &Task) -> Rc<RawValue> {
    let service = view.services.get(&task.service).into_iter();
    let mut specs = service.flat_map(|it| std::iter::once(&it.spec).chain(&it.previous_spec));
    let own = specs.find(|spec| spec.task_template == *task.template);
    let Some(spec) = own.filter(|spec| round_trip::is_stored_form(spec)) else {
        return reply::fragment(&spec::template(&task.template));
    };
    let mut shown = round_trip::show(spec, false)["TaskTemplate"].take();
    if let Some(fields) = shown.as_object_mut() {
        fields.remove("Runtime");
    }
    reply::fragment(&shown)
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
        let mut ports = spec::endpoint_ports(task.ports());
        ports.retain(|port| port.publish_mode == "host");
        Shown {
            id: task.id,
            stamp: task.meta.into(),
            labels: Empty {},
            spec: known.or_insert_with(|| task_spec(view, task)).clone(),
            service: task.service,
            slot: Some(number(task.slot)).filter(|number| *number > 0),
            node: task.node.map(|node| node.to_string()).unwrap_or_default(),
            status: Status {
                timestamp: status.since,
                state: state(observed, status.health.as_ref().map(|it| it.status))
                    .to_string()
                    .to_lowercase(),
                message: &status.message,
                err: &status.error,
                container_status: task.node.map(|_node| ContainerStatus {
                    id: task.id,
                    pid: status.pid.unwrap_or_default(),
                    exit_code: status.exit.map_or(0, exit_code),
                }),
                port_status: PortStatus { ports },
            },
            desired_state: desired_state(task.slot, task.desired, status.state),
            networks_attachments: attachments.of(task),
            job_iteration: task.slot.run().map(|index| Index { index }),
        }
    };
    tasks.into_iter().map(shown).collect()
}

/// Removes the filter `desired-state`, and returns its values. As in Docker, their case does not matter.
fn take_desired_states(filters: &mut Filters) -> Result<Vec<String>, Error> {
    for state in filters.take("desired-state") {
        filters.add("desired-state", &state.to_ascii_lowercase());
    }
    filters.only("desired-state", &DESIRED_STATES)?;
    Ok(filters.take("desired-state"))
}

/// Lists tasks.
pub(crate) async fn list(call: &Call) -> Result<Reply, Error> {
    let mut filters = Filters::of(&call.query)?;
    let current = filters.take("_up-to-date").iter().any(|value| value == "true");
    let states = take_desired_states(&mut filters)?;
    let reading = call.node.reading().await;
    let tasks = reading.tasks_matching(&filters.to_text())?;
    let wanted = tasks.iter().filter(|entry| entry.current || !current).map(|entry| &entry.task);
    let wanted = wanted.filter(|task| task.template.standalone().is_none());
    let wanted = wanted.filter(|task| {
        Filters::admits(&states, desired_state(task.slot, task.desired, task.status.state))
    });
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
    let entry = call.node.ask().task(task).await?;
    let container = entry.task.template.runtime.container();
    let lines =
        call.node.ask().task_logs(task, logs::query(&call.query)?, None, false, None).await?;
    Ok(logs::stream(call, lines, entry.task.service, container.is_some_and(|it| it.tty)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use swarm_model::id::NodeId;

    #[test]
    fn the_filter_for_the_desired_state_ignores_case_and_refuses_unknown_words() {
        let take = |state| take_desired_states(&mut Filters::one("desired-state", state)).ok();
        assert_eq!(take("Running"), Some(vec!["running".to_owned()]));
        assert_eq!(take("accepted"), Some(vec!["accepted".to_owned()]));
        assert_eq!(take("asleep"), None);
    }

    #[test]
    fn the_task_of_a_job_is_meant_to_complete() {
        use {DesiredState as Desired, ObservedState as Observed};
        let (job, replica) = (Slot::Job { run: 1, index: 1 }, Slot::Replica(1));
        assert_eq!(desired_state(job, Desired::Running, Observed::Running), "complete");
        assert_eq!(desired_state(job, Desired::Shutdown, Observed::Complete), "complete");
        assert_eq!(desired_state(job, Desired::Shutdown, Observed::Failed), "shutdown");
        assert_eq!(desired_state(replica, Desired::Running, Observed::Running), "running");
        assert_eq!(desired_state(replica, Desired::Shutdown, Observed::Complete), "shutdown");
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
