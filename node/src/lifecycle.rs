//! A single run of a node on this machine: opens the data directory, serves the API socket, and shuts the node
//! down.

use std::path::{Path, PathBuf};
use std::sync::{Arc, PoisonError};
use std::time::Duration;
use std::{fs, io};

use futures::FutureExt as _;
use swarm_agent::resources;
use swarm_distribution::{self, NodeImages};
use swarm_file::memory;
use swarm_gate::api_socket;
use swarm_gate::frontend::{Frontend, Serving};
use swarm_model::clock::Clock;
use swarm_model::id::IdSource as _;
use swarm_model::node_settings::Offers;
use swarm_net::ca::Identity;
use swarm_net::clock::{RandomIds, SystemClock};
use swarm_net::gossip::GossipConfig;
use swarm_net::quic::{Mesh, MeshConfig};
use swarm_net::task::TaskGroup;
use swarm_net::transport::LateHandler;
use swarm_raft::DEFAULT_MAX_LEARNERS;
use swarm_runtime::blocking::Blocking;
use swarm_runtime::logs::LogStore;
use swarm_runtime::{Fallback, Registry, TaskRuntime};
use swarm_state::store::disk::Overlay;
use swarm_state::store::{self, LogOptions, Store, unwritable};
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

use crate::assembly::{Parts, assemble};
use crate::autolock::{self, Lock};
use crate::config::{self, NodeConfig};
use crate::daemon::{DaemonError, Ended};
use crate::data::mirrors;
use crate::disk::{self, RESERVE_BYTES, reserve};
use crate::features::Features;
use crate::keys::{self, KeyRing};
use crate::members::ReplicaMembers;
use crate::membership::address::{self, Addresses};
use crate::membership::{absence, certificate};
use crate::node::Node;
use crate::pid_file::PidFile;
use crate::recovery::isolation::Isolation;
use crate::recovery::quarantine::{self, RealHome};
use crate::recovery::{epoch, recover};
use crate::remote::upgrader::Upgrader;
use crate::setup::directory_lock;
use crate::setup::kept::{self, Disposal};
use crate::task_runtime::{LOGS, end_tasks, process_runtime};
use crate::{lock_keeper, network, proxy};

/// Time limit for handing over the leadership.
const HAND_OVER: Duration = Duration::from_millis(400);
/// Time limit for shutting down the parts of a node.
const SHUTDOWN: Duration = Duration::from_secs(5);
/// Interval for checking whether an unwritable disk is writable again.
const WRITE_TRIAL: Duration = Duration::from_secs(2);

/// Runs the node in `dir` once. If `read_only` is set, it holds the reason why the disk cannot be written. A
/// read-only node does not communicate with other nodes. It serves reads from its disk and keeps its tasks
/// running. A read-only run ends when the disk is writable again.
pub(crate) async fn live(
    dir: &Path,
    offers: &Offers,
    upgrader: &Arc<dyn Upgrader>,
    frontend: &Arc<dyn Frontend>,
    stop: &CancellationToken,
    read_only: Option<String>,
) -> Result<Ended, DaemonError> {
    let config = NodeConfig::load(dir)?;
    // The path must be absolute: supervisors and sockets outlive the working directory.
    let dir = fs::canonicalize(dir).map_err(io_error(format!("use {}", dir.display())))?;
    if directory_lock::is_being_erased(&dir) {
        return clean_up(&dir, Disposal::Keep).await;
    }
    let tasks = TaskGroup::new();
    if let Some(lock) = Lock::of(&dir, &config)?.map(Arc::new) {
        Box::pin(crate::unlocking::wait(&dir, &lock, &**frontend, &tasks, stop)).await?;
        if lock.leave.is_cancelled() {
            tasks.shutdown(SHUTDOWN).await;
            return clean_up(&dir, Disposal::Delete).await;
        } else if stop.is_cancelled() {
            return Ok(Ended::Stopped);
        }
    }
    let identity = Identity::load(&dir)?;
    if identity.node_id() != config.node_id || identity.cluster_id() != config.cluster_id {
        return Err(DaemonError::MixedUp { dir });
    }
    if epoch::fence(&dir)?.is_some() {
        end_tasks_and_mirrors(&dir).await;
    }
    let given = Given { dir: &dir, offers, upgrader, frontend, config, identity, read_only };
    // The parts of the node outlive its tasks, because a pull that is still running needs them.
    let mut parts = None;
    let ended = serve(given, &tasks, stop, &mut parts).await;
    // Stop the background tasks even after a failed start, because the next start needs the port and the tables.
    for task in tasks.shutdown(SHUTDOWN).await {
        tracing::warn!(task, "a part of the node did not shut down in time");
    }
    drop(parts);
    if let Err(DaemonError::Recovering(order)) = ended {
        let performed = Blocking::Threads.run(move || recover::perform(&dir, &order)).await;
        if let Err(error) = performed {
            // The replica has not changed, so the next start can use it.
            tracing::error!(error = &error as &dyn std::error::Error, "the recovery failed");
        }
        return Err(DaemonError::Restart);
    }
    if let Ok(Ended::Left(disposal)) = ended {
        clean_up(&dir, disposal).await?;
    }
    ended
}

