//! The nodes of `swarm dev`: starts them one by one and removes them together.

use std::fs::Permissions;
use std::net::{IpAddr, Ipv4Addr, SocketAddr, UdpSocket};
use std::os::linux::net::SocketAddrExt as _;
use std::os::unix::fs::PermissionsExt as _;
use std::os::unix::net::{SocketAddr as UnixAddr, UnixDatagram};
use std::path::{Path, PathBuf};
use std::time::Duration;

use swarm_model::cluster::ClusterSpec;
use swarm_model::node::Availability;
use swarm_model::route::RoutingSpec;
use swarm_native::types::{Info, NodeEntry};
use swarm_node::setup::{InitOptions, JoinOptions};
use swarm_options::address::DEFAULT_PORT;
use tempfile::TempDir;
use tokio::time::{Instant, sleep};

use crate::client::{Client, Endpoint};
use crate::exit::{Exit, Failure};
use crate::hosting::launch::{self, Daemon};
use crate::hosting::{backend, serving};
use crate::output;
use crate::output::progress::Progress;
use crate::output::table;

/// Number of managers among the nodes.
const MANAGERS: u16 = 3;
/// Time limit for all nodes to become ready.
const READY_WITHIN: Duration = Duration::from_secs(15);
/// Pause between two checks of whether the nodes are ready.
const READY_PAUSE: Duration = Duration::from_millis(50);
/// Number of ports that are tried.
const PORT_TRIES: u16 = 200;

/// Several nodes in one temporary directory.
#[derive(Debug)]
pub(super) struct DevCluster {
    dir: TempDir,
    addresses: Vec<SocketAddr>,
    nodes: Vec<DevNode>,
    _reservation: UnixDatagram,
}

#[derive(Debug)]
struct DevNode {
    data_dir: PathBuf,
    daemon: Daemon,
}

impl DevCluster {
    /// Chooses a directory and addresses. Starts nothing. Each cluster of one command has its own `number`.
    ///
    /// # Errors
    /// When no temporary directory can be created or no port is free.
    pub(super) fn new(number: u8, nodes: u16) -> Result<Self, Failure> {
        let dir = tempfile::Builder::new()
            .prefix("swarm-dev-")
            // Tasks that run as other users need to reach their own directories, which are inside this directory.
            .permissions(Permissions::from_mode(0o711))
            .tempdir()
            .map_err(|error| Failure::failed(format!("cannot make a directory: {error}")))?;
        let (addresses, reservation) = free_addresses(number, nodes)?;
        Ok(Self { dir, addresses, nodes: Vec::new(), _reservation: reservation })
    }

    /// Routes get ports that no other `swarm dev` has, and that need no privileged program to give way.
    pub(super) fn routing(&self) -> RoutingSpec {
        let step = self.addresses[0].port() - DEFAULT_PORT;
        RoutingSpec {
            http_port: Some(18_080 + step),
            https_port: Some(18_443 + step),
            ..RoutingSpec::default()
        }
    }

    /// Starts all nodes.
    ///
    /// # Errors
    /// The reason why a node does not start. The nodes that were started earlier keep running.
    pub(super) async fn start(&mut self, progress: &Progress) -> Result<(), Failure> {
        let count = self.addresses.len();
        for (number, address) in self.addresses.clone().into_iter().enumerate() {
            progress.show(&format!("starting node {} of {count}", number + 1));
            let data_dir = self.dir.path().join(format!("n{}", number + 1));
            if number == 0 {
                backend::init(&InitOptions {
                    autolock: None,
                    data_dir: data_dir.clone(),
                    listen: address,
                    advertise: address,
                    availability: Availability::Active,
                    spec: ClusterSpec {
                        routing: Some(Box::new(self.routing())),
                        ..ClusterSpec::default()
                    },
                    labels: Default::default(),
                    offers: Default::default(),
                })?;
            } else {
                self.join(&data_dir, address, number < usize::from(MANAGERS)).await?;
            }
            // Record the node before waiting for it, so that the node is removed even if the wait is interrupted.
            let daemon = launch::start(&data_dir, false)?;
            self.nodes.push(DevNode { data_dir, daemon });
            if let Some(DevNode { data_dir, daemon }) = self.nodes.last_mut() {
                launch::wait_until_serving(daemon, data_dir).await?;
            }
        }
        self.wait_until_ready(progress).await
    }

