//! What the mesh gets besides its UDP socket: names, the proxy, the TCP port, and the stored contacts of members.

use std::collections::BTreeMap;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt as _;
use futures::future::BoxFuture;
use serde::{Deserialize, Serialize};
use swarm_file::vault;
use swarm_model::id::NodeId;
use swarm_model::ordering::IntoMap as _;
use swarm_net::port::Duplex;
use swarm_net::quic::{Contact, Contacts, Mesh, Reach};
use swarm_net::task::TaskGroup;
use swarm_net::tunnel::{Host, Internet, TcpPort, is_distant};
use swarm_runtime::blocking::Blocking;
use swarm_web::Proxies;
use tokio::net::TcpListener;

use crate::config::{self, ConfigError, NodeConfig};

const FILE: &str = "contacts.json";
const VARIABLES: [&str; 4] = ["HTTPS_PROXY", "https_proxy", "NO_PROXY", "no_proxy"];
/// The pause before the TCP port is tried again.
const RETRY: Duration = Duration::from_secs(2);

#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct Stored {
    contacts: Contacts,
    /// The proxy's variables of a join over TCP. systemd starts the daemon without them.
    proxy: BTreeMap<String, String>,
}

#[derive(Debug)]
struct Machine(Proxies);

impl Internet for Machine {
    fn resolve<'a>(&'a self, host: &'a Host) -> BoxFuture<'a, io::Result<Vec<SocketAddr>>> {
        swarm_web::host_addresses(&host.name, host.port).boxed()
    }

    fn connect<'a>(&'a self, host: &'a Host) -> BoxFuture<'a, io::Result<Box<dyn Duplex>>> {
        // Members advertise only names with a dot. Users may also name the local end of an SSH tunnel.
        let is_given = !host.name.contains('.') || host.name.parse::<IpAddr>().is_ok();
        Box::pin(async move {
            let is_allowed = move |ip: IpAddr| is_given || is_distant(ip);
            let stream = self.0.connect(&host.name, host.port, &is_allowed).await?;
            Ok(Box::new(stream) as Box<dyn Duplex>)
        })
    }
}

fn environment() -> BTreeMap<String, String> {
    let value = |name: &str| std::env::var(name).ok().filter(|it| !it.trim().is_empty());
    VARIABLES.iter().filter_map(|it| Some(((*it).to_owned(), value(it)?))).into_map()
}

/// Uses the proxy of the environment, or else the one in the `stored` variables.
pub(crate) fn internet(stored: &BTreeMap<String, String>) -> Arc<dyn Internet> {
    let own = environment();
    let has_proxy = own.keys().any(|it| it.eq_ignore_ascii_case(VARIABLES[0]));
    let variables = if has_proxy { &own } else { stored };
    Arc::new(Machine(Proxies::read(|name| variables.get(name).cloned())))
}

/// What a locked node may know: the contacts of `managers`, and the proxy's variables unless they hold a password.
pub(crate) fn public(dir: &Path, managers: &[NodeId]) -> (Contacts, BTreeMap<String, String>) {
    let stored: Option<Stored> = config::load_with(vault::read, &dir.join(FILE)).ok().flatten();
    let Stored { mut contacts, mut proxy } = stored.unwrap_or_default();
    contacts.told.retain(|id, _| managers.contains(id));
    proxy.retain(|_, value| !value.contains('@'));
    (contacts, proxy)
}

/// Stores how a new node has reached `manager`. Blocks on the disk.
pub(crate) fn joined(dir: &Path, manager: NodeId, contact: Contact) -> Result<(), ConfigError> {
    let proxy = contact.tcp_port.map(|_| environment()).unwrap_or_default();
    let contacts = Contacts { joined: [(manager, contact)].into(), ..Contacts::default() };
    config::save_with(vault::write, &dir.join(FILE), &Stored { contacts, proxy })
}

/// Equips `mesh`, opens the TCP port if there is one, and stores the contacts that the mesh learns.
pub(crate) fn start(mesh: &Mesh, dir: &Path, config: &NodeConfig, tasks: &TaskGroup) {
    let (path, offers) = (dir.join(FILE), &config.offers);
    let stored = config::load_with::<Stored>(vault::read, &path)
        .inspect_err(|error| tracing::warn!(%error, "ignoring the stored names and TCP ports"));
    let Stored { contacts, proxy } = stored.ok().flatten().unwrap_or_default();
    let tcp = offers.tcp_address(config.listen);
    let port = Arc::new(TcpPort::at(tcp));
    // A setting that was removed stays as an empty value, so that the peers hear of its removal.
    let own = (offers.advertise_name.is_some() || offers.listen_tcp.is_some())
        .then(|| Contact { host: own_host(config), tcp_port: tcp.map(|it| it.port()) });
    let reach = Reach { internet: internet(&proxy), port: port.clone(), own };
    let mut contacts = mesh.set_reach(reach, contacts);
    let storing = async move {
        while contacts.changed().await.is_ok() {
            let contacts = contacts.borrow_and_update().clone();
            let (path, stored) = (path.clone(), Stored { contacts, proxy: proxy.clone() });
            if let Err(error) =
                Blocking::Threads.run(move || config::save_with(vault::write, &path, &stored)).await
            {
                tracing::warn!(%error, "cannot store the members' names and TCP ports");
            }
        }
    };
    tasks.spawn("contacts", tasks.token().run_until_cancelled_owned(storing).map(drop));
    if let Some(addr) = tcp {
        let listening = listen(addr, port, tasks.clone());
        tasks.spawn("TCP port", tasks.token().run_until_cancelled_owned(listening).map(drop));
    }
}

/// The name that this node advertises.
pub(crate) fn own_host(config: &NodeConfig) -> Option<Host> {
    let name = config.offers.advertise_name.clone().filter(|it| !it.is_empty())?;
    Some(Host { name, port: config.advertise.port() })
}

/// A port that is in use does not stop the node, which still has UDP.
async fn listen(addr: SocketAddr, port: Arc<TcpPort>, tasks: TaskGroup) {
    for failures in 0..u64::MAX {
        let serving =
            async { port.clone().serve(TcpListener::bind(addr).await?, tasks.clone()).await };
        if let Err(error) = serving.await
            && failures % 300 == 0
        {
            tracing::error!(%addr, %error, "cannot open the port of --listen-tcp: trying again");
        }
        tokio::time::sleep(RETRY).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test(one_thread)]
    async fn a_name_that_a_member_could_advertise_leads_to_no_local_port() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let given = Host::from(listener.local_addr().unwrap());
        let machine = Machine(Proxies::read(|_| None));
        assert!(machine.connect(&given).await.is_ok());
        let named = Host { name: "127.1".to_owned(), port: given.port };
        let refusal = machine.connect(&named).await.err().map(|it| it.kind());
        assert_eq!(refusal, Some(io::ErrorKind::PermissionDenied));
    }
}