/// Ends the tasks of a node that takes no part in its cluster, and then unmounts their mirrored volumes.
async fn end_tasks_and_mirrors(dir: &Path) {
    let (before, after) = (dir.to_owned(), dir.to_owned());
    Blocking::Threads.run(move || mirrors::begin_shutdown(&before)).await;
    end_tasks(dir).await;
    if let Err(error) = Blocking::Threads.run(move || mirrors::finish_shutdown(&after)).await {
        tracing::warn!(error, "cannot unmount a volume in order");
    }
}

/// Stops all tasks of a node that is no longer a member, and erases the node from its data directory.
pub(crate) async fn clean_up(dir: &Path, disposal: Disposal) -> Result<Ended, DaemonError> {
    let dir = fs::canonicalize(dir).map_err(io_error(format!("use {}", dir.display())))?;
    if let Err(error) = directory_lock::begin_erasing(&dir) {
        tracing::warn!(%error, "cannot record that the node is being erased");
    }
    end_tasks_and_mirrors(&dir).await;
    // A killed daemon leaves its build containers behind.
    for builds in swarm_distribution::build_dirs(&dir) {
        end_tasks(&builds).await;
    }
    let (routes, networks) = (dir.clone(), dir.clone());
    swarm_agent::data::volume_mounts::clean_up(&dir).await;
    Blocking::Threads.run(move || crate::ingress::end(&routes)).await;
    Blocking::Threads.run(move || network::clean_up(&networks)).await;
    // Ignore errors, because most nodes have no in-memory directory.
    swarm_agent::inputs::retain(&dir, &[]);
    swarm_runtime::remove_tree(&memory::memory_dir(&dir)).ok();
    autolock::forget(&dir);
    directory_lock::erase(&dir, disposal).map_err(io_error(format!("empty {}", dir.display())))?;
    if let Some(notice) = kept::notice(&dir) {
        tracing::warn!(notice, "data remain on this machine");
    }
    Ok(Ended::Left(disposal))
}

/// The inputs for one run of the node.
struct Given<'a> {
    dir: &'a Path,
    offers: &'a Offers,
    upgrader: &'a Arc<dyn Upgrader>,
    frontend: &'a Arc<dyn Frontend>,
    config: NodeConfig,
    identity: Identity,
    read_only: Option<String>,
}

