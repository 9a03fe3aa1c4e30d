//! The DNS names and TCP ports of members, and the lookups and tunnels that turn them into addresses.
//!
//! A node tells its own contact to each member that connects. A wrong contact costs only a failed dial.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, OnceLock, PoisonError};
use std::time::Duration;

use serde::{Deserialize, Serialize};
use swarm_model::id::NodeId;
use tokio::sync::watch;
use tokio::time::sleep;

use crate::task::TaskGroup;
use crate::tunnel::switch::Way;
use crate::tunnel::{Host, Internet, Service, Switch, TcpPort, Tunnel, is_distant};

/// How long the result of a lookup, or the failure of a tunnel, is reused.
const REUSE: Duration = Duration::from_secs(2);
const ADDRESSES_MAX: usize = 8;

/// How a node is reached, apart from its address in the member list.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct Contact {
    /// Its name and UDP port.
    pub host: Option<Host>,
    /// Its port for tunnels.
    pub tcp_port: Option<u16>,
}

/// The contacts of the other members. The node stores them for its next start.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct Contacts {
    /// How `join` has reached a manager. That manager may not know this name.
    pub joined: BTreeMap<NodeId, Contact>,
    /// What members say about themselves.
    pub told: BTreeMap<NodeId, Contact>,
}

/// What a node has besides its UDP socket. The mesh and the links of sites share it.
#[derive(Debug, Clone)]
pub struct Reach {
    /// Resolves names, and connects over TCP.
    pub internet: Arc<dyn Internet>,
    /// The node's TCP port, which may not be listening.
    pub port: Arc<TcpPort>,
    /// What the node tells its peers, if anything.
    pub own: Option<Contact>,
}

type Found = Option<Result<Vec<SocketAddr>, String>>;

#[derive(Default)]
pub(crate) struct Directory {
    pub(super) reach: OnceLock<Reach>,
    pub(super) contacts: watch::Sender<Contacts>,
    /// A result is valid while its task holds the sender.
    attempts: Mutex<BTreeMap<(NodeId, Way, Host), watch::Receiver<Found>>>,
}

impl Directory {
    pub(super) fn learn(&self, node: NodeId, contact: Contact) {
        let is_name = |it: &Host| {
            it.is_valid() && it.name.contains('.') && it.name.parse::<std::net::IpAddr>().is_err()
        };
        if contact.host.as_ref().is_none_or(is_name) {
            self.contacts
                .send_if_modified(|all| all.told.insert(node, contact.clone()) != Some(contact));
        }
    }

    pub(super) fn forget(&self, node: NodeId) {
        self.contacts
            .send_if_modified(|all| all.told.remove(&node).or(all.joined.remove(&node)).is_some());
        let mut attempts = self.attempts.lock().unwrap_or_else(PoisonError::into_inner);
        attempts.retain(|key, _| key.0 != node);
    }

    /// The names and TCP ports of `node`, whose address is `addr`.
    pub(super) fn hosts(&self, node: NodeId, addr: Option<SocketAddr>) -> Vec<(Way, Host)> {
        let all = self.contacts.borrow();
        let (joined, told) = (all.joined.get(&node), all.told.get(&node));
        let (mut hosts, addr) = (Vec::new(), addr.filter(|it| is_distant(it.ip())));
        for contact in joined.into_iter().chain(told) {
            hosts.extend(contact.host.clone().map(|it| (Way::Udp, it)));
            let Some(host) = contact.host.clone().or(addr.map(Host::from)) else { continue };
            let ports = contact.tcp_port.into_iter().chain(told.and_then(|it| it.tcp_port));
            hosts.extend(ports.map(|port| (Way::Tcp, host.at(port))));
        }
        hosts.sort();
        hosts.dedup();
        hosts
    }

    /// Whether the tunnel to the TCP port `host` of `node` is open.
    pub(super) fn has_tunnel(&self, node: NodeId, host: &Host) -> bool {
        let attempts = self.attempts.lock().unwrap_or_else(PoisonError::into_inner);
        let found = attempts.get(&(node, Way::Tcp, host.clone()));
        found.is_some_and(|it| it.has_changed().is_ok() && matches!(*it.borrow(), Some(Ok(_))))
    }

    /// Resolves a name, or opens a tunnel. All lanes share the attempt, and it outlives their dials.
    pub(super) async fn addresses(
        &self,
        key: (NodeId, Way, Host),
        switch: &Arc<Switch>,
        tasks: &TaskGroup,
    ) -> Result<Vec<SocketAddr>, String> {
        let internet = self.reach.get().ok_or("this node is starting")?.internet.clone();
        let mut found = {
            let mut attempts = self.attempts.lock().unwrap_or_else(PoisonError::into_inner);
            // Members can share a host, for example after one of them has joined again.
            let running = attempts.iter().find(|(other, found)| {
                (other.1, &other.2) == (key.1, &key.2) && found.has_changed().is_ok()
            });
            running.map(|it| it.1.clone()).unwrap_or_else(|| {
                let (result, found) = watch::channel(None);
                let before = attempts.insert(key.clone(), found.clone());
                if before.is_none() {
                    attempts.retain(|other, it| other.0 != key.0 || it.has_changed().is_ok());
                }
                let before = before.and_then(|it| it.borrow().clone());
                let work = Box::pin(attempt(internet, switch.clone(), key, before, result));
                let closed = switch.closed.clone();
                tasks.spawn("contact", async move {
                    closed.run_until_cancelled(work).await;
                });
                found
            })
        };
        let result = found.wait_for(Option::is_some).await.ok().and_then(|it| it.clone());
        result.ok_or("this node is stopping")?
    }
}

async fn attempt(
    internet: Arc<dyn Internet>,
    switch: Arc<Switch>,
    (peer, way, host): (NodeId, Way, Host),
    before: Found,
    result: watch::Sender<Found>,
) {
    let found = if way == Way::Udp {
        let found = internet.resolve(&host).await.map_err(|error| format!("{host}: {error}"));
        let is_real = |addr: &SocketAddr| Way::of(*addr) == Way::Udp;
        found.map(|all| all.into_iter().filter(is_real).take(ADDRESSES_MAX).collect())
    } else {
        match Tunnel::open(&switch, internet, host.clone(), Service::Mesh).await {
            Ok(tunnel) => {
                tracing::info!(%peer, %host, "UDP gets no answer: connected over TCP");
                result.send_replace(Some(Ok(vec![tunnel.address()])));
                return tunnel.run().await;
            }
            Err(error) => Err(format!("TCP {host}: {error}")),
        }
    };
    if let Err(error) = &found
        && before.as_ref() != Some(&found)
    {
        tracing::warn!(%peer, error, "one way to a member has failed");
    }
    result.send_replace(Some(found));
    sleep(REUSE).await;
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_member_gets_no_tunnel_to_a_local_address() {
        let (directory, node) = (Directory::default(), NodeId::from_raw(1));
        for name in [None, Some("localhost"), Some("127.0.0.1")] {
            let host = name.map(|it| Host { name: it.to_owned(), port: 1 });
            directory.learn(node, Contact { host, tcp_port: Some(443) });
        }
        let hosts = |addr: &str| directory.hosts(node, Some(addr.parse().unwrap())).len();
        let local = ["127.0.0.1:1", "0.0.0.0:1", "169.254.0.9:1", "[::ffff:127.0.0.1]:1"];
        assert_eq!((local.map(hosts), hosts("192.0.2.1:1")), ([0; 4], 1));
    }
}
