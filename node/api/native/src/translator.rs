//! Additional APIs, each on its own socket. These APIs translate their requests into operations of the native API,
//! so that every rule is implemented only once.

use std::any::Any;
use std::fmt::Debug;
use std::sync::Arc;

use axum::response::IntoResponse as _;
use bytes::Bytes;
use futures::FutureExt as _;
use futures::future::{BoxFuture, select};
use http::{Request, Response};

use http_body_util::combinators::UnsyncBoxBody;
use hyper::body::{Body as _, Incoming};
use swarm_access::{Action, Caller, Need, Selection};
use swarm_gate::backend::ProposeError;
use swarm_gate::{Gate, Pass};
use swarm_manifest::weight::Weight;
use swarm_model::amendment::Amend;
use swarm_model::config::Data;
use swarm_model::edit::Edit;
use swarm_model::meta::{Revision, Version};
use swarm_model::name::Name;
use swarm_model::resource::ResourceKey;
use swarm_model::units::Timestamp;

use crate::access::kube_secrets;
use crate::budget::{self, Budget};
use crate::declarations::manifest_review::Reviewer;
use crate::errors::{ApiError, Refusal, refusal};
use crate::operations::Operations;
use crate::replica::{Reading, Replica};
use crate::routes;
use crate::serving::answer::revocable;
use crate::serving::dialect::Dialect;
use crate::serving::request::selection;
use crate::state::Api;

/// Why a body ended early.
pub type BodyError = Box<dyn std::error::Error + Send + Sync>;
/// The body of a request or a response. It may be a stream.
pub type Body = UnsyncBoxBody<Bytes, BodyError>;

/// Another API of the node.
pub trait Translator: Debug + Send + Sync + 'static {
    /// The file name of the translator's socket. That socket is in the same directory as the native API's socket,
    /// and has the same access rights.
    fn socket_name(&self) -> &'static str;

    /// Answers a request. Calls through `native` are made with the rights of the client.
    fn answer(
        &self,
        native: Native,
        request: Request<Incoming>,
    ) -> BoxFuture<'static, Response<Body>>;

    /// Whether the request counts against the caller's limit of watches, instead of the limit of open requests.
    fn is_watch(&self, _request: &Request<Incoming>) -> bool {
        false
    }

    /// Starts the API's background work, with the rights of the daemon.
    fn start(&self, _daemon: &Native) {}

    /// The API's admission of manifests. It also keeps the rights of the daemon: see [`Native::reviewer`].
    fn reviewer(&self, _daemon: &Native) -> Option<Arc<dyn Reviewer>> {
        None
    }

    /// The API, which decides the paths that it has on the port.
    fn dialect(&self) -> Dialect;

    /// The API's fields of `/version`.
    fn version(&self) -> serde_json::Value;
}

/// The native API, with the rights of one client. Cheap to clone.
#[derive(Debug, Clone)]
pub struct Native {
    router: Arc<routes::Routes>,
    replica: Replica,
}

impl Native {
    pub(super) fn new(api: Api) -> Self {
        Self { router: Arc::new(routes::Routes::new()), replica: Replica::new(api) }
    }

    /// The result of [`Translator::reviewer`], for the API that knows its type.
    pub fn reviewer<T: Reviewer>(&self) -> Option<&T> {
        let reviewer: &dyn Any = self.api().reviewer.as_deref()?;
        reviewer.downcast_ref()
    }

    /// The API for a review by `reviewer`, with the pass of the request.
    #[must_use]
    pub fn reviewing(&self, reviewer: Arc<dyn Reviewer>, pass: Arc<Pass>) -> Self {
        self.with(Api { backend: pass, reviewer: Some(reviewer), ..self.api().clone() })
    }

    /// The certificate of the CA of the API's port as PEM, if the cluster has that CA.
    pub fn authority(&self) -> Option<String> {
        let view = self.backend().view();
        let authority = view.cluster.as_ref()?.port_authority.as_ref()?;
        Some(swarm_net::ca::certificate_pem(&authority.certificate))
    }

    /// The `wanted` families of `/metrics` of a node, in the classic format of Prometheus.
    ///
    /// # Errors
    /// When the node is unknown, or does not answer.
    pub async fn node_metrics(
        &self,
        node: &str,
        wanted: fn(&str) -> bool,
    ) -> Result<String, Refusal> {
        let finish = move |mut series: swarm_metrics::Exposition| {
            series.retain(wanted);
            series.render(swarm_metrics::Format::Classic)
        };
        Box::pin(crate::metrics::scrape::scrape(self.api().clone(), Some(node), false, finish))
            .await
            .map_err(refusal)
    }

