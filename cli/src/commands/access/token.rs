//! `swarm access-token`: creates tokens, and lists and revokes all kinds of credentials.

use std::time::Duration;

use clap::Subcommand;
use swarm_gate::{digest, new_secret};
use swarm_manifest::duration;
use swarm_model::access::CredentialKind;
use swarm_model::namespace::Namespace;
use swarm_model::ordering::OrderBy as _;
use swarm_native::types::{AuditAnswer, CredentialEntry, CredentialRequest, PortInfo};

use super::shared::{remove, subject};
use crate::client::Client;
use crate::commands::shared::scope::Scope;
use crate::context::Code;
use crate::exit::Failure;
use crate::output::list::{self, Column, Cut, Row, ShowOptions};
use crate::{clock, output};

/// Manage tokens and other credentials
#[derive(Debug, Subcommand)]
#[command(
    after_help = "Examples:\n  swarm access-token create --for account:shop/ci\n  swarm access-token ls"
)]
pub(crate) enum Token {
    /// Print a new bearer token
    ///
    /// The cluster stores only the token's digest, so it cannot show the token again. --namespace sets the
    /// namespace of requests that name none.
    #[command(after_help = "Examples:\n  \
        swarm access-token create --ttl 8h\n  \
        swarm access-token create --for account:shop/ci --code")]
    Create {
        /// user:NAME or account:NAMESPACE/NAME, which is created if it is missing [default: yourself]
        #[arg(long = "for", value_name = "SUBJECT", value_parser = subject)]
        subject: Option<String>,
        /// How long the token is valid
        #[arg(long, value_name = "DURATION", default_value = "90d", value_parser = duration::parse)]
        ttl: Duration,
        /// A note for `swarm access-token ls`
        #[arg(long, value_name = "TEXT")]
        description: Option<String>,
        /// Print the token as a code for `swarm context add`, which can be used many times
        #[arg(long)]
        code: bool,
    },
    /// List tokens, keys of contexts, invitations, and the kubeconfigs of nodes
    #[command(
        visible_alias = "list",
        after_help = "Examples:\n  swarm access-token ls --for user:alice"
    )]
    Ls {
        /// Show only the credentials of this user or service account
        #[arg(long = "for", value_name = "SUBJECT", value_parser = subject)]
        subject: Option<String>,
        /// Also show the last use, to within an hour; needs the right to read the audit log
        #[arg(long)]
        last_use: bool,
        #[command(flatten)]
        scope: Scope,
        #[command(flatten)]
        show: ShowOptions,
    },
    /// Revoke credentials, and end their connections
    #[command(visible_alias = "remove", after_help = "Examples:\n  swarm access-token rm 3f9k2")]
    Rm {
        /// The ids, or their beginnings
        #[arg(required = true, value_name = "ID")]
        ids: Vec<String>,
    },
}

const COLUMNS: [Column; 7] = [
    ("ID", "ID", Cut::Id),
    ("Subject", "SUBJECT", Cut::No),
    ("Kind", "KIND", Cut::No),
    ("CreatedAt", "CREATED", Cut::No),
    ("ExpiresAt", "EXPIRES", Cut::No),
    ("Description", "DESCRIPTION", Cut::Text),
    ("UsedAt", "LAST USE", Cut::No),
];

impl Row for CredentialEntry {
    fn cell(&self, field: &str) -> Option<String> {
        match (field, self.expires_at) {
            ("CreatedAt", _) => Some(clock::ago(self.created_at)),
            ("UsedAt", _) => {
                Some(self.used_at.map_or_else(|| "not in the log".to_owned(), clock::ago))
            }
            ("ExpiresAt", None) => Some("never".to_owned()),
            ("ExpiresAt", Some(at)) if at <= clock::now() => {
                Some(format!("expired {}", clock::ago(at)))
            }
            _ => None,
        }
    }
}

impl Token {
    pub(super) async fn run(
        self,
        client: &Client,
        namespace: Option<Namespace>,
    ) -> Result<(), Failure> {
        match self {
            Self::Create { subject, ttl, description, code } => {
                let port: Option<PortInfo> =
                    if code { client.get("/v1/port", &[]).await? } else { None };
                let secret = new_secret(CredentialKind::Token);
                let request = CredentialRequest {
                    subject,
                    kind: CredentialKind::Token,
                    digest: digest(secret.as_bytes()),
                    ttl_ms: Some(duration::millis(ttl)),
                    namespace,
                    description: description.unwrap_or_default(),
                };
                let made: CredentialEntry = client.post("/v1/credentials", &[], &request).await?;
                let end = made.expires_at.map(|it| format!(" until {it}")).unwrap_or_default();
                output::note(&format!(
                    "token {} of {} is valid{end}",
                    made.id.short(),
                    made.subject
                ));
                match port {
                    Some(port) => output::line(&Code::new(secret, &port).to_string()),
                    None => output::line(&secret),
                }
            }
            Self::Ls { subject, last_use, scope, show } => {
                let client = &scope.client(client);
                // Scripts pass the ids to `rm`, which revokes no kubeconfig. Version 0.12 refuses `nodes`.
                let is_for_script = show.quiet || show.format.is_some();
                let nodes: &[_] = if is_for_script { &[] } else { &[("nodes", "true")] };
                let mut all: Vec<CredentialEntry> = match client.get("/v1/credentials", nodes).await
                {
                    Err(_) if !is_for_script => client.get("/v1/credentials", &[]).await?,
                    all => all?,
                };
                all.retain(|it| subject.as_ref().is_none_or(|subject| *subject == it.subject));
                all.order_by(|a, b| (&a.subject, a.created_at).cmp(&(&b.subject, b.created_at)));
                if last_use {
                    add_uses(client, &mut all).await?;
                }
                list::show(&all, &COLUMNS[..COLUMNS.len() - usize::from(!last_use)], &show)
            }
            Self::Rm { ids } => remove(client, "/v1/credentials", &ids, &[]).await,
        }
    }
}

async fn add_uses(client: &Client, all: &mut [CredentialEntry]) -> Result<(), Failure> {
    let log: AuditAnswer = client.get("/v1/audit", &[("last-uses", "true")]).await?;
    log.warnings.iter().for_each(|it| output::warning(it));
    for credential in all {
        let id = credential.id.to_string();
        let node = credential.subject.strip_prefix("node:");
        let uses = log.entries.iter().filter(|it| {
            it.credential == id || it.credential == "kubeconfig" && node == Some(&it.node)
        });
        credential.used_at = uses.map(|it| it.time).max();
    }
    Ok(())
}
