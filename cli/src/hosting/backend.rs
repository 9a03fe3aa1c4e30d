//! The functions through which commands call the code of the node: they prepare a data directory, run the daemon,
//! and clean up.

use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use swarm_docker::Docker;
use swarm_file::encoding::MARK;
use swarm_kubectl::Kubernetes;
use swarm_model::clock::Clock as _;
use swarm_model::id::{IdSource as _, NodeId};
use swarm_model::node::Role;
use swarm_model::node_settings::Offers;
use swarm_model::runtime::Signal;
use swarm_native::Translator;
use swarm_native::types::RecoveryReport;
use swarm_net::ca::JoinToken;
use swarm_net::clock::{RandomIds, SystemClock};
use swarm_node::backup::Backup;
use swarm_node::backup::restore::{self, RestoreError, RestoreOptions, Restored};
use swarm_node::config::{ConfigError, NodeConfig};
use swarm_node::daemon::{self, DaemonError, Ended};
use swarm_node::membership::{address, interfaces};
use swarm_node::recovery::quarantine::OpenError;
use swarm_node::recovery::recover::{self, RecoverError};
use swarm_node::setup::error::SetupError;
use swarm_node::setup::{self, InitOptions, JoinOptions, Prepared, running};
use swarm_options::address::LocalAddress;
use swarm_runtime::blocking::Blocking;
use swarm_runtime::logs::LogStore;
use swarm_runtime::process::{ProcessConfig, ProcessRuntime};
use swarm_runtime::{AdoptedState, TaskRuntime as _};
use tokio::signal::unix::{SignalKind, signal};
use tokio_util::sync::CancellationToken;

use super::{daemon_log, power, systemd};
use crate::client::{Client, Endpoint};
use crate::exit::{Exit, Failure};
use crate::hosting::addresses;
use crate::hosting::upgrade::RemoteUpgrade;

/// Time for the tasks of a discarded node to stop.
const TASK_GRACE: Duration = Duration::from_secs(3);

/// Prepares the first node of a new cluster.
///
/// # Errors
/// The reason for the failure. A failure leaves the directory unchanged.
pub(crate) fn init(options: &InitOptions) -> Result<Prepared, Failure> {
    setup::init(options, &SystemClock, &mut || RandomIds.draw()).map_err(|error| failure(&error))
}

/// Prepares a new node of an existing cluster.
///
/// # Errors
/// The reason for the failure. A failure leaves the directory unchanged.
pub(crate) async fn join(options: &JoinOptions) -> Result<Prepared, Failure> {
    setup::join(options, Arc::new(SystemClock)).await.map_err(|error| failure(&error))
}

/// Parses a join token.
///
/// # Errors
/// The message says why the token is invalid.
pub(crate) fn token(text: &str) -> Result<JoinToken, String> {
    // `$(cat token)` includes the byte-order mark of a file saved on Windows.
    let text = text.trim_start_matches(MARK);
    text.parse().map_err(|error: swarm_net::Error| error.to_string())
}

/// Reports what data a stopped node has, and what would be lost if it continued alone.
///
/// # Errors
/// The reason why the node cannot continue; a conflict if its daemon runs.
pub(crate) fn examine(data_dir: &Path) -> Result<RecoveryReport, Failure> {
    swarm_node::autolock::resume(data_dir).map_err(|it| Failure::new(Exit::Conflict, it))?;
    recover::examine(data_dir).map_err(|error| unrecovered(&error))
}

/// Makes a stopped node the only voter of its cluster.
///
/// # Errors
/// The reason why the node cannot continue; a conflict if its daemon runs.
pub(crate) fn force(data_dir: &Path) -> Result<RecoveryReport, Failure> {
    let draw = u64::try_from(RandomIds.draw() >> 64).unwrap_or_default();
    let forced = recover::force(data_dir, SystemClock.now(), draw);
    forced.map(|(report, _epoch)| report).map_err(|error| unrecovered(&error))
}

fn unrecovered(error: &RecoverError) -> Failure {
    let exit = match error {
        RecoverError::Config(ConfigError::NoNode { .. }) => Exit::NotFound,
        RecoverError::Running { .. } | RecoverError::Unfit { .. } | RecoverError::Rejected(_) => {
            Exit::Conflict
        }
        RecoverError::Config(_)
        | RecoverError::Keys(_)
        | RecoverError::Store(_)
        | RecoverError::Replica { .. } => Exit::Failed,
    };
    Failure::new(exit, chain(error))
}

