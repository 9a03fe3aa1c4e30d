//! The commands of named objects, such as configs, secrets, volumes, networks and balancers.

mod commands;
mod fields;
mod network_status;
mod write;

use std::collections::BTreeMap;

use clap::Args;
use serde::{Deserialize, Serialize};
use swarm_model::id::ObjectId;
use swarm_model::kind::{Declaration, Kind, ObjectSpec};
use swarm_model::meta::Meta;
use swarm_model::ordering::OrderBy as _;
use swarm_model::units::Timestamp;

use self::fields::Fields;
use crate::client::{Client, encode};
use crate::clock::ago;
use crate::commands::guard::Guard;
use crate::commands::shared::scope::Scope;
use crate::commands::{inspect_all, list_query};
use crate::exit::{Failure, for_each};
use crate::output::inspect::InspectOptions;
use crate::output::line;
use crate::output::list::{Column, Cut, ListOptions, Row};

pub(crate) use commands::ObjectCommand;
pub(crate) use fields::read;

const COLUMNS: [Column; 4] = [
    ("ID", "ID", Cut::Id),
    ("Name", "NAME", Cut::No),
    ("CreatedAt", "CREATED", Cut::No),
    ("UpdatedAt", "UPDATED", Cut::No),
];

/// An object as the API shows it.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(crate) struct Entry<S> {
    /// The id.
    #[serde(rename = "ID")]
    pub(crate) id: ObjectId,
    /// Version and times.
    pub(crate) meta: Meta,
    /// The declared spec.
    pub(crate) spec: S,
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "PascalCase")]
struct ObjectRow {
    #[serde(rename = "ID")]
    id: String,
    name: String,
    created_at: Timestamp,
    updated_at: Timestamp,
    labels: BTreeMap<String, String>,
    /// Size of a config's content.
    #[serde(skip_serializing_if = "Option::is_none")]
    bytes: Option<usize>,
}

impl Row for ObjectRow {
    const IS_FILTERED: bool = true;

    fn cell(&self, field: &str) -> Option<String> {
        match field {
            "CreatedAt" => Some(ago(self.created_at)),
            "UpdatedAt" => Some(ago(self.updated_at)),
            _ => None,
        }
    }
}

// The arguments of `inspect`.
#[derive(Debug, Args)]
pub(crate) struct Inspect {
    /// Names or ids
    #[arg(required = true, value_name = "NAME")]
    references: Vec<String>,
    #[command(flatten)]
    show: InspectOptions,
}

impl Inspect {
    /// Shows the objects.
    ///
    /// # Errors
    /// When an object does not exist. The other objects are still shown.
    pub(crate) async fn run(self, client: &Client, kind: Kind) -> Result<(), Failure> {
        inspect(client, kind, &self.references, &self.show).await
    }
}

// The arguments of `rm`.
#[derive(Debug, Args)]
pub(crate) struct Rm {
    /// Names or ids
    #[arg(required = true, value_name = "NAME")]
    references: Vec<String>,
    #[command(flatten)]
    guard: Guard,
}

impl Rm {
    /// Removes the objects and prints each reference.
    ///
    /// # Errors
    /// The first failure, like "not found" or "a service uses it". The other objects are still removed.
    pub(crate) async fn run(self, client: &Client, kind: Kind) -> Result<(), Failure> {
        remove(client, kind, &self.references, self.guard).await
    }
}

/// The API path of an object.
pub(crate) fn path(kind: Kind, reference: &str) -> String {
    format!("/v1/{kind}s/{}", encode(reference))
}

/// The size of a config's content. Secrets have no size here, because users cannot see their content.
fn content_size(spec: ObjectSpec) -> Option<usize> {
    let ObjectSpec::Config(config) = spec else { return None };
    Some(config.data.as_slice().len())
}

/// Lists the objects of a kind by name.
///
/// # Errors
/// When no node answers or a filter is unknown.
async fn list<S: Declaration>(
    client: &Client,
    scope: Scope,
    options: ListOptions,
) -> Result<(), Failure> {
    let client = &scope.client(client);
    let filters = options.query();
    let query = list_query(filters.as_deref(), options.stale);
    let mut objects: Vec<Entry<S>> = client.get(&format!("/v1/{}s", S::KIND), &query).await?;
    objects.order_by(|a, b| a.spec.name().cmp(b.spec.name()));
    let row = |object: Entry<S>| ObjectRow {
        id: object.id.to_string(),
        name: object.spec.name().to_string(),
        created_at: object.meta.created_at,
        updated_at: object.meta.updated_at,
        labels: object.spec.all_labels().into_owned(),
        bytes: content_size(object.spec.into()),
    };
    let scoped = |object: Entry<S>| {
        let spec: ObjectSpec = object.spec.clone().into();
        (spec.namespace().to_string(), row(object))
    };
    scope.list(client, objects.into_iter().map(scoped), &COLUMNS, &options.show).await
}

/// Shows objects as JSON.
///
/// # Errors
/// When an object does not exist. The other objects are still shown.
pub(crate) async fn inspect(
    client: &Client,
    kind: Kind,
    references: &[String],
    show: &InspectOptions,
) -> Result<(), Failure> {
    inspect_all(client, references, |reference| path(kind, reference), show, |_whole| ()).await
}

/// Removes objects and prints each reference.
///
/// # Errors
/// The first failure, like "not found" or "a service uses it". The other objects are still removed.
pub(crate) async fn remove(
    client: &Client,
    kind: Kind,
    references: &[String],
    mut guard: Guard,
) -> Result<(), Failure> {
    for_each(references, async |reference| {
        guard.follow(&client.delete(&path(kind, &reference), &guard.query(&[])).await?);
        line(&reference)
    })
    .await
}