    async fn join(
        &self,
        data_dir: &Path,
        address: SocketAddr,
        as_manager: bool,
    ) -> Result<(), Failure> {
        let role = if as_manager { "manager" } else { "worker" };
        let token = serving::token(&self.client()?, role).await?;
        let token = backend::token(&token.token).map_err(Failure::failed)?;
        backend::join(&JoinOptions {
            link: Default::default(),
            data_dir: data_dir.to_owned(),
            listen: address,
            advertise: Some(address),
            availability: Availability::Active,
            token,
            managers: self
                .addresses
                .iter()
                .take(self.nodes.len())
                .map(|it| ((*it).into(), vec![*it]))
                .collect(),
            labels: Default::default(),
            offers: Default::default(),
        })
        .await
        .map(drop)
    }

    /// A directory for temporary files, which is removed with the cluster.
    pub(super) fn scratch(&self) -> &Path {
        self.dir.path()
    }

    /// A client of the first node.
    ///
    /// # Errors
    /// When no node was started.
    pub(super) fn client(&self) -> Result<Client, Failure> {
        let first = self.nodes.first().ok_or_else(|| Failure::failed("no node was started"))?;
        Ok(Client::new(Endpoint::of_data_dir(&first.data_dir)))
    }

    /// The API socket of the last node.
    ///
    /// # Errors
    /// When no node was started.
    pub(super) fn last_endpoint(&self) -> Result<Endpoint, Failure> {
        let last = self.nodes.last().ok_or_else(|| Failure::failed("no node was started"))?;
        Ok(Endpoint::of_data_dir(&last.data_dir))
    }

    /// A client of the last manager, which outlives the leader.
    ///
    /// # Errors
    /// When no node was started.
    pub(super) fn last_manager(&self) -> Result<Client, Failure> {
        let last = self.nodes.iter().take(MANAGERS.into()).next_back();
        let last = last.ok_or_else(|| Failure::failed("no node was started"))?;
        Ok(Client::new(Endpoint::of_data_dir(&last.data_dir)))
    }

    /// Whether a majority remains without the leader.
    pub(super) fn has_majority_without_one(&self) -> bool {
        self.nodes.len() >= usize::from(MANAGERS)
    }

    /// Waits until all nodes are ready, so that tasks spread over them. Gives up after [`READY_WITHIN`].
    async fn wait_until_ready(&self, progress: &Progress) -> Result<(), Failure> {
        let client = self.client()?;
        let end = Instant::now() + READY_WITHIN;
        while Instant::now() < end {
            let entries: Vec<NodeEntry> = client.get("/v1/nodes", &[]).await?;
            let ready = entries.iter().filter(|entry| entry.node.takes_tasks()).count();
            if ready == self.nodes.len() {
                return Ok(());
            }
            progress.show(&format!("{ready} of {} nodes are ready", self.nodes.len()));
            sleep(READY_PAUSE).await;
        }
        output::warning("not all nodes are ready yet: see the table");
        Ok(())
    }

    /// A table of the nodes with their directories and daemons.
    ///
    /// # Errors
    /// When one of the nodes does not answer.
    pub(super) async fn table(&self, client: &Client) -> Result<String, Failure> {
        let entries: Vec<NodeEntry> = client.get("/v1/nodes", &[]).await?;
        let mut rows = Vec::new();
        for node in &self.nodes {
            let own = Client::new(Endpoint::of_data_dir(&node.data_dir));
            let info: Info = own.get("/v1/info", &[]).await?;
            let entry = entries.iter().find(|entry| entry.node.id == info.node_id);
            let status = entry.map(|entry| entry.node.status.reachability.to_string());
            let manager = entry.and_then(|entry| entry.manager_status);
            rows.push(vec![
                info.node_id.short(),
                info.node_addr,
                status.unwrap_or_default(),
                manager.map(|status| format!("{status:?}")).unwrap_or_default(),
                info.daemon_pid.to_string(),
                node.data_dir.display().to_string(),
            ]);
        }
        let headers = ["ID", "ADDRESS", "STATUS", "MANAGER STATUS", "DAEMON", "DATA DIR"];
        Ok(table::render(&headers, &rows))
    }