/// The number of recoveries that the workers have followed since `backup` was made.
///
/// # Errors
/// Without `force`: when the original cluster, or one that was recovered from it, is still running.
pub(crate) async fn survey(backup: &Backup, is_drill: bool, force: bool) -> Result<u64, Failure> {
    let (view, known) = (backup.machine.view(), backup.authorities());
    let managers = view.nodes.values().filter(|node| node.spec.role == Role::Manager);
    let managers: Vec<SocketAddr> =
        managers.filter_map(|node| node.status.addr.parse().ok()).collect();
    let check = |members: Vec<SocketAddr>| async move {
        if force { Ok(()) } else { check_ended(backup, &members, is_drill).await }
    };
    let (ended, ahead) = tokio::join!(check(managers), running::workers_ahead(view, &known));
    ended?;

    // Only these workers know the manager of an earlier restore.
    check(ahead.keys().copied().collect()).await?;
    Ok(ahead.into_values().max().unwrap_or(0))
}

/// Fails if the original cluster is still running, because restoring the backup would shut that cluster down.
/// A drill would not, but its tasks could write to the servers that the original uses.
///
/// # Errors
/// The message names the leader that answered.
async fn check_ended(
    backup: &Backup,
    members: &[SocketAddr],
    is_drill: bool,
) -> Result<(), Failure> {
    let leader = running::leader(members, &backup.authorities(), Arc::new(SystemClock)).await;
    match leader {
        None => Ok(()),
        Some(leader) if is_drill => Err(Failure::new(
            Exit::Conflict,
            format!(
                "the cluster of this backup still runs, with its leader at {leader}, and the drill's tasks would \
                 use the same shares and servers: use a machine that reaches only the target; nothing was restored"
            ),
        )),
        Some(leader) => Err(Failure::new(
            Exit::Conflict,
            format!(
                "the cluster of this backup still runs, with its leader at {leader}, and the restored cluster \
                 would end it: stop its managers first, or add --force. To try out a backup, restore it on a \
                 machine that cannot reach them; nothing was restored"
            ),
        )),
    }
}

/// Restores a cluster from a verified backup.
///
/// # Errors
/// The reason for the failure. A failure leaves the directory unchanged.
pub(crate) fn restore(
    options: &RestoreOptions,
    backup: &Backup,
    site: Option<&swarm_node::backup::site::Site>,
) -> Result<Restored, Failure> {
    let restored = restore::restore(options, backup, site, &SystemClock, &mut || RandomIds.draw());
    restored.map_err(|error| match &error {
        RestoreError::Setup(error) => failure(error),
        RestoreError::Store(_)
        | RestoreError::State { .. }
        | RestoreError::Rejected(_)
        | RestoreError::Images(_)
        | RestoreError::Unverified { .. } => Failure::failed(chain(&error)),
    })
}

fn failure(error: &SetupError) -> Failure {
    let exit = match error {
        SetupError::Occupied { .. } | SetupError::Busy { .. } | SetupError::PortInUse { .. } => {
            Exit::Conflict
        }
        SetupError::NotEmpty { .. } | SetupError::NotDirectory { .. } | SetupError::Spec(_) => {
            Exit::Usage
        }
        SetupError::Net(error) => match error {
            swarm_net::Error::Token { .. } => Exit::Usage,
            swarm_net::Error::PortInUse { .. } => Exit::Conflict,
            swarm_net::Error::Unreachable { .. } | swarm_net::Error::NoAnswer { .. } => {
                Exit::Unreachable
            }
            // There was still no leader after all retries.
            swarm_net::Error::Refused(refusal) if refusal.code.is_temporary() => Exit::Unreachable,
            _ => Exit::Failed,
        },
        SetupError::Dir { .. }
        | SetupError::Listen { .. }
        | SetupError::ListenTcp { .. }
        | SetupError::Answer(_)
        | SetupError::Config(_)
        | SetupError::Keys(_) => Exit::Failed,
    };
    Failure::new(exit, chain(error))
}

