//! Measurements, alerts and logs of the nodes.

use std::collections::BTreeMap;

use futures::FutureExt;
use futures::future::BoxFuture;
use swarm_gate::alerts::source::ProblemSource;
use swarm_gate::audit::{AuditEntry, AuditQuery};
use swarm_gate::backend::Monitoring;
use swarm_gate::remote::checkup_messages::{Checkup, Question};
use swarm_gate::remote::finding::PeerClock;
use swarm_model::alert::AlertChannel;
use swarm_model::id::NodeId;
use swarm_net::gossip::StatusKey;
use swarm_shipping::SinkStatuses;

use super::Node;
use crate::doctor::peer_clocks;
use crate::{metrics, remote};

impl Monitoring for Node {
    fn full_disks(&self) -> BTreeMap<NodeId, String> {
        let mut all = self.told(StatusKey::DiskFull);
        all.extend(self.core.disk.check().err().map(|reason| (self.core.id, reason)));
        all
    }

    fn bytes_per_day(&self, node: NodeId) -> Option<u64> {
        crate::membership::metered::bytes_per_day(&self.core, node)
    }

    fn log_sink_status(&self, node: NodeId) -> BoxFuture<'_, Option<SinkStatuses>> {
        crate::shipping::calls::status(&self.all.shipping, node).boxed()
    }

    fn audit(
        &self,
        node: NodeId,
        query: AuditQuery,
    ) -> BoxFuture<'_, Result<Vec<AuditEntry>, String>> {
        remote::audit::ask(&self.core, node, query).boxed()
    }

    fn clocks(&self) -> BoxFuture<'_, Vec<PeerClock>> {
        peer_clocks::ask(&self.core).boxed()
    }

    fn checkup(&self, node: NodeId, asked: Question) -> BoxFuture<'_, Result<Checkup, String>> {
        remote::checkup::ask(&self.all.worker, node, asked).boxed()
    }

    fn problem_source(&self) -> Option<&ProblemSource> {
        Some(&self.all.alerts.problem_source)
    }

    fn test_channel(&self, channel: AlertChannel) -> BoxFuture<'_, Result<(), String>> {
        crate::alerts::requests::test(&self.all.alerts, channel).boxed()
    }

    fn record_backup(&self, error: String) -> BoxFuture<'_, ()> {
        crate::alerts::requests::record_backup(&self.core, error).boxed()
    }

    fn metrics(
        &self,
        node: NodeId,
        question: swarm_gate::remote::metrics::Question,
    ) -> BoxFuture<'_, Result<swarm_gate::remote::metrics::Answer, String>> {
        metrics::remote::ask(&self.all.metrics, node, question).boxed()
    }
}
