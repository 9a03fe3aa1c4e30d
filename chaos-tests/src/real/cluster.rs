//! A cluster of real nodes in its own directories. Dropping it removes everything.

use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use rustix::process::Signal;
use swarm_model::id::NodeId;
use swarm_model::node::{Reachability, Role};
use swarm_native::types::{ClusterStatus, NodeEntry, ServiceEntry, TaskEntry, TokenAnswer};
use swarm_net::task::TaskGroup;
use tempfile::TempDir;

use super::address::Block;
use super::client::Client;
use super::disk::Disk;
use super::node::NodeProcess;
use super::{processes, wait_until};

/// Time for a cluster to settle.
const SETTLES_WITHIN: Duration = Duration::from_secs(40);

/// Environment variable that keeps directories and logs for inspection.
const KEEP: &str = "SWARM_CHAOS_KEEP";

/// A cluster.
#[derive(Debug)]
pub struct Cluster {
    // Dropped first, which kills the daemons.
    nodes: Vec<NodeProcess>,
    block: Block,
    /// For the nodes that do not fit into the first block.
    second_block: Option<Block>,
    /// The wrapper command of new nodes.
    wrapper: Vec<String>,
    tasks: TaskGroup,
    // Dropped after the nodes and before the directories.
    disks: Vec<Disk>,
    scratch: TempDir,
}

impl Cluster {
    /// A cluster without nodes.
    ///
    /// # Errors
    /// When the temporary directory cannot be created.
    pub fn empty() -> Result<Self> {
        Self::with_block(Block::take())
    }

    /// Like [`Self::empty`], for nodes that each get a network namespace. Any number of these can exist at once.
    ///
    /// # Errors
    /// When the directory cannot be created.
    pub fn isolated() -> Result<Self> {
        Self::with_block(Block::unreserved())
    }

    fn with_block(block: Block) -> Result<Self> {
        let mut scratch = tempfile::Builder::new().prefix("swarm-").tempdir()?;
        scratch.disable_cleanup(std::env::var_os(KEEP).is_some());
        let (nodes, disks) = (Vec::new(), Vec::new());
        let (wrapper, tasks) = (Vec::new(), TaskGroup::new());
        Ok(Self { nodes, block, second_block: None, wrapper, tasks, disks, scratch })
    }

    /// Starts a cluster and waits until it has settled.
    ///
    /// # Errors
    /// When a node does not start or the cluster does not settle.
    pub async fn start(managers: usize, workers: usize) -> Result<Self> {
        Self::start_with(managers, workers, &[]).await
    }

