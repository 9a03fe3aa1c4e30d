//! The machines of a simulation. Like real machines, they are created, join the cluster, and are killed and
//! restarted.
//!
//! The nodes run the product's own code, including the code that assembles a node. Only the interfaces to the
//! outside world are simulated. Identities and settings are stored in a real temporary directory. The tables of a
//! node's store, such as its Raft log, vote and snapshots, are on the simulated disk.

mod absence;
mod copies;
mod impostor;

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, bail, ensure};
use swarm_gate::backend::Keys as _;
use swarm_model::clock::Clock;
use swarm_model::cluster::ClusterSpec;
use swarm_model::id::{IdSource, NodeId};
use swarm_model::node::{Availability, NodeDescription, Role};
use swarm_model::resources::Resources;
use swarm_model::units::{Bytes, MilliCpu};
use swarm_net::ca::{Identity, JoinToken, NodeKey};
use swarm_net::frame;
use swarm_net::gossip::GossipConfig;
use swarm_net::rpc::{Lane, RefusalCode};
use swarm_net::sim::{Certificate, Network};
use swarm_net::task::TaskGroup;
use swarm_net::transport::{CallError, LateHandler};
use swarm_node::assembly::{Parts, assemble};
use swarm_node::config::{self, NodeConfig};
use swarm_node::keys::KeyRing;
use swarm_node::members::ReplicaMembers;
use swarm_node::membership::certificate;
use swarm_node::membership::join::{JoinGrant, JoinRequest};
use swarm_node::node::Node;
use swarm_node::recovery::quarantine::{self, Home};
use swarm_node::recovery::recover;
use swarm_node::recovery::request::RecoveryRequest;
use swarm_node::setup::{self, InitOptions};
use swarm_raft::{Replica, Tables};
use swarm_runtime::blocking::Blocking;
use swarm_runtime::logs::LogStore;
use swarm_runtime::{MockRuntime, Registry, TaskRuntime};
use swarm_state::store::disk::{Disk, MemDisk};
use swarm_state::store::{self, LogOptions, Store, Table};
use tempfile::TempDir;
use tokio_util::sync::CancellationToken;

use super::chance::Chance;
use super::clock::{SeededIds, SimClock};
use super::world::{MachineState, Up, World};

pub use copies::Copy;

/// The directory for tables on every simulated disk.
const DATA: &str = "/data";
/// The default directory for identities and settings, which is in memory.
const SHARED_MEMORY: &str = "/dev/shm";
/// Environment variable with the directory for identities and settings. Its value must not affect the run.
const HOME: &str = "SWARM_SIM_HOME";
/// Time for a task's program to start.
const START_DELAY: Duration = Duration::from_millis(3);
/// Number of attempts to join.
const JOIN_ATTEMPTS: u32 = 20;
/// Maximum time for an attempt to join.
const JOIN_DEADLINE: Duration = Duration::from_secs(10);

/// The composition of a cluster.
#[derive(Debug, Clone, Copy)]
pub struct Shape {
    /// Number of managers.
    pub managers: u32,
    /// Number of workers.
    pub workers: u32,
    /// Number of log entries between two snapshots.
    pub snapshot_interval: u64,
    /// Maximum number of learners that the leader replicates to. Nodes that are neither voters nor learners fetch
    /// the log from other replicas.
    pub max_learners: usize,
}

/// How a daemon is killed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kill {
    /// Only the process ends. Files and tasks remain.
    Process,
    /// The machine loses power. Unsynced data and tasks are lost.
    Power,
}

/// A simulated machine.
#[derive(Debug)]
struct Machine {
    id: NodeId,
    dir: PathBuf,
    clock: Arc<SimClock>,
    disk: MemDisk,
    runtime: MockRuntime,
    life: u32,
    tasks: Option<TaskGroup>,
}

/// A simulated cluster.
#[derive(Debug)]
pub struct Cluster {
    /// The shared state of the simulation.
    pub world: World,
    /// The network.
    pub network: Network,
    seed: u64,
    machines: BTreeMap<u32, Machine>,
    max_learners: usize,
    home: TempDir,
}

