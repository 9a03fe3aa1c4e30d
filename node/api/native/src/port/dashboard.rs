//! The port on loopback that `swarm dashboard` opens on one node. It opens again after a restart.

use std::io;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;

use axum::extract::Query;
use axum::response::Response;
use futures::FutureExt as _;
use http::{Method, StatusCode, Uri};
use serde::Deserialize;
use swarm_model::id::ClusterId;
use swarm_net::port::Acceptor;
use swarm_runtime::blocking::Blocking;
use tokio::sync::Mutex;
use tokio_util::sync::DropGuard;

use super::settings::{Port, Served, Users};
use super::{browser, listener};
use crate::errors::ApiError;
use crate::serving::answer;
use crate::translator::Native;

/// The file in the data directory that has the cluster's id and the port's number.
const FILE: &str = "dashboard.json";
const PORT: u16 = 7377;
/// On the same port, the page of a worker would share the storage of a manager's page.
const WORKER_PORT: u16 = 7378;

/// Dropping the value closes the port.
struct Open {
    address: SocketAddr,
    _closes: DropGuard,
}

#[derive(Deserialize)]
struct Asked {
    port: Option<u16>,
}

fn state(served: &Served) -> Arc<Mutex<Option<Open>>> {
    served.native.backend().shared()
}

fn file(served: &Served) -> (PathBuf, ClusterId) {
    let facts = served.native.backend().facts();
    (facts.data_dir.join(FILE), facts.cluster_id)
}

async fn open(served: &Served, number: Option<u16>) -> io::Result<Open> {
    let is_worker = served.native.backend().facts().role != swarm_model::node::Role::Manager;
    let socket = browser::listen(number, if is_worker { WORKER_PORT } else { PORT }).await?;
    let (address, closed) = (socket.local_addr()?, served.closing.begun().child_token());
    let serving =
        listener::serve(socket, Port::new(served.clone(), Users::Dashboard, Acceptor::Plain));
    served.native.spawn(
        "dashboard port",
        closed.clone().run_until_cancelled_owned(serving.boxed()).map(drop),
    );
    tracing::info!(%address, "the dashboard's port is open");
    Ok(Open { address, _closes: closed.drop_guard() })
}

/// Opens the port if it was open before the daemon's start.
pub(crate) async fn reopen(served: Served) {
    let (mut state, (path, cluster)) = (state(&served).lock_owned().await, file(&served));
    let text = Blocking::Threads.run(move || swarm_file::read(&path)).await.ok();
    let stored = text.and_then(|it| serde_json::from_slice::<(ClusterId, u16)>(&it).ok());
    if let Some((_, number)) = stored.filter(|it| it.0 == cluster && state.is_none()) {
        let opened = open(&served, Some(number)).await;
        *state = opened
            .inspect_err(|error| tracing::warn!(%error, "the dashboard's port stays closed"))
            .ok();
    }
}

/// Answers a request of `client` for [`DASHBOARD_PATH`](crate::types::DASHBOARD_PATH).
pub(crate) async fn answer(
    served: &Served,
    client: &Native,
    method: Method,
    uri: Uri,
) -> Result<Response, ApiError> {
    let (Method::POST | Method::DELETE, Ok(Query(Asked { port }))) =
        (method.clone(), Query::try_from_uri(&uri))
    else {
        return Err(ApiError::invalid("use POST with port=NUMBER, or DELETE"));
    };
    let (mut state, (path, cluster)) = (state(served).lock_owned().await, file(served));
    let is_wanted = |open: &Open| port.is_none_or(|it| it == 0 || it == open.address.port());
    if method == Method::DELETE || !state.as_ref().is_some_and(is_wanted) {
        if !client.selecting(None).backend().rights().is_admin() {
            return Err(ApiError::forbidden(
                "only administrators may open or close the dashboard's port",
            ));
        }
        let new = if method == Method::POST { Some(open(served, port).await) } else { None };
        let new = new.transpose().map_err(|error| ApiError::conflict(error.to_string()))?;
        let text =
            new.as_ref().map(|it| serde_json::json!([cluster, it.address.port()]).to_string());
        // Open pages would send their tokens to the next program on the old port.
        if std::mem::replace(&mut *state, new).is_some() || text.is_none() {
            served.native.gate().end_sessions();
        }
        let store = move || match text {
            // The dashboard must also open when the disk is full.
            Some(text) => swarm_file::write(&path, text.as_bytes()).or(Ok(())),
            None => swarm_file::remove(&path),
        };
        Blocking::Threads.run(store).await.map_err(|error| {
            ApiError::conflict(format!(
                "the port is closed only until a restart: cannot remove {FILE}: {error}"
            ))
        })?;
    }
    Ok(answer::json(StatusCode::OK, &state.as_ref().map(|it| it.address)))
}