    /// Starts managers that run another `swarm` program.
    ///
    /// # Errors
    /// When a node does not start or join.
    pub async fn of_program(program: &Path, managers: usize) -> Result<Self> {
        let mut cluster = Self::empty()?;
        // The shell replaces the wrapped program with `program`.
        cluster.wrapper = ["sh", "-c", r#"shift; exec "$0" "$@""#, &program.to_string_lossy()]
            .map(str::to_owned)
            .into();
        cluster.init(&[]).await?;
        for _ in 1..managers {
            cluster.join(Role::Manager).await?;
        }
        cluster.settled().await?;
        Ok(cluster)
    }

    /// The same as [`Cluster::start`], with additional options for `swarm init`.
    ///
    /// # Errors
    /// When a node does not start or the cluster does not settle.
    pub async fn start_with(managers: usize, workers: usize, init: &[&str]) -> Result<Self> {
        Self::start_on(managers, workers, init, |_at| Ok(None)).await
    }

    /// The same as [`Cluster::start_with`]. `disk` can create a separate disk for the directory of each node.
    ///
    /// # Errors
    /// When a disk cannot be created, a node does not start, or the cluster does not settle.
    pub async fn start_on(
        managers: usize,
        workers: usize,
        init: &[&str],
        disk: impl Fn(&Path) -> Result<Option<Disk>>,
    ) -> Result<Self> {
        let mut cluster = Self::empty()?;
        for number in 0..managers + workers {
            let at = cluster.scratch.path().join(format!("n{number}"));
            cluster.disks.extend(disk(&at)?);
            match number {
                0 => cluster.init(init).await?,
                _ if number < managers => drop(cluster.join(Role::Manager).await?),
                _ => drop(cluster.join(Role::Worker).await?),
            }
        }
        cluster.settled().await?;
        Ok(cluster)
    }

    /// Creates a separate disk for a node that has not been started yet.
    ///
    /// # Errors
    /// When the disk cannot be created.
    pub fn add_disk(&mut self, number: usize, disk: impl Fn(&Path) -> Result<Disk>) -> Result<()> {
        self.disks.push(disk(&self.scratch.path().join(format!("n{number}")))?);
        Ok(())
    }

    /// The separate disk of a node, if it has one.
    pub fn disk(&mut self, number: usize) -> Option<&mut Disk> {
        let dir = &self.nodes[number].dir;
        self.disks.iter_mut().find(|disk| disk.at() == dir)
    }

    /// The ids of the nodes that answer.
    pub async fn ids(&self) -> Vec<NodeId> {
        let mut ids = Vec::new();
        for node in &self.nodes {
            ids.extend(node.info().await.map(|info| info.node_id));
        }
        ids
    }

    /// Moves a stopped node to another address, as a DHCP server might do. `place` is the index of that address in
    /// the cluster's block of loopback addresses. Returns the address.
    ///
    /// # Errors
    /// When the block has no such address, or the node has no settings.
    pub fn move_node(&mut self, number: usize, place: usize) -> Result<SocketAddr> {
        let addr = self.block.node(place)?;
        let node = &mut self.nodes[number];
        let file = node.dir.join("node.json");
        let mut settings: serde_json::Value = serde_json::from_slice(&std::fs::read(&file)?)?;
        for key in ["Listen", "Advertise"] {
            let old = settings.get_mut(key).with_context(|| format!("no {key} in node.json"))?;
            *old = addr.to_string().into();
        }
        std::fs::write(&file, serde_json::to_vec_pretty(&settings)?)?;
        node.addr = addr;
        Ok(addr)
    }

    /// Removes a node from the list, so that it is not considered part of the cluster any more.
    pub fn take(&mut self, number: usize) -> NodeProcess {
        self.nodes.remove(number)
    }

    /// Cuts the power of some nodes, each of which must have its own loop disk. Their processes end at once, and
    /// their disks lose all data that was not synced.
    ///
    /// # Errors
    /// When a process or a disk cannot be stopped.
    pub fn cut_power(&mut self, numbers: &[usize]) -> Result<()> {
        for number in numbers {
            if let Some(pid) = self.nodes[*number].pid() {
                processes::signal(pid, Signal::KILL)?;
            }
        }
        let hit: Vec<_> = numbers.iter().map(|it| self.nodes[*it].dir.clone()).collect();
        Disk::stop_all(&hit)?;
        for number in numbers {
            self.nodes[*number].lose_machine()?;
            self.disk(*number).context("the node has no disk of its own")?.unmount()?;
        }
        Ok(())
    }

    /// Restores the power of some nodes: mounts their disks and starts the daemons. Does not wait for them.
    ///
    /// # Errors
    /// When a disk cannot be mounted.
    pub fn power_on(&mut self, numbers: &[usize]) -> Result<()> {
        for number in numbers {
            self.disk(*number).context("the node has no disk of its own")?.mount()?;
            self.nodes[*number].restart()?;
        }
        Ok(())
    }

    /// Adds a node without starting it.
    ///
    /// # Errors
    /// When two blocks of loopback addresses are full.
    pub fn add_place(&mut self) -> Result<&mut NodeProcess> {
        let number = self.nodes.len();
        let dir = self.scratch.path().join(format!("n{number}"));
        let addr = self.block.node(number).or_else(|_full| {
            self.second_block.get_or_insert_with(Block::take).node(number - Block::USABLE)
        })?;
        self.nodes.push(NodeProcess::new(dir, addr, self.tasks.clone()));
        self.nodes[number].wrap(self.wrapper.clone());
        Ok(&mut self.nodes[number])
    }

    /// Creates the first node with `swarm init --foreground`.
    ///
    /// # Errors
    /// When the node does not start to serve requests.
    pub async fn init(&mut self, options: &[&str]) -> Result<()> {
        let node = self.add_place()?;
        let addr = node.addr.to_string();
        let mut arguments = vec!["init", "--foreground", "--listen-addr", &addr];
        arguments.extend(["--advertise-addr", &addr]);
        // Allow changes through workers, because the clients that generate load send changes to all nodes.
        if !options.contains(&"--worker-changes") {
            arguments.extend(["--worker-changes", "allow"]);
        }
        arguments.extend(options);
        node.spawn(&arguments)?;
        node.serving().await
    }

    /// Adds a node with `swarm join --foreground` and returns its number.
    ///
    /// # Errors
    /// When the node does not start to serve requests.
    pub async fn join(&mut self, role: Role) -> Result<usize> {
        let token = self.token(role).await?;
        let manager = self.nodes.first().context("no node yet")?.addr.to_string();
        let node = self.add_place()?;
        let addr = node.addr.to_string();
        node.spawn(&["join", "--foreground", "--token", &token, "--listen-addr", &addr, &manager])?;
        node.serving().await?;
        Ok(self.nodes.len() - 1)
    }

    /// The join token for a role, from the first node.
    ///
    /// # Errors
    /// When no leader is elected in time.
    pub async fn token(&self, role: Role) -> Result<String> {
        let mut client = self.client(0);
        wait_until("a join token", SETTLES_WITHIN, async || {
            client.get(&format!("/v1/tokens/{role}")).await.ok()
        })
        .await
        .map(|answer: TokenAnswer| answer.token)
    }

    /// Number of nodes.
    pub fn len(&self) -> usize {
        self.nodes.len()
    }

    /// Whether there is no node.
    pub fn is_empty(&self) -> bool {
        self.nodes.is_empty()
    }

    /// All nodes.
    pub fn nodes(&self) -> &[NodeProcess] {
        &self.nodes
    }

    /// The node with this number.
    pub fn node(&mut self, number: usize) -> &mut NodeProcess {
        &mut self.nodes[number]
    }

    /// A client for the node with this number.
    pub fn client(&self, number: usize) -> Client {
        self.nodes[number].client()
    }

    /// The task group of the clients.
    pub fn tasks(&self) -> &TaskGroup {
        &self.tasks
    }

    /// The directory that contains all other directories of the cluster.
    pub fn scratch(&self) -> &Path {
        self.scratch.path()
    }

    /// The number of the node with this id.
    ///
    /// # Errors
    /// When no running node has this id.
    pub async fn number_of(&self, id: NodeId) -> Result<usize> {
        for (number, node) in self.nodes.iter().enumerate() {
            if node.info().await.is_ok_and(|info| info.node_id == id) {
                return Ok(number);
            }
        }
        bail!("no running node has the id {id}")
    }

    /// Waits until a node considers itself the leader and a majority of all nodes agrees. Returns the number of
    /// that node.
    ///
    /// # Errors
    /// When there is no such leader in time.
    pub async fn leader(&self) -> Result<usize> {
        wait_until("a leader that a majority follows", SETTLES_WITHIN, async || {
            for (number, node) in self.nodes.iter().enumerate() {
                let Ok(info) = node.info().await else { continue };
                if info.leader == Some(info.node_id) && self.followed(info.node_id).await {
                    return Some(number);
                }
            }
            None
        })
        .await
    }

    async fn followed(&self, leader: NodeId) -> bool {
        let mut following = 0;
        for node in &self.nodes {
            let seen = node.info().await;
            following += usize::from(seen.is_ok_and(|info| info.leader == Some(leader)));
        }
        following * 2 > self.nodes.len()
    }

    /// Waits until every node is ready and has caught up, and there are as many voters as possible.
    ///
    /// # Errors
    /// When the cluster does not settle in time. The message gives the reason.
    pub async fn settled(&self) -> Result<()> {
        let mut last = String::new();
        let settled = wait_until("a settled cluster", SETTLES_WITHIN, async || {
            for number in 0..self.nodes.len() {
                match self.unsettled(number).await {
                    Ok(None) => {}
                    Ok(Some(why)) => {
                        last = format!("node {number}: {why}");
                        return None;
                    }
                    Err(error) => {
                        last = format!("node {number}: {error}");
                        return None;
                    }
                }
            }
            Some(())
        });
        settled
            .await
            .map_err(|error| error.context(format!("{last} ({})", self.scratch.path().display())))
    }

    /// The reason why the cluster has not settled according to this node.
    async fn unsettled(&self, number: usize) -> Result<Option<String>> {
        let mut client = self.client(number).with_patience(Duration::from_secs(3));
        let status: ClusterStatus = client.get("/v1/status").await?;
        let nodes: Vec<NodeEntry> = client.get("/v1/nodes").await?;
        let ready = |entry: &&NodeEntry| entry.node.status.reachability == Reachability::Ready;
        let managers = nodes.iter().filter(|entry| entry.node.spec.role == Role::Manager).count();
        let voters = nodes.iter().filter(|entry| entry.voter).count();
        let wanted = if managers.is_multiple_of(2) { managers.saturating_sub(1) } else { managers };
        let wanted =
            if managers == 2 && nodes.iter().any(|it| it.node.is_witness()) { 3 } else { wanted };
        Ok(if !status.quorum || status.info.leader.is_none() {
            Some("no quorum".to_owned())
        } else if nodes.iter().filter(ready).count() != self.nodes.len() {
            Some("not all nodes are ready".to_owned())
        } else if voters != wanted.clamp(1, 5) {
            Some(format!("{voters} nodes vote"))
        } else if status.replicas.iter().any(|replica| replica.lag.is_some_and(|lag| lag > 8)) {
            Some("a replica lags".to_owned())
        } else {
            None
        })
    }

    /// The tasks of a service whose desired state is Running, read from the replica of the node with this number.
    ///
    /// # Errors
    /// When the node does not answer.
    pub async fn wanted_tasks(&self, number: usize, service: &str) -> Result<Vec<TaskEntry>> {
        let filters = format!(r#"{{"service":["{service}"],"desired-state":["running"]}}"#);
        let target = format!("/v1/tasks?stale=true&filters={}", encode(&filters));
        Ok(self.client(number).get(&target).await?)
    }

    /// Waits until all wanted tasks of a service run.
    ///
    /// # Errors
    /// When the tasks do not run in time.
    pub async fn converged(&self, number: usize, service: &str, within: Duration) -> Result<()> {
        let mut client = self.client(number);
        let target = format!("/v1/services/{service}?stale=true");
        let mut last = String::new();
        wait_until(&format!("all tasks of {service} run"), within, async || {
            let counts = client.get::<ServiceEntry>(&target).await.ok()?.service_status;
            last = format!("{counts:?}");
            (counts.running_tasks == counts.desired_tasks).then_some(())
        })
        .await
        .map_err(|error| error.context(last))
    }
}

/// Percent-encodes a query value.
pub fn encode(text: &str) -> String {
    let plain = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.~".contains(&byte);
    let write = |byte: u8| {
        if plain(byte) { char::from(byte).to_string() } else { format!("%{byte:02X}") }
    };
    text.bytes().map(write).collect()
}
