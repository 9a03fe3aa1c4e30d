//! `swarm service ps`: lists the tasks of services.

use clap::Args;
use swarm_native::types::{PortConflict, ServiceEntry};

use super::path;
use super::runs::run_line;
use super::scaling::scaling_line;
use crate::client::Client;
use crate::commands::{stale_query, tasks};
use crate::exit::Failure;
use crate::output;
use crate::output::escape::one_line;
use crate::output::list::ListOptions;

/// List the tasks of services
///
/// Lists the current task of each slot, with its predecessors below it. ERROR says why a task waits or why it
/// ended, with the error line of its program; `swarm service logs` shows all lines. Filters: id,
/// name, node, label, desired-state.
///
/// JSON fields: ID Name Node NodeID Service DesiredState CurrentState State Since Error Health
/// Outlook Note NextAttemptAt PID ExitCode Restarts Image Command Ports.
#[derive(Debug, Args)]
#[command(after_help = "Examples:\n  \
    swarm service ps web\n  \
    swarm service ps web --filter desired-state=running\n  \
    swarm service ps web --format '{{.Name}} {{.Node}} {{.CurrentState}}'")]
pub(crate) struct Ps {
    /// Names or ids
    #[arg(required = true, value_name = "SERVICE")]
    pub(crate) services: Vec<String>,
    #[command(flatten)]
    pub(crate) list: ListOptions,
}

impl Ps {
    /// Lists the tasks of the services that exist, then fails if any service was not found.
    ///
    /// # Errors
    /// When a service does not exist, or no node answers.
    pub(crate) async fn run(self, client: &Client) -> Result<(), Failure> {
        let mut filters = self.list.show.filters.clone();
        let mut failed = None;
        let mut any = false;
        let mut updates = Vec::new();
        for reference in &self.services {
            let stale = stale_query(self.list.stale);
            match client.get::<ServiceEntry>(&path(reference), stale).await {
                Ok(entry) => {
                    any = true;
                    updates.extend(update_line(&entry).or_else(|| run_line(&entry)));
                    updates.extend(scaling_line(&entry));
                    updates.extend(conflict_lines(&entry));
                    filters.push(("service".to_owned(), entry.service.id.to_string()));
                }
                Err(failure) => {
                    failed.get_or_insert(failure);
                }
            }
        }
        if any {
            tasks::show(client, Default::default(), &filters, &self.list).await?;
            updates.iter().for_each(|update| output::note(&one_line(update)));
        }
        failed.map_or(Ok(()), Err)
    }
}

/// A line for each port that a node cannot publish because another program is using the port.
fn conflict_lines(entry: &ServiceEntry) -> impl Iterator<Item = String> {
    entry.port_conflicts.iter().map(|it| {
        let PortConflict { port, node_hostname, program, .. } = it;
        format!("{node_hostname} does not publish port {port}: {program} is using it")
    })
}

/// Warns about the ports of a service that some nodes cannot publish. The service runs, so a failed request is
/// ignored.
pub(super) async fn warn_of_conflicts(client: &Client, service: &str) {
    if let Ok(entry) = client.get::<ServiceEntry>(&path(service), &[]).await {
        conflict_lines(&entry).for_each(|line| output::warning(&one_line(&line)));
    }
}

/// The progress of an update that is running, is paused, or was rolled back.
pub(super) fn update_line(entry: &ServiceEntry) -> Option<String> {
    let (status, counts) = (entry.update_status.as_ref()?, entry.service_status);
    let state = match status.state.as_str() {
        "completed" => return None,
        "rollback_completed" if status.message.is_empty() => return None,
        state => state.replace('_', " "),
    };
    let name = &entry.service.spec.name;
    let (done, all) = (counts.updated_tasks, counts.desired_tasks);
    let why = if status.message.is_empty() { "" } else { ": " };
    let message = &status.message;
    Some(format!("update of {name}: {state}, {done} of {all} tasks are up to date{why}{message}"))
}