/// An error with its sources, on one line.
pub(crate) fn chain(error: &dyn std::error::Error) -> String {
    let mut text = error.to_string();
    let mut source = error.source();
    while let Some(inner) = source {
        text.push_str(": ");
        text.push_str(&inner.to_string());
        source = inner.source();
    }
    text
}

/// Fails if the daemon of a data directory is running. The argument `then` is the end of the hint "stop it first,
/// then …".
async fn check_stopped(data_dir: &Path, then: &str) -> Result<(), Failure> {
    let client = Client::new(Endpoint::of_data_dir(data_dir));
    if client.get::<serde_json::Value>("/v1/ping", &[]).await.is_ok() {
        let message = format!("the node's daemon is running: stop it first, then {then}");
        return Err(Failure::new(Exit::Conflict, message));
    }
    Ok(())
}

/// Changes the advertised address of a stopped node.
///
/// # Errors
/// When the node's daemon is running, or the settings cannot be written.
pub(crate) async fn readdress(data_dir: &Path, addr: &LocalAddress) -> Result<(), Failure> {
    check_stopped(data_dir, "give --advertise-addr again").await?;
    let (mut addr, machine) = (addr.clone(), interfaces::list().unwrap_or_default());
    let name = addresses::resolve(Some(&mut addr), &machine).await?;
    let ip = addresses::ip_of(&addr, &machine)?;
    if ip.is_unspecified() {
        return Err(Failure::usage(format!(
            "--advertise-addr {ip}: other nodes cannot reach this address"
        )));
    }
    address::choose(data_dir, ip, addr.port, name).map_err(|error| Failure::failed(chain(&error)))
}

/// Runs the daemon of a data directory until SIGTERM or SIGINT. The node's tasks keep running afterwards. If the
/// machine is shutting down, however, the tasks are stopped, and the next daemon starts them again.
///
/// # Errors
/// The reason why the daemon could not start or had to stop.
pub(crate) async fn run_daemon(data_dir: &Path, offers: &Offers) -> Result<(), Failure> {
    let failed = |error: std::io::Error| Failure::failed(format!("cannot watch signals: {error}"));
    let mut terminate = signal(SignalKind::terminate()).map_err(failed)?;
    let mut interrupt = signal(SignalKind::interrupt()).map_err(failed)?;
    let stop = CancellationToken::new();
    let upgrader = Arc::new(RemoteUpgrade { data_dir: data_dir.to_owned() });
    let translators: Vec<Arc<dyn Translator>> =
        vec![Arc::new(Docker::default()), Arc::new(Kubernetes::default())];
    let apis = Arc::new(swarm_native::Apis(translators, swarm_dashboard::answer));
    let mut node = Box::pin(daemon::run(data_dir, offers, upgrader, apis, stop.clone()));
    let ended = tokio::select! {
        never = daemon_log::keep_short(data_dir) => match never {},
        never = super::memory::release_after_start() => match never {},
        ended = &mut node => Some(ended),
        _ = terminate.recv() => None,
        _ = interrupt.recv() => None,
    };
    let ended = match ended {
        Some(ended) => ended,
        None => {
            stop.cancel();
            // The node stops before its tasks, so that the cluster does not see the tasks exit and mistake the
            // exits for crashes.
            let (ended, shuts_down) = tokio::join!(node, power::is_shutting_down());
            if shuts_down && !matches!(ended, Ok(Ended::Left(_))) {
                power::extend_stop(shut_down_tasks(data_dir)).await;
            }
            ended
        }
    };
    if matches!(ended, Err(DaemonError::Open(OpenError::Superseded { .. }))) {
        // Another process has taken over this node's identity. Keep systemd from restarting the daemon, because
        // every start would fail until a user decides which process is the node.
        systemd::give_up(data_dir);
    }
    ended.map(drop).map_err(|error| Failure::failed(chain(&error)))
}

/// Stops all tasks of a data directory because the machine shuts down.
async fn shut_down_tasks(data_dir: &Path) {
    tracing::info!("the machine is shutting down: stopping all tasks");
    match stop_tasks_and_data_plane(data_dir).await {
        Ok(()) => tracing::info!("all tasks have ended"),
        Err(error) => {
            tracing::error!(%error, "cannot stop the tasks and volumes in order before the machine's shutdown")
        }
    }
}

