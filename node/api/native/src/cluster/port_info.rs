//! `/v1/port`: the addresses and the CA of the managers' port.

use std::time::Duration;

use axum::extract;
use axum::response::Response;
use http::{Extensions, StatusCode};
use swarm_model::node::{Reachability, Role};
use swarm_model::ordering::OrderBy as _;
use swarm_model::view::View;
use swarm_net::ca::certificate_pem;
use tokio::sync::watch;
use tokio::time::{Instant, sleep};

use crate::errors::ApiError;
use crate::serving::answer;
use crate::serving::consistency::Read;
use crate::serving::request::Params;
use crate::state::Api;
use crate::types::PortInfo;

pub(crate) const PATH: &str = "/v1/port";
/// How long a request waits for a port that is being opened.
const OPENING: Duration = Duration::from_secs(5);
const POLL: Duration = Duration::from_millis(20);

/// The state of this node's port.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) enum State {
    #[default]
    Closed,
    Open,
    Failed(String),
}

pub(crate) fn of(view: &View) -> Option<PortInfo> {
    let authority = view.cluster.as_ref()?.port_authority.as_ref()?;
    let mut managers: Vec<_> =
        view.nodes.values().filter(|it| it.spec.role == Role::Manager).collect();
    managers.order_by_key(|it| it.status.reachability != Reachability::Ready);
    Some(PortInfo {
        managers: managers.iter().map(|it| it.status.addr.clone()).collect(),
        certificate: certificate_pem(&authority.certificate),
        number: authority.number,
    })
}

pub(crate) fn check_open(view: &View) -> Result<(), ApiError> {
    if view.cluster.as_ref().is_some_and(|it| it.spec.api_listen) {
        return Ok(());
    }
    Err(ApiError::conflict("the API port is closed: open it with `swarm update --api-listen on`"))
}

pub(crate) fn not_open_yet() -> ApiError {
    ApiError::unavailable("the API port is not open yet: retry soon, or see the leader's log")
}

/// The certificates of the current CA and the former ones.
pub(crate) fn authorities(view: &View) -> Vec<String> {
    let stored = view.cluster.iter().flat_map(|it| &it.port_authority);
    stored
        .flat_map(|it| [&it.certificate].into_iter().chain(&it.former))
        .map(|it| certificate_pem(it))
        .collect()
}

/// Show the addresses and the CA of the managers' port
#[cfg_attr(test, utoipa::path(get, path = "/v1/port", tag = "cluster",
    responses((status = 200, description = "the port is open", body = PortInfo))))]
pub(crate) async fn port(
    extract::State(api): extract::State<Api>,
    read: Read,
    params: Params,
    extensions: Extensions,
) -> Result<Response, ApiError> {
    params.allow(&[])?;
    check_open(&read.view)?;
    let is_manager = api.backend.facts().role == Role::Manager;
    let own = extensions.get::<watch::Receiver<State>>().filter(|_| is_manager);
    let end = Instant::now() + api.backend.timing().stretch(OPENING);
    while Instant::now() < end {
        match (own.map_or(State::Open, |it| it.borrow().clone()), of(&api.backend.view())) {
            (State::Open, Some(info)) => return Ok(answer::json(StatusCode::OK, &info)),
            (State::Failed(why), _) => {
                return Err(ApiError::conflict(format!("{why}; this manager keeps trying")));
            }
            (State::Open | State::Closed, _) => sleep(POLL).await,
        }
    }
    Err(not_open_yet())
}
