//! `swarm alert ls`: the current problems and their alerts.

use clap::Args;
use swarm_native::types::{AlertEntry, AlertState};

use crate::client::Client;
use crate::clock;
use crate::commands::shared::scope::Scope;
use crate::exit::Failure;
use crate::output::list::{self, Column, Cut, Row, ShowOptions};

/// List the current problems of all namespaces
///
/// A problem is pending until it has lasted long enough, and then its alert is firing. After the problem has
/// ended, the alert is recovering until it is resolved.
#[derive(Debug, Args)]
#[command(after_help = "Examples:\n  swarm alert ls\n  swarm alert ls --all --format json")]
pub(crate) struct Ls {
    /// Also list the last 100 resolved alerts
    #[arg(short, long)]
    all: bool,
    #[command(flatten)]
    scope: Scope,
    #[command(flatten)]
    show: ShowOptions,
}

const COLUMNS: [Column; 5] = [
    ("State", "STATE", Cut::No),
    ("Rule", "RULE", Cut::No),
    ("Since", "SINCE", Cut::No),
    ("Summary", "PROBLEM", Cut::No),
    ("Cause", "CAUSE", Cut::No),
];

impl Row for AlertEntry {
    fn cell(&self, field: &str) -> Option<String> {
        let problem = &self.problem;
        Some(match (field, self.state) {
            ("State", AlertState::Firing) if self.silenced_until.is_some() => "silenced".into(),
            ("State", AlertState::Pending) if problem.caused_by.is_some() => "absorbed".into(),
            ("Rule", _) => problem.rule.name().into(),
            ("Since", _) => self.since.map(clock::ago).unwrap_or_default(),
            ("Summary", AlertState::Recovering | AlertState::Resolved) => {
                format!("Ended: {}", problem.summary)
            }
            ("Summary", _) => problem.summary.clone(),
            ("Cause", _) => problem
                .last_line
                .iter()
                .fold(problem.cause.clone(), |cause, line| format!("{cause}: {line}")),
            _ => return None,
        })
    }
}

impl Ls {
    pub(super) async fn run(self, client: &Client) -> Result<(), Failure> {
        let client = &self.scope.client(client);
        let query = [("resolved", if self.all { "true" } else { "false" }), ("stale", "true")];
        let all: Vec<AlertEntry> = client.get("/v1/alerts", &query).await?;
        list::show(&all, &COLUMNS, &self.show)
    }
}
