//! The server of a node's APIs, as the daemon sees it. The crate `swarm-native` implements it.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use futures::future::BoxFuture;
use swarm_net::task::TaskGroup;

use crate::api_socket::BindError;
use crate::autolock::hub::AskHub;
use crate::backend::Backend;

/// Serves the APIs, once for each start of the node.
pub trait Frontend: Send + Sync {
    /// Binds the native API's socket at `path` and the other sockets beside it, and serves them in `tasks`.
    ///
    /// # Errors
    /// The native socket cannot be bound. Nothing is served then.
    fn serve(
        &self,
        path: &Path,
        node: Arc<dyn Backend>,
        tasks: &TaskGroup,
    ) -> Result<Serving, BindError>;

    /// Like `serve`, for a node that waits for its key.
    ///
    /// # Errors
    /// The same as for `serve`.
    fn serve_locked(
        &self,
        path: &Path,
        lock: &Arc<dyn Locked>,
        tasks: &TaskGroup,
    ) -> Result<Serving, BindError>;

    /// How a node asks its hub for a key.
    fn hub(&self) -> AskHub;

    /// Tells the networks what the stored resources mean for them.
    fn traffic(&self) -> swarm_model::traffic::Reader;

    /// Reads the resources that tasks name as their inputs.
    fn catalog(&self) -> swarm_model::catalog::Catalog;
}

/// APIs that are being served.
#[expect(missing_debug_implementations, reason = "holds a future")]
pub struct Serving {
    /// The sockets.
    pub paths: Vec<PathBuf>,
    /// Closes the sockets when it is awaited, and waits for the last answers.
    pub close: BoxFuture<'static, ()>,
}

/// A node that lacks the key of its files.
pub trait Locked: std::fmt::Debug + Send + Sync {
    /// Says that the node is locked, what to do, and why each method has failed.
    fn message(&self) -> String;

    /// Unlocks the node with the key that a person has entered.
    ///
    /// # Errors
    /// Why the key does not fit. Nothing was changed.
    fn unlock(&self, text: &str) -> Result<(), String>;

    /// Makes the daemon erase the node.
    fn leave(&self);
}
