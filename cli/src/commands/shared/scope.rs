//! `--all-namespaces`: widens a list to every namespace that the caller may read.

use std::collections::BTreeMap;

use clap::Args;
use serde::Serialize;
use swarm_model::namespace::Namespace;
use swarm_model::ordering::{IntoMap as _, OrderBy as _};
use swarm_native::types::{NamespaceEntry, ServiceEntry, TaskEntry};

use super::query::stale_query;
use crate::client::Client;
use crate::exit::Failure;
use crate::output::list::{self, Column, Cut, Row, ShowOptions};
use crate::output::warning;

const COLUMN: Column = ("Namespace", "NAMESPACE", Cut::No);

// The option of all lists of objects that belong to namespaces.
#[derive(Debug, Clone, Copy, Default, Args)]
pub(crate) struct Scope {
    /// List all namespaces that you may read, whichever one is selected
    // `--quiet` prints bare names, which the next command would look up in the wrong namespace.
    #[arg(short = 'A', long, conflicts_with = "quiet")]
    pub(crate) all_namespaces: bool,
}

/// A row with its namespace.
#[derive(Debug, Serialize)]
#[serde(rename_all = "PascalCase")]
struct Scoped<R> {
    namespace: String,
    #[serde(flatten)]
    row: R,
}

impl<R: Row> Row for Scoped<R> {
    const KEY: &str = R::KEY;
    const IS_FILTERED: bool = R::IS_FILTERED;

    fn cell(&self, field: &str) -> Option<String> {
        self.row.cell(field)
    }
}

/// The namespace that the user has named, if it does not exist. Only a user who sees the others can tell.
async fn unknown_namespace(client: &Client) -> Option<Namespace> {
    let named = client.namespace()?;
    let all: Vec<NamespaceEntry> = client.get("/v1/namespaces", stale_query(true)).await.ok()?;
    let has = |name: &Namespace| all.iter().any(|it| it.spec.name == *name);
    (has(&Namespace::default()) && !has(&named)).then_some(named)
}

impl Scope {
    /// The client that reads the list.
    pub(crate) fn client(self, client: &Client) -> Client {
        if self.all_namespaces { client.clone().everywhere() } else { client.clone() }
    }

    /// The namespace to which the list is limited.
    pub(crate) fn limit(self, selected: Option<Namespace>) -> Option<Namespace> {
        selected.filter(|_| !self.all_namespaces)
    }

    /// The namespaces of tasks by the tasks' ids; empty if the list shows no namespaces.
    ///
    /// # Errors
    /// When no node answers.
    pub(crate) async fn of_tasks(
        self,
        client: &Client,
        stale: bool,
    ) -> Result<BTreeMap<String, String>, Failure> {
        if !self.all_namespaces {
            return Ok(BTreeMap::new());
        }
        let tasks: Vec<TaskEntry> = client.get("/v1/tasks", stale_query(stale)).await?;
        let services: Vec<ServiceEntry> = client.get("/v1/services", stale_query(stale)).await?;
        let specs = services.into_iter().map(|it| (it.service.id, it.service.spec)).into_map();
        let pair = |TaskEntry { task, .. }| {
            Some((task.id.to_string(), specs.get(&task.service)?.namespace.to_string()))
        };
        Ok(tasks.into_iter().filter_map(pair).collect())
    }

    /// Like [`Self::show`], but warns if the namespace does not exist. That is no error, because a namespace ends
    /// with its last object.
    ///
    /// # Errors
    /// Those of [`list::show`].
    pub(crate) async fn list<R: Row>(
        self,
        client: &Client,
        rows: impl ExactSizeIterator<Item = (String, R)>,
        columns: &[Column],
        options: &ShowOptions,
    ) -> Result<(), Failure> {
        if rows.len() == 0
            && let Some(name) = unknown_namespace(client).await
        {
            warning(&format!("namespace {name} not found: see `swarm namespace ls`"));
        }
        self.show(rows, columns, options)
    }

    /// Prints rows, each given with its namespace. Only a list of all namespaces shows it, and is sorted by it.
    ///
    /// # Errors
    /// See [`list::show`].
    pub(crate) fn show<R: Row>(
        self,
        rows: impl Iterator<Item = (String, R)>,
        columns: &[Column],
        options: &ShowOptions,
    ) -> Result<(), Failure> {
        if !self.all_namespaces {
            return list::show(&Vec::from_iter(rows.map(|(_, row)| row)), columns, options);
        }
        if R::IS_FILTERED && options.filters.iter().any(|(key, _)| key == "service") {
            let message = "the filter \"service\" names one service: select its namespace with -n instead of -A";
            return Err(Failure::usage(message));
        }
        let mut rows = Vec::from_iter(rows.map(|(namespace, row)| Scoped { namespace, row }));
        rows.order_by(|a, b| a.namespace.cmp(&b.namespace));
        list::show(&rows, &[&[COLUMN], columns].concat(), options)
    }
}
