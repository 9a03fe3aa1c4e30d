//! Calls the native API, with the rights of the Docker client that is being served.

use swarm_native::{Native, Operations, Reading};

use super::error::Error;

/// A client for the native API of this node.
#[derive(Debug, Clone)]
pub(crate) struct Node(pub(crate) Native);

impl Node {
    /// Whether the request is for the namespace of a tenant.
    pub(crate) fn is_in_tenant(&self) -> bool {
        let pass = self.0.backend();
        pass.selection()
            .namespace()
            .is_some_and(|it| !it.is_default() && pass.view().is_tenant(&it))
    }

    /// The node's id.
    pub(crate) fn id(&self) -> swarm_model::id::NodeId {
        self.0.replica().node_id()
    }

    /// Reads the cluster's state once, for a response that needs several of its parts.
    pub(crate) async fn reading(&self) -> Reading {
        self.0.replica().read().await
    }

    /// Prepares the call of an operation.
    pub(crate) fn ask(&self) -> Operations<Error> {
        self.0.operations(Error::from)
    }
}
