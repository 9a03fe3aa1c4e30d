//! `swarm top`: the processes of a task.

use std::time::Duration;

use clap::Args;
use serde::Serialize;
use swarm_manifest::duration;
use swarm_model::units::Bytes;
use swarm_native::types::{TaskUsage, UsageReport};
use swarm_native::{TopEntry, TopProcess};

use crate::client::{Client, encode};
use crate::commands::shared::scope::Scope;
use crate::commands::{list_query, stale_query};
use crate::exit::Failure;
use crate::output;
use crate::output::list::{Column, Cut, ListOptions, Row};
use crate::output::secret;

/// Show the processes of running tasks and their resource use
///
/// Measures on all nodes for half a second. 100% is one CPU. Tasks whose processes cannot be read are listed on
/// stderr. Filters: service, node.
///
/// JSON fields: ID Name Node NodeID PID ParentPID User CPUPerc CPUMilli CPUTimeMs MemUsage Memory
/// Time AgeMs Command. With --tasks: ID Name Node NodeID ServiceID CPUPerc CPUMilli MemUsage Memory.
#[derive(Debug, Args)]
#[command(after_help = "Examples:\n  \
    swarm top\n  \
    swarm top --tasks\n  \
    swarm top web\n  \
    swarm top --filter node=self\n  \
    swarm top web.1 --format '{{.PID}} {{.CPUPerc}} {{.Command}}'")]
pub(crate) struct Top {
    /// Name or id of a service, or of a task (web.3) [default: all]
    #[arg(value_name = "SERVICE|TASK", conflicts_with_all = ["filters", "all_namespaces"])]
    reference: Option<String>,
    /// Show one row for each task, with its samples of the last 10 seconds as in the dashboard
    #[arg(long)]
    tasks: bool,
    #[command(flatten)]
    scope: Scope,
    #[command(flatten)]
    list: ListOptions,
}

const COLUMNS: [Column; 8] = [
    ("Name", "TASK", Cut::No),
    ("Node", "NODE", Cut::No),
    ("PID", "PID", Cut::No),
    ("User", "USER", Cut::No),
    ("CPUPerc", "CPU %", Cut::No),
    ("MemUsage", "MEMORY", Cut::No),
    ("Time", "TIME", Cut::No),
    ("Command", "COMMAND", Cut::Text),
];

/// One process of a list.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
struct ProcessRow {
    #[serde(rename = "ID")]
    id: String,
    #[serde(rename = "Name")]
    name: String,
    #[serde(rename = "Node")]
    node: String,
    #[serde(rename = "NodeID")]
    node_id: String,
    #[serde(rename = "CPUPerc")]
    cpu: String,
    #[serde(rename = "MemUsage")]
    memory: String,
    #[serde(rename = "Time")]
    time: String,
    #[serde(flatten)]
    process: TopProcess,
}

impl Row for ProcessRow {
    const IS_FILTERED: bool = true;

    fn cell(&self, field: &str) -> Option<String> {
        (field == "Command").then(|| secret::command(&self.process.command))
    }
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "PascalCase")]
struct TaskRow {
    name: String,
    node: String,
    #[serde(rename = "CPUPerc")]
    cpu: String,
    mem_usage: String,
    #[serde(flatten)]
    usage: TaskUsage,
}

impl Row for TaskRow {
    const IS_FILTERED: bool = true;
}

fn percent(cpu_milli: u64) -> String {
    format!("{}.{}%", cpu_milli / 10, cpu_milli % 10)
}

/// The samples of the tasks in `entries`.
async fn task_rows(client: &Client, entries: Vec<TopEntry>) -> Result<Vec<TaskRow>, Failure> {
    let UsageReport { tasks, missing, .. } = client.get("/v1/usage", &[]).await?;
    let mut rows = Vec::new();
    for TopEntry { task, name, node, node_id, .. } in entries {
        let Ok(at) = tasks.binary_search_by_key(&task, |it| it.task) else {
            let why = missing
                .iter()
                .find(|it| it.node == node_id)
                .map_or("it has no sample", |it| it.error.as_str());
            output::warning(&format!("{name} on node {node}: {why}"));
            continue;
        };
        let usage = tasks[at].clone();
        rows.push(TaskRow {
            name,
            node,
            cpu: percent(usage.cpu_milli),
            mem_usage: Bytes(usage.memory).to_string(),
            usage,
        });
    }
    Ok(rows)
}

