//! The proxy: on a node without root, it connects tasks to the networks of the cluster. These tasks run directly
//! on the host, without a container.
//!
//! A node without root cannot create network interfaces or firewall rules. Its daemon instead listens on loopback
//! addresses and on the published ports, and tunnels each TCP connection over a mesh stream to the target task's
//! node. See docs/design/proxy.md.

mod dial;
mod endpoints;
mod files;
mod handle;
mod listeners;
pub(crate) mod part;
mod permission;
mod plan;
mod planner;
mod relay;
mod rootless;
mod route;
mod serve;
mod stand_ins;
#[cfg(test)]
mod tests;
mod wire;

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use rustix::process::{Resource, Rlimit, geteuid, getrlimit, setrlimit};
use swarm_control::rootless::is_rootless;
use swarm_model::backoff::Backoff;
use swarm_model::view::View;
use tokio::time::{Instant, sleep, sleep_until};

use self::rootless::Rootless;
use self::stand_ins::StandIns;
use crate::proxy::part::Proxying;

pub use handle::Proxy;
pub(crate) use serve::serve;
#[cfg(any(test, feature = "testing"))]
pub(crate) use wire::{ASK, MESSAGE};

/// Changes of the cluster within this time are applied together.
const GATHER: Duration = Duration::from_millis(20);
/// The initial pause before a step is retried. The pause doubles up to a maximum.
const RETRY: Duration = Duration::from_millis(50);
const RETRY_MAX: Duration = Duration::from_secs(2);

/// The proxy's sockets, which differ between nodes with and without root.
enum Sockets {
    Root(StandIns),
    Rootless(Box<Rootless>),
}

impl Sockets {
    /// See [`Rootless::holder_exit`]. A node with root has no holder.
    async fn holder_exit(&mut self) {
        match self {
            Self::Root(_) => std::future::pending().await,
            Self::Rootless(rootless) => rootless.holder_exit().await,
        }
    }
}

/// Runs until the node stops. `listen` is the listening address of the mesh.
pub(crate) async fn run(proxying: Arc<Proxying>, listen: SocketAddr) {
    proxying.tasks.token().run_until_cancelled(Box::pin(follow(&proxying, listen))).await;
}

async fn follow(proxying: &Arc<Proxying>, listen: SocketAddr) {
    let (mut views, mut members) = (proxying.consensus.task_views(), proxying.gossip.members());
    let is_root = geteuid().is_root();
    let is_needed =
        |view: &Arc<View>| !is_root || view.nodes.values().any(|node| is_rootless(node));
    if proxying.consensus.cluster_views().wait_for(is_needed).await.is_err()
        || views.wait_for(|view| view.has_networks()).await.is_err()
    {
        return;
    }
    // Raise the daemon's limit on open files. Tasks do not inherit the higher limit.
    let maximum = getrlimit(Resource::Nofile).maximum;
    setrlimit(Resource::Nofile, Rlimit { current: maximum, maximum }).ok();
    proxying.proxy.open(getrlimit(Resource::Nofile).current);
    let mut sockets = match is_root {
        true => Sockets::Root(StandIns::default()),
        false => Sockets::Rootless(Box::new(Rootless::new(listen.ip()))),
    };
    let (mut retry, mut again, mut seen) =
        (Backoff::new((RETRY, RETRY_MAX), proxying.id.raw()), None, Arc::<View>::default());
    loop {
        let view = views.newest();
        members.borrow_and_update();
        let is_new = match &mut sockets {
            Sockets::Root(_) => stand_ins::may_differ(&seen, &view),
            Sockets::Rootless(rootless) => rootless.follow(proxying, view.clone()),
        };
        if is_new || again.is_some_and(|at: Instant| at <= Instant::now()) {
            let repeats = match &mut sockets {
                Sockets::Root(stand_ins) => stand_ins.apply(proxying, &view).await,
                Sockets::Rootless(rootless) => rootless.apply(proxying).await,
            };
            let pause = retry.after(is_new);
            again = repeats.then(|| Instant::now() + pause);
        }
        seen = view;
        tokio::select! {
            changed = views.changed() => if changed.is_err() { return },
            changed = members.changed() => if changed.is_err() { return },
            () = sleep_until(again.unwrap_or_else(Instant::now)), if again.is_some() => {}
            () = sockets.holder_exit() => again = Some(Instant::now() + RETRY),
        }
        sleep(GATHER).await;
    }
}
