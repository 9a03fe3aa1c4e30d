//! `swarm site ls`: the sites, with their last status and its age.

use std::collections::BTreeMap;

use clap::Args;
use swarm_native::types::SiteEntry;

use crate::client::Client;
use crate::commands::fleet::text::{counts, pairs, seen};
use crate::exit::Failure;
use crate::output;
use crate::output::list::{self, Column, Cut, Row, ShowOptions};

/// List the sites
///
/// The status of a site without a link is as old as the column SEEN says.
#[derive(Debug, Args)]
#[command(
    after_help = "Examples:\n  swarm site ls\n  swarm site ls --sites region==de --format json"
)]
pub(crate) struct Ls {
    /// List only these sites, such as kind==store,region!=de
    #[arg(long, value_name = "SELECTOR")]
    sites: Option<String>,
    #[command(flatten)]
    show: ShowOptions,
}

const COLUMNS: [Column; 8] = [
    ("Name", "NAME", Cut::No),
    ("State", "STATE", Cut::No),
    ("Seen", "SEEN", Cut::No),
    ("Nodes", "NODES", Cut::No),
    ("Tasks", "TASKS", Cut::No),
    ("Program", "VERSION", Cut::No),
    ("Labels", "LABELS", Cut::Text),
    ("Reason", "PROBLEM", Cut::Text),
];

impl Row for SiteEntry {
    const KEY: &str = "Name";

    fn cell(&self, field: &str) -> Option<String> {
        Some(match (field, &self.facts) {
            ("Seen", _) => seen(self.online, self.seen),
            ("Labels", _) => pairs(&self.labels),
            ("Nodes", Some(it)) => format!("{}/{}", it.nodes_ready, it.nodes),
            ("Tasks", Some(it)) => format!("{}/{}", it.tasks_running, it.tasks),
            ("Program", Some(it)) => it.version.clone(),
            _ => return None,
        })
    }
}

impl Ls {
    pub(super) async fn run(self, client: &Client) -> Result<(), Failure> {
        let query = Vec::from_iter(self.sites.as_deref().map(|it| ("sites", it)));
        let all: Vec<SiteEntry> = client.get("/v1/sites", &query).await?;
        list::show(&all, &COLUMNS, &self.show)?;
        if self.show.is_for_people() && self.show.filters.is_empty() && all.len() > 1 {
            let mut states = BTreeMap::new();
            all.iter().for_each(|it| *states.entry(it.state).or_default() += 1);
            output::note(&format!("{} sites: {}", all.len(), counts(&states)));
        }
        Ok(())
    }
}
