//! This node's copies of mirrored volumes. It passes Raft's records to the [mirror process](swarm_mirror),
//! proposes what that asks for, and mounts the volumes whose primary it has. See docs/design/mirror.md.

mod conversion;
mod copy;
mod keeper;
mod mount;
mod part;
mod process;
mod promotion;
mod upkeep;

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use futures::stream::FuturesUnordered;
use futures::{FutureExt as _, StreamExt as _};
use swarm_model::id::ObjectId;

use self::part::{Mirrors, Volume};
#[cfg(feature = "testing")]
pub use self::process::end;
pub use self::process::{begin_shutdown, finish_shutdown, run_if_asked};
use crate::worker::Worker;

/// The time in which a new primary mounts its volume.
const MOUNT_WITHIN: Duration = Duration::from_secs(15);

/// Lets a reader of the files of `volumes` wait for their mounts, if this node has just become their primary.
pub(crate) async fn await_mounts(worker: &Worker, volumes: &[ObjectId]) {
    let is_own = |id: &&ObjectId| {
        worker.consensus.view().copy_set(**id).is_some_and(|it| it.primary() == worker.id)
    };
    let mounts = Vec::from_iter(volumes.iter().filter(is_own).map(|it| worker.holds.served(*it)));
    drop(tokio::time::timeout(MOUNT_WITHIN, futures::future::join_all(mounts)).await);
}

/// Runs until the node stops. The process and the mounts stay. `listen` is the address of the mesh.
pub(crate) async fn run(worker: Arc<Worker>, listen: SocketAddr) {
    let (cancel, volumes) = (worker.tasks.token(), worker.volumes.clone());
    let mirrors = Arc::new(Mirrors::new(worker, listen));
    let work = async {
        let mut views = mirrors.consensus.cluster_views();
        let mut found = mirrors.work.run(move || volumes.copies()).await;
        let (mut kept, mut running) = (BTreeSet::new(), FuturesUnordered::new());
        running.push(promotion::run(&mirrors).map(|()| None).boxed());
        running.push(conversion::unpack_former_copies(&mirrors).map(|()| None).boxed());
        loop {
            found.extend(views.newest().mirrors.keys());
            for id in std::mem::take(&mut found).into_iter().filter(|it| kept.insert(*it)) {
                let volume = Volume::new(mirrors.clone(), id);
                running.push(keeper::run(volume).map(move |()| Some(id)).boxed());
            }
            tokio::select! {
                biased;
                Some(ended) = running.next() => kept.retain(|it| Some(*it) != ended),
                changed = views.changed() => if changed.is_err() { return },
            }
        }
    };
    cancel.run_until_cancelled(Box::pin(work)).await;
}
