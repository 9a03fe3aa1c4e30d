//! `swarm context add`: logs in to a remote cluster with a code.

use std::path::Path;
use std::sync::Arc;

use clap::Args;
use swarm_gate::digest;
use swarm_model::access::CredentialKind;
use swarm_model::name::Name;
use swarm_native::types::{AUTHORITIES_PATH, CredentialEntry, Identity, PortInfo, RedeemRequest};
use swarm_net::port::{Connector, public_key};
use swarm_node::config::CONFIG_FILE;

use crate::client::{Client, Remote};
use crate::commands::text_file;
use crate::context::{self, Code, Context, Settings};
use crate::exit::{Exit, Failure};
use crate::global::Global;
use crate::output;

/// Log in to a cluster with a code
///
/// An invitation is exchanged for a key that never leaves this machine. The first context of a user without a node
/// is used by later commands.
#[derive(Debug, Args)]
#[command(after_help = "Examples:\n  \
    swarm context add prod SWMCTX-1-...\n  \
    swarm context add prod - --address swarm.example.com:2377 <code.txt")]
pub(crate) struct Add {
    /// A name for the context
    name: String,
    /// The code from `swarm user invite` or `swarm access-token create --code`; - is stdin
    #[arg(required_unless_present_any = ["site", "account"])]
    code: Option<String>,
    /// Instead of a code: reach this site without its hub, with the key of the current context
    #[arg(long, value_name = "NAME", conflicts_with = "code")]
    site: Option<Name>,
    /// Instead of a code: in a container, use the service account of its task
    #[arg(long, conflicts_with_all = ["code", "site"])]
    account: bool,
    /// Use this address instead of those of the managers, as for a tunnel; may be repeated
    #[arg(long = "address", value_name = "HOST:PORT", value_parser = address)]
    addresses: Vec<String>,
}

fn address(text: &str) -> Result<String, &'static str> {
    let is_valid = text
        .rsplit_once(':')
        .is_some_and(|(host, port)| !host.contains('/') && port.parse::<u16>().is_ok());
    is_valid.then(|| text.to_owned()).ok_or("write HOST:PORT")
}

fn failed(error: impl ToString) -> Failure {
    Failure::failed(error.to_string())
}

impl Add {
    pub(super) async fn run(self, global: &Global) -> Result<(), Failure> {
        let (context, name) = (Context::named(&self.name)?, &self.name);
        if context.exists() {
            let message = format!(
                "the context {name} exists: choose another name, or use `swarm context rm`"
            );
            return Err(Failure::new(Exit::Conflict, message));
        }
        if self.account {
            return of_account(&context, self.addresses).await;
        }
        let Some(code) = self.code else {
            return of_site(&global.client()?.at(self.site), &context, self.addresses).await;
        };
        let code: Code =
            if code == "-" { text_file::read(Path::new("-"))? } else { code }.parse()?;
        let port = PortInfo { managers: code.addresses.clone(), ..PortInfo::default() };
        let mut settings = Settings { addresses: self.addresses, port, ..Settings::default() };
        settings.port.certificate = authority(&context, settings.clone(), &code).await?;
        settings.token = (!code.is_invitation()).then(|| code.secret.clone());
        // The key is stored first, so that an unwritable disk does not use up the invitation. If an earlier
        // attempt has lost its answer, its key is registered already.
        let own = context.key().or_else(|_none| context.create_key())?;
        let tls = context.connector(&settings)?;
        let remote = Arc::new(Remote::new(context.clone(), settings, tls));
        let client = Client::remote(remote.clone());
        let subject = if code.is_invitation() {
            let request = RedeemRequest {
                secret: code.secret,
                kind: CredentialKind::Key,
                digest: digest(&public_key(&own.certificate).map_err(failed)?),
                description: rustix::system::uname().nodename().to_string_lossy().into_owned(),
            };
            client
                .post::<_, CredentialEntry>("/v1/invitations/redeem", &[], &request)
                .await?
                .subject
        } else {
            client.get::<Identity>("/v1/whoami", &[]).await?.subject
        };
        context.save(&Settings { subject: subject.clone(), ..remote.settings() })?;
        let has_node = global.data_dir().is_ok_and(|dir| dir.join(CONFIG_FILE).exists());
        if context::current().is_none() && !has_node {
            context::set_current(name)?;
            output::note(&format!("logged in as {subject}; commands now go to {name}"));
        } else {
            output::note(&format!(
                "logged in as {subject}; select it with --context or `swarm context use`"
            ));
        }
        output::line(name)
    }
}

/// Stores and selects a context with the token that a task gets for its service account.
async fn of_account(context: &Context, mut addresses: Vec<String>) -> Result<(), Failure> {
    let folder = Path::new("/var/run/secrets/kubernetes.io/serviceaccount");
    let [Ok(host), Ok(port)] =
        ["KUBERNETES_SERVICE_HOST", "KUBERNETES_SERVICE_PORT"].map(std::env::var)
    else {
        return Err(Failure::usage(
            "--account works only in a container of a service with --account",
        ));
    };
    addresses.push(format!("{host}:{port}"));
    let token = Some(text_file::read(&folder.join("token"))?.trim().to_owned());
    let mut settings = Settings { addresses, token, ..Settings::default() };
    settings.port.certificate = text_file::read(&folder.join("ca.crt"))?;
    context.key().or_else(|_none| context.create_key())?;
    let remote = Remote::new(context.clone(), settings.clone(), context.connector(&settings)?);
    settings.subject = Client::remote(remote).get::<Identity>("/v1/whoami", &[]).await?.subject;
    context.save(&settings)?;
    context::set_current(&context.name)?;
    output::line(&context.name)
}

/// Stores a context for an offline grant. The site's addresses and CA come through the hub.
async fn of_site(
    client: &Client,
    context: &Context,
    addresses: Vec<String>,
) -> Result<(), Failure> {
    let has_key = |it: &&Remote| it.settings().token.is_none() && !it.settings().is_login;
    let hub = client.destination().remote().filter(has_key).ok_or_else(|| {
        Failure::usage("--site needs a context of the hub that was made from an invitation")
    })?;
    let (port, subject) =
        (client.get("/v1/port", &[]).await?, format!("hub:{}", hub.settings().subject));
    context.store_key(&hub.context.key()?)?;
    let site = client.destination().site.clone();
    context.save(&Settings { subject, addresses, port, site, ..Settings::default() })?;
    output::line(&context.name)
}

/// Fetches the certificate of the CA whose digest is in the code. `settings` must have no token.
async fn authority(context: &Context, settings: Settings, code: &Code) -> Result<String, Failure> {
    let tls = Connector::unverified().map_err(failed)?;
    let client = Client::remote(Remote::new(context.clone(), settings, tls));
    let all: Vec<String> = client.get(AUTHORITIES_PATH, &[]).await?;
    all.into_iter().find(|it| code.trusts(it)).ok_or_else(|| {
        failed(format!(
            "{} is not a manager of the cluster that made this code",
            client.destination()
        ))
    })
}
