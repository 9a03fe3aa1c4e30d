//! The handle of a running node, for its API and its tests.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use futures::future::BoxFuture;
use futures::stream::BoxStream;
use swarm_control::subnets::Routes;
use swarm_model::actor::Actor;
use swarm_model::alert::AlertChannel;
use swarm_model::cluster::{Cluster, LimitedToken};
use swarm_model::command::Op;
use swarm_model::config::Data;
use swarm_model::event::Event;
use swarm_model::id::{NodeId, ObjectId, RequestId, TaskId, TokenId};
use swarm_model::meta::Revision;
use swarm_model::node::Role;
use swarm_model::port::HostPort;
use swarm_model::timing::Timing;
use swarm_model::units::Timestamp;
use swarm_model::view::View;
use swarm_net::ca::{JoinToken, Root};
use swarm_net::frame;
use swarm_net::gossip::StatusKey;
use swarm_net::rpc::Method;
use swarm_net::transport::MessageStream;
use swarm_state::feed::Gone;
use tokio::sync::watch;

use crate::audit::{AuditEntry, AuditQuery};
use crate::backend::{
    Applied, Backend, Consensus, Facts, LogsError, ProposeError, ReadError, TaskLine,
};
use crate::backend::{RecoveryReport, TokenRequest};
use crate::core::Core;
use crate::data::folders::content::{self, Contents};
use crate::doctor::peer_clocks;
use crate::doctor::peer_clocks::PeerClock;
use crate::identity::Arrival;
use crate::identity::token::TokenOrder;
use crate::images::NodeImages;
use crate::membership::keys::ManagerKeys;
use crate::membership::tokens::{self, TokenSecrets};
use crate::membership::{authority, leave, sealing};
use crate::metrics;
use crate::network::firewalls::{self, Traffic};
use crate::recovery::{epoch, running_node};
use crate::remote::checkup_messages::{Checkup, Question};
use crate::remote::cpu_use::TaskTop;
use crate::remote::logs;
use crate::remote::request::{Reach, ReachError};
use crate::{network, propose, remote};
use swarm_runtime::cgroup::Cgroups;
use swarm_runtime::logs::LogQuery;
use swarm_shipping::SinkStatuses;

/// Time limit for the leader to report the lag of the other replicas.
const LAG_DEADLINE: Duration = Duration::from_secs(1);

/// A running node. Clones are handles to the same node.
#[derive(Debug, Clone)]
pub struct Node {
    core: Arc<Core>,
}

impl Node {
    pub(crate) fn new(core: Arc<Core>) -> Self {
        Self { core }
    }

    /// The status that each other node publishes by gossip under `key`. A metered node has only old copies.
    fn told(&self, key: StatusKey) -> BTreeMap<NodeId, String> {
        let members = self.core.gossip.members();
        let members: Vec<NodeId> = members.borrow().keys().copied().collect();
        let others =
            members.into_iter().filter(|id| *id != self.core.id && !self.core.is_metered());
        let said = |id: NodeId| {
            let status = self.core.gossip.status(id);
            let text = status.get(&key)?;
            Some((id, String::from_utf8_lossy(text).into_owned()))
        };
        others.filter_map(said).collect()
    }

    /// The state that all parts of the node share.
    pub fn core(&self) -> &Arc<Core> {
        &self.core
    }

    fn cluster(&self) -> Result<Arc<Cluster>, ProposeError> {
        let reason = "the cluster is still being set up: try again";
        let missing = || ProposeError::Unavailable { reason: reason.to_owned() };
        self.view().cluster.clone().ok_or_else(missing)
    }

    fn manager_keys(&self) -> Result<Arc<ManagerKeys>, ProposeError> {
        let reason = "join tokens are known to managers only: run the command on a manager";
        let missing = || ProposeError::Forbidden { reason: reason.to_owned() };
        self.core.keys.keys().ok_or_else(missing)
    }
}

