//! Identifies the caller of each request to a port, and passes the request to its API.

use std::sync::Arc;

use axum::response::{IntoResponse as _, Response};
use http::{HeaderValue, Method, Request, StatusCode, header};
use hyper::body::{Body as _, Incoming};
use serde_json::json;
use swarm_access::{Caller, Denial};
use swarm_gate::{Gate, Proof, SessionPort};
use tokio::sync::watch;

use super::browser;
use super::limits::Seat;
use super::settings::{Port, Users, ViaKubeconfig};
use crate::access::sessions::REPLICATION;
use crate::cluster::port_info;
use crate::errors::ApiError;
use crate::serving::answer;
use crate::serving::audit::{Origin, Recording};
use crate::serving::dialect::{Dialect, split_site};
use crate::translator::Native;
use crate::types::{AUTHORITIES_PATH, PORT_HEADER, PROVIDER_PATH};

/// Maximum size of the body of a client that is not logged in.
const STRANGER_BODY_MAX: u64 = 4096;
const WRONG_KEY: &str = "this port only accepts the client certificate of its current kubeconfig, \
    and no certificate of a node: run `swarm kubeconfig` on the node";
const CROWDED: &str =
    "this account has too many connections to this node: close some, or use another manager";

/// The client of one connection.
#[derive(Debug)]
pub(super) struct Client {
    pub(super) port: Arc<Port>,
    pub(super) address: String,
    pub(super) session_port: SessionPort,
    /// The public key of the client's certificate.
    pub(super) key: Option<Vec<u8>>,
    pub(super) seat: Seat,
    /// The caller of the latest request with a valid credential.
    pub(super) user: watch::Sender<Option<Native>>,
}

/// Makes `response` the last of its connection.
fn last(mut response: Response) -> Response {
    response.headers_mut().insert(header::CONNECTION, HeaderValue::from_static("close"));
    response
}

impl Client {
    pub(super) async fn answer(&self, request: Request<Incoming>) -> Response {
        let is_plain = match self.port.users {
            Users::Dashboard => true,
            Users::Accounts => false,
            Users::Tasks | Users::Kubeconfig { .. } => return Box::pin(self.of_api(request)).await,
        };
        let (method, path) = (request.method().clone(), request.uri().path());
        let dialect = Dialect::of_path(path);
        let is_native = dialect == Dialect::Native;
        if let Some(why) =
            browser::refusal(request.headers(), is_plain).filter(|_| is_plain || is_native)
        {
            self.recording(&self.port.served.native.for_caller(Caller::Anonymous), &request)
                .login(Some(why));
            return last(ApiError::forbidden(why).into_response());
        }
        if method.is_safe()
            && let Some(file) = (self.port.served.page)(path, request.headers())
        {
            return file.map(Into::into);
        }
        let changes_login = matches!(path, "/v1/dashboard/sessions" | "/v1/invitations/redeem");
        let mut response = if changes_login && method != Method::DELETE {
            Box::pin(self.redeem(request)).await
        } else if dialect != Dialect::Docker || !is_plain {
            Box::pin(self.of_api(request)).await
        } else {
            ApiError::no_route("this port does not serve Docker's API").into_response()
        };
        browser::protect(response.headers_mut());
        if changes_login { last(response) } else { response }
    }

