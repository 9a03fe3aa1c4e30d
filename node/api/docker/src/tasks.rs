//! `/tasks`: lists and inspects the tasks of services, and streams their logs.

use serde_json::{Value, json};
use swarm_model::slot::Slot;
use swarm_model::task::ExitStatus;
use swarm_node::api::types::TaskEntry;

use super::addresses::Addresses;
use super::call::Call;
use super::error::Error;
use super::filters::Filters;
use super::logs::{self, Source};
use super::node::path;
use super::reply::{self, Reply};
use super::spec;

/// The number of a slot. Docker numbers the slots of jobs from 0.
fn number(slot: Slot) -> u32 {
    match slot {
        Slot::Replica(number) => number,
        Slot::Job { index, .. } => index.saturating_sub(1),
        Slot::Node(_) | Slot::JobNode { .. } => 0,
    }
}

/// The exit code as a shell shows it.
fn exit_code(exit: ExitStatus) -> i32 {
    exit.code.or(exit.signal.map(|signal| 128 + signal)).unwrap_or_default()
}

fn to_docker(entry: &TaskEntry, addresses: &Addresses) -> Value {
    let task = &entry.task;
    let status = &task.status;
    let mut shown = json!({
        "ID": task.id,
        "Version": { "Index": task.meta.version },
        "CreatedAt": task.meta.created_at,
        "UpdatedAt": task.meta.updated_at,
        "Labels": {},
        "Spec": spec::template(&task.template),
        "ServiceID": task.service,
        "Slot": number(task.slot),
        "NodeID": task.node.map(|node| node.to_string()).unwrap_or_default(),
        "Status": {
            "Timestamp": status.since,
            "State": status.state.to_string().to_lowercase(),
            "Message": status.message,
            "Err": status.error,
            "ContainerStatus": {
                "ContainerID": task.id,
                "PID": status.pid.unwrap_or_default(),
                "ExitCode": status.exit.map_or(0, exit_code),
            },
            "PortStatus": { "Ports": spec::endpoint_ports(task.ports()) },
        },
        "DesiredState": task.desired.to_string().to_lowercase(),
        "NetworksAttachments": addresses.of_task(entry),
    });
    if let Some(run) = task.slot.run() {
        shown["JobIteration"] = json!({ "Index": run });
    }
    shown
}

/// Lists tasks.
pub(crate) async fn list(call: &Call) -> Result<Reply, Error> {
    let mut filters = Filters::of(&call.query)?;
    let current = filters.take("_up-to-date").iter().any(|value| value == "true");
    let filters = filters.to_text();
    let tasks: Vec<TaskEntry> = call.node.get("/v1/tasks", &[("filters", &filters)]).await?;
    let wanted = tasks.iter().filter(|entry| entry.current || !current);
    let wanted = wanted.filter(|entry| entry.task.template.standalone().is_none());
    let addresses =
        Addresses::read(&call.node, wanted.clone().map(|it| &*it.task.template)).await?;
    reply::ok(&wanted.map(|entry| to_docker(entry, &addresses)).collect::<Vec<_>>())
}

/// Shows one task.
pub(crate) async fn inspect(call: &Call, task: &str) -> Result<Reply, Error> {
    let entry: TaskEntry = call.node.get(&path("tasks", task), &[]).await?;
    let addresses = Addresses::read(&call.node, [&*entry.task.template]).await?;
    reply::ok(&to_docker(&entry, &addresses))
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
