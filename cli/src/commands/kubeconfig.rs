//! `swarm kubeconfig`: prints a kubeconfig for a context, or for the node's own port for kubectl.

use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;

use clap::Args;
use serde_json::Value;
use swarm_kubectl::SOCKET_NAME;
use swarm_manifest::duration;
use swarm_model::name::Name;
use swarm_model::namespace::Namespace;
use swarm_native::client_files::{self, KubeUser};
use swarm_native::types::{Identity, KUBECONFIG_PATH, KubeconfigAccess};
use swarm_net::port::{KeyAndCertificate, SERVER_NAME};

use crate::args::Global;
use crate::client::{Client, Endpoint, Remote};
use crate::exit::Failure;
use crate::{clock, output};

/// A key with less time left gets a note.
const SOON: Duration = Duration::from_secs(30 * 24 * 3600);

/// Print a kubeconfig for the context, or open this node's port for kubectl
///
/// With a context, kubectl gets its identity and a manager that answers now.
///
/// On a node, the command opens a port, which then stays open across restarts. The output contains a private key
/// with all rights in the cluster, so only root and the daemon's user can get it. The key is the same each time,
/// until it expires. --off closes the port and revokes the key.
#[derive(Debug, Args)]
#[command(after_help = "Examples:\n  \
    (umask 077; swarm kubeconfig > ~/swarm.kubeconfig); export KUBECONFIG=~/swarm.kubeconfig\n  \
    kubectl get pods\n  \
    swarm kubeconfig --listen 192.0.2.10:6443     # for other machines\n  \
    swarm kubeconfig --off")]
pub(crate) struct Kubeconfig {
    /// Address of the port [default: the current address, initially 127.0.0.1:6443]
    #[arg(long, value_name = "IP:PORT")]
    listen: Option<SocketAddr>,
    /// How long the node's key stays valid from now on [default: unchanged, 365d for a new key]
    #[arg(long, value_name = "DURATION", value_parser = duration::parse, conflicts_with = "off")]
    ttl: Option<Duration>,
    /// Close the port, and revoke all its kubeconfigs
    #[arg(long, conflicts_with = "listen")]
    off: bool,
    /// Reach this site through its hub
    #[arg(long, value_name = "NAME", conflicts_with = "off")]
    site: Option<Name>,
}

impl Kubeconfig {
    /// Opens or closes the port.
    ///
    /// # Errors
    /// When the user is not an administrator, or the address cannot be used.
    pub(crate) async fn run(self, global: &Global) -> Result<(), Failure> {
        if self.off || self.listen.is_some() || self.ttl.is_some() {
            global.require_local()?;
        }
        let client = global.client()?.at(self.site.or_else(|| global.site.clone()));
        if let Some(remote) = client.destination().remote() {
            return of_context(&client, remote, global.namespace()?).await;
        }
        let (prefix, mut namespace) = (client.destination().prefix(), global.namespace()?);
        if !prefix.is_empty() {
            namespace = namespace.or(client.get::<Identity>("/v1/whoami", &[]).await?.namespace);
        }
        let socket = global.endpoint()?.socket().with_file_name(SOCKET_NAME);
        let client = Client::new(Endpoint::parse(&format!("unix://{}", socket.display()))?);
        if self.off {
            return client.remove::<Value>(KUBECONFIG_PATH, &[]).await.map(drop);
        }
        let listen = self.listen.map(|it| it.to_string()).unwrap_or_default();
        let ttl = self.ttl.map(|it| duration::millis(it).to_string());
        let mut query = vec![("listen", listen.as_str())];
        query.extend(ttl.as_deref().map(|it| ("ttl-ms", it)));
        let access: KubeconfigAccess = client.post(KUBECONFIG_PATH, &query, &Value::Null).await?;
        match access.expires_at {
            Some(end) if end.since(clock::now()) < SOON => {
                output::note(&format!("the key expires at {end}: --ttl extends it"));
            }
            None if ttl.is_some() => output::warning("the key never expires: upgrade the daemon"),
            Some(_) | None => {}
        }
        let mut server = access.listen;
        if server.ip().is_unspecified() {
            output::note(
                "on other machines, replace 127.0.0.1 in `server` with an address of this node",
            );
            server.set_ip(Ipv4Addr::LOCALHOST.into());
        }
        let KubeconfigAccess { server_name, authority, certificate, key, .. } = access;
        let config = client_files::Kubeconfig {
            name: &format!("swarm{prefix}"),
            server: &format!("{server}{prefix}"),
            trust: Some((&server_name, &authority)),
            user_name: "swarm-admin",
            user: KubeUser::Key(KeyAndCertificate { key, certificate }),
            namespace,
        };
        output::line(&config.text())
    }
}

async fn of_context(
    client: &Client,
    remote: &Remote,
    namespace: Option<Namespace>,
) -> Result<(), Failure> {
    let identity: Identity = client.get("/v1/whoami", &[]).await?;
    let (settings, own) = (remote.settings(), remote.context.key()?);
    let user = match settings.token {
        Some(token) => KubeUser::Token(token),
        // The kubeconfig then works after the next login too.
        None if settings.is_login => KubeUser::KeyFiles(remote.context.key_files()),
        None => KubeUser::Key(own),
    };
    let name = &remote.context.name;
    let config = client_files::Kubeconfig {
        name: &format!("{name}{}", client.destination().prefix()),
        server: &client.destination().to_string(),
        trust: Some((SERVER_NAME, &settings.port.certificate)),
        user_name: name,
        user,
        namespace: namespace.or(identity.namespace),
    };
    output::line(&config.text())
}
