//! Starts the node of a prepared data directory, in the background or in this process, and waits until the node
//! serves requests.

use std::path::Path;
use std::time::Duration;

use serde_json::Value;
use swarm_model::node::Reachability;
use swarm_model::node_settings::Offers;
use swarm_native::types::{NodeEntry, TokenAnswer};
use tokio::time::{Instant, sleep};

use super::{backend, launch};
use crate::client::{Client, Endpoint};
use crate::exit::{Exit, Failure};

/// Time for a new cluster to elect a leader.
const LEADER_WITHIN: Duration = Duration::from_secs(15);
/// Pause between two checks.
const LOOK_PAUSE: Duration = Duration::from_millis(10);
/// Time for a new node to become ready. Over a slow link, that takes some twenty round trips.
const READY_WITHIN: Duration = Duration::from_secs(20);
/// How long a locked node gets to unlock by itself.
const UNLOCKS_WITHIN: Duration = Duration::from_secs(3);

/// Starts the daemon in the background. If the daemon exits before it serves, the node is removed. A daemon that
/// is only slow keeps running.
///
/// # Errors
/// The last error in the log of the daemon.
pub(crate) async fn in_background(
    data_dir: &Path,
    use_systemd: bool,
) -> Result<(Client, launch::Daemon), Failure> {
    let started = launch::start(data_dir, use_systemd);
    let failure = match started {
        Err(failure) => failure,
        Ok(mut daemon) => match launch::wait_until_serving(&mut daemon, data_dir).await {
            Ok(client) => return Ok((client, daemon)),
            Err(failure) if failure.exit == Exit::TimedOut => return Err(failure),
            Err(failure) => {
                daemon.stop(data_dir).await;
                failure
            }
        },
    };
    backend::discard(data_dir);
    Err(failure)
}

/// Waits until the cluster considers this node ready, so that the next command can use it. A timeout is not an
/// error, since the node is a member already.
pub(crate) async fn until_ready(client: &Client) {
    let end = Instant::now() + READY_WITHIN;
    while Instant::now() < end {
        let node = client.get::<NodeEntry>("/v1/nodes/self", &[("stale", "true")]).await;
        let has_waited = Instant::now() + READY_WITHIN > end + UNLOCKS_WITHIN;
        if has_waited && client.get::<Value>("/v1/ping", &[]).await.is_ok_and(|it| it == "locked") {
            return;
        }
        if node.is_ok_and(|entry| entry.node.status.reachability == Reachability::Ready) {
            return;
        }
        sleep(LOOK_PAUSE).await;
    }
}

/// Runs the daemon in this process until the daemon is stopped. `announce` is called once the daemon serves
/// requests.
///
/// # Errors
/// The reason why the daemon stopped or the announcement failed. A node that never served is removed again.
pub(crate) async fn in_foreground(
    data_dir: &Path,
    announce: impl AsyncFnOnce(&Client) -> Result<(), Failure>,
) -> Result<(), Failure> {
    let (result, served) = run_and_announce(data_dir, announce).await;
    if result.is_err() && !served {
        backend::discard(data_dir);
    }
    result
}

/// The same as [`in_foreground`], but the node's data directory is kept even if the node never served. Other nodes
/// may already be following this node as their leader.
///
/// # Errors
/// The reason why the daemon stopped or the announcement failed.
pub(crate) async fn in_foreground_kept(
    data_dir: &Path,
    announce: impl AsyncFnOnce(&Client) -> Result<(), Failure>,
) -> Result<(), Failure> {
    run_and_announce(data_dir, announce).await.0
}

/// Runs the daemon. Returns its result, and whether it ever started serving.
async fn run_and_announce(
    data_dir: &Path,
    announce: impl AsyncFnOnce(&Client) -> Result<(), Failure>,
) -> (Result<(), Failure>, bool) {
    let client = Client::new(Endpoint::of_data_dir(data_dir));
    let mut served = false;
    let announcing = async {
        while client.get::<Value>("/v1/ping", &[]).await.is_err() {
            sleep(LOOK_PAUSE).await;
        }
        served = true;
        announce(&client).await?;
        std::future::pending().await
    };
    let no_offers = Offers::default();
    let result = tokio::select! {
        result = Box::pin(backend::run_daemon(data_dir, &no_offers)) => result,
        result = announcing => result,
    };
    (result, served)
}

/// Returns a permanent join token as soon as the cluster has a leader.
///
/// # Errors
/// When the node refuses, or no leader is elected in time.
pub(crate) async fn token(client: &Client, role: &str) -> Result<TokenAnswer, Failure> {
    let end = Instant::now() + LEADER_WITHIN;
    loop {
        match client.get(&format!("/v1/tokens/{role}"), &[]).await {
            Err(failure) if failure.exit == Exit::Unreachable && Instant::now() < end => {
                sleep(LOOK_PAUSE).await;
            }
            other => return other,
        }
    }
}
