//! The state that the parts of one running node share. Created once by [`crate::daemon`] or by a simulation.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use swarm_agent::status_table::StatusTable;
use swarm_distribution::NodeImages;
use swarm_distribution::image_provider::ImageProvider;
use swarm_model::actor::Actor;
use swarm_model::clock::Clock;
use swarm_model::command::{Command, Op};
use swarm_model::id::{ClusterId, IdSource, Incarnation, NodeId, RequestId};
use swarm_model::node::NodeDescription;
use swarm_model::units::Timestamp;
use swarm_model::view::View;
use swarm_net::ca::Identity;
use swarm_net::gossip::{Gossip, Liveness};
use swarm_net::late::Late;
use swarm_net::task::TaskGroup;
use swarm_net::transport::{Foreign, MessageReceiver, Transport};
use swarm_raft::Consensus;
use swarm_runtime::Registry;
use swarm_runtime::blocking::Blocking;
use swarm_runtime::logs::LogStore;
use swarm_state::store::DiskFault;
use swarm_volumes::Volumes;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use crate::config::Peers;
use crate::disk::DiskGuard;
use crate::identity::entrances::Entrances;
use crate::leader::leadership::Leadership;
use crate::membership::keys::KeyRing;
use crate::membership::members::ReplicaMembers;
use crate::network::relay::Relay;
use crate::network::sandbox::Sandbox;
use crate::proxy::Proxy;
use crate::recovery::loss::Loss;
use crate::recovery::peer_incarnations::PeerIncarnations;
use crate::recovery::request::RecoveryRequest;
use crate::remote::upgrader::Upgrader;

/// A shared source of ids.
pub type Ids = Mutex<Box<dyn IdSource + Send>>;

/// The shared parts of one node.
pub struct Core {
    /// This node.
    pub id: NodeId,
    /// Its cluster.
    pub cluster_id: ClusterId,
    /// The incarnation of this process.
    pub incarnation: Incarnation,
    /// The address at which peers reach this node; see [`Core::addr`].
    pub(crate) place: watch::Sender<SocketAddr>,
    /// `NAME:PORT`, if the node advertises a DNS name.
    pub(crate) host: Option<String>,
    /// Its data directory.
    pub data_dir: PathBuf,
    /// The description that this node reports about itself.
    pub description: NodeDescription,
    /// When this process started.
    pub started_at: Timestamp,
    /// The wall clock.
    pub clock: Arc<dyn Clock>,
    /// The source of random ids.
    pub ids: Ids,
    /// Consensus.
    pub consensus: Consensus,
    /// Tells the transport which nodes are members, and the epoch of this node. Each recovery of the cluster
    /// begins a new epoch.
    pub(crate) members: Arc<ReplicaMembers>,
    /// Calls and streams to other nodes.
    pub transport: Arc<dyn Transport>,
    /// Gossip about other nodes.
    pub gossip: Gossip,
    /// The keys that only managers hold, such as the CA's key.
    pub keys: KeyRing,
    /// The identity of this node. It changes when the certificate is renewed.
    pub identity: watch::Sender<Identity>,
    /// Task output on this node.
    pub logs: LogStore,
    /// Finds the problems of sites and fleets.
    pub problem_source: swarm_gate::alerts::source::ProblemSource,
    /// Sends logs to the log sinks.
    pub shipping: swarm_shipping::Shipper,
    /// The runtimes for tasks on this node.
    pub runtimes: Registry,
    /// The resource use of this node and its tasks.
    pub sampler: crate::metrics::sampler::Sampler,
    /// The proxy for the networks of nodes without root.
    pub(crate) proxy: Proxy,
    /// Carries the traffic of containers through the mesh where the direct path does not work.
    pub(crate) relay: Relay,
    /// The addresses that sandboxed tenants must not reach, and their containers that are not tasks.
    pub(crate) sandbox: Sandbox,
    /// The ways from tasks to the APIs.
    pub(crate) entrances: Entrances,
    /// The listeners for streams of the federation.
    pub(crate) topics: swarm_gate::federation::topics::Topics,
    /// The images of this node's containers; `None` if there is no disk to store images on.
    pub images: Option<NodeImages>,
    /// The source of images in a simulation, which has no image store.
    pub simulated_images: Option<Arc<dyn ImageProvider>>,
    /// The volumes that have data on this node.
    pub volumes: Arc<Volumes>,
    /// The volumes that tasks must not use at the moment.
    pub(crate) holds: swarm_agent::data::holds::Holds,
    /// The copies of volumes that this node has made.
    pub(crate) inventory: crate::data::own_copies::OwnCopies,
    /// The backups that this node makes or stores.
    pub(crate) backups: crate::data::volume_backup::state::Backups,
    /// The volumes that are file systems of their own.
    pub mounts: Arc<swarm_agent::data::volume_mounts::VolumeMounts>,
    /// What the namespaces with a storage quota use.
    pub(crate) storage: swarm_agent::data::ledger::Ledger,
    /// The statuses of this node's tasks. Set once the agent runs.
    pub(crate) board: Late<Arc<StatusTable>>,
    /// Reads the sources of inputs, once the APIs are there.
    pub(crate) catalog: Late<swarm_model::catalog::Catalog>,
    /// Replaces the program of this node; `None` if nothing can restart the node.
    pub upgrader: Option<Arc<dyn Upgrader>>,
    /// The leader's state, while this node leads.
    pub leadership: watch::Sender<Option<Arc<Leadership>>>,
    /// Owns all async tasks of the node.
    pub tasks: TaskGroup,
    /// Monitors the free disk space.
    pub disk: DiskGuard,
    /// Runs blocking I/O from async code: access to small files and to the agent's table of tasks.
    pub work: Blocking,
    /// Cancelled when this node no longer belongs to the cluster. The daemon then stops all tasks and exits.
    pub dismissed: CancellationToken,
    /// Cancelled when a command on this machine consents to deleting the node's data once it is dismissed.
    pub discards_data: CancellationToken,
    /// Cancelled when a table cannot be synced to disk. The content of the disk is then unknown until the node
    /// restarts and reads it again.
    pub broken_disk: CancellationToken,
    /// The disk's error, if a sync has failed.
    pub disk_fault: DiskFault,
    /// Encrypts and decrypts the tables.
    pub(crate) converter: swarm_state::store::Converter,
    /// The reason why the replica does not take part in consensus; `None` if it does. See
    /// [`crate::recovery::quarantine`].
    pub quarantine: watch::Sender<Option<String>>,
    /// Cancelled when the node must restart at once.
    pub restart: CancellationToken,
    /// The reason why this node is fenced; `None` if it is not. A fenced node takes no part in the cluster,
    /// because a recovery has excluded the node. See [`crate::recovery::epoch`].
    pub fence: Option<String>,
    /// Whether this node has met a node of another epoch, and does not know yet whether it still belongs to the
    /// cluster. See [`crate::recovery::epoch`].
    pub(crate) epoch_unclear: watch::Sender<bool>,
    /// This node's last contact with a rival cluster, and its time. A rival cluster has split off from this
    /// cluster through a competing recovery.
    pub(crate) rival: watch::Sender<Option<(Timestamp, Foreign)>>,
    /// A message that reports that the replicas have diverged. It is set while no majority of the replicas has the
    /// same history. See [`crate::recovery::divergence`].
    pub(crate) difference: watch::Sender<Option<String>>,
    /// Describes log records that this node's replica had, but that the cluster has lost. See
    /// [`crate::recovery::loss`].
    pub loss: Option<Loss>,
    /// Instructions for the next start, if a user decided to continue without a majority.
    pub(crate) order: Mutex<Option<RecoveryRequest>>,
    /// For each other node, the newest incarnation that has announced its start to this node.
    pub(crate) peer_incarnations: PeerIncarnations,
}

