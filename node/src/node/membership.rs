//! This node as a member: its addresses, its peers, its departure and the recovery of its cluster.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use futures::future::BoxFuture;
use swarm_gate::backend::{Facts, Membership, MeshAddresses, ProposeError, RecoveryReport};
use swarm_gate::federation::mesh::Mesh;
use swarm_model::actor::Actor;
use swarm_model::id::NodeId;
use swarm_net::frame;
use swarm_net::gossip::StatusKey;
use swarm_net::rpc::Method;
use swarm_runtime::cgroup::Cgroups;

use super::Node;
use crate::config::NodeConfig;
use crate::federation::own_mesh::OwnMesh;
use crate::membership::leave;
use crate::recovery::{epoch, running_node};

impl Membership for Node {
    fn facts(&self) -> Facts {
        let core = &self.core;
        let identity = core.identity.borrow();
        Facts {
            node_id: core.id,
            cluster_id: core.cluster_id,
            addr: core.addr().to_string(),
            hostname: core.description.hostname.clone(),
            role: identity.role(),
            data_dir: core.data_dir.clone(),
            certificate_expires_at: identity.expires_at(),
            cgroup: Cgroups::kind().unwrap_or("none").to_owned(),
            rival: epoch::rival(core),
            difference: self.all.recovery.difference.borrow().clone(),
            impersonated: core.members.impersonated(),
            lost: self.all.recovery.loss.as_ref().and_then(|loss| loss.shown(core.clock.now())),
            disk_bytes_written: bytes_written(),
            started_at: core.started_at,
        }
    }

    fn mesh_addresses(&self) -> BoxFuture<'_, Result<MeshAddresses, String>> {
        let dir = self.core.data_dir.clone();
        let read = move || {
            let NodeConfig { listen, advertise, .. } =
                NodeConfig::load(&dir).map_err(|error| error.to_string())?;
            Ok(MeshAddresses { listen, advertise })
        };
        self.core.work.run(read).boxed()
    }

    fn mesh(&self) -> Option<Arc<dyn Mesh>> {
        Some(Arc::new(OwnMesh(self.all.streams.clone())))
    }

    fn advertised_host(&self) -> Option<String> {
        self.all.host.clone()
    }

    fn heard(&self) -> BTreeSet<NodeId> {
        let mut heard = self.core.heard();
        heard.insert(self.core.id);
        heard
    }

    fn quarantined(&self) -> BTreeMap<NodeId, String> {
        let mut all = self.told(StatusKey::Quarantine);
        all.extend(
            self.core.standing.quarantine.borrow().clone().map(|reason| (self.core.id, reason)),
        );
        all
    }

    fn lag(&self) -> BoxFuture<'_, BTreeMap<NodeId, u64>> {
        let core = self.core.clone();
        async move {
            let status = core.consensus.status_now();
            match status.leader {
                Some(leader) if leader != core.id => {
                    let call = core.transport.call(
                        leader,
                        Method::NodeStatus,
                        bytes::Bytes::new(),
                        LAG_DEADLINE,
                    );
                    let answer = call.await.ok();
                    answer.and_then(|bytes| frame::decode(&bytes).ok()).unwrap_or_default()
                }
                Some(_) | None => status.lag,
            }
        }
        .boxed()
    }

    fn leave(&self, caller: Actor, force: bool) -> BoxFuture<'_, Result<(), ProposeError>> {
        async move { leave::leave(&self.core, caller, force).await }.boxed()
    }

    fn recovery(&self) -> BoxFuture<'_, Result<RecoveryReport, ProposeError>> {
        running_node::report(&self.core).boxed()
    }

    fn recover(&self, lost: BTreeSet<NodeId>) -> BoxFuture<'_, Result<(), ProposeError>> {
        running_node::order(&self.all.recovery, lost).boxed()
    }

    fn backup(&self, stale: bool) -> BoxFuture<'_, Result<Vec<u8>, ProposeError>> {
        running_node::backup(&self.core, stale).boxed()
    }
}

/// Time limit for the leader to report the lag of the other replicas.
const LAG_DEADLINE: Duration = Duration::from_secs(1);

/// Number of bytes that this process has written to disks since it started.
fn bytes_written() -> u64 {
    let text = std::fs::read_to_string("/proc/self/io").unwrap_or_default();
    let line = text.lines().find_map(|line| line.strip_prefix("write_bytes:"));
    line.and_then(|count| count.trim().parse().ok()).unwrap_or(0)
}
