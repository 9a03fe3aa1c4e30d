//! Assembles a node from its parts, which may be real ([`crate::daemon`]) or simulated.

use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures::FutureExt as _;
use futures::future::BoxFuture;
use swarm_agent::container::VolumeDisk;
use swarm_agent::secrets::Secrets;
use swarm_agent::status_table::StatusTable;
use swarm_agent::{self, Agent};
use swarm_distribution::NodeImages;
use swarm_distribution::image_provider::{ImageProvider, NoImages};
use swarm_model::clock::Clock;
use swarm_model::command::Op;
use swarm_model::id::{IdSource, Incarnation};
use swarm_model::new_node::NewNode;
use swarm_model::node::{NodeDescription, NodeSpec, Role};
use swarm_model::node_settings::Devices;
use swarm_net::ca::Identity;
use swarm_net::frame;
use swarm_net::gossip::{Gossip, GossipConfig, StatusKey};
use swarm_net::task::TaskGroup;
use swarm_net::transport::{LateHandler, Transport};
use swarm_raft::{Consensus, Gate, Options, Status, Tables};
use swarm_runtime::Registry;
use swarm_runtime::blocking::Blocking;
use swarm_runtime::logs::LogStore;
use swarm_state::store::{AgentTable, DiskFault, Store};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use crate::config::{Bootstrap, ConfigError, NodeConfig, Peers};
use crate::core::{Core, Standing};
use crate::data::{storage_quota, volumes};
use crate::disk::DiskGuard;
use crate::disk_pressure;
use crate::features::Features;
use crate::keys::KeyRing;
use crate::leader::{self, lineage};
use crate::members::ReplicaMembers;
use crate::membership::{maintenance, metered, nearest_peers};
use crate::node::Node;
use crate::recovery::loss::{self, Loss};
use crate::recovery::quarantine::{self, Quarantine};
use crate::recovery::{divergence, epoch, incarnation, readmission, start_count, stray_vote};
use crate::remote::upgrader::Upgrader;
use crate::router::Router;
use crate::session::{self, LeaderProbe};
use crate::status_gossip::StatusGossip;
use crate::worker::Worker;

/// Time limit for the first node of a cluster to become the leader of the new consensus group.
const BOOTSTRAP_PATIENCE: Duration = Duration::from_secs(10);
/// Maximum number of attempts to found a cluster. On a slow disk or CPU, each attempt may run out of time.
const BOOTSTRAP_ATTEMPTS: u32 = 30;

/// The parts of a node.
pub struct Parts {
    /// Its settings.
    pub config: NodeConfig,
    /// Its identity.
    pub identity: Identity,
    /// A manager's keys.
    pub keys: KeyRing,
    /// Its data directory.
    pub data_dir: PathBuf,
    /// The last known addresses of the other nodes.
    pub peers: Peers,
    /// Its own description.
    pub description: NodeDescription,
    /// The wall clock.
    pub clock: Arc<dyn Clock>,
    /// Randomness for ids.
    pub ids: Box<dyn IdSource + Send>,
    /// The store with its tables.
    pub store: Store,
    /// Calls and streams to other nodes.
    pub transport: Arc<dyn Transport>,
    /// The member list for the transport. The list reads from the replica once the replica is open.
    pub members: Arc<ReplicaMembers>,
    /// The transport's handler. It is filled in later, because the transport needs a handler before the node is
    /// fully assembled.
    pub handler: LateHandler,
    /// The runtimes for the node's tasks.
    pub runtimes: Registry,
    /// The images of containers; `None` if there is no disk for them.
    pub images: Option<NodeImages>,
    /// The source of images in a simulation, which has no image store.
    pub simulated_images: Option<Arc<dyn ImageProvider>>,
    /// Replaces the node's program; `None` if nothing can restart the node.
    pub upgrader: Option<Arc<dyn Upgrader>>,
    /// The output of the node's tasks.
    pub logs: LogStore,
    /// Maximum number of learners while this node leads.
    pub max_learners: usize,
    /// The timings of gossip.
    pub gossip: GossipConfig,
    /// Owns all async tasks of the node.
    pub tasks: TaskGroup,
    /// Runs disk work: in threads, or inline in a simulation.
    pub work: Blocking,
    /// Seed for random choices that need not be secret.
    pub seed: u64,
    /// The reason why the disk cannot be written, or `None` if the disk is writable. A read-only node refuses
    /// changes with this message, and its tasks keep running. The transport of a read-only node must not reach
    /// other nodes, because everything that the node acknowledges is lost when this process exits.
    pub read_only: Option<String>,
}

