//! Routes calls from other nodes to their handlers. The transport has already checked the caller against the
//! method's access rule.

use std::sync::{Arc, Weak};

use bytes::Bytes;
use futures::FutureExt;
use futures::future::BoxFuture;
use swarm_model::id::NodeId;
use swarm_net::rpc::{Method, Refusal, RefusalCode};
use swarm_net::transport::{Caller, Handler, MessageStream, Peer};
use swarm_net::views::Views;

use crate::autolock::{control, grants};
use crate::data::folders;
use crate::doctor::peer_clocks;
use crate::features::Features;
use crate::federation::streams;
use crate::identity::{signing, tunnel};
use crate::membership::{absence, authority, certificate, departure, join, maintenance, sealing};
use crate::recovery::{incarnation, readmission};
use crate::remote::{self, logs, top};
use crate::{dispatch, network, propose, proxy, shipping};

/// Routes calls to the parts of one node.
#[derive(Debug)]
pub(crate) struct Router {
    /// A weak reference, because the core owns the transport, and the transport owns the router. A strong
    /// reference would form a cycle, which would keep the port in use after a restart of the node.
    all: Weak<Features>,
}

impl Router {
    /// A router for the parts in `all`.
    pub(crate) fn new(all: &Arc<Features>) -> Self {
        Self { all: Arc::downgrade(all) }
    }

    fn all(&self) -> Result<Arc<Features>, Refusal> {
        let absent = || Refusal::new(RefusalCode::Unavailable, "the node is stopping");
        self.all.upgrade().ok_or_else(absent)
    }
}

impl Handler for Router {
    fn call(
        &self,
        from: Caller,
        method: Method,
        body: Bytes,
    ) -> BoxFuture<'static, Result<Bytes, Refusal>> {
        let all = match self.all() {
            Ok(all) => all,
            Err(refusal) => return async { Err(refusal) }.boxed(),
        };
        match from {
            Caller::Anonymous { addr } => stranger(&all, addr, method, body),
            Caller::Node(peer) => member(all, peer, method, body),
        }
    }

    fn stream(
        &self,
        from: Peer,
        method: Method,
        hello: Bytes,
        stream: MessageStream,
    ) -> BoxFuture<'static, ()> {
        let Ok(all) = self.all() else { return async {}.boxed() };
        let core = all.core.clone();
        match method {
            Method::RaftAppend | Method::RaftSnapshot => {
                core.consensus.handle_stream(from, method, hello, stream)
            }
            Method::RaftTail => {
                let (views, node) = (core.consensus.cluster_views(), from.node_id);
                let serving = core.consensus.handle_stream(from, method, hello, stream);
                while_member(views, node, serving).boxed()
            }
            Method::Session => {
                dispatch::session::serve(core, from.node_id, from.key, hello, stream).boxed()
            }
            Method::TaskApi => {
                tunnel::serve(all.access.clone(), from.node_id, hello, stream).boxed()
            }
            Method::Federation => {
                streams::serve(all.streams.clone(), from.node_id, hello, stream).boxed()
            }
            Method::VolumeMove => {
                crate::data::transfers::link::serve(all.worker.clone(), from.node_id, hello, stream)
                    .boxed()
            }
            Method::TaskLogs => logs::serve(all.worker.clone(), hello, stream).boxed(),
            Method::LogSearch => logs::serve_search(all.worker.clone(), hello, stream).boxed(),
            Method::Proxy => {
                proxy::serve(all.proxying.clone(), from.node_id, hello, stream).boxed()
            }
            Method::ImageBlob => {
                crate::images::serve::blob(all.worker.clone(), hello, stream).boxed()
            }
            Method::BackupStore => crate::data::volume_backup::peer::serve(
                all.custody.clone(),
                from.node_id,
                hello,
                stream,
            )
            .boxed(),
            Method::Exec
            | Method::Backup
            | Method::Enter
            | Method::Files
            | Method::Forward
            | Method::Volume
            | Method::Upgrade => {
                remote::serve(all.sessions.clone(), Some(from.node_id), method, hello, stream)
                    .boxed()
            }
            other => {
                tracing::warn!(peer = %from.node_id, method = ?other, "a plain call arrived as a stream");
                async {}.boxed()
            }
        }
    }

    fn datagram(&self, from: Peer, payload: Bytes) {
        if let Ok(all) = self.all() {
            all.core.gossip.handle_datagram(from, &payload);
        }
    }

    fn overlay_datagram(&self, from: Peer, payload: Bytes) {
        if let Ok(all) = self.all() {
            all.overlay.relay.deliver(from.node_id, &payload);
        }
    }
}

type Answer = BoxFuture<'static, Result<Bytes, Refusal>>;

fn stranger(all: &Features, addr: std::net::SocketAddr, method: Method, body: Bytes) -> Answer {
    let core = all.core.clone();
    match method {
        Method::Absent => {
            let answer = absence::serve(&core, &all.alerts.problem_source, addr, &body);
            async { Ok(answer) }.boxed()
        }
        Method::Unlock => grants::serve_unlock(core, addr, body).boxed(),
        Method::Join => join::serve(core, addr, body).boxed(),
        Method::RenewExpired => async move { certificate::serve_expired(&core, &body) }.boxed(),
        _ => async { Err(not_allowed()) }.boxed(),
    }
}

