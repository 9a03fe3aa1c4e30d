//! `swarm fleet ls`: the fleets and their rollouts.

use clap::Args;
use swarm_native::types::FleetEntry;

use super::text;
use crate::client::Client;
use crate::commands::shared::scope::Scope;
use crate::exit::Failure;
use crate::output::list::{self, Column, Cut, Row, ShowOptions};

/// List the fleets
#[derive(Debug, Args)]
#[command(after_help = "Examples:\n  swarm fleet ls\n  swarm fleet ls --format json")]
// Released versions accept `-A` with `--quiet` here.
#[command(mut_arg("all_namespaces", |arg| arg.conflicts_with(clap::builder::Resettable::Reset)))]
pub(crate) struct Ls {
    #[command(flatten)]
    scope: Scope,
    #[command(flatten)]
    show: ShowOptions,
}

const COLUMNS: [Column; 6] = [
    ("Namespace", "NAMESPACE", Cut::No),
    ("Name", "NAME", Cut::No),
    ("Release", "RELEASE", Cut::No),
    ("Phase", "ROLLOUT", Cut::No),
    ("Selector", "SELECTOR", Cut::Command),
    ("Counts", "SITES", Cut::No),
];

impl Row for FleetEntry {
    const KEY: &str = "Name";

    fn cell(&self, field: &str) -> Option<String> {
        Some(match field {
            "Release" => self.status.release.to_string(),
            "Phase" => text::phase(self),
            "Selector" => self.spec.sites.to_string(),
            "Counts" => text::sites_by_state(self),
            _ => return None,
        })
    }
}

impl Ls {
    pub(super) async fn run(self, client: &Client) -> Result<(), Failure> {
        let client = &self.scope.client(client);
        let all: Vec<FleetEntry> = client.get("/v1/fleets", &[]).await?;
        if all.is_empty()
            && self.show.is_for_people()
            && let Ok(hub) = client.get::<serde_json::Value>("/v1/hub", &[]).await
            && hub["Name"].as_str().is_some_and(|it| it != swarm_fleet::LOCAL)
        {
            crate::output::note("this cluster is a site: `swarm hub status` shows its fleets");
        }
        list::show(&all, &COLUMNS[usize::from(!self.scope.all_namespaces)..], &self.show)
    }
}
