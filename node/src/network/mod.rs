//! The container networks on this node. This module runs the data plane, and sends the state of the cluster to the
//! data plane.
//!
//! The data plane is a separate process ([`swarm_network`]), so packet forwarding and name resolution do not
//! depend on this daemon.

mod balancers;
mod blocked_ports;
pub(crate) mod firewalls;
mod floating;
pub(crate) mod guests;
mod hostname;
mod keys;
mod lans;
mod meanings;
pub(crate) mod node_addresses;
pub(crate) mod part;
mod policies;
mod ports;
mod reconnect;
pub(crate) mod relay;
pub(crate) mod routes;
mod sample;
pub(crate) mod sandbox;
mod scope;
mod taken_ports;
mod tenants;
mod topology;
mod tracker;
#[cfg(test)]
pub(crate) mod tracker_tests;

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join3;
use swarm_model::id::NodeId;
use swarm_model::traffic::Reader;
use swarm_model::view::View;
use swarm_network::control::{Client, Error, PROTOCOL, PeerStatus, Request, Response, Status};
use swarm_network::frames_port::for_frames;
use swarm_network::{FAILURE, Started};
use swarm_runtime::process::DATA_PLANE as DIR;
use tokio::io::AsyncReadExt as _;
use tokio::net::UnixStream;
use tokio::sync::watch;
use tokio::time::Instant;

use crate::config::NodeConfig;
use crate::core::Core;
use crate::network::part::Overlay;

pub(crate) use keys::serve;
pub(crate) use ports::within as published_ports;
pub(crate) use reconnect::await_addresses;
pub(crate) use scope::{Differences, Scope, changed};
pub(crate) use taken_ports::{first as first_taken_port, publisher, tell as tell_taken_ports};
pub(crate) use topology::{addresses, takes_connections, templates_in_use};

/// Time limit for a response from the data plane.
const PATIENCE: Duration = Duration::from_secs(10);
/// A data plane that needs longer to start is reported in the log. The daemon keeps waiting for it.
const STARTS_WITHIN: Duration = Duration::from_secs(5);
/// The shortest and the longest pause between requests to a data plane that is starting.
const ASK_AGAIN: (Duration, Duration) = (Duration::from_millis(20), Duration::from_secs(1));
/// How often a data plane that lives but does not answer is asked to exit, with the longest pause in between.
const LAST_REQUESTS: u32 = 30;
/// The shortest time between two updates of the data plane. The changes in between are applied together.
const GATHER: Duration = Duration::from_millis(20);
/// Pause after a failure. It is also the minimum time between the start of a data plane and its restart.
const RETRY: Duration = Duration::from_secs(5);
/// The logged reason for an exit without a failure file. The data plane writes that file after every error.
const NO_REASON: &str = "no error was recorded, so it was probably killed";

/// A client for the data plane of the node in `data_dir`.
pub(crate) fn client(data_dir: &Path) -> Client {
    Client::new(&data_dir.join(DIR))
}

/// Sends a request to the data plane, on a thread for blocking work.
async fn ask(core: &Core, ask: Request) -> Result<Response, Error> {
    let client = client(&core.data_dir);
    core.work.run(move || client.ask(&ask, PATIENCE)).await
}

/// The state of the data plane; `None` if it does not run.
pub(crate) async fn status(core: &Core) -> Option<Status> {
    match ask(core, Request::Status).await {
        Ok(Response::Status(status)) => Some(status),
        Ok(_) | Err(_) => None,
    }
}

/// The answer of the data plane to [`Request::Status`] or [`Request::Measure`].
///
/// # Errors
/// The reason, if the data plane does not answer.
pub(crate) async fn examine(core: &Core, request: Request) -> Result<Status, String> {
    match ask(core, request).await {
        Ok(Response::Status(status)) => Ok(status),
        Ok(_) => Err("the data plane sent an unexpected answer".to_owned()),
        Err(error) => {
            let why = std::fs::read_to_string(core.data_dir.join(DIR).join(FAILURE));
            Err(why.map_or_else(|_none| error.to_string(), |why| format!("{error}: {why}")))
        }
    }
}

/// Has the data plane probe the network path to each other node, and returns the results.
///
/// # Errors
/// The reason, if the data plane does not answer.
pub(crate) async fn paths(core: &Core) -> Result<BTreeMap<NodeId, PeerStatus>, String> {
    if !rustix::process::geteuid().is_root() {
        return Err("a node without root has no data plane: ask a node with root".to_owned());
    }
    Ok(examine(core, Request::Measure).await?.peers)
}

/// Whether this node needs a data plane.
pub(crate) fn is_wanted(core: &Core, view: &Arc<View>) -> bool {
    has_networks(view) && !core.is_witness() && rustix::process::geteuid().is_root()
}

