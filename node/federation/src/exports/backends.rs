//! The tasks behind an exported service: chooses one, and connects to it on its node.

use std::io;
use std::os::fd::AsFd as _;
use std::sync::Arc;

use futures::FutureExt as _;
use swarm_fleet::render::Format;
use swarm_gate::federation::Callers;
use swarm_link::Stream;
use swarm_model::id::{NodeId, TaskId};
use swarm_model::node::Role;
use swarm_model::port::Protocol;
use swarm_model::resource::ResourceKey;
use swarm_model::task::Task;
use swarm_model::view::View;
use swarm_network::sites;
use tokio::net::TcpStream;

use super::limit::{Limit, Share};
use super::memory::Catalog;
use super::messages::{Call, MESSAGE_BYTES_MAX, accepted, answer, in_time, refusal};
use super::tunnel;
use crate::federation::Federation;
use crate::site::Home;

const TOPIC: &str = "exported services";
/// The tasks that one call tries.
const TRIES: usize = 3;
/// The connections to this node's tasks.
const CONNECTIONS_MAX: usize = 3072;
/// The Kubernetes kinds that can be exported. A Service hides a workload of its name.
const KINDS: [&str; 7] = [
    "Service",
    "Deployment",
    "StatefulSet",
    "DaemonSet",
    "ReplicaSet",
    "ReplicationController",
    "Pod",
];

/// The calling task if it is in this site, the chosen task, and the call.
type Request = (Option<u128>, u128, Call);
/// A task and its port.
type Backend = (Arc<Task>, u16);

fn of_home(view: &View, home: &Home, call: &Call) -> Option<Vec<Backend>> {
    let mut keys =
        KINDS.iter().map(|it| ResourceKey::new(it, home.namespace.as_str(), &call.service));
    let (tasks, port): (Vec<_>, _) = if home.format == Format::Kubernetes {
        let key =
            keys.find(|it| view.resources.get(it).is_some_and(|it| home.has_resource(&it.spec)))?;
        if let Some(balancer) = view.objects_owned_by(&key).find_map(|it| view.balancer(it.id)) {
            let mut ports = balancer.ports.iter();
            let port = ports.find(|it| (it.protocol, it.port) == (Protocol::Tcp, call.port))?;
            (view.tasks_selected_by(balancer), Some(port))
        } else {
            (view.services_owned_by(Some(&key)).flat_map(|it| view.tasks_of(it.id)).collect(), None)
        }
    } else {
        let prefix =
            if home.format == Format::Compose { format!("{}_", home.name) } else { String::new() };
        let service = view.service_in(&home.namespace, &(prefix + &call.service).parse().ok()?);
        let service = service.filter(|it| home.has(&it.spec.namespace, &it.spec.owner))?;
        (view.tasks_of(service.id).collect(), None)
    };
    let is_own = |task: &&Arc<Task>| {
        view.services.get(&task.service).is_some_and(|it| it.spec.namespace == home.namespace)
    };
    let backend = |task: &Arc<Task>| {
        Some((task.clone(), port.map_or(Some(call.port), |it| it.target_of(task))?))
    };
    Some(tasks.into_iter().filter(is_own).filter_map(backend).collect())
}

/// All tasks that this site exports for a call, ready or not.
fn backends(fed: &Federation, call: &Call) -> Vec<Backend> {
    let (view, catalog) = (fed.host().view(), Catalog::of(fed));
    catalog.homes(call).filter_map(|home| of_home(&view, home, call)).flatten().collect()
}

/// Opens a tunnel to a ready task. `from` is the calling task, unless the call comes from another site.
pub(super) async fn connect(
    fed: &Federation,
    from: Option<TaskId>,
    call: &Call,
) -> io::Result<Stream> {
    let (host, mut all, mut tries) = (fed.host(), backends(fed, call), 0);
    let mut last = refusal("the site exports no ready task of the service that is in a network");
    while !all.is_empty() && tries < TRIES {
        let random = usize::try_from(host.backend().draw_id() % all.len() as u128);
        let (task, _) = all.swap_remove(random.unwrap_or_default());
        let Some(node) = task.node.filter(|_| host.takes_connections(&task)) else { continue };
        let request: Request = (from.map(|it| it.raw()), task.id.raw(), call.clone());
        let open = async {
            let mut stream = Stream::new(host.connect(node, TOPIC).await?);
            stream.send(&request).await?;
            accepted(&mut stream).await.map(|()| stream)
        };
        match open.await {
            Ok(stream) => return Ok(stream),
            Err(error) => (last, tries) = (error, tries + 1),
        }
    }
    Err(last)
}

/// Runs on each node.
pub(crate) async fn run(fed: Federation) {
    let (mut listener, limit) = (fed.host().listen(TOPIC, Callers::Members), Limit::default());
    while let Some((node, stream)) = listener.accept().await {
        fed.spawn(
            "connection to an exported task",
            serve(fed.clone(), limit.clone(), node, Stream::new(stream)),
        );
    }
}

async fn serve(fed: Federation, limit: Limit, node: NodeId, mut stream: Stream) {
    let opened = in_time(open(&fed, &limit, node, &mut stream).boxed()).await;
    if answer(&mut stream, opened.as_ref().err()).await.is_ok()
        && let Ok((connection, call, _share)) = opened
    {
        let is_withdrawn = |catalog: &Catalog| catalog.homes(&call).next().is_none();
        tokio::select! {
            _ = tunnel::carry(connection, stream) => {}
            () = Catalog::until(&fed, &is_withdrawn) => {}
        }
    }
}

async fn open(
    fed: &Federation,
    limit: &Limit,
    node: NodeId,
    stream: &mut Stream,
) -> io::Result<(TcpStream, Call, Share)> {
    let (from, to, call): Request = stream.receive(MESSAGE_BYTES_MAX).await?;
    let view = fed.host().view();
    let is_permitted = match from {
        Some(task) => Catalog::of(fed).permits(&view, TaskId::from_raw(task), node, &call),
        None => view.nodes.get(&node).is_some_and(|it| it.spec.role == Role::Manager),
    };
    let backend = backends(fed, &call).into_iter().find(|it| is_permitted && it.0.id.raw() == to);
    let (task, port) = backend.ok_or_else(|| refusal("the task is not exported to this caller"))?;
    let share = limit.take(call.namespace.as_str(), CONNECTIONS_MAX)?;
    let connection = fed.host().connect_to_task(&task, port).await?;
    sites::guard(connection.as_fd())?;
    Ok((connection, call, share))
}
