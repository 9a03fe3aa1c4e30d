//! `swarm can-i` and `swarm whoami`: questions about one's own rights.

use clap::Args;
use swarm_native::types::{Identity, Verdict};

use super::shared::subject;
use crate::client::Client;
use crate::exit::Failure;
use crate::output::format::Format;
use crate::output::{self, inspect};

/// The query for an action. `exec` and `logs` need no verb.
pub(super) fn action<'a>(
    verb: &'a str,
    resource: Option<&'a str>,
) -> Result<Vec<(&'static str, &'a str)>, Failure> {
    let (verb, resource) = match (verb, resource) {
        (verb, Some(resource)) => (verb, resource),
        ("exec", None) => ("create", "exec"),
        ("logs", None) => ("get", "logs"),
        (_, None) => {
            return Err(Failure::usage("name a verb and a resource, like `create service`"));
        }
    };
    Ok(vec![("verb", verb), ("resource", resource)])
}

/// Check whether you may do something
///
/// Prints yes or no. For no, it names the missing grant, and the exit code is 1.
#[derive(Debug, Args)]
#[command(after_help = "Examples:\n  \
    swarm can-i create service -n shop\n  \
    swarm can-i exec --as user:alice")]
pub(crate) struct CanI {
    /// get, list, watch, create, update, patch or delete; or exec or logs, without a resource
    verb: String,
    /// A noun like service, secret or node, or a resource of Kubernetes like deployments.apps/scale
    resource: Option<String>,
    /// The name of one object
    name: Option<String>,
    /// Ask for this user or service account
    #[arg(long = "as", value_name = "SUBJECT", value_parser = subject)]
    subject: Option<String>,
}

impl CanI {
    pub(super) async fn run(self, client: &Client) -> Result<(), Failure> {
        let mut query = action(&self.verb, self.resource.as_deref())?;
        query.extend(self.name.as_deref().map(|it| ("name", it)));
        query.extend(self.subject.as_deref().map(|it| ("as", it)));
        let verdict: Verdict = client.get("/v1/can-i", &query).await?;
        if verdict.allowed {
            return output::line("yes");
        }
        output::line("no")?;
        output::note(&verdict.reason);
        Err(Failure::failed(""))
    }
}

/// Show who you are in the cluster, and your grants
#[derive(Debug, Args)]
#[command(after_help = "Examples:\n  swarm whoami\n  swarm whoami --format '{{.Subject}}'")]
pub(crate) struct Whoami {
    /// json, or a template like '{{.Subject}}'
    #[arg(long, value_name = "FORMAT")]
    format: Option<Format>,
}

impl Whoami {
    pub(super) async fn run(self, client: &Client) -> Result<(), Failure> {
        let identity: Identity = client.get("/v1/whoami", &[]).await?;
        if let Some(format) = self.format.filter(|it| *it != Format::Table) {
            return inspect::one(&serde_json::json!(identity), &format);
        }
        let mut lines =
            vec![("Subject:", identity.subject), ("Server:", client.destination().to_string())];
        if let Some(credential) = identity.credential {
            lines.push(("Credential:", credential.id.short()));
            lines.extend(credential.expires_at.map(|it| ("Expires:", it.to_string())));
        }
        lines.extend(identity.namespace.map(|it| ("Namespace:", it.to_string())));
        lines.extend(identity.groups.into_iter().map(|it| ("Group:", it)));
        for grant in identity.grants {
            lines.push(("Grant:", format!("{} in {}", grant.role, super::grant::place(&grant))));
        }
        lines.iter().try_for_each(|(title, text)| output::line(&format!("{title:12}{text}")))
    }
}
