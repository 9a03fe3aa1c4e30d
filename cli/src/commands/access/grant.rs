//! `swarm grant`: gives roles to users and service accounts.

use std::time::Duration;

use clap::Subcommand;
use swarm_manifest::duration;
use swarm_model::namespace::Namespace;
use swarm_model::ordering::OrderBy as _;
use swarm_native::types::{GrantEntry, GrantRequest, Written};

use super::shared::{remove, report, scope, subject};
use crate::client::Client;
use crate::commands::shared::scope::Scope;
use crate::exit::Failure;
use crate::output::list::{self, Column, Cut, Row, ShowOptions};

/// Manage who has which role
#[derive(Debug, Subcommand)]
#[command(
    after_help = "Examples:\n  swarm grant add editor --to user:alice -n shop\n  swarm grant ls"
)]
pub(crate) enum Grant {
    /// Give a role in a namespace, or without --namespace in the whole cluster
    #[command(after_help = "Examples:\n  \
        swarm grant add editor --to user:alice -n shop\n  \
        swarm grant add viewer --to user:bob")]
    Add {
        /// The role: see `swarm role ls`
        role: String,
        /// user:NAME, account:NAMESPACE/NAME, group:NAME of the identity provider, or group:socket
        #[arg(long, value_name = "SUBJECT", value_parser = subject)]
        to: String,
        /// Give the role on these sites instead of this cluster
        #[arg(long, value_name = "SELECTOR")]
        sites: Option<String>,
        /// For this long, the sites also accept the user's keys without the hub
        #[arg(long, value_name = "DURATION", requires = "sites", value_parser = duration::parse)]
        offline: Option<Duration>,
    },
    /// List grants; with --namespace, those of that namespace
    #[command(
        visible_alias = "list",
        after_help = "Examples:\n  \
        swarm grant ls --to user:alice\n  \
        swarm grant ls --who-can exec -n shop\n  \
        swarm grant ls --who-can delete service"
    )]
    Ls {
        /// Show only the grants of this subject
        #[arg(long, value_name = "SUBJECT", value_parser = subject)]
        to: Option<String>,
        /// Show the grants that allow an action, written as for `swarm can-i`
        #[arg(long, num_args = 1..=2, value_names = ["VERB", "RESOURCE"], action = clap::ArgAction::Set)]
        who_can: Vec<String>,
        #[command(flatten)]
        scope: Scope,
        #[command(flatten)]
        show: ShowOptions,
    },
    /// Remove grants
    #[command(visible_alias = "remove", after_help = "Examples:\n  swarm grant rm 3f9k2")]
    Rm {
        /// The ids, or their beginnings
        #[arg(required = true, value_name = "ID")]
        ids: Vec<String>,
    },
}

const COLUMNS: [Column; 5] = [
    ("ID", "ID", Cut::Id),
    ("Subject", "SUBJECT", Cut::No),
    ("Role", "ROLE", Cut::No),
    ("Namespace", "NAMESPACE", Cut::No),
    ("Source", "SOURCE", Cut::Text),
];

/// Where a grant applies.
pub(super) fn place(grant: &GrantEntry) -> String {
    let sites = grant.sites.iter().map(|it| format!(" on sites {it}"));
    let offline = grant.offline_until.map(|it| format!(", offline until {it}"));
    scope(grant.namespace.as_ref()) + &sites.chain(offline).collect::<String>()
}

impl Row for GrantEntry {
    fn cell(&self, field: &str) -> Option<String> {
        match field {
            "Namespace" => Some(place(self)),
            "Source" => Some(self.source.clone().unwrap_or_default()),
            _ => None,
        }
    }
}

impl Grant {
    pub(super) async fn run(
        self,
        client: &Client,
        namespace: Option<Namespace>,
    ) -> Result<(), Failure> {
        match self {
            Self::Add { role, to, sites, offline } => {
                if let Some(selector) = &sites {
                    // An older node would ignore the field, and give the role in its own cluster.
                    client
                        .get::<serde_json::Value>("/v1/site-access", &[("sites", selector)])
                        .await?;
                }
                let request = GrantRequest {
                    subject: to,
                    role,
                    namespace,
                    sites,
                    offline_ms: offline.map(duration::millis),
                };
                let written: Written = client.post("/v1/grants", &[], &request).await?;
                report(&written, &written.id)
            }
            Self::Ls { to, who_can, scope, show } => {
                let (client, namespace) = (scope.client(client), scope.limit(namespace));
                let (mut query, name) = (Vec::new(), namespace.as_ref().map(ToString::to_string));
                if let Some(verb) = who_can.first() {
                    query = super::review::action(verb, who_can.get(1).map(String::as_str))?;
                    query.extend(name.as_deref().map(|it| ("namespace", it)));
                }
                let mut all: Vec<GrantEntry> = client.get("/v1/grants", &query).await?;
                all.retain(|it| to.as_ref().is_none_or(|to| *to == it.subject));
                all.retain(|it| {
                    !who_can.is_empty() || namespace.is_none() || it.namespace == namespace
                });
                all.order_by(|a, b| {
                    (&a.subject, &a.namespace, &a.role).cmp(&(&b.subject, &b.namespace, &b.role))
                });
                list::show(&all, &COLUMNS, &show)
            }
            Self::Rm { ids } => remove(client, "/v1/grants", &ids, &[]).await,
        }
    }
}