    /// Stores edits of resources that need no translation. Returns the revision once this node has it.
    ///
    /// # Errors
    /// Like [`Self::commit`].
    pub async fn store(&self, mut edits: Vec<Edit>, is_dry: bool) -> Result<Revision, Refusal> {
        for edit in &mut edits {
            if let Edit::Amend(change) = edit
                && let Amend::Task { id, amendment, .. } = &mut **change
            {
                Box::pin(crate::images::image_pins::pin_amendment(self.api(), *id, amendment))
                    .await
                    .map_err(refusal)?;
            }
        }
        Box::pin(crate::declarations::manifests::store(self.api(), edits, is_dry))
            .await
            .map_err(refusal)
    }

    /// Judges a volume that a deploy is about to create, before any container mounts it.
    ///
    /// # Errors
    /// Status 409 if Docker has data in a volume of that name.
    pub async fn check_deployed_volume(&self, name: &str) -> Result<(), Refusal> {
        Box::pin(crate::data::docker_volumes::check_name(self.api(), name)).await.map_err(refusal)
    }

    pub(super) fn api(&self) -> &Api {
        &self.replica.api
    }

    pub(super) fn with(&self, api: Api) -> Self {
        Self { router: self.router.clone(), replica: Replica::new(api) }
    }

    /// The same request in other namespaces; for `None`, in the caller's default.
    #[must_use]
    pub fn selecting(&self, selection: Option<Selection>) -> Self {
        self.with(self.api().with(self.backend().selecting(selection)))
    }

    /// The node, as this client may see and use it.
    pub fn backend(&self) -> &Arc<Pass> {
        &self.api().backend
    }

    /// The gate, which identifies clients.
    pub fn gate(&self) -> &Gate {
        self.backend().gate()
    }

    /// The client.
    pub fn caller(&self) -> &Caller {
        self.backend().caller()
    }

    /// See [`Pass::admit_translation`].
    ///
    /// # Errors
    /// Status 403.
    pub fn admit_translation(&self) -> Result<Self, Refusal> {
        Ok(self.with(self.api().admit_translation().map_err(refusal)?))
    }

    /// See [`Pass::ended`].
    pub fn ended(&self) -> impl Future<Output = ()> + Send + use<> {
        self.api().ended()
    }

    /// Admits the request to a route of a translator.
    ///
    /// # Errors
    /// Status 401 or 403.
    pub fn admit(&self, need: Need) -> Result<Self, Refusal> {
        Ok(self.with(self.api().clone().admit(need).map_err(refusal)?))
    }

    /// See [`Pass::admit_named`].
    ///
    /// # Errors
    /// Status 401 or 403.
    pub fn admit_named(&self, action: &Action, spans_namespaces: bool) -> Result<Self, Refusal> {
        self.api().action.get_or_init(|| action.clone());
        let pass = self
            .backend()
            .admit_named(action, spans_namespaces)
            .map_err(|it| refusal(it.into()))?;
        Ok(self.with(self.api().with(pass)))
    }

    /// Answers a request from outside, in the API of `translator` or in the native one. The response has the
    /// [`Action`] as an extension. A streamed body ends when the client loses its credential or a right.
    pub async fn answer(
        &self,
        translator: Option<&dyn Translator>,
        request: Request<Incoming>,
    ) -> axum::response::Response {
        let mut native = match selection(request.headers(), request.uri()) {
            Ok(None) if is_for_prometheus(request.uri().path()) => {
                self.selecting(Some(Selection::All))
            }
            Ok(selection) => self.selecting(selection),
            Err(error) => return error.into_response(),
        };
        native.replica.api.action = Arc::default();
        let seat = match translator.is_some_and(|it| it.is_watch(&request)) {
            true => native.backend().watch_seat(),
            false => native.backend().seat(),
        };
        native.replica.api.seat = match seat {
            Ok(seat) => seat.map(Arc::new),
            Err(reason) => {
                let retry = [(http::header::RETRY_AFTER, "1")];
                return (retry, ApiError::too_many(reason)).into_response();
            }
        };
        let (budget, is_read) = (Budget::new(native.backend()), request.method().is_safe());
        let answer = match translator {
            None => native.route(request.map(axum::body::Body::new)),
            Some(translator) => {
                let answer = translator.answer(native.clone(), request);
                answer.map(|it| it.map(axum::body::Body::new)).boxed()
            }
        };
        let response = budget.clone().run(answer).await;
        let mut response = budget.respond(is_read, response);
        if response.status() == http::StatusCode::TOO_MANY_REQUESTS {
            response.headers_mut().entry(http::header::RETRY_AFTER).or_insert(1.into());
        }
        if let Some(action) = native.api().action.get() {
            response.extensions_mut().insert(action.clone());
        }
        response.map(|body| match body.size_hint().exact() {
            Some(_) => body,
            None => revocable(body, native.ended().boxed()),
        })
    }

