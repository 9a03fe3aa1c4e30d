//! `swarm kubeconfig`: opens the port for kubectl, and prints a kubeconfig for it.

use std::net::{Ipv4Addr, SocketAddr};

use clap::Args;
use serde_json::{Value, json};
use swarm_kubectl::{Access, PORT_PATH, SOCKET_NAME};
use swarm_model::config::Data;

use crate::args::Global;
use crate::client::{Client, Endpoint};
use crate::exit::Failure;
use crate::output;

/// Open this node's port for kubectl, and print the kubeconfig for it
///
/// The port is closed until this command opens it, and then stays open across restarts. The output contains a
/// private key with all rights in the cluster, so only root and the daemon's user can get it. The key is the same
/// each time. --off closes the port and revokes the key.
#[derive(Debug, Args)]
#[command(after_help = "Examples:\n  \
    (umask 077; swarm kubeconfig > ~/.kube/config)\n  \
    kubectl get pods\n  \
    swarm kubeconfig --listen 192.0.2.10:6443     # for other machines\n  \
    swarm kubeconfig --off")]
pub(crate) struct Kubeconfig {
    /// Address of the port [default: the current address, initially 127.0.0.1:6443]
    #[arg(long, value_name = "IP:PORT")]
    listen: Option<SocketAddr>,
    /// Close the port, and revoke all its kubeconfigs
    #[arg(long, conflicts_with = "listen")]
    off: bool,
}

impl Kubeconfig {
    /// Opens or closes the port.
    ///
    /// # Errors
    /// When the user is not an administrator, or the address cannot be used.
    pub(crate) async fn run(self, global: &Global) -> Result<(), Failure> {
        let socket = global.endpoint()?.socket().with_file_name(SOCKET_NAME);
        let client = Client::new(Endpoint::parse(&format!("unix://{}", socket.display()))?);
        if self.off {
            return client.remove::<Value>(PORT_PATH, &[]).await.map(drop);
        }
        let listen = self.listen.map(|it| it.to_string()).unwrap_or_default();
        let access: Access = client.post(PORT_PATH, &[("listen", &listen)], &Value::Null).await?;
        let mut server = access.listen;
        if server.ip().is_unspecified() {
            output::note(
                "on other machines, replace 127.0.0.1 in `server` with an address of this node",
            );
            server.set_ip(Ipv4Addr::LOCALHOST.into());
        }
        let [authority, certificate, key] = [access.authority, access.certificate, access.key]
            .map(|pem| Data::from(pem.into_bytes()));
        let config = json!({
            "apiVersion": "v1", "kind": "Config", "current-context": "swarm",
            "contexts": [{"name": "swarm", "context": {"cluster": "swarm", "user": "swarm-admin"}}],
            "clusters": [{"name": "swarm", "cluster": {
                "server": format!("https://{server}"), "tls-server-name": access.server_name,
                "certificate-authority-data": authority,
            }}],
            "users": [{"name": "swarm-admin", "user": {
                "client-certificate-data": certificate, "client-key-data": key,
            }}],
        });
        output::line(&format!("{config:#}"))
    }
}