impl Cluster {
    /// Starts a cluster of this shape. Has to be called in a runtime with paused time.
    ///
    /// # Errors
    /// When the cluster does not start, which is a bug in the product.
    pub async fn start(seed: u64, shape: Shape) -> anyhow::Result<Self> {
        let world = World::new(Arc::new(SimClock::start()));
        let home = home()?;
        let network = Network::new(seed);
        let machines = BTreeMap::new();
        let max_learners = shape.max_learners;
        let mut cluster = Self { world, network, seed, machines, max_learners, home };
        cluster.found(shape.snapshot_interval).await?;
        for _ in 1..shape.managers {
            cluster.join(Role::Manager).await?;
        }
        for _ in 0..shape.workers {
            cluster.join(Role::Worker).await?;
        }
        Ok(cluster)
    }

    /// The seed of the run.
    pub fn seed(&self) -> u64 {
        self.seed
    }

    /// The numbers of all machines.
    pub fn numbers(&self) -> Vec<u32> {
        self.machines.keys().copied().collect()
    }

    /// Whether the daemon of a machine runs.
    pub fn is_up(&self, number: u32) -> bool {
        self.machines.get(&number).is_some_and(|machine| machine.tasks.is_some())
    }

    /// The node on a machine.
    ///
    /// # Errors
    /// When the machine does not exist or its daemon does not run.
    pub fn node(&self, number: u32) -> anyhow::Result<Node> {
        let machine = self.world.machines().remove(&number).and_then(|machine| machine.up);
        Ok(machine.with_context(|| format!("node {number} is down"))?.node)
    }

    /// The id of the node on a machine.
    ///
    /// # Errors
    /// When the machine does not exist.
    pub fn id(&self, number: u32) -> anyhow::Result<NodeId> {
        Ok(self.machine(number)?.id)
    }

    /// The task runtime of a machine.
    ///
    /// # Errors
    /// When the machine does not exist.
    pub fn runtime(&self, number: u32) -> anyhow::Result<MockRuntime> {
        Ok(self.machine(number)?.runtime.clone())
    }

    /// The disk of a machine.
    ///
    /// # Errors
    /// When the machine does not exist.
    pub fn disk(&self, number: u32) -> anyhow::Result<MemDisk> {
        Ok(self.machine(number)?.disk.clone())
    }

    fn machine(&self, number: u32) -> anyhow::Result<&Machine> {
        self.machines.get(&number).with_context(|| format!("there is no node {number}"))
    }

    fn next_number(&self) -> u32 {
        self.machines.last_key_value().map_or(1, |(number, _)| number + 1)
    }

    /// The initial address of the node on the machine with this number.
    fn next_address(number: u32) -> SocketAddr {
        let [_, b, c, d] = number.to_be_bytes();
        SocketAddr::from(([10, b, c, d], 2377))
    }

    async fn found(&mut self, snapshot_interval: u64) -> anyhow::Result<()> {
        let dir = self.home.path().join("1");
        let mut ids = SeededIds(Chance::new(self.seed, "init"));
        let options = InitOptions {
            autolock: None,
            data_dir: dir.clone(),
            listen: SocketAddr::from(([127, 0, 0, 1], 0)),
            advertise: Self::next_address(1),
            availability: Availability::Active,
            spec: ClusterSpec { snapshot_interval, ..ClusterSpec::default() },
            labels: Default::default(),
            offers: Default::default(),
        };
        let prepared = setup::init(&options, &*self.world.clock, &mut || ids.draw())?;
        self.insert(1, prepared.node_id, dir);
        self.boot(1).await
    }

    /// Adds a machine, which joins through any node that answers, like `swarm join`.
    ///
    /// # Errors
    /// When no node accepts the new machine.
    pub async fn join(&mut self, role: Role) -> anyhow::Result<u32> {
        let number = self.next_number();
        let dir = self.home.path().join(number.to_string());
        std::fs::create_dir(&dir)?;
        let key = NodeKey::generate()?;
        let grant = self.ask_to_join(role, &key, number).await?;
        let listen = SocketAddr::from(([127, 0, 0, 1], 0));
        let prepared = setup::furnish(&dir, key, grant, listen, Default::default())?;
        ensure!(prepared.role == role, "asked to be a {role}, became a {}", prepared.role);
        self.insert(number, prepared.node_id, dir);
        self.boot(number).await?;
        Ok(number)
    }

