//! `swarm namespace ls`: the namespaces that have services or volumes.

use std::collections::BTreeMap;

use clap::Subcommand;
use serde::Serialize;
use serde_json::Value;

use crate::client::Client;
use crate::exit::Failure;
use crate::output::list::{self, Column, Cut, Row, ShowOptions};

/// Show namespaces
#[derive(Debug, Subcommand)]
#[command(after_help = "Example:\n  swarm namespace ls")]
pub(crate) enum Namespace {
    /// List the namespaces in which you see services or volumes
    #[command(visible_alias = "list", after_help = "Example:\n  swarm namespace ls")]
    Ls {
        #[command(flatten)]
        show: ShowOptions,
    },
}

const COLUMNS: [Column; 3] =
    [("Name", "NAME", Cut::No), ("Services", "SERVICES", Cut::No), ("Volumes", "VOLUMES", Cut::No)];

#[derive(Debug, Default, Serialize)]
#[serde(rename_all = "PascalCase")]
struct NamespaceRow {
    name: String,
    services: usize,
    volumes: usize,
}

impl Row for NamespaceRow {
    const KEY: &str = "Name";
}

impl Namespace {
    pub(super) async fn run(self, client: &Client) -> Result<(), Failure> {
        let Self::Ls { show } = self;
        let mut counts = BTreeMap::<String, [usize; 2]>::new();
        for (at, path) in ["/v1/services", "/v1/volumes"].into_iter().enumerate() {
            for entry in client.get::<Vec<Value>>(path, &[]).await? {
                let name = entry["Spec"]["Namespace"].as_str().unwrap_or("default");
                counts.entry(name.to_owned()).or_default()[at] += 1;
            }
        }
        let rows = counts.into_iter().map(|(name, [services, volumes])| NamespaceRow {
            name,
            services,
            volumes,
        });
        list::show(&rows.collect::<Vec<_>>(), &COLUMNS, &show)
    }
}
