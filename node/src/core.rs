//! The state that the parts of one running node share. Created once by [`crate::daemon`] or by a simulation.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use swarm_model::actor::Actor;
use swarm_model::clock::Clock;
use swarm_model::command::{Command, Op};
use swarm_model::id::{ClusterId, IdSource, Incarnation, NodeId, RequestId};
use swarm_model::node::NodeDescription;
use swarm_model::units::Timestamp;
use swarm_net::ca::Identity;
use swarm_net::gossip::{Gossip, Liveness};
use swarm_net::task::TaskGroup;
use swarm_net::transport::{Foreign, MessageReceiver, Transport};
use swarm_raft::Consensus;
use swarm_runtime::blocking::Blocking;
use swarm_state::store::DiskFault;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use crate::config::Peers;
use crate::disk::DiskGuard;
use crate::keys::KeyRing;
use crate::leadership::Leadership;
use crate::members::ReplicaMembers;

/// A shared source of ids.
pub type Ids = Mutex<Box<dyn IdSource + Send>>;

/// Identity, clock, consensus, transport and tasks. A feature keeps its state in a `part!` of its own.
pub struct Core {
    /// This node.
    pub id: NodeId,
    /// Its cluster.
    pub cluster_id: ClusterId,
    /// The incarnation of this process.
    pub incarnation: Incarnation,
    /// The address at which peers reach this node; see [`Core::addr`].
    pub(crate) place: watch::Sender<SocketAddr>,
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
    /// The leader's state, while this node leads.
    pub leadership: watch::Sender<Option<Arc<Leadership>>>,
    /// Owns all async tasks of the node.
    pub tasks: TaskGroup,
    /// Monitors the free disk space.
    pub disk: DiskGuard,
    /// Runs blocking I/O from async code: access to small files and to the agent's table of tasks.
    pub work: Blocking,
    /// Whether this node takes part in its cluster.
    pub standing: Standing,
}

/// The reasons why a node takes no part in its cluster, or has to end.
#[derive(Debug)]
pub struct Standing {
    /// Cancelled when this node no longer belongs to the cluster. The daemon then stops all tasks and exits.
    pub dismissed: CancellationToken,
    /// Cancelled when a command on this machine consents to deleting the node's data once it is dismissed.
    pub discards_data: CancellationToken,
    /// The reason why the replica does not take part in consensus; `None` if it does. See
    /// [`crate::recovery::quarantine`].
    pub quarantine: watch::Sender<Option<String>>,
    /// Cancelled when the node must restart at once.
    pub restart: CancellationToken,
    /// The reason why this node is fenced; `None` if it is not. A fenced node takes no part in the cluster,
    /// because a recovery has excluded the node. See [`crate::recovery::epoch`].
    pub fence: Option<String>,
    /// This node's last contact with a rival cluster, and its time. A rival cluster has split off from this
    /// cluster through a competing recovery.
    pub(crate) rival: watch::Sender<Option<(Timestamp, Foreign)>>,
    /// Cancelled when a table cannot be synced to disk. The content of the disk is then unknown until the node
    /// restarts and reads it again.
    pub broken_disk: CancellationToken,
    /// The disk's error, if a sync has failed.
    pub disk_fault: DiskFault,
}

/// Declares a part of a node: its own state, and the part below it. It reaches the parts below through `Deref`,
/// and no others.
macro_rules! part {
    ($(#[$doc:meta])* $name:ident: $below:ty { $($(#[$about:meta])* $field:ident: $type:ty,)* }) => {
        $(#[$doc])*
        pub(crate) struct $name {
            pub(crate) below: std::sync::Arc<$below>,
            $($(#[$about])* pub(crate) $field: $type,)*
        }

        impl std::ops::Deref for $name {
            type Target = std::sync::Arc<$below>;

            fn deref(&self) -> &Self::Target {
                &self.below
            }
        }

        impl std::fmt::Debug for $name {
            fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                f.write_str(stringify!($name))
            }
        }
    };
}

pub(crate) use part;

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