    async fn ask_to_join(
        &self,
        role: Role,
        key: &NodeKey,
        number: u32,
    ) -> anyhow::Result<JoinGrant> {
        let first = self.network.address(self.machine(1)?.id).context("node 1 has no address")?;
        let mut ask_at = first;
        for _ in 0..JOIN_ATTEMPTS {
            let token: JoinToken = self.node(1)?.join_token(role).await?.parse()?;
            let request = JoinRequest {
                link: Default::default(),
                secret: token.secret(),
                certificate_request: key.request()?,
                description: describe(number),
                availability: Availability::Active,
                advertise: Self::next_address(number),
                now: self.world.clock.now(),
                labels: Default::default(),
            };
            let body = frame::encode(&request);
            match self.network.join_call(ask_at, body, JOIN_DEADLINE).await {
                Ok(bytes) => return Ok(frame::decode(&bytes)?),
                Err(CallError::Refused(refusal)) if refusal.code == RefusalCode::NotLeader => {
                    ask_at = frame::decode(&refusal.detail)?;
                }
                Err(CallError::Refused(refusal)) if refusal.code == RefusalCode::Unavailable => {
                    // A leader that is cut off from the other nodes would refuse the join forever. Go back to the
                    // first node, which may know a newer leader.
                    ask_at = first;
                    tokio::time::sleep(Duration::from_millis(200)).await;
                }
                Err(error) => return Err(error.into()),
            }
        }
        bail!("no node accepted node {number}")
    }

    fn insert(&mut self, number: u32, id: NodeId, dir: PathBuf) {
        let clock = Arc::new(self.world.clock.another());
        let disk_seed = Chance::new(self.seed, &format!("disk {number}")).word();
        let machine = Machine {
            id,
            dir,
            disk: MemDisk::new(disk_seed),
            runtime: MockRuntime::new(clock.clone(), START_DELAY),
            clock,
            life: 0,
            tasks: None,
        };
        self.machines.insert(number, machine);
    }

    /// Starts the daemon of a machine. Its disk may hold the data of earlier incarnations.
    ///
    /// # Errors
    /// When the daemon does not start although its disk is intact.
    pub async fn boot(&mut self, number: u32) -> anyhow::Result<()> {
        let machine = self.machines.get_mut(&number).context("the machine does not exist")?;
        machine.life += 1;
        let (life, tasks) = (machine.life, TaskGroup::new());
        machine.tasks = Some(tasks.clone());
        self.world.note(&format!("n{number} starts, life {life}"));
        let (id, runtime) = (machine.id, machine.runtime.clone());
        let parts = self.parts(number, tasks)?;
        let node = Box::pin(assemble(parts)).await.with_context(|| format!("start n{number}"))?;
        self.follow_certificate(&node);
        let ended = CancellationToken::new();
        let up = Some(Up { node, life, ended });
        self.world.put_machine(number, MachineState { id, runtime, up });
        Ok(())
    }

    /// Starts the daemon of a machine that now belongs to another cluster. The machine uses the same network, but
    /// the invariant checks and the clients ignore the machine.
    ///
    /// # Errors
    /// When the daemon does not start.
    pub async fn boot_unobserved(&mut self, number: u32) -> anyhow::Result<()> {
        self.boot(number).await?;
        self.world.bury(number);
        Ok(())
    }

    fn parts(&self, number: u32, tasks: TaskGroup) -> anyhow::Result<Parts> {
        let machine = self.machine(number)?;
        let dir = &machine.dir;
        let config = NodeConfig::load(dir)?;
        let (keys, clock) = (KeyRing::open(dir)?, machine.clock.clone());
        let identity = certificate::at_start(dir, Identity::load(dir)?, &keys, clock.now());
        self.network.certify(machine.id, Certificate::of(&identity), clock);
        let (members, handler) = (Arc::new(ReplicaMembers::default()), LateHandler::new());
        let (asked, answers) = (members.clone(), Arc::new(handler.clone()));
        let transport = self.network.node(machine.id, identity.role(), asked, answers);
        let listens = self.network.address(machine.id);
        ensure!(
            listens == Some(config.advertise),
            "n{number} does not listen at its advertised address"
        );
        let peers = config::load_peers(dir)?;
        let home = SimHome(machine.disk.clone());
        let (store, quarantine) = quarantine::open(dir, !peers.is_empty(), &home)?;
        if let Some(quarantine) = quarantine {
            self.world.count("fault: quarantined");
            self.world.replaced(number);
            self.world.note(&format!("n{number} in quarantine: {}", quarantine.reason));
        }
        store.meta.claim(store::Identity { cluster: config.cluster_id, node: config.node_id })?;
        let mut chance = Chance::new(self.seed, &format!("node {number} life {}", machine.life));
        let runtime: Arc<dyn TaskRuntime> = Arc::new(machine.runtime.clone());
        Ok(Parts {
            keys,
            peers,
            description: describe(number),
            logs: LogStore::open(dir.join("logs"))?.inline(),
            config,
            identity,
            data_dir: dir.clone(),
            clock: machine.clock.clone(),
            seed: chance.word(),
            ids: Box::new(SeededIds(chance)),
            store,
            transport,
            members,
            handler,
            runtimes: Registry::new([runtime]),
            images: None,
            simulated_images: Some(Arc::new(super::images::EmptyImages)),
            upgrader: None,
            max_learners: self.max_learners,
            gossip: GossipConfig::default(),
            tasks,
            work: Blocking::Inline,
            read_only: None,
        })
    }