/// Starts the node, serves requests, and stops the node. Some of `tasks` may still be running when this function
/// returns.
async fn serve(
    given: Given<'_>,
    tasks: &TaskGroup,
    stop: &CancellationToken,
    parts: &mut Option<Arc<Features>>,
) -> Result<Ended, DaemonError> {
    let (dir, read_only) = (given.dir, given.read_only.is_some());
    let mut addresses = Addresses::of(dir, &given.config);
    let (listen, frontend) = (given.config.listen, given.frontend);
    let (node, mesh) = start(given, tasks, &mut addresses).await?;
    let pid_file = PidFile::write(dir);
    let (core, all) = (node.core().clone(), parts.insert(node.all.clone()).clone());
    all.worker.catalog.set(frontend.catalog());
    let (serving, is_displaced) = serve_apis(&**frontend, dir, read_only, node, tasks)?;
    if core.standing.fence.is_none() {
        tasks.spawn("disk reserve", reserve::run(core.clone()));
    }
    if !core.is_witness() {
        support_tasks(&all, &**frontend, serving.paths, mesh.is_some().then_some(listen));
    }
    if let Some(mesh) = mesh.clone() {
        core.tasks.spawn("certificate", follow_identity(mesh, core.clone()));
        let keeper = lock_keeper::run(all.encryption.clone(), frontend.hub());
        tasks.spawn("autolock", tasks.token().run_until_cancelled_owned(keeper).map(drop));
        core.tasks.spawn("address", address::follow(core.clone(), addresses));
    }
    tracing::info!(node_id = %core.id, addr = %core.addr(), "serving");

    let lacks_images =
        !read_only && all.worker.images.as_ref().is_some_and(|images| images.here().is_read_only());
    let mut status = core.consensus.status();
    let fault = status.wait_for(|status| status.fault.is_some());
    let ended = tokio::select! {
        () = stop.cancelled() => Ok(Ended::Stopped),
        () = core.standing.dismissed.cancelled() => Ok(Ended::Left(disposal_of(&core))),
        () = core.standing.restart.cancelled() => Err(restart_reason(&all)),
        () = writable_again(dir.to_owned(), 0), if read_only => Err(DaemonError::Restart),
        () = Box::pin(absence::announce_unwritable(&core)), if read_only => Err(DaemonError::Restart),
        // Clients that know only the usual sockets cannot connect until the node restarts.
        () = writable_again(dir.to_owned(), RESERVE_BYTES), if is_displaced => {
            Err(DaemonError::Restart)
        }
        // The images may be on a different disk than the state.
        () = writable_again(dir.join(swarm_distribution::DIR), RESERVE_BYTES), if lacks_images => {
            Err(DaemonError::Restart)
        }
        () = core.standing.broken_disk.cancelled() => Err(DaemonError::Fault {
            reason: core.standing.disk_fault.check().err().map(|e| e.to_string()).unwrap_or_default(),
        }),
        fault = fault => Err(DaemonError::Fault {
            reason: fault.ok().and_then(|s| s.fault.clone()).unwrap_or_default(),
        }),
    };
    tracing::info!("stopping");
    // The API still answers during the hand-over, so that most pending changes complete.
    tokio::join!(serving.close, hand_over(&core));
    if !core.standing.dismissed.is_cancelled() {
        core.consensus.halt().await;
    }
    if let Some(mesh) = mesh {
        mesh.close().await;
    }
    drop(pid_file);
    ended
}

/// Starts the loops that only a node with tasks needs. `listen` is the address of the mesh, if there is one.
fn support_tasks(
    all: &Features,
    frontend: &dyn Frontend,
    sockets: Vec<PathBuf>,
    listen: Option<std::net::SocketAddr>,
) {
    let (core, tasks) = (&all.core, &all.core.tasks);
    tasks.spawn("sampler", crate::metrics::sampling::run(all.metrics.clone()));
    let remount = swarm_runtime::sockets::remount(all.worker.runtimes.clone(), sockets);
    tasks
        .spawn("sockets of containers", tasks.token().run_until_cancelled_owned(remount).map(drop));
    let resolver = crate::resolver::follow(all.worker.runtimes.clone());
    tasks.spawn("resolver", tasks.token().run_until_cancelled_owned(resolver).map(drop));
    if let Some(listen) = listen {
        if rustix::process::geteuid().is_root() {
            core.tasks
                .spawn("networks", network::run(all.overlay.clone(), listen, frontend.traffic()));
            core.tasks.spawn("routes", crate::ingress::run(all.overlay.clone()));
            core.tasks.spawn("mirrors", mirrors::run(all.worker.clone(), listen));
        }
        core.tasks.spawn("node addresses", network::node_addresses::run(all.overlay.clone()));
        core.tasks.spawn("proxy", proxy::run(all.proxying.clone(), listen));
    }
}

/// Binds the API's socket in `dir`, or in memory if no file can be created there. Also returns whether the socket
/// is in memory.
fn serve_apis(
    frontend: &dyn Frontend,
    dir: &Path,
    read_only: bool,
    node: Node,
    tasks: &TaskGroup,
) -> Result<(Serving, bool), DaemonError> {
    let node = Arc::new(node);

    match frontend.serve(&dir.join(api_socket::SOCKET_NAME), node.clone(), tasks) {
        Err(error) if read_only || unwritable::is_unwritable(&error) => {
            Ok((frontend.serve(&api_socket::spare_socket(dir), node, tasks)?, true))
        }
        bound => Ok((bound?, false)),
    }
}

