//! `swarm user`: users and service accounts.

use std::time::Duration;

use clap::Subcommand;
use swarm_gate::{digest, new_secret};
use swarm_manifest::duration;
use swarm_model::access::CredentialKind;
use swarm_model::namespace::Namespace;
use swarm_model::ordering::OrderBy as _;
use swarm_native::types::{AccountEntry, CredentialEntry, CredentialRequest, PortInfo};

use super::shared::{remove, subject};
use crate::client::Client;
use crate::commands::shared::scope::Scope;
use crate::context::Code;
use crate::exit::Failure;
use crate::output::list::{self, Column, Cut, Row, ShowOptions};
use crate::{clock, output};

/// Manage users and service accounts
#[derive(Debug, Subcommand)]
#[command(
    after_help = "Examples:\n  swarm user invite alice\n  swarm grant add editor --to user:alice -n shop"
)]
pub(crate) enum User {
    /// Print a code with which a user logs in once
    ///
    /// A new user is created, and has no rights until `swarm grant add`. Invite a user again for each further
    /// machine. --namespace sets the user's default namespace on that machine.
    #[command(
        after_help = "Examples:\n  swarm user invite alice\n  swarm user invite bob --ttl 1h -n shop"
    )]
    Invite {
        /// The user
        #[arg(value_parser = subject)]
        name: String,
        /// How long the code is valid
        #[arg(long, value_name = "DURATION", default_value = "24h", value_parser = duration::parse)]
        ttl: Duration,
    },
    /// List users and service accounts
    #[command(visible_alias = "list", after_help = "Examples:\n  swarm user ls")]
    Ls {
        #[command(flatten)]
        scope: Scope,
        #[command(flatten)]
        show: ShowOptions,
    },
    /// Remove users or service accounts, with their credentials and grants
    #[command(
        visible_alias = "remove",
        after_help = "Examples:\n  swarm user rm alice account:shop/ci"
    )]
    Rm {
        /// NAME, user:NAME or account:NAMESPACE/NAME
        #[arg(required = true, value_name = "SUBJECT", value_parser = subject)]
        names: Vec<String>,
    },
}

const COLUMNS: [Column; 2] = [("Subject", "SUBJECT", Cut::No), ("CreatedAt", "CREATED", Cut::No)];

impl Row for AccountEntry {
    const KEY: &str = "Subject";

    fn cell(&self, field: &str) -> Option<String> {
        (field == "CreatedAt").then(|| clock::ago(self.created_at))
    }
}

impl User {
    pub(super) async fn run(
        self,
        client: &Client,
        namespace: Option<Namespace>,
    ) -> Result<(), Failure> {
        match self {
            Self::Invite { name, ttl } => {
                let (port, kind): (PortInfo, _) =
                    (client.get("/v1/port", &[]).await?, CredentialKind::Invitation);
                let secret = new_secret(kind);
                let request = CredentialRequest {
                    subject: Some(name),
                    kind,
                    digest: digest(secret.as_bytes()),
                    ttl_ms: Some(duration::millis(ttl)),
                    namespace,
                    description: String::new(),
                };
                let made: CredentialEntry = client.post("/v1/credentials", &[], &request).await?;
                let end = made.expires_at.map(|it| format!(" until {it}")).unwrap_or_default();
                output::note(&format!(
                    "{} can log in once{end}: swarm context add NAME CODE",
                    made.subject
                ));
                output::line(&Code::new(secret, &port).to_string())
            }
            Self::Ls { scope, show } => {
                let client = scope.client(client);
                let mut all: Vec<AccountEntry> = client.get("/v1/accounts", &[]).await?;
                all.order_by(|a, b| a.subject.cmp(&b.subject));
                list::show(&all, &COLUMNS, &show)
            }
            Self::Rm { names } => remove(client, "/v1/accounts", &names, &[]).await,
        }
    }
}