    /// Restarts every daemon that has requested a restart. A real `swarm daemon` performs such a restart within
    /// its own process.
    ///
    /// # Errors
    /// When a daemon does not start.
    pub async fn restart_on_request(&mut self) -> anyhow::Result<()> {
        for (number, up) in self.world.up() {
            if up.node.core().standing.restart.is_cancelled() {
                self.world.count("daemon restarted within its process");
                self.kill(number, Kill::Process).await?;
                self.boot(number).await?;
            }
        }
        Ok(())
    }

    /// Makes a stopped machine the only voter and excludes all other managers, like `swarm recover`.
    ///
    /// # Errors
    /// When the recovery fails.
    pub fn recover(&mut self, number: u32) -> anyhow::Result<()> {
        let machine = self.machine(number)?;
        let store = SimHome(machine.disk.clone()).open()?;
        let Store { log, vote, meta, snapshots, .. } = store;
        let tables = Tables { log, vote, meta, snapshots };
        let replica = Replica::read(&tables)?;
        let managers = replica.view().nodes.values();
        let managers = managers.filter(|node| node.spec.role == Role::Manager);
        let lost = managers.map(|node| node.id).filter(|id| *id != machine.id).collect();
        let order = RecoveryRequest { lost, at: self.world.clock.now(), draw: self.seed };
        let epoch = recover::perform_on(tables, machine.id, &order)?;
        self.world.note(&format!("n{number} continues as epoch {epoch}"));
        self.world.count("fault: recovered");
        Ok(())
    }

    /// Opens the tables on a copy of a machine's disk, so that they can be read while its daemon runs.
    ///
    /// # Errors
    /// When the machine does not exist, or its tables cannot be opened.
    pub fn tables(&self, number: u32) -> anyhow::Result<Tables> {
        let disk = self.machine(number)?.disk.copy(self.seed);
        let Store { log, vote, meta, snapshots, .. } = SimHome(disk).open()?;
        Ok(Tables { log, vote, meta, snapshots })
    }

    /// Deletes all tables of a stopped machine.
    ///
    /// # Errors
    /// When the machine does not exist.
    pub fn empty(&mut self, number: u32) -> anyhow::Result<()> {
        self.world.note(&format!("n{number}: its tables are gone"));
        let machine = self.machines.get_mut(&number).context("the machine does not exist")?;
        machine.disk = MemDisk::new(self.seed);
        Ok(())
    }

    /// Kills the daemon of a machine. Does nothing if the daemon is not running.
    ///
    /// # Errors
    /// When the machine does not exist.
    pub async fn kill(&mut self, number: u32, how: Kill) -> anyhow::Result<()> {
        self.kill_together(&[(number, how)]).await
    }

    /// Kills the daemons of several machines at the same moment.
    ///
    /// # Errors
    /// When a machine does not exist.
    pub async fn kill_together(&mut self, dying: &[(u32, Kill)]) -> anyhow::Result<()> {
        let mut dead = Vec::new();
        for (number, how) in dying {
            dead.push(self.strike(*number, *how)?);
        }
        for (tasks, up) in dead {
            if let Some(tasks) = tasks {
                tasks.shutdown(Duration::ZERO).await;
            }
            if let Some(up) = up {
                up.node.core().consensus.halt().await;
            }
        }
        Ok(())
    }

    /// Kills a daemon without waiting. Returns the daemon's remaining async tasks and state, which the caller has
    /// to shut down.
    fn strike(
        &mut self,
        number: u32,
        how: Kill,
    ) -> anyhow::Result<(Option<TaskGroup>, Option<Up>)> {
        let up = self.world.machines().remove(&number).and_then(|machine| machine.up);
        let machine = self.machines.get_mut(&number).context("the machine does not exist")?;
        self.network.stop(machine.id);
        match how {
            Kill::Process => {
                machine.disk.kill();
                self.network.report_closed_port(machine.id);
            }
            Kill::Power => {
                machine.disk.crash();
                machine.runtime.lose_power();
            }
        }
        self.world.note(&format!("n{number} killed: {how:?}"));
        self.world.down(number);
        Ok((machine.tasks.take(), up))
    }

