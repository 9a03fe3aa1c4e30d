//! Keeps the port open while this node is a manager and the cluster has `ApiListen`.

use std::net::SocketAddr;
use std::time::Duration;

use swarm_gate::Views;
use swarm_model::authority::PortAuthority;
use swarm_model::id::NodeId;
use swarm_model::node::Role;
use swarm_model::view::View;
use swarm_net::port::{Acceptor, Authority};
use tokio::net::TcpListener;

use super::listener;
use super::settings::{Port, Served, Users};
use crate::cluster::port_info::State;

/// Pause after a failed attempt to open the port.
const RETRY: Duration = Duration::from_secs(1);

/// The CA of the port, if `node` should listen.
fn wanted(view: &View, node: NodeId) -> Option<&PortAuthority> {
    let cluster = view.cluster.as_ref().filter(|it| it.spec.api_listen)?;
    view.nodes.get(&node).filter(|it| it.spec.role == Role::Manager)?;
    cluster.port_authority.as_ref()
}

/// Waits until the wanted CA is not the one with `number`.
async fn other(views: &mut Views, node: NodeId, number: Option<u64>) -> Option<PortAuthority> {
    let changed = views.wait_for(|view| wanted(view, node).map(|it| it.number) != number).await;
    // A closed channel means that the daemon is shutting down.
    let Ok(view) = changed else { return std::future::pending().await };
    wanted(&view, node).cloned()
}

pub(crate) async fn run(served: Served) {
    let (mut views, state) = (served.native.backend().task_views(), &served.state);
    let node = served.native.backend().node_id();
    while let Some(authority) = other(&mut views, node, None).await {
        if let Err(error) = Box::pin(serve(&served, &mut views, authority)).await {
            let failed = State::Failed(error.clone());
            if state.send_replace(failed.clone()) != failed {
                tracing::warn!(error, "the API port is not open yet");
            }
            tokio::time::sleep(RETRY).await;
            if wanted(&views.newest(), node).is_some() {
                continue;
            }
        }
        tracing::info!("the API port is closed");
        state.send_replace(State::Closed);
    }
}

/// Serves until the port is no longer wanted. Connections outlive a replacement of the CA.
async fn serve(served: &Served, views: &mut Views, first: PortAuthority) -> Result<(), String> {
    let port = Port::new(served.clone(), Users::Accounts, acceptor(served, &first).await?);
    let facts = served.native.backend().facts();
    let mut listen = served.native.gate().mesh_addresses().await?.listen;
    if let (0, Ok(chosen)) = (listen.port(), facts.addr.parse::<SocketAddr>()) {
        listen.set_port(chosen.port());
    }
    let socket = TcpListener::bind(listen)
        .await
        .map_err(|error| format!("cannot listen on {listen} (TCP): {error}"))?;
    tracing::info!(%listen, "the API port is open");
    served.state.send_replace(State::Open);
    let follow = async {
        let mut number = first.number;
        while let Some(next) = other(views, facts.node_id, Some(number)).await {
            port.tls.send_replace(acceptor(served, &next).await?.into());
            number = next.number;
        }
        Ok(())
    };
    tokio::select! {
        () = listener::serve(socket, port.clone()) => Ok(()),
        followed = follow => followed,
    }
}

pub(super) async fn acceptor(served: &Served, stored: &PortAuthority) -> Result<Acceptor, String> {
    let key =
        served.native.backend().unseal(PortAuthority::SECRET, stored.sealed_key.clone()).await;
    let key = key.map_err(|error| format!("cannot decrypt the key of the API port: {error}"))?;
    let authority =
        Authority::open(&stored.certificate, key.as_slice()).map_err(|error| error.to_string())?;
    Ok(Acceptor::Manager { authority: authority.into(), bridges: stored.bridges.clone() })
}
