//! This node as a member: its addresses, its peers, its departure and the recovery of its cluster.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Debug;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;

use futures::FutureExt;
use futures::future::BoxFuture;
use swarm_model::actor::Actor;
use swarm_model::id::{ClusterId, NodeId};
use swarm_model::node::Role;
use swarm_model::units::Timestamp;

use super::errors::{NO_DISK, ProposeError};
use super::recovery::RecoveryReport;
use crate::federation::mesh::Mesh;

/// This node as a member: its addresses, its peers, its departure and the recovery of its cluster.
pub trait Membership: Send + Sync {
    /// Facts about this node. The call reads several files of `/proc`, and is therefore more expensive than most
    /// requests.
    fn facts(&self) -> Facts;

    /// The addresses in the settings of this node.
    fn mesh_addresses(&self) -> BoxFuture<'_, Result<MeshAddresses, String>> {
        async { Err(NO_DISK.to_owned()) }.boxed()
    }

    /// The connections to other nodes and to tasks; `None` in tests without peers.
    fn mesh(&self) -> Option<Arc<dyn Mesh>> {
        None
    }

    /// `NAME:PORT`, if this node advertises a DNS name.
    fn advertised_host(&self) -> Option<String> {
        None
    }

    /// The nodes that gossip can reach now, including this one.
    fn heard(&self) -> BTreeSet<NodeId>;

    /// The nodes whose replicas do not take part in consensus, with the reason, as far as this node knows.
    fn quarantined(&self) -> BTreeMap<NodeId, String> {
        BTreeMap::new()
    }

    /// Asks the leader for the lag of each replica, in log entries. The call takes at most about a second. The
    /// result is empty if the leader does not respond. Replicas whose lag is unknown are left out.
    fn lag(&self) -> BoxFuture<'_, BTreeMap<NodeId, u64>>;

    /// Leaves the cluster. Returns when the node is removed; the daemon exits after the response has been sent.
    fn leave(&self, caller: Actor, force: bool) -> BoxFuture<'_, Result<(), ProposeError>>;

    /// Describes the state of this node, and the effect of a recovery without the majority.
    ///
    /// # Errors
    /// The reason why this node cannot be used for a recovery.
    fn recovery(&self) -> BoxFuture<'_, Result<RecoveryReport, ProposeError>> {
        async { Err(ProposeError::Unavailable { reason: NO_DISK.to_owned() }) }.boxed()
    }

    /// Makes this node the only voter, and removes the nodes in `lost` from the cluster. This takes effect at the
    /// next start of the node. The caller must have checked that there is no quorum.
    ///
    /// # Errors
    /// The reason why the recovery is impossible. Nothing was changed.
    fn recover(&self, lost: BTreeSet<NodeId>) -> BoxFuture<'_, Result<(), ProposeError>> {
        let _ = lost;
        async { Err(ProposeError::Unavailable { reason: NO_DISK.to_owned() }) }.boxed()
    }

    /// An unencrypted archive of the whole local state and the managers' keys. `stale` means that the state may
    /// lack newer changes; the archive records this flag.
    fn backup(&self, stale: bool) -> BoxFuture<'_, Result<Vec<u8>, ProposeError>> {
        let _ = stale;
        async { Err(ProposeError::Unavailable { reason: NO_DISK.to_owned() }) }.boxed()
    }
}

/// Facts that a node knows about itself without asking other nodes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Facts {
    /// Its id.
    pub node_id: NodeId,
    /// Its cluster.
    pub cluster_id: ClusterId,
    /// The address at which peers reach the node, `ip:port`.
    pub addr: String,
    /// Its host name.
    pub hostname: String,
    /// The node's role, according to its certificate.
    pub role: Role,
    /// Its data directory.
    pub data_dir: PathBuf,
    /// When the node's certificate expires.
    pub certificate_expires_at: Timestamp,
    /// The control groups for tasks: `cgroup v2`, `cgroup v1`, `cgroup v1 and v2`, or `none`.
    pub cgroup: String,
    /// A message about a rival cluster, which is a cluster that was split off from this cluster by a second
    /// recovery. `None` unless this node has had contact with a node of the rival cluster.
    pub rival: Option<String>,
    /// A message about replicas with diverging histories. Only set while it is unknown which history is right.
    pub difference: Option<String>,
    /// A message about revisions that this node once had but the cluster has lost. Only set if the loss was
    /// detected recently.
    pub lost: Option<String>,
    /// Members that another node has recently tried to impersonate, using a certificate for a different key.
    pub impersonated: Vec<NodeId>,
    /// Number of bytes that this daemon wrote to disk since it started.
    pub disk_bytes_written: u64,
    /// When the daemon started.
    pub started_at: Timestamp,
}

/// The configured addresses of a node's mesh.
#[derive(Debug, Clone, Copy)]
pub struct MeshAddresses {
    /// Where the node listens.
    pub listen: SocketAddr,
    /// What the node tells its peers.
    pub advertise: SocketAddr,
}
