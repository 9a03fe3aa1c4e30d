//! The last error line of a failed program. It often explains the failure better than the exit code.

use std::collections::BTreeMap;
use std::time::Duration;

use futures::future::join_all;
use swarm_native::types::{LogEntry, TaskEntry};
use swarm_native::{LINES_READ, LastLine};
use tokio::time::timeout;

use crate::client::Client;

/// Maximum time for fetching the log lines of a task.
const PATIENCE: Duration = Duration::from_secs(1);
/// Maximum number of tasks in a list whose lines are fetched.
const TASKS_MAX: usize = 10;

/// In a task list, appends each failed task's last error line to the task's error. Among tasks with the same
/// name, only the newest task gets a line.
pub(crate) async fn list(client: &Client, tasks: &mut [TaskEntry]) {
    let mut newest = BTreeMap::<String, &mut TaskEntry>::new();
    for entry in tasks.iter_mut().filter(|entry| entry.task.status.failed_by_program()) {
        let at = entry.task.meta.created_at;
        match newest.get(&entry.name) {
            Some(other) if other.task.meta.created_at > at => {}
            Some(_) | None => drop(newest.insert(entry.name.clone(), entry)),
        }
    }
    let tell = async |entry: &mut TaskEntry| {
        let words = of(client, entry).await;
        entry.task.status.error.extend(words.iter().flat_map(|words| [": ", words]));
    };
    join_all(newest.into_values().take(TASKS_MAX).map(tell)).await;
}

/// The last error line of the task, if it can be fetched in time.
async fn of(client: &Client, entry: &TaskEntry) -> Option<String> {
    let path = format!("/v1/tasks/{}/logs", entry.task.id);
    let read = async {
        let tail = LINES_READ.to_string();
        let mut lines = client.stream(&path, &[("tail", &tail)]).await.ok()?;
        let mut last = LastLine::default();
        while let Ok(Some(line)) = lines.next::<LogEntry>().await {
            last.push(line.at, line.stream == "stderr", &line.line);
        }
        last.into_text()
    };
    timeout(PATIENCE, read).await.ok()?
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use crate::commands::fake_node::{self, FakeNode};

    fn line(stream: &str, text: &str) -> Value {
        json!({
            "At": "2026-01-01T00:00:00Z", "TaskID": null, "TaskName": "web.1", "NodeHostname": "n1",
            "Stream": stream, "Line": text, "Error": null
        })
    }

    #[tokio::test]
    async fn a_failed_task_in_a_list_has_the_last_line_of_its_program() {
        let node = FakeNode::new(|_logs| line("stderr", "address already in use "));
        let task = |state: &str, error: &str| {
            let mut task = fake_node::task(1, state);
            task["Status"]["Error"] = json!(error);
            serde_json::from_value(task).expect("is a task")
        };
        let mut tasks =
            [task("Failed", "exit code 1"), task("Failed", "no such file"), task("Running", "")];
        super::list(&node.client(), &mut tasks).await;
        let errors = tasks.map(|entry| entry.task.status.error);
        assert_eq!(errors, ["exit code 1: address already in use", "no such file", ""]);
    }
}
