//! The options of consensus on a node.

use std::sync::Arc;

use openraft::{Config, SnapshotPolicy};
use swarm_model::id::NodeId;
use swarm_model::node::Role;
use swarm_model::timing::Timing;
use swarm_model::units::millis;
use swarm_net::task::TaskGroup;
use swarm_net::transport::Transport;
use swarm_state::store::{LogTable, MetaTable, SnapshotTable, VoteTable};

use crate::gate::Gate;
use crate::tail::Sources;

/// Default number of records between two snapshots.
pub const DEFAULT_SNAPSHOT_INTERVAL: u64 = 10_000;
/// Default limit for the number of learners. A learner gets its records from the leader, but does not vote.
pub const DEFAULT_MAX_LEARNERS: usize = 8;
/// Maximum number of requests that are queued for openraft's core task. If the queue is full, proposers have to
/// wait.
const REQUESTS_WAITING: u64 = 4096;
/// Maximum number of records in one message to a follower. The log store limits the message's size in bytes.
pub(crate) const RECORDS_PER_MESSAGE: u64 = 1024;
/// After a snapshot, the log keeps `snapshot_interval / TAIL_PART` older records. A follower that lags by fewer
/// records than that needs no snapshot.
const TAIL_PART: u64 = 4;

/// The options of consensus on a node.
#[derive(Debug)]
pub struct Options {
    /// This node.
    pub node_id: NodeId,
    /// The role in this node's certificate. A witness campaigns last. As the leader, it accepts no proposals and
    /// hands over.
    pub role: Role,
    /// Number of records between two snapshots. This value applies only until the replicated state contains the
    /// cluster's settings. Each snapshot allows older records to be purged, but the log keeps a quarter of this
    /// number.
    pub snapshot_interval: u64,
    /// The tables on disk; consensus is their only user.
    pub tables: Tables,
    /// Calls and streams to the other members.
    pub transport: Arc<dyn Transport>,
    /// Owns the background tasks.
    pub tasks: TaskGroup,
    /// Does all disk access in the calling task, without threads: for simulations on paused time.
    pub inline_io: bool,
    /// The seed for the random delays of election campaigns.
    pub seed: u64,
    /// Whether the replica takes part in the Raft group.
    pub gate: Gate,
    /// Maximum number of learners while this node leads. Nodes that are neither voters nor learners fetch the
    /// records from other replicas.
    pub max_learners: usize,
    /// The nodes that this node may ask for records that the leader does not send.
    pub sources: Sources,
}

/// The tables that belong to consensus.
#[derive(Debug)]
pub struct Tables {
    /// Records.
    pub log: LogTable,
    /// The vote.
    pub vote: VoteTable,
    /// Metadata, such as the committed position.
    pub meta: MetaTable,
    /// Snapshots.
    pub snapshots: SnapshotTable,
}

impl Options {
    /// These options as openraft's settings.
    pub(crate) fn config(&self) -> Config {
        let interval = self.snapshot_interval.max(1);
        let longest = millis(Timing::Satellite.lease());
        Config {
            cluster_name: "swarm".into(),
            // openraft cannot change these times while it runs, so they are only upper bounds: for the answer to
            // a heartbeat, for the answer to a vote, and for the lease. `network` and `lease` apply the real ones.
            heartbeat_interval: longest - 2,
            election_timeout_min: longest - 1,
            election_timeout_max: longest,
            // The timers in `pacemaker.rs` replace openraft's own.
            enable_tick: false,
            enable_elect: false,
            enable_pre_vote: Some(true),
            // A restarted leader must be elected again, because records that it committed before the restart may
            // not have reached its own disk.
            enable_leader_restore: Some(false),
            // If a follower's disk has lost acknowledged records, the leader sends those records again. By
            // default, openraft panics on the leader instead. One bad disk would then crash each new leader in
            // turn.
            allow_log_reversion: Some(true),
            // Followers write at the same time as the leader.
            broadcast_submitted_on_append: Some(true),
            api_channel_size: Some(REQUESTS_WAITING),
            max_payload_entries: RECORDS_PER_MESSAGE,
            snapshot_policy: SnapshotPolicy::Never,
            max_in_snapshot_log_to_keep: interval / TAIL_PART,
            purge_batch_size: (interval / TAIL_PART).max(1),
            replication_lag_threshold: 2 * interval,
            ..Config::default()
        }
    }
}