impl Backend for Node {
    fn node_id(&self) -> NodeId {
        self.core.id
    }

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
            difference: core.difference.borrow().clone(),
            impersonated: core.members.impersonated(),
            lost: core.loss.as_ref().and_then(|loss| loss.shown(core.clock.now())),
            disk_bytes_written: bytes_written(),
            started_at: core.started_at,
        }
    }

    fn images(&self) -> Option<NodeImages> {
        self.core.images.clone()
    }

    fn now(&self) -> Timestamp {
        self.core.clock.now()
    }

    fn advertised_host(&self) -> Option<String> {
        self.core.host.clone()
    }

    fn draw_id(&self) -> u128 {
        self.core.draw()
    }

    fn view(&self) -> Arc<View> {
        self.core.consensus.view()
    }

    fn past_view(&self, revision: Revision) -> Option<Arc<View>> {
        self.core.consensus.journal().at(revision)
    }

    fn views(&self) -> watch::Receiver<Arc<View>> {
        self.core.consensus.views()
    }

    fn task_views(&self) -> watch::Receiver<Arc<View>> {
        self.core.consensus.task_views()
    }

    fn consensus(&self) -> Consensus {
        let status = self.core.consensus.status_now();
        Consensus {
            leader: status.leader,
            term: status.term,
            leader_silent: self.core.silence(),
            voters: status.voters,
            learners: status.learners,
        }
    }

    fn leader_silent(&self) -> Option<Duration> {
        self.core.silence()
    }

    fn timing(&self) -> Timing {
        self.core.consensus.timing()
    }

    fn heard(&self) -> BTreeSet<NodeId> {
        let mut heard = self.core.heard();
        heard.insert(self.core.id);
        heard
    }

    fn with_own_statuses(&self, view: Arc<View>) -> Arc<View> {
        self.core.with_own_statuses(&view)
    }

    fn port_obstacle(&self) -> BoxFuture<'_, Option<String>> {
        let runtime = self.core.runtimes.find("container");
        async move { runtime?.port_obstacle().await }.boxed()
    }

    fn quarantined(&self) -> BTreeMap<NodeId, String> {
        let mut all = self.told(StatusKey::Quarantine);
        all.extend(self.core.quarantine.borrow().clone().map(|reason| (self.core.id, reason)));
        all
    }

    fn full_disks(&self) -> BTreeMap<NodeId, String> {
        let mut all = self.told(StatusKey::DiskFull);
        all.extend(self.core.disk.check().err().map(|reason| (self.core.id, reason)));
        all
    }

    fn bytes_per_day(&self, node: NodeId) -> Option<u64> {
        crate::membership::metered::bytes_per_day(&self.core, node)
    }

    fn taken_ports(&self) -> BTreeMap<NodeId, String> {
        let mut all = self.told(StatusKey::TakenPorts);
        let own = self.core.gossip.status(self.core.id);
        let own = own.get(&StatusKey::TakenPorts);
        all.extend(own.map(|text| (self.core.id, String::from_utf8_lossy(text).into_owned())));
        all
    }

    fn first_taken_port(&self, ports: Vec<HostPort>) -> BoxFuture<'_, Option<(HostPort, String)>> {
        network::first_taken_port(&self.core, ports).boxed()
    }

    fn firewall_obstacles(&self, node: NodeId, traffic: Traffic) -> BoxFuture<'_, Vec<String>> {
        firewalls::obstacles(&self.core, node, traffic).boxed()
    }

    fn routes(&self) -> BoxFuture<'_, Routes> {
        network::routes::of_all(&self.core).boxed()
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

    fn begin_volume(&self, id: ObjectId, name: String) -> BoxFuture<'_, bool> {
        let volumes = self.core.volumes.clone();
        self.core.work.run(move || volumes.provide(id, &name).is_ok()).boxed()
    }

    fn folder_content(&self, node: NodeId, paths: Vec<String>) -> BoxFuture<'_, Option<Contents>> {
        content::ask(&self.core, node, paths).boxed()
    }

    fn log_sink_status(&self, node: NodeId) -> BoxFuture<'_, Option<SinkStatuses>> {
        crate::shipping::calls::status(&self.core, node).boxed()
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
        remote::checkup::ask(&self.core, node, asked).boxed()
    }

    fn propose_if(
        &self,
        if_revision: Option<Revision>,
        caller: Actor,
        request: RequestId,
        op: Op,
        patience: Duration,
    ) -> BoxFuture<'_, Result<Applied, ProposeError>> {
        propose::propose_if(&self.core, if_revision, caller, request, op, patience).boxed()
    }

    fn read_barrier(&self) -> BoxFuture<'_, Result<Revision, ReadError>> {
        propose::read_barrier(&self.core).boxed()
    }

    fn logged_at(&self) -> Option<Timestamp> {
        self.core.consensus.logged_at()
    }

    fn running(&self) -> Option<Arc<dyn std::any::Any + Send + Sync>> {
        Some(self.core.clone())
    }

    fn arrivals(&self) -> BoxStream<'static, Arrival> {
        self.core.entrances.arrivals()
    }

    fn sign_token(&self, order: TokenOrder) -> BoxFuture<'_, Result<String, String>> {
        async move { Ok(crate::identity::signing::order(&self.core, &order).await?.0) }.boxed()
    }

    fn events(&self, after: Option<Revision>) -> Result<Vec<Arc<Event>>, Gone> {
        self.core.consensus.events(after)
    }

    fn join_token(&self, role: Role) -> BoxFuture<'_, Result<String, ProposeError>> {
        async move {
            let (keys, mut cluster) = (self.manager_keys()?, self.cluster()?);
            let secrets = TokenSecrets::of(&keys, &cluster).map_err(unavailable)?;
            if tokens::standing(&cluster, &secrets, role).is_empty() {
                let own = Actor { node: self.core.id, uid: None, user: None };
                tokens::draw(&self.core, &own, role, cluster.tokens.of(role)).await?;
                cluster = self.cluster()?;
            }
            let reason = "the join token is being replaced: try again";
            let missing = || ProposeError::Unavailable { reason: reason.to_owned() };
            let standing = tokens::standing(&cluster, &secrets, role);
            let secret = standing.first().ok_or_else(missing)?;
            Ok(JoinToken::new(ca_digest(&keys, &cluster)?, *secret).to_string())
        }
        .boxed()
    }

    fn draw_token<'a>(
        &'a self,
        caller: &'a Actor,
        role: Role,
        rotation: u64,
    ) -> BoxFuture<'a, Result<(), ProposeError>> {
        tokens::draw(&self.core, caller, role, rotation).boxed()
    }

    fn limited_token(
        &self,
        caller: Actor,
        request: RequestId,
        limits: TokenRequest,
    ) -> BoxFuture<'_, Result<String, ProposeError>> {
        async move {
            let (keys, cluster) = (self.manager_keys()?, self.cluster()?);
            let secrets = TokenSecrets::of(&keys, &cluster).map_err(unavailable)?;
            // The token is derived from the request id, so that a retry returns the same token.
            let secret = secrets.newest().token_secret(limits.role, secret_number(request));
            let token = LimitedToken {
                secret_sha256: tokens::hashed(&secret),
                role: limits.role,
                expires_at: limits.ttl_ms.map(|ms| self.now().after(Duration::from_millis(ms))),
                uses_left: limits.uses,
            };
            let op = Op::CreateToken { id: TokenId::from_raw(self.core.draw()), token };
            propose::propose(&self.core, caller, request, op).await?;
            let cluster = self.cluster()?;
            Ok(JoinToken::new(ca_digest(&keys, &cluster)?, secret).to_string())
        }
        .boxed()
    }

    fn replace_ca(
        &self,
        caller: Actor,
        request: RequestId,
    ) -> BoxFuture<'_, Result<Applied, ProposeError>> {
        authority::replace(&self.core, caller, request).boxed()
    }

    fn seal(&self, secret: ObjectId, data: Data) -> BoxFuture<'_, Result<Data, ProposeError>> {
        sealing::seal(&self.core, secret, data).boxed()
    }

    fn unseal(&self, secret: ObjectId, sealed: Data) -> BoxFuture<'_, Result<Data, ProposeError>> {
        async move {
            if self.core.keys.keys().is_none() {
                let reason = "this node is a worker, and only managers can decrypt secrets";
                return Err(ProposeError::Forbidden { reason: reason.to_owned() });
            }
            let opened = sealing::open(&self.core, secret, &sealed).await;
            opened.map_err(|reason| ProposeError::Unavailable { reason })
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
        running_node::order(&self.core, lost).boxed()
    }

    fn problem_source(&self) -> Option<&crate::alerts::source::ProblemSource> {
        Some(&self.core.problem_source)
    }

    fn test_channel(&self, channel: AlertChannel) -> BoxFuture<'_, Result<(), String>> {
        crate::alerts::requests::test(&self.core, channel).boxed()
    }

    fn record_backup(&self, error: String) -> BoxFuture<'_, ()> {
        crate::alerts::requests::record_backup(&self.core, error).boxed()
    }

    fn backup(&self, stale: bool) -> BoxFuture<'_, Result<Vec<u8>, ProposeError>> {
        running_node::backup(&self.core, stale).boxed()
    }

    fn containers(&self) -> Option<crate::standalone::LocalContainers> {
        Some(crate::standalone::LocalContainers(self.core.clone()))
    }

    fn reach(&self, node: NodeId, ask: Reach) -> BoxFuture<'_, Result<MessageStream, ReachError>> {
        async move { remote::open(&self.core, node, ask).await }.boxed()
    }

    fn metrics(
        &self,
        node: NodeId,
        question: metrics::Question,
    ) -> BoxFuture<'_, Result<metrics::Answer, String>> {
        metrics::remote::ask(&self.core, node, question).boxed()
    }

    fn top(
        &self,
        node: NodeId,
        tasks: Vec<TaskId>,
    ) -> BoxFuture<'_, Result<Vec<TaskTop>, ReachError>> {
        remote::top::ask(&self.core, node, tasks).boxed()
    }

    fn logs(
        &self,
        node: NodeId,
        tasks: Vec<TaskId>,
        query: LogQuery,
        search: Option<String>,
    ) -> BoxStream<'static, Result<TaskLine, LogsError>> {
        if let Some(text) = search {
            return logs::search(self.core.clone(), node, tasks, query, text);
        }
        if node == self.core.id {
            return logs::own(&self.core, &tasks, query);
        }
        logs::fetch(self.core.transport.clone(), node, tasks, query)
    }
}

/// The part of a join token that identifies the cluster.
fn ca_digest(keys: &ManagerKeys, cluster: &Cluster) -> Result<[u8; 32], ProposeError> {
    keys.present_ca(cluster).map(Root::digest).map_err(unavailable)
}

fn unavailable(why: &str) -> ProposeError {
    ProposeError::Unavailable { reason: why.to_owned() }
}

/// The number from which the secret of a limited token is derived. A permanent token uses the count of its
/// rotations instead. The top bit is set here, so that the two kinds of token never have the same number.
fn secret_number(request: RequestId) -> u64 {
    let folded = request.raw() ^ (request.raw() >> 64);
    u64::try_from(folded & u128::from(u64::MAX)).unwrap_or_default() | (1 << 63)
}

/// Number of bytes that this process has written to disks since it started.
fn bytes_written() -> u64 {
    let text = std::fs::read_to_string("/proc/self/io").unwrap_or_default();
    let line = text.lines().find_map(|line| line.strip_prefix("write_bytes:"));
    line.and_then(|count| count.trim().parse().ok()).unwrap_or(0)
}