    /// The process id of a node's daemon.
    pub(super) async fn pid_of(&self, id: &str) -> Option<u32> {
        for node in &self.nodes {
            let own = Client::new(Endpoint::of_data_dir(&node.data_dir));
            let info: Info = own.get("/v1/info", &[]).await.ok()?;
            if info.node_id.to_string() == id {
                return Some(info.daemon_pid);
            }
        }
        None
    }

    /// Stops all daemons, then all tasks, and removes all files.
    ///
    /// # Errors
    /// The reason why something is left behind.
    pub(super) async fn remove(mut self) -> Result<(), Failure> {
        for node in &mut self.nodes {
            node.daemon.stop(&node.data_dir).await;
        }
        let mut failed = None;
        for node in &self.nodes {
            if let Err(failure) = backend::stop_tasks(&node.data_dir).await {
                output::warning(&format!("{}: {failure}", node.data_dir.display()));
                failed.get_or_insert(failure);
            } else if let Err(failure) =
                Box::pin(backend::remove_stopped(&node.data_dir, || ())).await
                && failure.exit != Exit::NotFound
            {
                output::warning(&format!(
                    "the networks and mounts of a node may be left: {failure}"
                ));
            }
        }
        if let Some(failure) = failed {
            // Keep the directory, because its files identify the tasks that could not be stopped.
            let left = self.dir.keep();
            let message = format!("some tasks may still run, see {}: {failure}", left.display());
            return Err(Failure::failed(message));
        }
        let path = self.dir.path().display().to_string();
        self.dir.close().map_err(|error| Failure::failed(format!("cannot remove {path}: {error}")))
    }
}

/// A loopback address for each node. All addresses use the same port, which must be free on every address.
/// The nodes bind it later, so a named socket reserves it against another `swarm dev`.
fn free_addresses(cluster: u8, nodes: u16) -> Result<(Vec<SocketAddr>, UnixDatagram), Failure> {
    let address = |number: u16, port: u16| {
        let [high, low] = number.to_be_bytes();
        SocketAddr::new(IpAddr::V4(Ipv4Addr::new(127, cluster, high, low)), port)
    };
    for step in 0..PORT_TRIES {
        let port = DEFAULT_PORT + step;
        let name = UnixAddr::from_abstract_name(format!("swarm-dev-{cluster}-{port}"));
        let Ok(reservation) = name.and_then(|name| UnixDatagram::bind_addr(&name)) else {
            continue;
        };
        let addresses: Vec<_> = (1..=nodes).map(|number| address(number, port)).collect();
        let bound: Result<Vec<_>, _> = addresses.iter().map(UdpSocket::bind).collect();
        if bound.is_ok() {
            return Ok((addresses, reservation));
        }
    }
    let last = DEFAULT_PORT + PORT_TRIES - 1;
    let message = format!(
        "no UDP port from {DEFAULT_PORT} to {last} is free on the loopback addresses of all nodes"
    );
    Err(Failure::failed(message))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn two_clusters_that_have_not_started_get_different_ports() {
        let [first, second] = [(); 2].map(|()| DevCluster::new(1, 3).expect("a port is free"));
        assert_ne!(first.addresses, second.addresses);
    }

    #[test]
    fn used_ports_are_skipped() {
        let (first, _) = free_addresses(0, 3).expect("a port is free");
        let _taken = UdpSocket::bind(first[1]).expect("is free");
        let (second, _) = free_addresses(0, 3).expect("a port is free");
        assert!(second[0].port() > first[0].port());
        assert_eq!(second.iter().filter(|a| a.port() == second[0].port()).count(), 3);
    }
}
