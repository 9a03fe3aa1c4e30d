//! The node as the running parts of a hub or site see it: records, their encryption, leadership and streams.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use ring::digest::{SHA256, digest};
use swarm_model::actor::Actor;
use swarm_model::command::Op;
use swarm_model::config::Data;
use swarm_model::id::{NodeId, ObjectId, RequestId};
use swarm_model::meta::Revision;
use swarm_model::node::Role;
use swarm_model::outcome::Rejection;
use swarm_model::record::RecordEdit;
use swarm_model::units::Timestamp;
use swarm_model::view::View;
use swarm_net::tunnel::{Internet, TcpPort};
use swarm_net::views::Views;
use tokio::io::DuplexStream;

use super::mesh::Mesh;
use super::topics::{Callers, Listener, Topics};
use crate::backend::{Backend, PATIENCE, ProposeError};

/// Maximum size of the encrypted part of one record.
pub const SEALED_BYTES_MAX: usize = 1536 << 10;

/// Whether [`Host::edit`] has changed nothing, and the caller should read, seal and decide again.
pub fn is_conflict(error: &ProposeError) -> bool {
    matches!(error, ProposeError::Rejected(Rejection::Access { .. } | Rejection::KeyReplaced))
}

/// A node, without the checks of the gate. Cheap to clone.
#[derive(Debug, Clone)]
pub struct Host {
    backend: Arc<dyn Backend>,
    /// `None` in tests without peers.
    pub(super) mesh: Option<Arc<dyn Mesh>>,
}

impl Host {
    /// It checks no rights. Only the code that starts a node has a `backend`, so no handler can make one.
    pub fn new(backend: Arc<dyn Backend>) -> Self {
        Self { mesh: backend.mesh(), backend }
    }

    /// All that requests can do with the node.
    pub fn backend(&self) -> &Arc<dyn Backend> {
        &self.backend
    }

    /// This node.
    pub fn node_id(&self) -> NodeId {
        self.backend.node_id()
    }

    /// This node's clock.
    pub fn now(&self) -> Timestamp {
        self.backend.now()
    }

    /// The node's way out over TCP, and its TCP port.
    pub fn tunnels(&self) -> Option<(Arc<dyn Internet>, Arc<TcpPort>)> {
        self.mesh.as_ref()?.tunnels()
    }

    /// This node's data directory.
    pub fn data_dir(&self) -> PathBuf {
        self.backend.facts().data_dir
    }

    /// The whole state.
    pub fn view(&self) -> Arc<View> {
        self.backend.view()
    }

    /// The newest state. Wakes for changes of records, nodes, accounts and namespaces, not of services.
    pub fn views(&self) -> Views {
        self.mesh.as_ref().map_or_else(|| self.backend.views(), |it| it.cluster_views())
    }

    /// Whether this node is a manager.
    pub fn is_manager(&self) -> bool {
        self.view().nodes.get(&self.node_id()).is_some_and(|it| it.spec.role == Role::Manager)
    }

    /// The leader, as far as this node knows.
    pub fn leader(&self) -> Option<NodeId> {
        self.backend.consensus().leader
    }

    /// Runs `work` once for each time that this node leads, and drops it when that leadership ends. Never returns.
    pub async fn while_leading<F: Future<Output = ()>>(&self, mut work: impl FnMut() -> F) {
        let Some(mesh) = &self.mesh else { return std::future::pending().await };
        loop {
            let ended = mesh.leadership().await;
            let working = async {
                work().await;
                std::future::pending().await
            };
            tokio::select! {
                biased;
                () = ended => {}
                () = working => {}
            }
        }
    }

    /// Commits all edits or none, and waits until this node's view has them. One change holds at most 2 MiB.
    ///
    /// # Errors
    /// When a record has another version (see [`is_conflict`]), this is a worker, or there is no quorum.
    pub async fn edit(&self, edits: Vec<RecordEdit>) -> Result<Revision, ProposeError> {
        let actor = Actor { node: self.node_id(), uid: None, user: None };
        let request = RequestId::from_raw(self.backend.draw_id());
        let applied = self.backend.propose(actor, request, Op::EditRecords(edits)).await;
        if applied.as_ref().is_err_and(is_conflict) {
            // The next attempt needs the change that came first.
            self.backend.read_barrier().await.ok();
        }
        let (revision, mut views) = (applied?.revision, self.backend.views());
        drop(tokio::time::timeout(PATIENCE, views.wait_for(|it| it.revision >= revision)).await);
        Ok(revision)
    }

    /// Encrypts `plain` for the record with this key.
    ///
    /// # Errors
    /// When there is no leader, or `plain` has more than [`SEALED_BYTES_MAX`] bytes.
    pub async fn seal(&self, key: &str, plain: Vec<u8>) -> Result<Data, ProposeError> {
        if plain.len() > SEALED_BYTES_MAX {
            return Err(ProposeError::TooLarge { size: plain.len(), limit: SEALED_BYTES_MAX });
        }
        self.backend.seal(secret_id(key), plain.into()).await
    }

    /// Decrypts the sealed part of the record with this key. Needs no leader.
    ///
    /// # Errors
    /// When this is a worker, or the value belongs to another key.
    pub async fn open(&self, key: &str, sealed: &Data) -> Result<Data, ProposeError> {
        self.backend.unseal(secret_id(key), sealed.clone()).await
    }

    /// Accepts the streams that nodes of this cluster open for `topic`.
    pub fn listen(&self, topic: &'static str, callers: Callers) -> Listener {
        match &self.mesh {
            Some(mesh) => mesh.topics().listen(topic, callers),
            None => Topics::default().listen(topic, callers),
        }
    }

    /// Opens a stream to `node`, which may be this node. A broken stream reads like one that has ended.
    ///
    /// # Errors
    /// When the node does not answer in time, or has no listener for `topic` and this caller.
    pub async fn connect(&self, node: NodeId, topic: &'static str) -> io::Result<DuplexStream> {
        let mesh = self.mesh.as_ref().ok_or(io::ErrorKind::NotConnected)?;
        mesh.connect(node, topic).await
    }
}

fn secret_id(key: &str) -> ObjectId {
    let hash = digest(&SHA256, ["record ", key].concat().as_bytes());
    ObjectId::from_raw(u128::from_le_bytes(
        *hash.as_ref().first_chunk().expect("SHA-256 has 32 bytes"),
    ))
}
