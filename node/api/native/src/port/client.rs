//! Identifies the caller of each request to a port, and passes the request to its API.

use std::sync::Arc;
use std::time::Duration;

use axum::response::{IntoResponse as _, Response};
use http::{HeaderValue, Request, StatusCode, header};
use hyper::body::{Body as _, Incoming};
use serde_json::{Map, Value, json};
use swarm_access::{Caller, Denial};
use swarm_node::gate::Proof;
use tokio::sync::watch;

use super::limits::Seat;
use super::settings::{Port, Users, ViaKubeconfig};
use crate::answer;
use crate::audit::{Origin, Recording};
use crate::dialect::Dialect;
use crate::port_info;
use crate::translator::Native;
use crate::types::{AUTHORITIES_PATH, PORT_HEADER};

/// Maximum size of the body of a client that is not logged in.
const STRANGER_BODY_MAX: u64 = 4096;
/// Time for a new credential to reach this replica.
const REPLICATION: Duration = Duration::from_millis(200);
const WRONG_KEY: &str = "this port only accepts the client certificate of its current kubeconfig, \
    and no certificate of a node: run `swarm kubeconfig` on the node";
const CROWDED: &str =
    "this account has too many connections to this node: close some, or use another manager";

/// The client of one connection.
#[derive(Debug)]
pub(super) struct Client {
    pub(super) port: Arc<Port>,
    pub(super) address: String,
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
    pub(super) async fn answer(&self, mut request: Request<Incoming>) -> Response {
        let own = &self.port.served.native;
        let (dialect, identified) = match (&self.port.users, request.uri().path()) {
            (Users::Kubeconfig(key), _) => {
                request.extensions_mut().insert(ViaKubeconfig);
                let is_holder = self.key.as_ref() == Some(key) && !self.port.closed.is_cancelled();
                (
                    Dialect::Kubernetes,
                    is_holder.then(|| own.caller().clone()).ok_or_else(|| WRONG_KEY.to_owned()),
                )
            }
            (Users::Accounts, AUTHORITIES_PATH) => {
                return last(answer::json(
                    StatusCode::OK,
                    &port_info::authorities(&own.backend().view()),
                ));
            }
            (
                Users::Accounts,
                "/v1/invitations/redeem" | "/v1/login/start" | "/v1/login/finish",
            ) => return last(self.redeem(request).await),
            (Users::Accounts | Users::Tasks, path) => {
                if let Some(document) = own.gate().token_document(path) {
                    return last(answer::json(StatusCode::OK, &document));
                }
                let dialect = Dialect::of_path(path);
                let header = request.headers_mut().remove(header::AUTHORIZATION);
                (dialect, self.identify(header.as_ref()).await)
            }
        };
        let native = match identified {
            Ok(caller) => own.for_caller(caller),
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
    async fn identify(&self, header: Option<&HeaderValue>) -> Result<Caller, String> {
        let token =
            header.map(|value| match value.to_str().ok().and_then(|it| it.split_once(' ')) {
                Some((scheme, token)) if scheme.eq_ignore_ascii_case("bearer") => Ok(token.trim()),
                _ => Err("the header Authorization must be `Bearer TOKEN`: there are no passwords"),
            });
        let token = token.transpose()?;
        let identify = || {
            let proof = token.map(Proof::Token).or(self.key.as_deref().map(Proof::Key));
            self.port.served.native.gate().identify(proof.ok_or(Denial::Anonymous)?)
        };
        let mut found = identify();
        if matches!(found, Err(Denial::Unknown)) {
            tokio::time::sleep(REPLICATION).await;
            found = identify();
        }
        match (found.map_err(|denial| denial.to_string())?, &self.port.users) {
            (Caller::Account(user), Users::Tasks) if user.signed.is_none() => {
                Err("this address accepts only the signed tokens of service accounts".to_owned())
            }
            (caller, _) => Ok(caller),
        }
    }

    async fn redeem(&self, request: Request<Incoming>) -> Response {
        if request.body().size_hint().upper().is_none_or(|size| size > STRANGER_BODY_MAX) {
            let why = format!("this request needs a Content-Length of at most {STRANGER_BODY_MAX}");
            return crate::errors::ApiError::too_large(why).into_response();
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
        let translators = &self.port.served.translators;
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
}
