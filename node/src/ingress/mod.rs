//! HTTP routes. Each node with root runs the [proxy](swarm_ingress) as a process of its own, and gives it a table
//! from its replica. The leader keeps the certificates. See docs/design/ingress.md.

pub(crate) mod certificates;
pub(crate) mod keys;
mod process;
pub(crate) mod report;
mod stored;
mod supplied;
mod table;
mod wishes;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use swarm_ingress::table::Table;
use swarm_model::id::NodeId;
use tokio::io::AsyncReadExt as _;
use tokio::sync::watch;
use tokio::time::sleep;

use self::keys::Keys;
use self::process::Running;
pub use self::process::end;
use crate::core::Core;
use crate::network::part::Overlay;

/// The shortest time between two tables. The changes in between are applied together.
const GATHER: Duration = Duration::from_millis(20);
/// The pause after a failure of the proxy.
const RETRY: Duration = Duration::from_millis(500);
/// How often a port that another program has is tried again.
const REBIND: Duration = Duration::from_secs(3);

/// Runs until the node stops. The proxy goes on.
pub(crate) async fn run(overlay: Arc<Overlay>) {
    if !overlay.is_witness() {
        overlay.tasks.token().run_until_cancelled(Box::pin(follow(&overlay))).await;
    }
}

async fn follow(overlay: &Overlay) {
    let mut views = overlay.consensus.task_views();
    // A daemon that finds no routes leaves a proxy alone unless the leader agrees: its replica may be new.
    if !views.peek().has_routes() && process::was_started(overlay).await {
        while !views.peek().has_routes()
            && Box::pin(crate::propose::read_barrier(overlay)).await.is_err()
        {
            sleep(REBIND).await;
        }
        if !views.peek().has_routes() {
            stop(overlay).await;
        }
    }
    while views.wait_for(|view| view.has_routes()).await.is_ok() {
        let (told, keys) = watch::channel(keys::load(overlay).await);
        let removed = tokio::select! {
            () = keys::follow(overlay, &told) => return,
            () = serve(overlay, keys) => return,
            removed = views.wait_for(|view| !view.has_routes()) => removed,
        };
        if removed.is_ok() {
            stop(overlay).await;
        }
    }
}

async fn stop(core: &Core) {
    process::retire(core).await;
    keys::forget(core).await;
}

/// Keeps a proxy running.
async fn serve(overlay: &Overlay, mut keys: watch::Receiver<Keys>) {
    let mut last_failure = None;
    loop {
        let failure = match Box::pin(feed(overlay, &mut keys)).await {
            Ok(Fed::Stopping) => return,
            Ok(Fed::Outdated) => continue,
            Err(error) => error.to_string(),
        };
        if last_failure.as_ref() != Some(&failure) {
            tracing::warn!(error = failure, "the HTTP proxy does not run: starting it again");
            process::note_failure(overlay, failure.clone()).await;
            last_failure = Some(failure);
        }
        sleep(RETRY).await;
    }
}

/// Why a proxy gets no more tables.
enum Fed {
    /// Its ports have changed.
    Outdated,
    /// The node stops.
    Stopping,
}

/// Starts or adopts a proxy, and keeps its table up to date.
async fn feed(overlay: &Overlay, keys: &mut watch::Receiver<Keys>) -> std::io::Result<Fed> {
    let (mut tasks, mut cluster) =
        (overlay.consensus.task_views(), overlay.consensus.cluster_views());
    let (mut members, mut silent) = (overlay.gossip.members(), overlay.silent.subscribe());
    let mut posts = overlay.board.get().map(|board| board.posts());
    let ports = tasks.peek().proxy_ports();
    let mut running = Running::start(overlay, ports).await?;
    let mut told: Option<(Table, BTreeSet<NodeId>)> = None;
    loop {
        let view = overlay.with_own_statuses(&tasks.newest());
        if view.proxy_ports() != ports {
            return Ok(Fed::Outdated);
        }
        let table = table::of(&view, (overlay.id, &overlay.heard()), &keys.borrow_and_update());
        let next = (table, silent.borrow_and_update().clone());
        if told.as_ref() != Some(&next) {
            running.serve(overlay, told.insert(next).clone()).await?;
        }
        let has_all_ports = running.listen(overlay).await?;

        sleep(GATHER).await;
        tokio::select! {
            changed = tasks.changed() => if changed.is_err() { return Ok(Fed::Stopping) },
            Ok(()) = cluster.changed() => {}
            Ok(()) = members.changed() => {}
            Ok(()) = keys.changed() => {}
            Ok(()) = silent.changed() => {}
            Some(()) = async { posts.as_mut()?.changed().await.ok() } => {}
            () = sleep(REBIND), if !has_all_ports => {}
            _closed = running.watch.read_u8() => return Err(std::io::Error::other("its process has exited")),
        }
    }
}