    /// Receives the body of the current request within its budget.
    ///
    /// # Errors
    /// When the body has more than `most` bytes or too many values, does not arrive, or has to wait too long.
    pub async fn receive(&self, body: Incoming, most: usize) -> Result<Bytes, Refusal> {
        budget::receive(axum::body::Body::new(body), most).await.map_err(refusal)
    }

    /// Checks values against the limit of the current request's caller.
    ///
    /// # Errors
    /// Status 413.
    pub fn check_weight(&self, weight: Weight) -> Result<(), Refusal> {
        budget::check(weight).map_err(refusal)
    }

    /// Waits until the current request may build values that are not JSON in its body, such as a stored object.
    ///
    /// # Errors
    /// Status 429.
    pub async fn reserve(&self, weight: Weight) -> Result<(), Refusal> {
        Box::pin(budget::reserve(weight)).await.map_err(refusal)
    }

    /// Runs `work`, which may be slow however small the request is, on a thread of the caller's party.
    pub async fn compute<T: Send + 'static>(&self, work: impl FnOnce() -> T + Send + 'static) -> T {
        budget::compute(self.backend(), work).await
    }

    /// Like [`Self::spawn`], for a session that also ends when the client loses its credential or a right.
    pub fn spawn_session(
        &self,
        name: &'static str,
        task: impl Future<Output = ()> + Send + 'static,
    ) {
        self.spawn(name, select(task.boxed(), self.ended().boxed()).map(drop));
    }

    /// Direct access to the state, for reads that would be too expensive as JSON.
    pub fn replica(&self) -> &Replica {
        &self.replica
    }

    /// Stores the translation of Kubernetes objects, which was made from `reading`. Returns the warnings.
    ///
    /// # Errors
    /// The code [`OUTDATED`](crate::OUTDATED) asks for a new translation. Nothing was changed then.
    pub async fn commit(
        &self,
        reading: &Reading,
        changes: swarm_kube::Changes,
        is_dry: bool,
    ) -> Result<Vec<String>, Refusal> {
        reading.commit(self.backend().actor(), changes, is_dry).await
    }

    /// The wall clock.
    pub fn now(&self) -> Timestamp {
        self.backend().now()
    }

    /// The version and the content of the secret `name`; `None` unless the secret was created from the Kubernetes
    /// Secret `owner`, such as `Secret/default/db`.
    ///
    /// # Errors
    /// [`ProposeError::Forbidden`] on a worker, and for a client without the right. Another error if no
    /// reachable manager has the key that decrypts the secret.
    pub async fn kube_secret(
        &self,
        name: &Name,
        owner: &ResourceKey,
    ) -> Result<Option<(Version, Data)>, ProposeError> {
        let view = self.backend().view();
        let Some((object, secret)) = kube_secrets::find(&view, name, owner) else {
            return Ok(None);
        };
        let content = self.backend().unseal(object.id, secret.data.clone()).await?;
        Ok(Some((object.meta.version, content)))
    }

    /// Prepares the call of an operation. `convert` turns its refusal into the caller's error.
    pub fn operations<E>(&self, convert: fn(Refusal) -> E) -> Operations<E> {
        Operations::new(self.api().clone(), convert)
    }

    /// Passes a request to the native API's router, on behalf of this client.
    pub(super) fn route(
        &self,
        request: Request<axum::body::Body>,
    ) -> BoxFuture<'static, axum::response::Response> {
        self.router.call(request, self.api().clone())
    }

    /// Runs a task that continues after the response, until the task ends or the node stops.
    pub fn spawn(&self, name: &'static str, task: impl Future<Output = ()> + Send + 'static) {
        let stop = self.api().tasks.token();
        self.api().tasks.spawn(name, async move {
            let _stopped = stop.run_until_cancelled(task).await;
        });
    }
}

/// Whether `path` shows all namespaces of the caller by default: Prometheus cannot send a header to select them.
fn is_for_prometheus(path: &str) -> bool {
    matches!(path, "/metrics" | "/metrics/cluster" | "/v1/discovery/prometheus")
}
