//! Connects this node's agent to the leader: over the mesh, or directly to the leader loop in the same process.

use std::net::SocketAddr;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use futures::FutureExt;
use futures::future::BoxFuture;
use swarm_model::id::NodeId;
use swarm_net::frame;
use swarm_net::rpc::Method;
use swarm_net::transport::{CallError, MessageStream};

use tokio::sync::watch;

use crate::agent::session::OpenSession;
use crate::core::Core;
use crate::dispatch;
use crate::dispatch::wire::Hello;
use crate::membership::removal_notice;

/// Time limit for the leader to accept a session.
const OPEN_DEADLINE: Duration = Duration::from_secs(3);
/// Maximum number of queued messages between an agent and a leader loop in the same process.
const LOCAL_MESSAGES: usize = 16;

/// Opens sessions for one node.
#[derive(Debug)]
pub(crate) struct MeshSessions {
    core: Arc<Core>,
    /// This node's address. Opening a session reports the address to the leader, and marks the value as seen in
    /// this receiver. A later change therefore means that the session is outdated.
    told: Mutex<watch::Receiver<SocketAddr>>,
}

impl MeshSessions {
    /// Sessions for the node of `core`.
    pub(crate) fn new(core: Arc<Core>) -> Self {
        let told = Mutex::new(core.place.subscribe());
        Self { core, told }
    }
}

impl OpenSession for MeshSessions {
    fn open(&self, leader: NodeId) -> BoxFuture<'static, Result<MessageStream, CallError>> {
        let core = self.core.clone();
        let mut told = self.told.lock().unwrap_or_else(PoisonError::into_inner);
        let addr = told.borrow_and_update().to_string();
        drop(told);
        let hello = frame::encode(&Hello {
            incarnation: core.incarnation,
            description: core.description.clone(),
            addr,
        });
        if leader != core.id {
            return async move {
                let opened =
                    core.transport.open(leader, Method::Session, hello, OPEN_DEADLINE).await;
                if let Err(CallError::Refused(refusal)) = &opened {
                    removal_notice::heed(&core, leader, refusal);
                }
                opened
            }
            .boxed();
        }
        async move {
            let (ours, theirs) = MessageStream::pair(LOCAL_MESSAGES);
            let key = core.identity.borrow().public_key();
            let serving = dispatch::session::serve(core.clone(), core.id, Some(key), hello, theirs);
            core.tasks.spawn("own session", serving);
            Ok(ours)
        }
        .boxed()
    }

    fn outdated(&self) -> BoxFuture<'static, ()> {
        let mut told = self.told.lock().unwrap_or_else(PoisonError::into_inner).clone();
        async move {
            if told.changed().await.is_err() {
                std::future::pending().await
            }
        }
        .boxed()
    }
}