/// Waits until the disk of `dir` is writable and has at least `least` bytes free.
async fn writable_again(dir: PathBuf, least: u64) {
    loop {
        tokio::time::sleep(WRITE_TRIAL).await;
        let dir = dir.clone();
        let look = move || disk::free_bytes(&dir) >= least && disk::takes_writes(&dir);
        if Blocking::Threads.run(look).await {
            tracing::info!("the disk is writable again");
            return;
        }
    }
}

/// If this node is the leader, hands over the leadership to another voter, so that the other nodes need not wait
/// for an election timeout.
async fn hand_over(core: &crate::core::Core) {
    let status = core.consensus.status_now();
    if !status.is_leader() || status.voters.len() < 2 || core.standing.dismissed.is_cancelled() {
        return;
    }
    match timeout(
        core.stretch(HAND_OVER).min(SHUTDOWN),
        core.consensus.transfer_leadership(|_| true),
    )
    .await
    {
        Ok(Ok(())) => {}
        Ok(Err(error)) => tracing::info!(%error, "stopping without transferring leadership"),
        Err(_elapsed) => {
            tracing::info!("stopping without transferring leadership: no node took over in time")
        }
    }
}

fn disposal_of(core: &crate::core::Core) -> Disposal {
    if core.standing.discards_data.is_cancelled() { Disposal::Delete } else { Disposal::Keep }
}

/// The reason for the restart: the recovery that a user has ordered, if any.
fn restart_reason(all: &Features) -> DaemonError {
    let order = all.recovery.order.lock().unwrap_or_else(PoisonError::into_inner).take();
    order.map_or(DaemonError::Restart, DaemonError::Recovering)
}

/// Starts the node. A node without write access to its disk starts without a mesh.
async fn start(
    given: Given<'_>,
    tasks: &TaskGroup,
    addresses: &mut Addresses,
) -> Result<(Node, Option<Mesh>), DaemonError> {
    let clock: Arc<dyn Clock> = Arc::new(SystemClock);
    swarm_shipping::journal::open(&given.dir.join(LOGS), &clock);
    let peers = config::load_peers(given.dir)?;
    let (store, given) = open_store(given, !peers.is_empty())?;
    let Given { dir, upgrader, config, identity, read_only, .. } = given;
    Box::pin(quarantine::yield_to_original(dir, &identity, addresses.lost())).await?;
    let config = addresses.apply(config, &peers);
    let keys = KeyRing::open(dir)?;
    let identity = certificate::at_start(dir, identity, &keys, clock.now());
    let members = Arc::new(ReplicaMembers::default());
    let handler = LateHandler::new();
    let mesh = MeshConfig {
        listen: config.listen,
        identity: identity.clone(),
        members: members.clone(),
        handler: Arc::new(handler.clone()),
        tasks: tasks.clone(),
        clock: clock.clone(),
    };
    let mesh = read_only.is_none().then(|| Mesh::bind(mesh)).transpose()?;
    mesh.iter().for_each(|it| crate::membership::reach::start(it, dir, &config, tasks));
    let logs = LogStore::open(dir.join(LOGS))?.beside(&memory::memory_dir(dir).join(LOGS));
    let alone = peers.is_empty();
    let runs_tasks = identity.role() != swarm_model::node::Role::Witness;
    let runtime = runs_tasks.then(|| start_runtime(dir, read_only.is_none(), &clock, tasks));
    let node = assemble(Parts {
        description: resources::describe(&config.offers),
        peers,
        runtimes: Registry::new(runtime),
        images: runs_tasks.then(|| open_images(dir, read_only.as_deref())).flatten(),
        simulated_images: None,
        upgrader: Some(Arc::clone(upgrader)),
        config,
        identity,
        keys,
        data_dir: dir.to_owned(),
        clock,
        ids: Box::new(RandomIds),
        store,
        transport: mesh.clone().map_or_else(|| Arc::new(Isolation) as _, |it| Arc::new(it) as _),
        members,
        handler,
        logs,
        max_learners: DEFAULT_MAX_LEARNERS,
        gossip: GossipConfig::default(),
        tasks: tasks.clone(),
        work: Blocking::Threads,
        seed: u64::try_from(RandomIds.draw() >> 64).unwrap_or_default(),
        read_only,
    })
    .await;
    let error = match node {
        Ok(node) => return Ok((node, mesh)),
        Err(error) => error,
    };
    // Close the mesh, because the next start needs its port.
    if let Some(mesh) = mesh {
        mesh.close().await;
    }
    match quarantine::loss_in(&error).filter(|_| !alone) {
        Some(reason) => {
            quarantine::impose(dir, &reason)?;
            Err(DaemonError::Restart)
        }
        None => Err(error.into()),
    }
}

