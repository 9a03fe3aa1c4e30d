//! Passes the objects of manifests through the admission of the Kubernetes API, so that schemas, webhooks and
//! finalizers hold for `swarm apply` and fleets too.

use std::any::Any;
use std::fmt::Debug;
use std::sync::Arc;

use futures::future::BoxFuture;
use http::StatusCode;
use swarm_gate::Pass;
use swarm_kube::{Object, Request};
use swarm_model::resource::ResourceSpec;
use swarm_model::view::View;

/// The admission of Kubernetes objects.
pub trait Reviewer: Any + Debug + Send + Sync {
    /// Gives custom resources the keys that follow from their definitions, in `view` or among `objects`.
    fn identify(&self, view: &View, objects: &mut [Object]);

    /// Admits the objects of `request`, which the caller of `pass` may write. Objects that finalizers hold are
    /// taken out of its removals.
    fn review<'a>(
        self: Arc<Self>,
        pass: Arc<Pass>,
        view: &'a View,
        request: &'a mut Request,
        is_dry: bool,
    ) -> BoxFuture<'a, Result<Reviewed, (StatusCode, String)>>;
}

/// The result of a review.
#[derive(Debug, Default)]
pub struct Reviewed {
    /// The records that are marked for deletion instead of being removed.
    pub held: Vec<ResourceSpec>,
    /// The warnings of schemas and webhooks.
    pub warnings: Vec<String>,
}
