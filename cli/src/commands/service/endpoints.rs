//! `swarm service endpoints`: lists the addresses of a service's ready tasks.

use clap::Args;
use swarm_native::types::EndpointEntry;

use super::path;
use crate::client::Client;
use crate::commands::stale_query;
use crate::exit::Failure;
use crate::output;
use crate::output::list::{self, Column, Cut, Row, ShowOptions};

/// List the addresses of a service
///
/// Shows each published port of each task that is healthy and ready. TARGET is the port on which
/// the program listens.
///
/// JSON fields: Address IP Port Protocol TargetPort Name TaskID NodeHostname NodeID.
#[derive(Debug, Args)]
#[command(after_help = "Examples:\n  \
    swarm service endpoints web\n  \
    swarm service endpoints --quiet web             # only addresses\n  \
    swarm service endpoints web --format 'server {{.IP}}:{{.Port}};'")]
pub(crate) struct Endpoints {
    /// Name or id
    service: String,
    #[command(flatten)]
    show: ShowOptions,
    /// Read this node's own copy, without asking the leader
    #[arg(long)]
    stale: bool,
}

const COLUMNS: [Column; 5] = [
    ("Address", "ADDRESS", Cut::No),
    ("Protocol", "PROTOCOL", Cut::No),
    ("TargetPort", "TARGET", Cut::No),
    ("Name", "TASK", Cut::No),
    ("NodeHostname", "NODE", Cut::No),
];

impl Row for EndpointEntry {
    const KEY: &str = "Address";
}

impl Endpoints {
    /// Lists the addresses.
    ///
    /// # Errors
    /// When the service does not exist.
    pub(super) async fn run(self, client: &Client) -> Result<(), Failure> {
        let target = format!("{}/endpoints", path(&self.service));
        let found: Vec<EndpointEntry> = client.get(&target, stale_query(self.stale)).await?;
        list::show(&found, &COLUMNS, &self.show)?;
        if found.is_empty() && self.show.is_for_people() {
            let name = &self.service;
            output::note(&format!(
                "no ready task of {name} has a published port: `swarm service ps {name}` shows its tasks"
            ));
        }
        Ok(())
    }
}
