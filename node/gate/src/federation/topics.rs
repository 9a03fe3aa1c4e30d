//! The listeners for byte streams from the nodes of this cluster, by topic.

use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};

use swarm_model::id::NodeId;
use swarm_model::node::Role;
use tokio::io::DuplexStream;
use tokio::sync::mpsc;

/// The number of streams that wait for a listener. Further callers wait.
const BACKLOG: usize = 64;

type Queue = mpsc::Sender<(NodeId, DuplexStream)>;

/// The nodes that may connect to a topic.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Callers {
    /// Managers only.
    Managers,
    /// Workers too.
    Members,
}

/// Accepts the streams of one topic until it is dropped.
#[derive(Debug)]
pub struct Listener(mpsc::Receiver<(NodeId, DuplexStream)>);

impl Listener {
    /// The next stream, with its caller. `None` if a newer listener has taken the topic. Cancel safe.
    pub async fn accept(&mut self) -> Option<(NodeId, DuplexStream)> {
        self.0.recv().await
    }
}

/// The listeners of one node.
#[derive(Debug, Default)]
pub struct Topics(Mutex<BTreeMap<&'static str, (Callers, Queue)>>);

impl Topics {
    pub(super) fn listen(&self, topic: &'static str, callers: Callers) -> Listener {
        let (queue, accepted) = mpsc::channel(BACKLOG);
        self.0.lock().unwrap_or_else(PoisonError::into_inner).insert(topic, (callers, queue));
        Listener(accepted)
    }

    /// The queue of `topic`, if a node with this role may call it.
    pub fn queue(&self, topic: &str, role: Role) -> Option<Queue> {
        let all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let (callers, queue) = all.get(topic)?;
        (role == Role::Manager || *callers == Callers::Members).then(|| queue.clone())
    }
}