/// Stops all tasks of a stopped node. The node's next daemon starts the tasks again.
///
/// # Errors
/// When the node's daemon is running, a task cannot be stopped, or a mirrored volume loses unsynced writes.
pub(crate) async fn stop_for_now(data_dir: &Path) -> Result<(), Failure> {
    check_stopped(data_dir, "its tasks").await?;
    stop_tasks_and_data_plane(data_dir).await
}

/// Stops the tasks first and the data plane last, because tasks may need their networks while they stop.
async fn stop_tasks_and_data_plane(data_dir: &Path) -> Result<(), Failure> {
    let dir = data_dir.to_owned();
    let begin = move || {
        swarm_node::data::mirrors::begin_shutdown(&dir);
        swarm_node::network::hand_over_addresses(&dir);
    };
    Blocking::Threads.run(begin).await;
    let stopped = match process_runtime(data_dir) {
        Ok(runtime) => runtime.shut_down().await.map_err(|error| failed(&error)),
        Err(failure) => Err(failure),
    };
    let dir = data_dir.to_owned();
    let end = move || {
        swarm_node::ingress::end(&dir);
        swarm_node::network::end_data_plane(&dir);
        swarm_node::data::mirrors::finish_shutdown(&dir)
    };
    match (stopped, Blocking::Threads.run(end).await) {
        (Err(task), Err(volume)) => Err(Failure::failed(format!("{task}; {volume}"))),
        (stopped, unmounted) => stopped.and(unmounted.map_err(Failure::failed)),
    }
}

/// The runtime for the tasks of a data directory whose daemon has stopped.
fn process_runtime(data_dir: &Path) -> Result<ProcessRuntime, Failure> {
    // The path has to be absolute, since the tasks may have another working directory.
    let dir = std::fs::canonicalize(data_dir).map_err(|error| failed(&error))?;
    let logs = LogStore::open(dir.join("logs")).map_err(|error| failed(&error))?;
    Ok(ProcessRuntime::new(ProcessConfig::new(&dir, logs, Arc::new(SystemClock))))
}

fn failed(error: &dyn std::error::Error) -> Failure {
    Failure::failed(chain(error))
}

/// Clears the data directory of a new node whose daemon never served a request.
pub(crate) fn discard(data_dir: &Path) {
    // Everything but the kept data of former nodes is new, and can be deleted. Errors are ignored: the next
    // attempt to create a node reports any files that remain.
    let _emptied = setup::directory_lock::clear(data_dir);
    let _removed = std::fs::remove_dir(data_dir);
}

/// Removes a stopped node and its tasks, and returns the node's id. The callback `stop` removes the systemd unit
/// that would start the daemon again.
///
/// # Errors
/// When there is no node, or its daemon runs.
pub(crate) async fn remove_stopped(
    data_dir: &Path,
    stop: impl FnOnce(),
) -> Result<NodeId, Failure> {
    let config = NodeConfig::load(data_dir);
    let config = config.map_err(|error| Failure::new(Exit::NotFound, chain(&error)))?;
    stop();
    daemon::remove(data_dir).await.map_err(|error| {
        let exit = match error {
            DaemonError::Store(_) => Exit::Conflict,
            _ => Exit::Failed,
        };
        Failure::new(exit, chain(&error))
    })?;
    Ok(config.node_id)
}

/// Stops and removes all tasks of a data directory whose daemon has stopped, using the task records in that
/// directory.
///
/// # Errors
/// When the task records cannot be read, or a task cannot be stopped or removed.
pub(crate) async fn stop_tasks(data_dir: &Path) -> Result<(), Failure> {
    let runtime = process_runtime(data_dir)?;
    let adopted = runtime.adopt().await.map_err(|error| failed(&error))?;
    let ends = adopted.into_iter().map(|adopted| {
        let task = adopted.task;
        let stop = match adopted.state {
            AdoptedState::Starting | AdoptedState::Running { .. } | AdoptedState::Outlives(_) => {
                Some(runtime.stop(task, Signal::TERM, TASK_GRACE))
            }
            AdoptedState::Exited(_) | AdoptedState::Lost { .. } => None,
        };
        let remove = runtime.remove(task);
        async move {
            if let Some(stop) = stop {
                stop.await?;
            }
            remove.await
        }
    });
    let ends = futures::future::join_all(ends).await;
    ends.into_iter().collect::<Result<(), _>>().map_err(|error| failed(&error))
}
