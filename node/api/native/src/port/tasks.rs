//! Serves the connections of tasks: TLS that arrives through the mesh, and the sockets of `--api-socket`.

use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;

use futures::{FutureExt as _, StreamExt as _};
use swarm_gate::identity::arrival::{Arrival, INSIDE, Share, on_host};
use swarm_model::id::NodeId;
use swarm_model::node::Role;
use swarm_model::view::View;
use tokio::io::DuplexStream;
use tokio::net::UnixStream;
use tokio::time::Instant;

use super::settings::{Port, Served, Users};
use super::{listener, managers};
use crate::serving::audit::{Origin, Recording};
use crate::serving::connection;
use crate::serving::dialect::Dialect;
use crate::translator::Native;

/// The port for tunnels, and the number of its CA.
type Opened = Option<(Arc<Port>, u64)>;

pub(crate) async fn run(served: Served) {
    let (mut arrivals, mut opened) = (served.native.gate().arrivals(), None);
    while let Some(arrival) = arrivals.next().await {
        match arrival {
            Arrival::Socket(stream, caller, share) => {
                let native = served.native.for_caller(caller);
                served
                    .native
                    .spawn("socket of a task", socket(served.clone(), native, stream, share));
            }
            Arrival::Tunnel(stream, node, from) => match port(&served, &mut opened).await {
                Ok(port) => tunnel(&port, stream, node, from),
                Err(error) => tracing::debug!(error, "cannot serve the connection of a task"),
            },
        }
    }
}

/// The port with the current CA. It closes when this node is demoted.
async fn port(served: &Served, opened: &mut Opened) -> Result<Arc<Port>, String> {
    let backend = served.native.backend();
    let view = backend.view();
    let authority = view
        .cluster
        .as_ref()
        .and_then(|it| it.port_authority.as_ref())
        .ok_or("the API has no CA")?;
    if let Some((port, number)) = opened.as_mut().filter(|it| !it.0.closed.is_cancelled()) {
        if *number != authority.number {
            port.tls.send_replace(managers::acceptor(served, authority).await?.into());
            *number = authority.number;
        }
        return Ok(port.clone());
    }
    let port =
        Port::new(served.clone(), Users::Tasks, managers::acceptor(served, authority).await?);
    let (mut views, node, closed) = (backend.views(), backend.node_id(), port.closed.clone());
    served.native.spawn("port for tasks", async move {
        let is_demoted =
            |view: &Arc<View>| view.nodes.get(&node).is_none_or(|it| it.spec.role != Role::Manager);
        views.wait_for(is_demoted).await.ok();
        closed.cancel();
    });
    *opened = Some((port.clone(), authority.number));
    Ok(port)
}

fn tunnel(port: &Arc<Port>, stream: DuplexStream, node: NodeId, from: Ipv4Addr) {
    let own = [INSIDE, on_host(node)].map(|it| IpAddr::from(*it.ip()));
    let source = if from.is_loopback() { own[1] } else { from.into() };
    if let Some(seat) = port.limits.admit(source, Instant::now()) {
        let peer = format!("{from} on {}", node.short());
        let peer = (peer, swarm_gate::SessionPort::Tls);
        let served = listener::supervise(port.clone(), Box::new(stream), own.into(), peer, seat);
        port.served.native.spawn("connection of a task", served);
    }
}

async fn socket(served: Served, native: Native, stream: UnixStream, _share: Share) {
    let Some(docker) = served.translators.iter().find(|it| it.dialect() == Dialect::Docker) else {
        return;
    };
    let answer = |request| {
        Recording::new(&served.audit, &native, Origin::Socket, &request)
            .of(native.answer(Some(&**docker), request).boxed())
    };
    connection::serve_limited(stream, &served.closing, Some(listener::HEAD_MAX), answer).await;
}
