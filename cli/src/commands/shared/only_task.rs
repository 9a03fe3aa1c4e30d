//! Commands that talk to one task also accept a service that runs a single task: `web` then means `web.1`.

use serde::Serialize;
use serde::de::IgnoredAny;
use swarm_model::task_state::ObservedState;
use swarm_native::types::TaskEntry;

use crate::client::{Client, Session, encode};
use crate::exit::{Exit, Failure};
use crate::output::list::filters_json;

/// Maximum number of tasks named in the message.
const NAMED: usize = 5;

/// Opens a session with a task, or with the only task of a service. `kind` is the last part of the API path, such
/// as `exec`.
///
/// # Errors
/// When the API refuses, no task or service has this name, or the service does not run exactly one task.
pub(crate) async fn open_session<B: Serialize + Sync>(
    client: &Client,
    reference: &str,
    kind: &str,
    body: &B,
) -> Result<Session, Failure> {
    let path = |task: &str| format!("/v1/tasks/{}", encode(task));
    let open =
        async |task: &str| client.open_session(&format!("{}/{kind}", path(task)), &[], body).await;
    // A session with a service's name would enter the audit log as a failure.
    let found = client.get::<IgnoredAny>(&path(reference), &[("stale", "true")]).await;
    let is_unknown = found.is_err_and(|failure| failure.is_not_found());
    if is_unknown && let Some(task) = of_service(client, reference).await? {
        return open(&task).await;
    }
    match open(reference).await {
        // A role may allow lists of tasks, but no reads of single ones.
        Err(failure) if failure.is_not_found() && !is_unknown => {
            open(&of_service(client, reference).await?.ok_or(failure)?).await
        }
        other => other,
    }
}

/// The id of the only running task of a service; `None` if no service has this name.
async fn of_service(client: &Client, name: &str) -> Result<Option<String>, Failure> {
    let filters = filters_json(&[("service".to_owned(), name.to_owned())]).unwrap_or_default();
    let tasks = match client.get::<Vec<TaskEntry>>("/v1/tasks", &[("filters", &filters)]).await {
        Err(failure) if failure.is_not_found() => return Ok(None),
        tasks => tasks?,
    };
    let runs = |entry: &&TaskEntry| {
        matches!(entry.task.status.state, ObservedState::Starting | ObservedState::Running)
    };
    let mut running: Vec<_> = tasks.iter().filter(runs).collect();
    // During an update, the old task may still be stopping. Active tasks are therefore preferred.
    if running.iter().any(|entry| entry.task.is_active()) {
        running.retain(|entry| entry.task.is_active());
    }
    match &*running {
        [] => {
            let message =
                format!("service {name} has no running task: `swarm service ps {name}` says why");
            Err(Failure::new(Exit::Conflict, message))
        }
        [one] => Ok(Some(one.task.id.to_string())),
        several => {
            let names: Vec<_> = several.iter().take(NAMED).map(|it| it.name.as_str()).collect();
            let more = if several.len() > NAMED { ", ..." } else { "" };
            let (count, names) = (several.len(), names.join(", "));
            let message =
                format!("service {name} has {count} running tasks: name one ({names}{more})");
            Err(Failure::new(Exit::Ambiguous, message))
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;
    use crate::commands::fake_node::{self, FakeNode};

    /// Runs `swarm exec web` for a service with these tasks. Each task is given as its slot, its state, and
    /// whether it should be running. Returns the failure, and the write requests that the node has received.
    async fn exec(tasks: &[(u32, &str, bool)]) -> (Failure, Vec<String>) {
        let task = |(slot, state, is_desired): &(u32, &str, bool)| {
            let mut task = fake_node::task(*slot, state);
            if !is_desired {
                task["Desired"] = "Shutdown".into();
            }
            task
        };
        let tasks: Vec<_> = tasks.iter().map(task).collect();
        let tasks = Value::from(tasks);
        let node = FakeNode::new(move |request| match request {
            request if request.contains(" /v1/tasks/web") => {
                json!({"Message": "no task web", "Code": "not_found"})
            }
            request if request.starts_with("GET /v1/tasks?") => tasks.clone(),
            _ => json!({"Message": "it was asked", "Code": "conflict"}),
        });
        let failure = node.run("exec web ls").await.expect_err("the fake node refuses exec");
        (failure, node.changes())
    }

    #[tokio::test]
    async fn a_service_stands_for_its_only_running_task() {
        let (failure, asked) = exec(&[(1, "Failed", true), (2, "Running", true)]).await;
        assert_eq!(failure.message, "it was asked");
        assert_eq!(asked, [format!("POST /v1/tasks/{:025}/exec", 2)]);
        // The first task is being replaced.
        let (_, asked) = exec(&[(1, "Running", false), (2, "Running", true)]).await;
        assert_eq!(asked, [format!("POST /v1/tasks/{:025}/exec", 2)]);
    }

    #[tokio::test]
    async fn no_running_task_or_several_are_an_error() {
        let (failure, asked) =
            exec(&[(1, "Running", true), (2, "Running", true), (3, "Complete", true)]).await;
        assert_eq!((failure.exit, asked.len()), (Exit::Ambiguous, 0));
        assert!(failure.message.ends_with("name one (web.1, web.2)"), "{failure}");
        let (failure, _) = exec(&[(1, "Failed", true)]).await;
        assert_eq!(failure.exit, Exit::Conflict);
    }
}