impl std::fmt::Debug for Parts {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Parts").field("config", &self.config).finish_non_exhaustive()
    }
}

/// Why a node could not be assembled.
#[derive(Debug, thiserror::Error)]
pub enum AssemblyError {
    /// Consensus failed to start.
    #[error(transparent)]
    Raft(#[from] swarm_raft::Error),
    /// The agent failed to start.
    #[error(transparent)]
    Agent(#[from] swarm_agent::Error),
    /// A file in the data directory cannot be read or written.
    #[error(transparent)]
    Config(#[from] ConfigError),
    /// The new cluster's first command failed.
    #[error("the cluster could not be set up: {0}")]
    Bootstrap(String),
}

/// Starts a node. Its parts run until `parts.tasks` is shut down.
///
/// # Errors
/// See [`AssemblyError`].
pub fn assemble(parts: Parts) -> BoxFuture<'static, Result<Node, AssemblyError>> {
    // The future is boxed, so that crates that start a node do not compile the node's code a second time.
    Box::pin(start_parts(parts))
}

#[expect(clippy::too_many_lines, reason = "one line for each part of a node")]
async fn start_parts(mut parts: Parts) -> Result<Node, AssemblyError> {
    let Notes { incarnation, quarantine, fence, loss } = notes(&mut parts).await?;
    let (keeps_tasks, fence) = (fence.is_none(), fence.or(parts.read_only.take()));
    let (me, gossip) = (parts.config.node_id, start_gossip(&parts, incarnation));
    let Store { log, vote, meta, snapshots, agent_tasks, fault, converter, .. } = parts.store;
    let consensus = Consensus::start(Options {
        node_id: me,
        role: parts.identity.role(),
        snapshot_interval: parts.config.snapshot_interval,
        tables: Tables { log, vote, meta, snapshots },
        transport: parts.transport.clone(),
        tasks: parts.tasks.clone(),
        inline_io: parts.work == Blocking::Inline,
        seed: parts.seed,
        gate: Gate::shut_at_first(),
        max_learners: parts.max_learners,
        sources: nearest_peers::sources(me, gossip.clone(), parts.transport.clone(), &parts.peers),
    })
    .await?;
    parts.members.follow(consensus.views());
    let host = crate::membership::reach::own_host(&parts.config).map(|it| it.to_string());
    let core = Arc::new(Core {
        id: parts.config.node_id,
        cluster_id: parts.config.cluster_id,
        incarnation,
        place: watch::Sender::new(parts.config.advertise),
        disk: guard(parts.work, &parts.data_dir),

        data_dir: parts.data_dir,
        description: parts.description,
        started_at: parts.clock.now(),
        clock: parts.clock,
        ids: Mutex::new(parts.ids),
        consensus,
        members: parts.members,
        transport: parts.transport,
        gossip,
        keys: parts.keys,
        identity: watch::Sender::new(parts.identity),

        leadership: watch::Sender::new(None),
        tasks: parts.tasks,
        work: parts.work,
        standing: Standing {
            discards_data: CancellationToken::new(),
            dismissed: CancellationToken::new(),
            restart: CancellationToken::new(),
            broken_disk: cancelled_by(&fault),
            disk_fault: fault,
            quarantine: watch::Sender::new(fence.clone().or(quarantine.as_ref().map(reason_of))),
            fence,
            rival: watch::Sender::default(),
        },
    });
    let images: Arc<dyn ImageProvider> = match &parts.images {
        Some(images) => Arc::new(images.clone()),
        None => parts.simulated_images.unwrap_or_else(|| Arc::new(NoImages)),
    };
    let worker = Worker::new(core.clone(), parts.runtimes, parts.logs, parts.images);
    let all = Arc::new(Features::new(worker, parts.upgrader, converter, loss, host));
    // The router and the images refer to the parts weakly.
    let held = all.clone();
    core.tasks.spawn("parts", core.tasks.token().cancelled_owned().map(|()| drop(held)));
    crate::images::cluster::join(&all.overlay);
    // A fenced node has no mesh. It serves local reads, and can leave the cluster.
    if core.standing.fence.is_none() {
        join_group(&all, &parts.handler, parts.peers, quarantine, parts.config.bootstrap).await?;
    } else if keeps_tasks && core.consensus.status_now().voters.iter().eq([&core.id]) {
        // A sole voter must become the leader to learn which of its records are committed.
        core.consensus.gate().open();
        // No other node can tell that this one is read-only.
        core.tasks.spawn("alerts", crate::alerts::run(all.alerts.clone()));
    }
    if keeps_tasks {
        start_agent(&all, agent_tasks, parts.config.offers.devices, images).await?;
    }
    Ok(Node::new(all))
}

/// Starts the node's background loops, lets the node's replica take part in the consensus group, and founds the
/// cluster if no cluster exists yet.
async fn join_group(
    all: &Arc<Features>,
    handler: &LateHandler,
    peers: Peers,
    quarantine: Option<Quarantine>,
    bootstrap: Option<Bootstrap>,
) -> Result<(), AssemblyError> {
    let core = &all.core;
    handler.set(Arc::new(Router::new(all)));
    spawn_loops(all, &peers);
    let founds = peers.is_empty() && quarantine.is_none();
    begin_part(all, peers, quarantine);
    let Some(bootstrap) = bootstrap.filter(|_| founds) else { return Ok(()) };
    for _ in 1..BOOTSTRAP_ATTEMPTS {
        match found_cluster(core, &bootstrap).await {
            Err(AssemblyError::Raft(error)) if is_late(&error) && core.disk.check().is_ok() => {
                tracing::warn!(%error, "the cluster is not set up yet: trying again");
            }
            founded => return founded,
        }
    }
    found_cluster(core, &bootstrap).await
}

/// Whether `error` only says that a time limit has passed.
fn is_late(error: &swarm_raft::Error) -> bool {
    use swarm_raft::Error;
    matches!(error, Error::Deadline { .. } | Error::NoQuorum { .. } | Error::Unknown { .. })
}

fn spawn_loops(all: &Features, peers: &Peers) {
    let (core, sandbox) = (&all.core, all.overlay.sandbox.clone());
    core.tasks.spawn("leader", leader::run(all.metrics.clone()));
    core.tasks.spawn("upkeep", maintenance::run(core.clone(), peers.clone()));
    core.tasks.spawn("epoch", epoch::run(all.recovery.clone()));
    core.tasks.spawn("disk pressure", disk_pressure::run(core.clone()));
    core.tasks.spawn(
        "metered links",
        metered::run(core.clone(), move || Vec::from_iter(sandbox.node_addresses())),
    );
    core.tasks.spawn("alerts", crate::alerts::run(all.alerts.clone()));
    if core.is_witness() {
        return;
    }
    core.tasks.spawn("volumes", volumes::run(all.worker.clone()));
    core.tasks.spawn("backups", crate::data::volume_backup::schedule::run(all.custody.clone()));
    core.tasks.spawn("copies", crate::data::inventory::run(all.custody.clone()));
    core.tasks.spawn("transfers", crate::data::transfers::driver::run(all.custody.clone()));
    core.tasks.spawn("log shipping", crate::shipping::run(all.shipping.clone()));
    core.tasks.spawn("storage quotas", storage_quota::enforcer::run(all.worker.clone()));
    core.tasks.spawn("folders", crate::data::folders::run(core.clone()));
    let purging = crate::container_cleanup::purge_logs(all.worker.clone());
    core.tasks.spawn("old logs", core.tasks.token().run_until_cancelled_owned(purging).map(drop));
    core.tasks.spawn("containers", crate::container_cleanup::run(all.worker.clone()));
}

fn reason_of(quarantine: &Quarantine) -> String {
    quarantine.reason.clone()
}

/// What the data directory records about earlier starts.
struct Notes {
    /// The incarnation of this start, which follows those of the earlier starts.
    incarnation: Incarnation,
    quarantine: Option<Quarantine>,
    fence: Option<String>,
    loss: Option<Loss>,
}

/// Reads the records about earlier starts. Sets the node's epoch before the node communicates with other nodes.
/// Each recovery of the cluster begins a new epoch, and a node that a recovery has excluded is fenced. If the node
/// is fenced or cannot write, its list of peers is cleared.
async fn notes(parts: &mut Parts) -> Result<Notes, ConfigError> {
    let (dir, writes) = (parts.data_dir.clone(), parts.read_only.is_none());
    let files = move || {
        let boot = if writes { start_count::draw(&dir)? } else { start_count::last(&dir)? };
        let (quarantine, loss) = (quarantine::read(&dir)?, loss::last(&dir)?);
        Ok((boot, quarantine, epoch::last(&dir)?, epoch::fence(&dir)?, loss))
    };
    let (boot, quarantine, noted, fence, loss) = parts.work.run(files).await?;
    if let Some(noted) = noted {
        parts.members.note_epoch(noted);
        if quarantine.is_none() {
            parts.members.came_back(parts.config.node_id);
        }
    }
    if fence.is_some() || !writes {
        parts.peers.clear();
    }
    let incarnation = Incarnation::of_boot(boot, low_bits(parts.ids.draw()));
    Ok(Notes { incarnation, quarantine, fence: fence.map(|fence| fence.reason()), loss })
}

/// Monitors the free disk space. A simulation must not depend on the free space of this machine, so no directory
/// is monitored in a simulation.
fn guard(work: Blocking, data_dir: &Path) -> DiskGuard {
    DiskGuard::new(match work {
        Blocking::Threads => data_dir.to_owned(),
        Blocking::Inline => PathBuf::new(),
    })
}

/// A token that is cancelled after a failed sync.
fn cancelled_by(fault: &DiskFault) -> CancellationToken {
    let token = CancellationToken::new();
    let cancelled = token.clone();
    fault.on_failure(move |_why| cancelled.cancel());
    token
}

fn start_gossip(parts: &Parts, incarnation: Incarnation) -> Gossip {
    for (node, addr) in &parts.peers {
        parts.transport.set_address(*node, *addr);
    }
    let gossip = Gossip::start(
        parts.gossip,
        parts.config.node_id,
        incarnation,
        parts.config.advertise,
        parts.transport.clone(),
        parts.seed,
        &parts.tasks,
    );
    gossip.seed_peers(parts.peers.clone().into_iter().collect());
    let resources = frame::encode(&parts.description.resources);
    if let Err(error) = gossip.publish(StatusKey::Resources, resources) {
        tracing::warn!(%error, "cannot publish this node's resources by gossip");
    }
    gossip
}

/// Lets the replica take part in the consensus group. A new replica joins at once; any other replica first goes
/// through the checks in `readmission`.
fn begin_part(all: &Features, peers: Peers, quarantine: Option<Quarantine>) {
    let core = &all.core;
    if let Some(recorded) = incarnation::recorded_start(core) {
        core.tasks.spawn("start number", incarnation::renumber(core.clone(), recorded));
        return;
    }
    let voters = core.consensus.status_now().voters;
    // The stored addresses may have been lost. Use the replica's addresses in that case, because even a sole voter
    // asks its workers to confirm that this is its newest incarnation.
    let has_run = core.incarnation.boot() > 1;
    let peers = if peers.is_empty() && has_run { core.peers() } else { peers };
    // A replica counts as new if there is no other node, or if this is the node's first start and it knows no
    // voters yet.
    let alone = peers.is_empty() && voters.iter().all(|voter| *voter == core.id);
    let new = alone || (voters.is_empty() && core.incarnation.boot() == 1);
    if quarantine.is_none() && new {
        core.consensus.gate().open();
    } else {
        core.tasks.spawn("readmission", readmission::run(core.clone(), quarantine, peers));
    }
    core.tasks.spawn("double", incarnation::watch_for_a_double(core.clone()));
    core.tasks.spawn("divergence", divergence::run(all.recovery.clone()));
    core.tasks.spawn("stray vote", stray_vote::run(core.clone()));
}

fn low_bits(drawn: u128) -> u64 {
    u64::try_from(drawn & u128::from(u64::MAX)).unwrap_or_default()
}

async fn start_agent(
    all: &Features,
    table: AgentTable,
    devices: Devices,
    images: Arc<dyn ImageProvider>,
) -> Result<(), AssemblyError> {
    let core = &all.core;
    let board = Arc::new(StatusTable::new(StatusGossip::start(core)));
    all.worker.board.set(board.clone());
    if core.is_witness() {
        // The session describes the node to the leader. Its assignments are always empty.
        let (inputs, mut assignments) = tokio::sync::mpsc::channel(1);
        core.tasks.spawn("assignments", async move { while assignments.recv().await.is_some() {} });
        session::start(core, Devices::new(), board, inputs);
        return Ok(());
    }
    let secrets = Secrets::new(table.secrets(), core.identity.borrow().key(), core.work);
    let volumes = VolumeDisk {
        volumes: all.worker.volumes.clone(),
        mounts: all.worker.mounts.clone(),
        work: core.work,
    };
    volumes::clean(&all.worker).await;
    let agent = Agent::start(swarm_agent::Options {
        node: core.id,
        storage: all.worker.storage.clone(),
        holds: all.worker.holds.clone(),
        hostname: core.description.hostname.clone(),
        secrets,
        table,
        devices: devices.clone(),
        runtimes: all.worker.runtimes.clone(),
        proxy: all.proxying.proxy.variables.clone(),
        identities: crate::identity::identities(&all.access),
        catalog: all.worker.catalog.clone(),
        publisher: crate::network::publisher(core),
        images,
        volumes,
        board: board.clone(),
        views: core.consensus.views(),
        clock: core.clock.clone(),
        tasks: core.tasks.clone(),
        work: core.work,
        epoch_unclear: all.recovery.epoch_unclear.subscribe(),
        leader: Arc::new(LeaderProbe(core.clone())),
    })
    .await?;
    let inputs = agent.inputs();
    core.tasks.spawn("agent", agent.run(core.tasks.token()));
    session::start(core, devices, board, inputs);
    Ok(())
}

/// Makes this node the first one of a new cluster, unless that has already happened.
async fn found_cluster(core: &Arc<Core>, bootstrap: &Bootstrap) -> Result<(), AssemblyError> {
    if core.consensus.view().cluster.is_some() {
        return Ok(());
    }
    match core.consensus.bootstrap().await {
        Ok(()) | Err(swarm_raft::Error::AlreadyBootstrapped) => {}
        Err(error) => return Err(error.into()),
    }
    let fault = |error: &dyn std::fmt::Display| AssemblyError::Bootstrap(error.to_string());
    let others_vote = |status: &Status| status.voters.iter().any(|voter| *voter != core.id);
    let decided = |status: &Status| status.is_leader() || others_vote(status);
    core.consensus.wait_status("becoming the leader", BOOTSTRAP_PATIENCE, decided).await?;
    if !core.consensus.status_now().is_leader() || core.consensus.view().cluster.is_some() {
        return Ok(());
    }
    let (availability, labels) = (bootstrap.availability, bootstrap.labels.clone());
    let op = Op::InitCluster {
        id: core.cluster_id,
        spec: bootstrap.spec.clone(),
        ca_certificate: core.identity.borrow().ca_der().to_vec(),
        node: NewNode {
            id: core.id,
            spec: NodeSpec {
                role: Role::Manager,
                availability,
                labels,
                taints: Default::default(),
                link: Default::default(),
            },
            description: core.description.clone(),
            addr: core.addr().to_string(),
            token: None,
            public_key: Some(core.identity.borrow().public_key()),
        },
    };
    let applied = core.consensus.propose(&core.own_command(op)).await?;
    match applied.outcome {
        Ok(_) => {}
        Err(swarm_model::outcome::Rejection::AlreadyInitialised) => return Ok(()),
        Err(rejection) => return Err(fault(&rejection)),
    }
    lineage::mark(core).await?;
    Ok(())
}
