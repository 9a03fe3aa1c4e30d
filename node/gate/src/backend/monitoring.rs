//! Measurements, alerts and logs of the nodes.

use std::collections::BTreeMap;

use futures::FutureExt;
use futures::future::BoxFuture;
use swarm_model::alert::AlertChannel;
use swarm_model::id::NodeId;
use swarm_shipping::SinkStatuses;

use crate::alerts::source::ProblemSource;
use crate::audit::{AuditEntry, AuditQuery};
use crate::remote::checkup_messages::{Checkup, Question};
use crate::remote::finding::PeerClock;
use crate::remote::metrics::{Answer, Question as UsageQuestion};

/// Measurements, alerts and logs of the nodes.
pub trait Monitoring: Send + Sync {
    /// The nodes whose disk is full, with the reason, as far as this node knows.
    fn full_disks(&self) -> BTreeMap<NodeId, String> {
        BTreeMap::new()
    }

    /// The bytes that a metered node has exchanged with the other daemons in the last day.
    fn bytes_per_day(&self, _node: NodeId) -> Option<u64> {
        None
    }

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

    /// Where alerting asks for the problems of sites and fleets.
    fn problem_source(&self) -> Option<&ProblemSource> {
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

    /// Asks `node` about its resource use. An error says why the node did not answer.
    fn metrics(&self, _node: NodeId, _ask: UsageQuestion) -> BoxFuture<'_, Result<Answer, String>> {
        async { Err("it takes no samples".to_owned()) }.boxed()
    }
}