impl std::fmt::Debug for Core {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Core")
            .field("id", &self.id)
            .field("addr", &self.addr())
            .finish_non_exhaustive()
    }
}

impl Core {
    /// The leader, if this node knows it.
    pub fn leader(&self) -> Option<NodeId> {
        self.consensus.status().borrow().leader
    }

    /// Whether this node is a witness.
    pub fn is_witness(&self) -> bool {
        self.consensus.is_witness()
    }

    /// Whether this node's link is metered.
    pub fn is_metered(&self) -> bool {
        self.consensus.is_metered()
    }

    /// The other nodes that gossip can reach. Across a metered link, those that are recorded as ready.
    pub(crate) fn heard(&self) -> BTreeSet<NodeId> {
        let members = self.gossip.members();
        let members = members.borrow();
        let alive = members.iter().filter(|(_, info)| info.liveness == Liveness::Alive);
        alive.map(|(id, _)| *id).filter(|id| *id != self.id).collect()
    }

    /// `view` with the newest statuses of this node's tasks, which may not have reached a leader.
    pub(crate) fn with_own_statuses(&self, view: &Arc<View>) -> Arc<View> {
        self.board.get().map_or_else(|| view.clone(), |board| board.overlay(view))
    }

    /// Time since the last contact with a leader; on the leader itself, since the last contact with a majority.
    pub(crate) fn silence(&self) -> Option<Duration> {
        self.consensus.silence()
    }

    /// Lengthens a time limit for an exchange with the leader, if the voters are far away.
    pub(crate) fn stretch(&self, limit: Duration) -> Duration {
        self.consensus.timing().stretch(limit)
    }

    /// The address at which peers reach this node.
    pub fn addr(&self) -> SocketAddr {
        *self.place.borrow()
    }

    /// Changes the address of this node, and tells the other nodes and the leader.
    pub fn relocate(&self, addr: SocketAddr) {
        self.gossip.relocate(addr);
        self.place.send_replace(addr);
    }

    /// The addresses of the other members, according to the replica.
    pub(crate) fn peers(&self) -> Peers {
        let view = self.consensus.view();
        let others = view.nodes.values().filter(|node| node.id != self.id);
        others.filter_map(|node| Some((node.id, node.status.addr.parse().ok()?))).collect()
    }

    /// Runs `send`, which sends a response to another node. Stops early if that node disconnects or this node
    /// stops.
    pub(crate) async fn answer(&self, mut asker: MessageReceiver, send: impl Future<Output = ()>) {
        let hung_up = async { while let Ok(Some(_)) = asker.recv().await {} };
        let stop = self.tasks.token();
        tokio::select! {
            () = send => {}
            () = hung_up => {}
            () = stop.cancelled() => {}
        }
    }

    /// 128 new random bits.
    pub fn draw(&self) -> u128 {
        self.ids.lock().unwrap_or_else(PoisonError::into_inner).draw()
    }

    /// Creates a command that the cluster issues itself, not on behalf of a user.
    pub fn own_command(&self, op: Op) -> Command {
        let actor = Actor { node: self.id, uid: None, user: None };
        Command {
            request: None,
            at: self.clock.now(),
            actor,
            op,
            if_revision: None,
            admission: None,
        }
    }

    /// Creates a command for a request of `actor`.
    pub fn command_of(&self, actor: Actor, request: RequestId, op: Op) -> Command {
        Command {
            request: Some(request),
            at: self.clock.now(),
            actor,
            op,
            if_revision: None,
            admission: None,
        }
    }
}