/// Runs until the node stops. `listen` is the listening address of the mesh.
pub(crate) async fn run(overlay: Arc<Overlay>, listen: SocketAddr, read: Reader) {
    // Without networks, no data plane does this. A failure means that the kernel has no usable nftables.
    overlay.work.run(swarm_network::remove_saved_tables).await.ok();
    let cancel = overlay.tasks.token();
    let (told, hears) = watch::channel(0);
    let dir = overlay.data_dir.join(DIR);
    let relay = overlay.relay.run(&dir, &*overlay.transport, hears.clone());
    let work = join3(follow(&overlay, listen, read, told), keys::run(&overlay, hears), relay);
    cancel.run_until_cancelled(Box::pin(work)).await;
}

fn has_networks(view: &Arc<View>) -> bool {
    // The builds of a sandboxed tenant need the data plane, too.
    view.has_networks() || tenants::has_sandbox(view) || !view.floating().is_empty()
}

/// Keeps a data plane running while the cluster has networks. Increments the counter in `told` each time the data
/// plane receives a new topology.
async fn follow(overlay: &Overlay, listen: SocketAddr, read: Reader, told: watch::Sender<u64>) {
    let mut views = overlay.consensus.task_views();
    let (mut members, mut facts) = (overlay.gossip.members(), overlay.sandbox.0.subscribe());
    let mut posts = overlay.board.get().map(|board| board.posts());
    // The ports that other programs occupy, as last reported to the other nodes.
    let mut reported = String::new();
    loop {
        let Ok(()) = views.wait_for(has_networks).await.map(drop) else { return };
        let mut connection = match start(overlay, listen).await {
            Ok(connection) => connection,
            Err(why) => {
                tracing::error!(why, "container networks do not work on this node yet");
                tokio::time::sleep(RETRY).await;
                continue;
            }
        };
        if tenants::has_sandbox(&overlay.consensus.view()) {
            // A topology without the addresses of the nodes would open them for the tenants that are running.
            drop(tokio::time::timeout(PATIENCE, facts.wait_for(|it| !it.own.is_empty())).await);
        }
        let mut earliest_end = pin!(tokio::time::sleep(RETRY));
        let mut tracker = tracker::Tracker::new(overlay.id, listen, read);
        tracker.tunnels = overlay.transport.tunnels().and_then(|(_, port)| port.address());
        let mut interfaces = reconnect::Interfaces::default();
        loop {
            let view = views.newest();
            members.borrow_and_update();
            tracker.learn(&facts.borrow_and_update());
            if !has_networks(&view) {
                remove(overlay).await;
                taken_ports::tell(overlay, &[], &mut reported);
                break;
            }
            if let Some(request) =
                tracker.advance(overlay.with_own_statuses(&view), overlay.heard())
            {
                // The keys and the relay depend on the peers.
                let has_peers = !matches!(&request, Request::Change(it) if !it.has_nodes());
                if !set(overlay, request).await {
                    break;
                }
                if has_peers {
                    told.send_modify(|count| *count += 1);
                }
            }
            interfaces.follow(overlay, &view, tracker.ipv6()).await;
            let next = Instant::now() + GATHER;
            tokio::select! {
                changed = views.changed() => if changed.is_err() { return },
                changed = members.changed() => if changed.is_err() { return },
                Ok(()) = facts.changed() => {}
                Some(()) = async { posts.as_mut()?.changed().await.ok() } => {}
                news = connection.read_u8() => match news {
                    Ok(_) => hear(overlay, &mut reported, &told).await,
                    Err(_closed) => {
                        let why = std::fs::read_to_string(overlay.data_dir.join(DIR).join(FAILURE));
                        let why = why.unwrap_or_else(|_none| NO_REASON.to_owned());
                        tracing::error!(why, "the data plane exited: restarting it");
                        earliest_end.as_mut().await;
                        break
                    }
                },
            }
            if Instant::now() < next {
                tokio::time::sleep_until(next).await;
            }
        }
    }
}

/// Passes on what has changed in the status of the data plane.
async fn hear(core: &Overlay, reported: &mut String, told: &watch::Sender<u64>) {
    let status = status(core).await;
    status.iter().for_each(|it| taken_ports::tell(core, &it.taken_ports, reported));
    let silent = status
        .iter()
        .flat_map(|it| &it.peers)
        .filter(|(_, it)| it.is_silent)
        .map(|(id, _)| *id)
        .collect();
    core.silent.send_if_modified(|known| std::mem::replace(known, silent) != *known);
    told.send_if_modified(|_| status.is_none_or(|it| it.peers.values().any(|it| it.wants_key)));
}