/// Opens the tables, and updates the other files in the data directory. `peers` tells whether the node knows other
/// nodes. If the disk is not writable, all changes to the tables stay in memory. Blocks on the disk.
fn open_store(given: Given<'_>, peers: bool) -> Result<(Store, Given<'_>), DaemonError> {
    let (dir, config) = (given.dir, &given.config);
    if given.read_only.is_some() {
        let disk = Arc::new(Overlay::locked(dir)?);
        return Ok((Store::open_on(disk, dir, LogOptions::default())?, given));
    }
    reserve::release(dir);
    let (store, _quarantine) = quarantine::open(dir, peers, &RealHome(dir))?;
    store.meta.claim(store::Identity { cluster: config.cluster_id, node: config.node_id })?;
    // The other files are updated only now, because only the open store proves that no other daemon uses this
    // directory.
    if let Err(error) = swarm_file::keep_spare(dir) {
        tracing::debug!(%error, "cannot reserve space for small files");
    }
    swarm_file::renew_copies(dir);
    config::renew(dir);
    keys::renew(dir);
    let mut config = given.config.offering(dir, given.offers)?;
    swarm_agent::cdi::offer(&mut config.offers);
    Ok((store, Given { config, ..given }))
}

/// Opens the images in `dir`. If `read_only` is set, it holds the reason why the images cannot be written. If the
/// images cannot be opened, the node still runs, but starts no containers.
fn open_images(dir: &Path, read_only: Option<&str>) -> Option<NodeImages> {
    let opened = match read_only {
        Some(why) => NodeImages::open_read_only(dir, why.to_owned()),
        None => NodeImages::open(dir).or_else(|error| {
            if !error.is_unwritable() {
                return Err(error);
            }
            let why = format!(
                "the disk for this node's images is not writable ({error}): free space there, or \
                 mount it for writing, and the node continues automatically"
            );
            tracing::error!(why, "containers can only start from existing images");
            NodeImages::open_read_only(dir, why)
        }),
    };
    opened.inspect_err(|error| tracing::error!(%error, "images cannot be used")).ok()
}

/// The runtime for this node's tasks.
fn start_runtime(
    dir: &Path,
    is_writable: bool,
    clock: &Arc<dyn Clock>,
    tasks: &TaskGroup,
) -> Arc<dyn TaskRuntime> {
    let has_room = is_writable && disk::has_room_for_tasks(dir);
    swarm_runtime::probe_user_namespaces(dir);
    let runtime = process_runtime(dir, has_room, clock);
    if !has_room && is_writable {
        return_to_disk(dir, runtime.clone(), tasks);
    }
    Arc::new(runtime)
}

/// Lets new tasks of `runtime` use the disk as soon as it has room.
fn return_to_disk(dir: &Path, runtime: Fallback, tasks: &TaskGroup) {
    let room = writable_again(dir.to_owned(), RESERVE_BYTES);
    let returns = tasks.token().run_until_cancelled_owned(room.map(move |()| runtime.use_disk()));
    tasks.spawn("disk for tasks", returns.map(drop));
}

/// Uses a renewed certificate for new connections.
async fn follow_identity(mesh: Mesh, core: Arc<crate::core::Core>) {
    let follows = certificate::follow(core.identity.subscribe(), |it| mesh.set_identity(it));
    core.tasks.token().run_until_cancelled(follows).await;
}

fn io_error(what: String) -> impl FnOnce(io::Error) -> DaemonError {
    move |source| DaemonError::Io { what, source }
}
