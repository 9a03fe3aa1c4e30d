//! `swarm stack ls`: lists stacks.

use std::collections::BTreeMap;

use clap::Args;
use serde::Serialize;
use swarm_model::released_labels::STACK_LABEL;
use swarm_native::types::ServiceEntry;

use crate::client::Client;
use crate::commands::list_query;
use crate::commands::shared::scope::Scope;
use crate::exit::Failure;
use crate::output::list::{Column, Cut, Row, ShowOptions, filters_json};

/// List the stacks
///
/// JSON fields: Name Services.
#[derive(Debug, Args)]
#[command(after_help = "Example:\n  swarm stack ls")]
pub(crate) struct Ls {
    #[command(flatten)]
    scope: Scope,
    #[command(flatten)]
    show: ShowOptions,
    /// Read this node's own copy, without asking the leader
    #[arg(long)]
    stale: bool,
}

const COLUMNS: [Column; 2] = [("Name", "NAME", Cut::No), ("Services", "SERVICES", Cut::No)];

/// One stack of the list.
#[derive(Debug, Serialize)]
#[serde(rename_all = "PascalCase")]
struct StackRow {
    name: String,
    services: usize,
}

impl Row for StackRow {
    const KEY: &str = "Name";
}

impl Ls {
    /// Lists the stacks, sorted by name.
    ///
    /// # Errors
    /// When no node answers.
    pub(super) async fn run(self, client: &Client) -> Result<(), Failure> {
        let client = &self.scope.client(client);
        let filters = filters_json(&[("label".to_owned(), STACK_LABEL.to_owned())]);
        let query = list_query(filters.as_deref(), self.stale);
        let services: Vec<ServiceEntry> = client.get("/v1/services", &query).await?;
        let mut stacks = BTreeMap::<(String, String), usize>::new();
        for mut entry in services {
            let spec = std::sync::Arc::make_mut(&mut entry.service.spec);
            let name = spec.owner.stack.take().unwrap_or_default();
            *stacks.entry((name, spec.namespace.to_string())).or_default() += 1;
        }
        let row = |((name, namespace), services)| (namespace, StackRow { name, services });
        self.scope.list(client, stacks.into_iter().map(row), &COLUMNS, &self.show).await
    }
}
