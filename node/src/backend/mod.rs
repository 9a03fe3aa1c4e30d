//! The interface between the API and the node: everything that requests need, and the possible
//! errors.
//!
//! A running node implements the interface. Tests implement it with a state machine that has no peers.

mod errors;
mod logs;
mod recovery;
mod tokens;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Debug;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use futures::future::BoxFuture;
use futures::stream::BoxStream;
use tokio::sync::watch;

use swarm_control::subnets::Routes;
use swarm_model::actor::Actor;
use swarm_model::alert::AlertChannel;
use swarm_model::command::Op;
use swarm_model::config::Data;
use swarm_model::event::Event;
use swarm_model::id::{ClusterId, NodeId, ObjectId, RequestId, TaskId};
use swarm_model::meta::{Revision, Term};
use swarm_model::node::Role;
use swarm_model::outcome::Done;
use swarm_model::port::HostPort;
use swarm_model::timing::Timing;
use swarm_model::units::Timestamp;
use swarm_model::view::View;
use swarm_net::transport::MessageStream;
use swarm_state::feed::Gone;

pub use self::logs::{LogsError, TaskLine};
pub use self::recovery::{BackupAnswer, RecoverRequest, RecoveryMember, RecoveryReport};
pub use self::tokens::{TokenAnswer, TokenRequest};
use crate::audit::{AuditEntry, AuditQuery};
pub use crate::data::folders::content::{Content, Contents};
use crate::doctor::peer_clocks::PeerClock;
use crate::identity::Arrival;
use crate::identity::token::TokenOrder;
use crate::images::NodeImages;
use crate::metrics::{Answer, Question as UsageQuestion};
pub use crate::network::firewalls::Traffic;
use crate::remote::checkup_messages::{Checkup, Question};
use crate::remote::cpu_use::TaskTop;
use crate::remote::request::{Reach, ReachError};
pub use errors::{ProposeError, ReadError};
use swarm_runtime::logs::LogQuery;
use swarm_shipping::SinkStatuses;

/// Maximum duration of a change on a LAN, including all waiting.
pub const PROPOSE_DEADLINE: Duration = Duration::from_secs(10);
/// How long the node keeps trying a change before it tells the client that there is no quorum.
pub const PATIENCE: Duration = Duration::from_secs(8);

/// The error message for an operation that needs a data disk, on a node that has none.
const NO_DISK: &str = "this operation needs a data disk, and this node has none";

