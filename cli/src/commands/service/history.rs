//! `swarm service history`: lists the versions of a service.

use clap::Args;
use serde::Serialize;
use swarm_model::units::Timestamp;
use swarm_native::types::HistoryEntry;

use super::path;
use crate::client::Client;
use crate::clock::ago;
use crate::exit::Failure;
use crate::output::list::{self, Column, Cut, Row, ShowOptions};
use crate::output::secret;

/// List the versions of a service
///
/// Lists at most ten versions, newest first. `swarm service rollback --to VERSION` restores a version, and `swarm
/// service diff` compares two versions.
///
/// JSON fields: Version Created At Cause By Ran Current Command.
#[derive(Debug, Args)]
#[command(after_help = "Examples:\n  \
    swarm service history web\n  \
    swarm service history web --format '{{.Version}} {{.Cause}} {{.By}}'")]
pub(crate) struct History {
    /// Name or id
    service: String,
    #[command(flatten)]
    show: ShowOptions,
}

const COLUMNS: [Column; 6] = [
    ("Version", "VERSION", Cut::No),
    ("Created", "CREATED", Cut::No),
    ("Cause", "CAUSE", Cut::No),
    ("By", "BY", Cut::No),
    ("Ran", "RAN", Cut::No),
    ("Command", "COMMAND", Cut::Text),
];

/// One version in the list.
#[derive(Debug, Serialize)]
#[serde(rename_all = "PascalCase")]
struct SpecRow {
    version: u64,
    created: String,
    at: Timestamp,
    cause: String,
    by: String,
    ran: bool,
    current: bool,
    command: String,
}

impl Row for SpecRow {
    const KEY: &str = "Version";

    fn cell(&self, field: &str) -> Option<String> {
        match field {
            "Version" if self.current => Some(format!("{} *", self.version)),
            "Command" => Some(secret::command(&self.command)),
            "Ran" => Some(if self.ran { "yes" } else { "no" }.to_owned()),
            _ => None,
        }
    }
}

impl From<HistoryEntry> for SpecRow {
    fn from(entry: HistoryEntry) -> Self {
        Self {
            version: entry.version.0,
            created: ago(entry.at),
            at: entry.at,
            cause: entry.cause,
            by: entry.by,
            ran: entry.ran,
            current: entry.current,
            command: entry.spec.task_template.runtime.command_line(),
        }
    }
}

impl History {
    /// Lists the versions.
    ///
    /// # Errors
    /// When the service does not exist.
    pub(super) async fn run(self, client: &Client) -> Result<(), Failure> {
        let target = format!("{}/history", path(&self.service));
        let entries: Vec<HistoryEntry> = client.get(&target, &[]).await?;
        let rows: Vec<_> = entries.into_iter().map(SpecRow::from).collect();
        list::show(&rows, &COLUMNS, &self.show)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_spec_is_named_by_its_version() {
        let row = SpecRow {
            version: 4711,
            created: String::new(),
            at: Timestamp::default(),
            cause: "created".to_owned(),
            by: String::new(),
            ran: true,
            current: true,
            command: "sleep 1".to_owned(),
        };
        let quiet = ShowOptions { quiet: true, ..Default::default() };
        assert_eq!(list::render(&[row], &COLUMNS, &quiet).as_deref(), Ok("4711"));
    }
}
