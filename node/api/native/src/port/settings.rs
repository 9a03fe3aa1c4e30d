//! What the connections of a port share.

use std::sync::Arc;

use axum::response::Response;
use http::{Request, StatusCode};
use hyper::body::Incoming;
use serde_json::{Map, Value};
use swarm_gate::audit::AuditLog;
use swarm_model::units::Timestamp;
use swarm_net::port::Acceptor;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use super::browser::Page;
use super::limits::Limits;
use crate::cluster::port_info;
use crate::daemon::Daemon;
use crate::serving::answer;
use crate::serving::dialect::Dialect;
use crate::serving::shutdown::Shutdown;
use crate::translator::{Native, Translator};

/// The APIs behind the node's ports.
#[derive(Debug, Clone)]
pub(crate) struct Served {
    /// With the rights of the daemon's user.
    pub(crate) native: Daemon,
    pub(crate) translators: Arc<[Arc<dyn Translator>]>,
    pub(crate) audit: AuditLog,
    pub(crate) page: Page,
    pub(crate) closing: Shutdown,
    /// The state of the managers' port on this node.
    pub(crate) state: watch::Sender<port_info::State>,
}

impl Served {
    /// Passes a request to one of the APIs.
    pub(crate) async fn route(
        &self,
        native: &Native,
        dialect: Dialect,
        request: Request<Incoming>,
    ) -> Response {
        let translators = &self.translators;
        if request.uri().path() == "/version" && request.method().is_safe() {
            let versions = translators.iter().filter_map(|it| it.version().as_object().cloned());
            let mut fields: Map<String, Value> = versions.flatten().collect();
            // Go ignores the case of names, and would read Docker's object into the text `platform`.
            fields.remove("Platform");
            return answer::json(StatusCode::OK, &fields);
        }
        let translator = translators.iter().find(|it| it.dialect() == dialect);
        native.answer(translator.map(|it| &**it), request).await
    }

    /// Gives the state of the port to the one route that reports it.
    pub(crate) fn with_state<B>(&self, mut request: Request<B>) -> Request<B> {
        if request.uri().path() == port_info::PATH {
            request.extensions_mut().insert(self.state.subscribe());
        }
        request
    }
}

/// The extension of a request that came through the node's port for kubectl.
#[derive(Debug, Clone, Copy)]
pub struct ViaKubeconfig;

/// Who may use a port.
#[derive(Debug)]
pub(super) enum Users {
    /// The cluster's accounts, with all APIs.
    Accounts,
    /// Browsers on this machine, with the native and the Kubernetes API, and a token.
    Dashboard,
    /// Service accounts with a signed token, from inside the cluster.
    Tasks,
    /// The holder of this public key, with the Kubernetes API and the rights of the daemon's user.
    Kubeconfig { key: Vec<u8>, expires_at: Option<Timestamp> },
}

#[derive(Debug)]
pub(super) struct Port {
    pub(super) served: Served,
    pub(super) users: Users,
    pub(super) tls: watch::Sender<Arc<Acceptor>>,
    pub(super) limits: Arc<Limits>,
    pub(super) closed: CancellationToken,
}

impl Port {
    pub(super) fn new(served: Served, users: Users, tls: Acceptor) -> Arc<Self> {
        let (limits, closed) = Default::default();
        Arc::new(Self { served, users, tls: watch::Sender::new(tls.into()), limits, closed })
    }
}