#[expect(clippy::too_many_lines, reason = "one arm for each method")]
fn member(all: Arc<Features>, peer: Peer, method: Method, body: Bytes) -> Answer {
    let core = all.core.clone();
    match method {
        Method::RaftHeartbeat
        | Method::RaftVote
        | Method::RaftPreVote
        | Method::RaftTransferLeader
        | Method::RaftOutline => core.consensus.handle_call(peer, method, body),
        Method::Propose => propose::serve(core, peer, body).boxed(),
        Method::JoinFor => join::serve_forwarded(core, peer.addr, body).boxed(),
        Method::ReadIndex => propose::serve_read_index(core, peer.node_id).boxed(),
        Method::ManagerKeys => async move { maintenance::serve_keys(&core) }.boxed(),
        Method::Seal => sealing::serve_seal(core, peer, body).boxed(),
        Method::HoldSealingKey => sealing::serve_hold(core, body).boxed(),
        Method::LockGrant => grants::serve_grant(core, peer, body).boxed(),
        Method::ProbeTpm => control::serve_probe(core, body).boxed(),
        Method::HoldCa => authority::serve_hold(core, body).boxed(),
        Method::RenewCertificate => async move { certificate::serve(&core, peer, &body) }.boxed(),
        Method::Leave => departure::serve(core, peer, body).boxed(),
        Method::NodeStatus if *body == *network::routes::QUESTION.as_bytes() => {
            network::routes::serve(all.worker.clone()).boxed()
        }
        Method::NodeStatus => async move { maintenance::serve_status(&core) }.boxed(),
        Method::Clock => async move { Ok(peer_clocks::serve(&core)) }.boxed(),
        Method::Checkup => {
            async move { remote::checkup::serve(&all.worker, peer.role, &body).await }.boxed()
        }
        Method::Readmit => readmission::serve(all.recovery.clone(), peer, body).boxed(),
        Method::Incarnation => {
            async move { incarnation::serve(&all.recovery, peer, &body) }.boxed()
        }
        Method::RegistryLogin => crate::images::login::serve(core, peer, body).boxed(),
        Method::NetworkKeys => network::serve(core, peer, body).boxed(),
        Method::ImageFind => crate::images::serve::find(all.worker.clone(), body).boxed(),
        Method::SignToken => signing::serve(core, peer, body).boxed(),
        Method::TaskTop => top::serve(all.worker.clone(), body).boxed(),
        Method::BackupKeys => {
            crate::data::volume_backup::keys::serve(core, peer.node_id, body).boxed()
        }
        Method::LogSinkTarget => {
            async move { shipping::calls::serve_target(&core, peer.role, &body).await }.boxed()
        }
        Method::RouteKeys => {
            async move { crate::ingress::keys::serve(&core, peer.node_id, &body).await }.boxed()
        }
        Method::LogSinkStatus => {
            async move { Ok(shipping::calls::serve_status(&all.shipping)) }.boxed()
        }
        Method::FolderContent => async move { folders::content::serve(&body).await }.boxed(),
        Method::Firewalls => async move { network::firewalls::serve(&core, &body).await }.boxed(),
        Method::Audit => async move { remote::audit::serve(&core, &body).await }.boxed(),
        Method::TaskLoad => crate::metrics::load::serve(all.worker.clone(), body).boxed(),
        Method::Metrics => crate::metrics::remote::serve(all.metrics.clone(), body).boxed(),
        Method::GossipSync => async move { core.gossip.handle_sync(peer, &body) }.boxed(),
        Method::Join
        | Method::RenewExpired
        | Method::Unlock
        | Method::Absent
        | Method::RaftAppend
        | Method::RaftSnapshot
        | Method::RaftTail
        | Method::Session
        | Method::TaskLogs
        | Method::LogSearch
        | Method::ImageBlob
        | Method::Exec
        | Method::Enter
        | Method::Files
        | Method::Forward
        | Method::Proxy
        | Method::TaskApi
        | Method::Federation
        | Method::Backup
        | Method::BackupStore
        | Method::Volume
        | Method::VolumeMove
        | Method::Upgrade => async { Err(not_allowed()) }.boxed(),
    }
}

/// Serves `node` only while that node is a member. A removed node still has a valid certificate, but must not read
/// the cluster's records.
async fn while_member(mut views: Views, node: NodeId, serving: impl Future<Output = ()>) {
    tokio::select! {
        biased;
        _ = views.wait_for(|view| !view.nodes.contains_key(&node)) => {}
        () = serving => {}
    }
}

fn not_allowed() -> Refusal {
    Refusal::new(RefusalCode::NotAllowed, "this method cannot be called in this way")
}

#[cfg(test)]
mod tests {
    use swarm_model::view::View;
    use tokio::sync::watch;

    use super::*;
    use swarm_model::fuzz::sample;
    use swarm_model::node::{Node, Role};

    #[test(one_thread)]
    async fn only_a_member_is_served_and_only_while_it_is_one() {
        let id = NodeId::from_raw(7);
        let with = |node: Option<Node>| {
            let nodes = node.map(|node| (node.id, Arc::new(node))).into_iter().collect();
            Arc::new(View { nodes, ..View::default() })
        };
        let views = watch::Sender::new(with(None));
        let served = async || panic!("a node that is not a member was served");
        while_member(views.subscribe().into(), id, served()).await;

        views.send_replace(with(Some(sample::node(id, Role::Worker))));
        while_member(views.subscribe().into(), id, async {}).await;
        let mut serving =
            Box::pin(while_member(views.subscribe().into(), id, std::future::pending()));
        assert!(futures::poll!(&mut serving).is_pending(), "the member is no longer served");
        views.send_replace(with(None));
        serving.await;
    }
}