impl Top {
    /// Shows the processes.
    ///
    /// # Errors
    /// When no service or task has this name, or the node does not answer.
    pub(crate) async fn run(self, client: &Client) -> Result<(), Failure> {
        let client = &self.scope.client(client);
        let names_only: &[(&str, &str)] = if self.tasks { &[("processes", "false")] } else { &[] };
        let query = &[stale_query(self.list.stale), names_only].concat();
        let entries: Vec<TopEntry> = match &self.reference {
            None => {
                let filters = self.list.query();
                let mut query = list_query(filters.as_deref(), self.list.stale);
                query.extend_from_slice(names_only);
                client.get("/v1/top", &query).await?
            }
            Some(reference) => {
                let name = encode(reference);
                let service = client.get(&format!("/v1/services/{name}/top"), query).await;
                match service {
                    Err(failure) if failure.is_not_found() => {
                        let task = client.get(&format!("/v1/tasks/{name}/top"), query).await;
                        // If there is neither a service nor a task with this name, report the missing service,
                        // which is the more common case.
                        task.map_err(|other| if other.is_not_found() { failure } else { other })?
                    }
                    other => other?,
                }
            }
        };
        let of_task = self.scope.of_tasks(client, self.list.stale).await?;
        let namespace = |task: &str| of_task.get(task).cloned().unwrap_or_default();
        if self.tasks {
            let columns = [0, 1, 4, 5].map(|at| COLUMNS[at]);
            let rows = task_rows(client, entries).await?.into_iter();
            let rows = rows.map(|row| (namespace(&row.usage.task.to_string()), row));
            return self.scope.show(rows, &columns, &self.list.show);
        }
        let mut rows = Vec::new();
        for entry in entries {
            if let Some(error) = &entry.error {
                output::warning(&format!("{} on node {}: {error}", entry.name, entry.node));
            }
            rows.extend(rows_of(entry));
        }
        let rows = rows.into_iter().map(|row| (namespace(&row.id), row));
        self.scope.show(rows, &COLUMNS, &self.list.show)
    }
}

fn rows_of(entry: TopEntry) -> impl Iterator<Item = ProcessRow> {
    let TopEntry { task, name, node, node_id, error: _, processes } = entry;
    processes.into_iter().map(move |process| ProcessRow {
        id: task.to_string(),
        name: name.clone(),
        node: node.clone(),
        node_id: node_id.to_string(),
        cpu: percent(process.cpu_milli),
        memory: Bytes(process.memory).to_string(),
        time: duration::format(Duration::from_secs(process.age_ms / 1000)),
        process,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::output::list;
    use swarm_model::id::{NodeId, TaskId};

    #[test]
    fn a_process_is_a_row_with_its_task() {
        let process = TopProcess {
            pid: 7,
            parent: 1,
            user: "web".to_owned(),
            cpu_milli: 1234,
            cpu_time_ms: 9,
            memory: 3 << 20,
            age_ms: 61_500,
            command: "sleep 9".to_owned(),
        };
        let entry = TopEntry {
            task: TaskId::from_raw(1),
            name: "web.1".to_owned(),
            node: "alpha".to_owned(),
            node_id: NodeId::from_raw(2),
            error: None,
            processes: vec![process],
        };
        let rows: Vec<_> = rows_of(entry).collect();
        let text = list::render(&rows, &COLUMNS, &Default::default()).expect("is shown");
        let cells: Vec<_> = text.lines().nth(1).expect("a row").split_whitespace().collect();
        let want = ["web.1", "alpha", "7", "web", "123.4%", "3MiB", "1m1s", "sleep", "9"];
        assert_eq!(cells, want);
    }
}