    /// Sets the offset of a machine's wall clock in milliseconds.
    ///
    /// # Errors
    /// When the machine does not exist.
    pub fn set_clock(&self, number: u32, wrong_by_ms: i64) -> anyhow::Result<()> {
        self.world.note(&format!("n{number}: clock wrong by {wrong_by_ms} ms"));
        self.machine(number)?.clock.set(wrong_by_ms);
        Ok(())
    }

    /// Removes a machine forever. Its node remains a member until someone removes it.
    ///
    /// # Errors
    /// When the machine does not exist.
    pub async fn bury(&mut self, number: u32) -> anyhow::Result<NodeId> {
        self.kill(number, Kill::Power).await?;
        self.world.bury(number);
        let gone = self.machines.remove(&number).context("the machine does not exist")?;
        Ok(gone.id)
    }

    /// Blocks the link from one machine to another.
    ///
    /// # Errors
    /// When a machine does not exist.
    pub fn cut(&self, from: u32, to: u32) -> anyhow::Result<()> {
        self.network.cut(self.id(from)?, self.id(to)?);
        self.world.set_cut(from, to, true);
        Ok(())
    }

    /// Blocks one lane between a machine and some others in both directions. A lane carries one kind of traffic,
    /// such as Raft or gossip. The other lanes still work.
    ///
    /// # Errors
    /// When a machine does not exist.
    pub fn cut_lane(&self, one: u32, others: &[u32], lane: Lane) -> anyhow::Result<()> {
        self.world.note(&format!("{lane:?} cut {one} | {others:?}"));
        self.world.count("fault: lane cut");
        for other in others {
            let (a, b) = (self.id(one)?, self.id(*other)?);
            self.network.cut_lanes(a, b, &[lane]);
            self.network.cut_lanes(b, a, &[lane]);
        }
        Ok(())
    }

    /// Blocks all links between two groups in both directions.
    ///
    /// # Errors
    /// When a machine does not exist.
    pub fn partition(&self, one: &[u32], other: &[u32]) -> anyhow::Result<()> {
        self.world.note(&format!("partition {one:?} | {other:?}"));
        for a in one {
            for b in other {
                self.cut(*a, *b)?;
                self.cut(*b, *a)?;
            }
        }
        Ok(())
    }

    /// Restores all links.
    pub fn heal(&self) {
        self.world.note("heal");
        let numbers = self.numbers();
        for a in &numbers {
            for b in &numbers {
                self.world.set_cut(*a, *b, false);
            }
        }
        self.network.heal_all();
    }

    /// Stops all machines and the network.
    pub async fn stop(mut self) {
        for number in self.numbers() {
            // Cannot fail, since the machine exists.
            drop(self.kill(number, Kill::Process).await);
        }
        self.network.shutdown().await;
    }
}

/// Creates the directory for identities and settings.
fn home() -> anyhow::Result<TempDir> {
    let home = match std::env::var_os(HOME) {
        Some(place) => TempDir::new_in(place),
        None if Path::new(SHARED_MEMORY).is_dir() => TempDir::new_in(SHARED_MEMORY),
        None => TempDir::new(),
    };
    home.context("create a directory for identities")
}

/// The tables on a simulated disk.
struct SimHome(MemDisk);

impl Home for SimHome {
    fn open(&self) -> Result<Store, store::Error> {
        let options = LogOptions { zero_step: 16 << 10, ..LogOptions::default() };
        Store::open_on(Arc::new(self.0.clone()), Path::new(DATA), options)
    }

    fn set_aside(&self) -> Result<(), store::Error> {
        let disk: Arc<dyn Disk> = Arc::new(self.0.clone());
        Store::set_aside_on(&disk, Path::new(DATA), Table::Votes).map(drop)
    }
}

/// The description of a simulated machine.
fn describe(number: u32) -> NodeDescription {
    NodeDescription {
        hostname: format!("n{number}"),
        os: "linux".to_owned(),
        arch: "x86_64".to_owned(),
        resources: Resources::new(MilliCpu(8000), Bytes(16 << 30)),
        version: env!("CARGO_PKG_VERSION").to_owned(),
        labels: BTreeMap::from([("zone".to_owned(), format!("z{}", number % 3))]),
    }
}
