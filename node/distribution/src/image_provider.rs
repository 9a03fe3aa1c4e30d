//! The images for the agent's containers. [`ImageProvider`] hides where they come from.

use std::any::Any;
use std::fmt::Debug;
use std::path::PathBuf;
use std::sync::Arc;

use futures::future::BoxFuture;
use swarm_images::{Digest, ImageConfig};
use swarm_model::inputs::PullPolicy;
use swarm_model::tenant::{Tenant, TrustRules};
use swarm_runtime::Access;
use swarm_runtime::hindrance::Hindrance;

/// A callback that receives a short text about the progress of providing an image.
pub type Progress = Arc<dyn Fn(String) + Send + Sync>;

/// A callback that returns the current rules of a task's namespace.
pub type Trust = Arc<dyn Fn() -> TrustRules + Send + Sync>;

/// The source of this node's images.
pub trait ImageProvider: Debug + Send + Sync + 'static {
    /// Provides the image with that name, unpacked on this node. Pulls missing parts from any
    /// source.
    ///
    /// # Errors
    /// The reason, for users. Downloaded parts are kept for the next attempt.
    ///
    /// # Cancel safety
    /// Downloaded parts are kept.
    fn provide(
        &self,
        image: String,
        progress: Progress,
    ) -> BoxFuture<'static, Result<Image, Hindrance>>;

    /// Like [`Self::provide`], by a policy, and with logins in the format of Docker's `config.json`. The task
    /// waits for an image that cannot be pulled.
    fn provide_by(
        &self,
        image: String,
        _policy: PullPolicy,
        _logins: Vec<String>,
        progress: Progress,
    ) -> BoxFuture<'static, Result<Image, Hindrance>> {
        self.provide(image, progress)
    }

    /// Returns an image that is already on this node.
    ///
    /// # Errors
    /// When the image on this node is incomplete.
    fn find(&self, image: String) -> BoxFuture<'static, Result<Image, String>>;

    /// Marks the layers of a failed container as suspect, because a damaged file may have caused the failure.
    fn suspect(&self, layers: Vec<PathBuf>);

    /// The source for the tasks of a namespace: it has the tenant's images, and provides only those that `trust`
    /// accepts. `None` if this source has no stored images.
    fn for_namespace(
        &self,
        _tenant: Option<Tenant>,
        _trust: Trust,
    ) -> Option<Arc<dyn ImageProvider>> {
        None
    }
}

/// An unpacked image.
#[derive(Debug)]
pub struct Image {
    /// The digest of the image.
    pub digest: Digest,
    /// Directories of the image's layers, the top one first.
    pub layers: Vec<PathBuf>,
    /// Owner and mode of the image's `/`.
    pub root: Access,
    /// The image's defaults for containers.
    pub config: ImageConfig,
    /// Keeps the image on this node until the lease is dropped.
    pub lease: Box<dyn Any + Send + Sync>,
}

/// The image source of a node that has no disk for images.
#[derive(Debug)]
pub struct NoImages;

impl NoImages {
    fn refuse<E: From<String> + 'static>() -> BoxFuture<'static, Result<Image, E>> {
        let reason = "this node has no images: its disk is not writable";
        Box::pin(async move { Err(reason.to_owned().into()) })
    }
}

impl ImageProvider for NoImages {
    fn provide(&self, _: String, _: Progress) -> BoxFuture<'static, Result<Image, Hindrance>> {
        Self::refuse()
    }

    fn find(&self, _: String) -> BoxFuture<'static, Result<Image, String>> {
        Self::refuse()
    }

    fn suspect(&self, _: Vec<PathBuf>) {}
}