    async fn of_api(&self, mut request: Request<Incoming>) -> Response {
        let own = &self.port.served.native;
        let (dialect, identified) = match (&self.port.users, request.uri().path()) {
            (Users::Kubeconfig { key, expires_at }, _) => {
                request.extensions_mut().insert(ViaKubeconfig);
                let is_holder = self.key.as_ref() == Some(key) && !self.port.closed.is_cancelled();
                let identified = match expires_at.filter(|end| *end <= own.now()) {
                    _ if !is_holder => Err(WRONG_KEY.to_owned()),
                    Some(end) => Err(format!(
                        "the kubeconfig expired at {end}: run `swarm kubeconfig` on the node"
                    )),
                    None => Ok((own.gate().clone(), own.caller().clone())),
                };
                (Dialect::Kubernetes, identified)
            }
            (Users::Accounts, AUTHORITIES_PATH) => {
                return last(answer::json(
                    StatusCode::OK,
                    &port_info::authorities(&own.backend().view()),
                ));
            }
            (Users::Accounts, PROVIDER_PATH) => {
                let view = own.backend().view();
                let has_provider = view.cluster.iter().any(|it| it.spec.oidc.is_some());
                return last(answer::json(StatusCode::OK, &has_provider));
            }
            (Users::Accounts, "/v1/login/start" | "/v1/login/finish") => {
                return last(self.redeem(request).await);
            }
            (Users::Accounts | Users::Dashboard | Users::Tasks, path) => {
                if let Some(document) = own.gate().token_document(path) {
                    return last(answer::json(StatusCode::OK, &document));
                }
                let dialect = Dialect::of_path(path);
                let header = request.headers_mut().remove(header::AUTHORIZATION);
                let header = header.or_else(|| browser::bearer(request.headers()));
                (dialect, self.identify(header.as_ref(), dialect).await)
            }
        };
        let native = match identified {
            Ok((gate, caller)) => own.through(gate, caller),
            Err(why) => {
                self.recording(&own.for_caller(Caller::Anonymous), &request).login(Some(&why));
                return last(dialect.refusal(StatusCode::UNAUTHORIZED, &why));
            }
        };
        if self.user.borrow().as_ref().is_none_or(|it| it.caller() != native.caller()) {
            let refusal = (!self.seat.log_in(&native.caller().to_string())).then_some(CROWDED);
            self.recording(&native, &request).login(refusal);
            if let Some(why) = refusal {
                return last(dialect.refusal(StatusCode::SERVICE_UNAVAILABLE, why));
            }
        }
        self.user.send_replace(Some(native.clone()));
        let asks_for_port = request.headers().contains_key(PORT_HEADER);
        let recording = self.recording(&native, &request);
        let mut response = recording.of(Box::pin(self.route(&native, dialect, request))).await;
        if asks_for_port
            && let Ok(port) = json!(port_info::of(&own.backend().view())).to_string().try_into()
        {
            response.headers_mut().insert(PORT_HEADER, port);
        }
        response
    }

    fn recording<'a>(&'a self, native: &'a Native, request: &Request<Incoming>) -> Recording<'a> {
        Recording::new(&self.port.served.audit, native, Origin::Port(&self.address), request)
    }

    /// A token comes before a certificate, so an invalid token is never overlooked.
    async fn identify(
        &self,
        header: Option<&HeaderValue>,
        dialect: Dialect,
    ) -> Result<(Gate, Caller), String> {
        let token =
            header.map(|value| match value.to_str().ok().and_then(|it| it.split_once(' ')) {
                Some((scheme, token)) if scheme.eq_ignore_ascii_case("bearer") => Ok(token.trim()),
                _ => Err("the header Authorization must be `Bearer TOKEN`: there are no passwords"),
            });
        let token = token.transpose()?;
        let gate = self.port.served.native.gate();
        let has_sessions = dialect != Dialect::Docker && !matches!(self.port.users, Users::Tasks);
        let identify = || {
            if let Some(token) = token.filter(|_| has_sessions) {
                return gate.enter(token, self.session_port);
            }
            let proof = token.map(Proof::Token).or(self.key.as_deref().map(Proof::Key));
            Ok((gate.clone(), gate.identify(proof.ok_or(Denial::Anonymous)?)?))
        };
        let mut found = identify();
        if matches!(found, Err(Denial::Unknown)) {
            tokio::time::sleep(REPLICATION).await;
            found = identify();
        }
        match (found.map_err(|denial| denial.to_string())?, &self.port.users) {
            ((_, Caller::Account(user)), Users::Tasks) if user.signed.is_none() => {
                Err("this address accepts only the signed tokens of service accounts".to_owned())
            }
            (found, _) => Ok(found),
        }
    }

    async fn redeem(&self, mut request: Request<Incoming>) -> Response {
        request.extensions_mut().insert(self.session_port);
        if request.body().size_hint().upper().is_none_or(|size| size > STRANGER_BODY_MAX) {
            let why = format!("this request needs a Content-Length of at most {STRANGER_BODY_MAX}");
            return ApiError::too_large(why).into_response();
        }
        let native = self.port.served.native.for_caller(Caller::Anonymous);
        self.recording(&native, &request).of(Box::pin(native.answer(None, request))).await
    }

    async fn route(
        &self,
        native: &Native,
        dialect: Dialect,
        request: Request<Incoming>,
    ) -> Response {
        let (served, path) = (&self.port.served, request.uri().path());
        // The port for kubectl serves only one API, also of sites.
        if split_site(path).is_some() && Dialect::of_path(path) == dialect {
            return Box::pin(crate::sites::proxy::answer(served, native, request)).await;
        }
        served.route(native, dialect, request).await
    }
}