/// The node behind the API.
pub trait Backend: Debug + Send + Sync + 'static {
    /// The id of this node.
    fn node_id(&self) -> NodeId;

    /// The parts of a running node, for [`crate::federation::Host`]. `None` in tests without peers.
    fn running(&self) -> Option<Arc<dyn std::any::Any + Send + Sync>> {
        None
    }

    /// Facts about this node. The call reads several files of `/proc`, and is therefore more expensive than most
    /// requests.
    fn facts(&self) -> Facts;

    /// The images of this node, and access to the images of other nodes; `None` if this node has no disk for
    /// images.
    fn images(&self) -> Option<NodeImages> {
        None
    }

    /// The wall clock.
    fn now(&self) -> Timestamp;

    /// The leader's time at the newest event.
    fn logged_at(&self) -> Option<Timestamp> {
        None
    }

    /// The connections of tasks to the APIs.
    fn arrivals(&self) -> BoxStream<'static, Arrival> {
        Box::pin(futures::stream::empty())
    }

    /// Signs a token of a service account.
    fn sign_token(&self, _order: TokenOrder) -> BoxFuture<'_, Result<String, String>> {
        async { Err(NO_DISK.to_owned()) }.boxed()
    }

    /// `NAME:PORT`, if this node advertises a DNS name.
    fn advertised_host(&self) -> Option<String> {
        None
    }

    /// 128 random bits for a new id.
    fn draw_id(&self) -> u128;

    /// The newest state that was applied on this node.
    fn view(&self) -> Arc<View>;

    /// The state at a recent revision, if this node still has it.
    fn past_view(&self, revision: Revision) -> Option<Arc<View>> {
        Some(self.view()).filter(|it| it.revision == revision)
    }

    /// A channel with the newest state. The events of a revision are available from [`Backend::events`] before
    /// that revision's view is published on this channel.
    fn views(&self) -> watch::Receiver<Arc<View>>;

    /// Like [`Self::views`], but need not report writes of configs that no service or task uses.
    fn task_views(&self) -> watch::Receiver<Arc<View>> {
        self.views()
    }

    /// The state of consensus, as far as this node knows.
    fn consensus(&self) -> Consensus;

    /// Only [`Consensus::leader_silent`], which every request needs.
    fn leader_silent(&self) -> Option<Duration> {
        self.consensus().leader_silent
    }

    /// This node's step of the timing, which lengthens the time limits of changes and reads.
    fn timing(&self) -> Timing {
        Timing::Lan
    }

    /// The nodes that gossip can reach now, including this one.
    fn heard(&self) -> BTreeSet<NodeId>;

    /// `view` with the newest statuses of this node's tasks, which may not have reached a leader.
    fn with_own_statuses(&self, view: Arc<View>) -> Arc<View> {
        view
    }

    /// The nodes whose replicas do not take part in consensus, with the reason, as far as this node knows.
    fn quarantined(&self) -> BTreeMap<NodeId, String> {
        BTreeMap::new()
    }

    /// The nodes whose disk is full, with the reason, as far as this node knows.
    fn full_disks(&self) -> BTreeMap<NodeId, String> {
        BTreeMap::new()
    }

    /// The bytes that a metered node has exchanged with the other daemons in the last day.
    fn bytes_per_day(&self, _node: NodeId) -> Option<u64> {
        None
    }

    /// The nodes on which other programs occupy published ports, as far as this node knows. Each node's text has
    /// one line per port.
    fn taken_ports(&self) -> BTreeMap<NodeId, String> {
        BTreeMap::new()
    }

    /// The first of `ports` that this node cannot publish because another program listens on it, with the name of
    /// that program.
    fn first_taken_port(&self, ports: Vec<HostPort>) -> BoxFuture<'_, Option<(HostPort, String)>>;

    /// The routes of the nodes that respond, including this one. The call takes at most about a second.
    fn routes(&self) -> BoxFuture<'_, Routes>;

    /// Asks the leader for the lag of each replica, in log entries. The call takes at most about a second. The
    /// result is empty if the leader does not respond. Replicas whose lag is unknown are left out.
    fn lag(&self) -> BoxFuture<'_, BTreeMap<NodeId, u64>>;

    /// The reason why this node cannot translate published ports to the ports on which programs listen; `None` if
    /// translation works.
    fn port_obstacle(&self) -> BoxFuture<'_, Option<String>> {
        async { None }.boxed()
    }

    /// The firewalls of `node` that stop `traffic`, each as a sentence of the form `effect: remedy`.
    fn firewall_obstacles(&self, _node: NodeId, _traffic: Traffic) -> BoxFuture<'_, Vec<String>> {
        async { Vec::new() }.boxed()
    }

    /// Creates the empty directory of a new volume on this node. Returns whether it exists.
    fn begin_volume(&self, _id: ObjectId, _name: String) -> BoxFuture<'_, bool> {
        async { false }.boxed()
    }

    /// The content of the folders `paths` on another node; `None` without an answer in about two seconds.
    fn folder_content(&self, node: NodeId, paths: Vec<String>) -> BoxFuture<'_, Option<Contents>>;

    /// The state of each log sink on `node`; `None` if the node does not answer.
    fn log_sink_status(&self, _node: NodeId) -> BoxFuture<'_, Option<SinkStatuses>> {
        async { None }.boxed()
    }

    /// Searches the audit log of `node`.
    fn audit(
        &self,
        _node: NodeId,
        _query: AuditQuery,
    ) -> BoxFuture<'_, Result<Vec<AuditEntry>, String>> {
        async { Ok(Vec::new()) }.boxed()
    }

    /// The wall clocks of the other members that respond. The call takes at most about two seconds.
    fn clocks(&self) -> BoxFuture<'_, Vec<PeerClock>> {
        async { Vec::new() }.boxed()
    }

    /// Measures something on the machine of any node, or says why that has failed.
    fn checkup(&self, _node: NodeId, _asked: Question) -> BoxFuture<'_, Result<Checkup, String>> {
        async { Ok(Checkup::default()) }.boxed()
    }

    /// Proposes a change to the leader, and keeps trying for at most `patience`. With `if_revision`, the change is
    /// refused if a spec, node or config has changed since that revision. A retry with the same `request` returns
    /// the same result and changes nothing.
    fn propose_if(
        &self,
        if_revision: Option<Revision>,
        caller: Actor,
        request: RequestId,
        op: Op,
        patience: Duration,
    ) -> BoxFuture<'_, Result<Applied, ProposeError>>;

    /// Proposes a change as [`Backend::propose_if`] does, but without `if_revision` and with the default time
    /// limit.
    fn propose(
        &self,
        caller: Actor,
        request: RequestId,
        op: Op,
    ) -> BoxFuture<'_, Result<Applied, ProposeError>> {
        self.propose_if(None, caller, request, op, write_limit(self.timing(), PATIENCE))
    }

    /// Waits until [`Backend::view`] contains everything that was committed before this call. The caller limits
    /// the wait by dropping the future.
    fn read_barrier(&self) -> BoxFuture<'_, Result<Revision, ReadError>>;

    /// The events after a revision, oldest first; all stored events for `None`.
    ///
    /// # Errors
    /// When the stored history does not reach back that far.
    fn events(&self, after: Option<Revision>) -> Result<Vec<Arc<Event>>, Gone>;

    /// The permanent join token of a role, according to the local view.
    fn join_token(&self, role: Role) -> BoxFuture<'_, Result<String, ProposeError>>;

    /// Creates the permanent token of `role` with the number `rotation`. The number counts how often the role's
    /// token has been replaced. If `rotation` is the current number and the token exists, the token is kept.
    fn draw_token<'a>(
        &'a self,
        caller: &'a Actor,
        role: Role,
        rotation: u64,
    ) -> BoxFuture<'a, Result<(), ProposeError>> {
        let _derived = (caller, role, rotation);
        async { Ok(()) }.boxed()
    }

    /// Begins to replace the cluster's certificate authority.
    fn replace_ca(
        &self,
        caller: Actor,
        request: RequestId,
    ) -> BoxFuture<'_, Result<Applied, ProposeError>>;

    /// Creates a join token whose use is restricted by `limits`.
    fn limited_token(
        &self,
        caller: Actor,
        request: RequestId,
        limits: TokenRequest,
    ) -> BoxFuture<'_, Result<String, ProposeError>>;

    /// Encrypts the content of a secret for storage.
    ///
    /// # Errors
    /// When no leader can encrypt the content, or the caller may not store secrets.
    fn seal(&self, secret: ObjectId, data: Data) -> BoxFuture<'_, Result<Data, ProposeError>> {
        let _ = (secret, data);
        async { Err(ProposeError::Unavailable { reason: NO_DISK.to_owned() }) }.boxed()
    }

    /// Decrypts the stored content of a secret.
    ///
    /// # Errors
    /// When this node is a worker, or no reachable manager has the key.
    fn unseal(&self, secret: ObjectId, sealed: Data) -> BoxFuture<'_, Result<Data, ProposeError>> {
        let _ = (secret, sealed);
        async { Err(ProposeError::Unavailable { reason: NO_DISK.to_owned() }) }.boxed()
    }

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

    /// Where alerting asks for the problems of sites and fleets.
    fn problem_source(&self) -> Option<&crate::alerts::source::ProblemSource> {
        None
    }

    /// Sends a test message from this node, or says why that fails.
    fn test_channel(&self, _channel: AlertChannel) -> BoxFuture<'_, Result<(), String>> {
        async { Err("this node sends no alerts".to_owned()) }.boxed()
    }

    /// Records the result of a backup for the alerts. The error is empty after a success.
    fn record_backup(&self, _error: String) -> BoxFuture<'_, ()> {
        async {}.boxed()
    }

    /// An unencrypted archive of the whole local state and the managers' keys. `stale` means that the state may
    /// lack newer changes; the archive records this flag.
    fn backup(&self, stale: bool) -> BoxFuture<'_, Result<Vec<u8>, ProposeError>> {
        let _ = stale;
        async { Err(ProposeError::Unavailable { reason: NO_DISK.to_owned() }) }.boxed()
    }

    /// The standalone containers of this node; `None` if it runs no tasks.
    fn containers(&self) -> Option<crate::standalone::LocalContainers> {
        None
    }

    /// Opens a session with a task on `node`, which may be this node. The stream carries
    /// [`swarm_runtime::chunk`]s. Dropping the stream kills everything that the session has started.
    ///
    /// # Errors
    /// The reason why no session was opened. Nothing was started.
    fn reach(&self, node: NodeId, ask: Reach) -> BoxFuture<'_, Result<MessageStream, ReachError>> {
        let _ = (node, ask);
        let reason = "this node runs no tasks".to_owned();
        async { Err(ReachError::Unreachable { reason }) }.boxed()
    }

    /// Asks `node` about its resource use. An error says why the node did not answer.
    fn metrics(&self, _node: NodeId, _ask: UsageQuestion) -> BoxFuture<'_, Result<Answer, String>> {
        async { Err("it takes no samples".to_owned()) }.boxed()
    }

    /// The resource usage of the processes of `tasks` on `node`, which may be this node. The measurement takes
    /// half a second.
    ///
    /// # Errors
    /// The reason why the node does not respond.
    fn top(
        &self,
        node: NodeId,
        tasks: Vec<TaskId>,
    ) -> BoxFuture<'_, Result<Vec<TaskTop>, ReachError>> {
        let _ = (node, tasks);
        let reason = "this node runs no tasks".to_owned();
        async { Err(ReachError::Unreachable { reason }) }.boxed()
    }

    /// Log lines of `tasks` that run or ran on `node`, merged by time. `node` may be this node. `query.tail`
    /// limits the lines of each task. The stream ends after the first error. Dropping the stream also ends the
    /// request on the other node. With `search`, only the lines that contain this text count.
    fn logs(
        &self,
        node: NodeId,
        tasks: Vec<TaskId>,
        query: LogQuery,
        search: Option<String>,
    ) -> BoxStream<'static, Result<TaskLine, LogsError>>;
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

/// The state of consensus, as far as one node knows.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Consensus {
    /// The leader, if one is known.
    pub leader: Option<NodeId>,
    /// The term.
    pub term: Term,
    /// The voters.
    pub voters: BTreeSet<NodeId>,
    /// The learners.
    pub learners: BTreeSet<NodeId>,
    /// Time since the last contact with the leader; on the leader itself, since the last contact with a majority
    /// of the voters. `None` if there was no contact yet.
    pub leader_silent: Option<Duration>,
}

/// A change that was made.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Applied {
    /// Its position in the cluster's history.
    pub revision: Revision,
    /// The result.
    pub done: Done,
}

/// Lengthens the time limit of a write for distant voters. The write must outlast the old leader's lease, and
/// then an election and a commit in which lost packets are sent again.
pub fn write_limit(timing: Timing, limit: Duration) -> Duration {
    timing.stretch(timing.stretch(limit))
}