/// Sends a topology or a change to the data plane. Returns whether the data plane answers.
async fn set(core: &Core, request: Request) -> bool {
    match ask(core, request).await {
        Ok(Response::Done(problems)) => {
            for problem in problems {
                tracing::error!(problem, "a container network is incomplete");
            }
            true
        }
        Ok(_) => true,
        Err(error) => {
            tracing::warn!(%error, "container networks are out of date");
            false
        }
    }
}

async fn remove(core: &Core) {
    if let Err(error) = ask(core, Request::Remove).await {
        tracing::warn!(%error, "cannot remove the last container network");
    }
}

/// Starts a data plane of this version, unless one is running. Returns a connection to the data plane. The data
/// plane sends a byte whenever its status changes, and closes the connection when it exits.
async fn start(core: &Core, listen: SocketAddr) -> Result<UnixStream, String> {
    let (dir, node) = (core.data_dir.join(DIR), core.id);
    let (began, mut has_told) = (Instant::now(), false);
    let mut started: Option<Started> = None;
    let port = loop {
        match status(core).await {
            Some(status)
                if status.version == env!("CARGO_PKG_VERSION") && status.protocol == PROTOCOL =>
            {
                break status.port;
            }
            // Stop the data plane of the other version. The new data plane takes over the network devices, so
            // existing connections survive.
            Some(_older) => drop(ask(core, Request::End).await),
            None => {}
        }
        if started.as_ref().is_some_and(Started::has_exited) {
            let why = std::fs::read_to_string(dir.join(FAILURE));
            return Err(why.unwrap_or_else(|_none| NO_REASON.to_owned()));
        }
        if started.is_none() {
            let dir = dir.clone();
            let launched = core.work.run(move || launch(&dir, node, for_frames(listen))).await;
            started = launched.map_err(|error| error.to_string())?;
        }
        if began.elapsed() > STARTS_WITHIN && !std::mem::replace(&mut has_told, true) {
            tracing::warn!("the data plane does not answer yet: waiting for it");
        }
        tokio::time::sleep((began.elapsed() / 10).clamp(ASK_AGAIN.0, ASK_AGAIN.1)).await;
    };
    let wanted = for_frames(listen).port();
    if started.is_some() && port != wanted {
        tracing::warn!(wanted, port, "the UDP port for networks is in use: using another port");
    }
    keys::identify(core).await;
    connect(core).await
}

async fn connect(core: &Core) -> Result<UnixStream, String> {
    let client = client(&core.data_dir);
    let connection = core.work.run(move || client.watch(PATIENCE)).await;
    let connection = connection.map_err(|error| error.to_string())?;
    let connected =
        connection.set_nonblocking(true).and_then(|()| UnixStream::from_std(connection));
    connected.map_err(|error| error.to_string())
}

/// Starts a data plane, unless one lives.
fn launch(dir: &Path, node: NodeId, listen: SocketAddr) -> std::io::Result<Option<Started>> {
    if swarm_network::is_running(dir) {
        return Ok(None);
    }
    std::fs::remove_file(dir.join(FAILURE)).ok();
    swarm_network::start(&PathBuf::from("/proc/self/exe"), dir, node, listen).map(Some)
}

/// Sends a request that ends the data plane, and returns whether it was answered. Waits for a data plane that is
/// still starting. Blocking.
#[expect(clippy::disallowed_methods, reason = "runs on a thread for blocking work")]
fn ask_last(data_dir: &Path, request: &Request) -> bool {
    for _ in 0..LAST_REQUESTS {
        let began = Instant::now();
        if client(data_dir).ask(request, PATIENCE).is_ok() {
            return true;
        }
        // A request that used up its time was received: the data plane acts on it when it gets to it.
        if began.elapsed() >= PATIENCE || !swarm_network::is_running(&data_dir.join(DIR)) {
            break;
        }
        std::thread::sleep(ASK_AGAIN.1);
    }
    false
}

/// Hands the floating addresses of a stopped node over to other nodes. Blocking.
pub fn hand_over_addresses(data_dir: &Path) {
    // The request fails if the node has no data plane.
    client(data_dir).ask(&Request::Resign, PATIENCE).ok();
}

/// Ends the data plane of a stopped node, and leaves the networks in place. Blocking.
pub fn end_data_plane(data_dir: &Path) {
    // The request fails if the node has no networks.
    ask_last(data_dir, &Request::End);
}

/// Removes the networks of a node that has left its cluster. Blocking.
pub(crate) fn clean_up(data_dir: &Path) {
    // The directory only exists if the node has started a data plane.
    if !data_dir.join(DIR).exists() || ask_last(data_dir, &Request::Remove) {
        return;
    }
    // The data plane was stopped, or has failed.
    if let Ok(config) = NodeConfig::load(data_dir)
        && let Err(error) = swarm_network::remove_leftovers(config.node_id)
    {
        tracing::warn!(%error, "cannot remove all parts of the container networks");
    }
}
