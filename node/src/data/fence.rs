//! Stops the users of a volume before the cluster may restore it on another node. See [`swarm_data::lease`].

use std::collections::BTreeMap;
use std::time::Duration;

use futures::future::join;
use swarm_agent::data::holds::Hold;
use swarm_data::holders::{holds, is_up};
use swarm_data::lease::{Lease, is_revoked, wait_reason};
use swarm_file::memory;
use swarm_model::id::ObjectId;
use swarm_model::node::Role;
use swarm_model::runtime::Signal;
use swarm_model::view::View;
use swarm_runtime::Leases;
use tokio::sync::watch;
use tokio::time::{Instant, sleep};

use crate::core::Core;
use crate::propose;
use crate::worker::Worker;

const TICK: Duration = Duration::from_secs(1);
/// The longest time between two renewals.
const RENEWAL_MAX: Duration = Duration::from_secs(5);
/// The longest lease of a new daemon, which does not know how much of the lease its predecessor has used.
const UNCONFIRMED_MAX: Duration = Duration::from_secs(30);

fn leases(core: &Core, view: &View) -> Vec<(ObjectId, Lease)> {
    view.backups.keys().filter_map(|id| Some((*id, Lease::of(view, *id, core.id)?))).collect()
}

/// Runs while a policy asks for failovers, and otherwise has no timer.
pub(super) async fn run(worker: &Worker) {
    let mut views = worker.consensus.cluster_views();
    let is_needed = |view: &View| {
        view.backups.values().any(|it| it.policy.restore_after_ms.is_some())
            || !leases(worker, view).is_empty()
    };
    // The watchdog of an earlier daemon may have leases that this state no longer needs.
    let mut has_watchdog = Leases::may_be_enforced(&memory::memory_dir(&worker.data_dir));
    loop {
        while has_watchdog && !is_needed(&worker.consensus.view()) {
            if propose::read_barrier(worker).await.is_ok() && !is_needed(&worker.consensus.view()) {
                has_watchdog = !instruct_watchdog(worker, &[], Instant::now()).await;
            }
            sleep(TICK).await;
        }
        if views.wait_for(|view| is_needed(view)).await.is_err() {
            return;
        }
        let renewed = watch::Sender::new(Instant::now());
        let work = Box::pin(join(renew(worker, &renewed), enforce(worker, &renewed)));
        tokio::select! {
            biased;
            () = async { drop(views.wait_for(|view| !is_needed(view)).await) } => {}
            _ = work => {}
        }
        has_watchdog = !instruct_watchdog(worker, &[], Instant::now()).await;
    }
}

async fn renew(worker: &Worker, renewed: &watch::Sender<Instant>) {
    let mut watched = Vec::new();
    loop {
        let (asked, present) = (Instant::now(), leases(worker, &worker.consensus.view()));
        let shortest = present.iter().map(|(_, it)| it.term).min();
        let is_due =
            shortest.is_some_and(|it| renewed.borrow().elapsed() >= (it / 8).min(RENEWAL_MAX));
        if shortest.is_none() {
            renewed.send_replace(asked);
        }
        // Until its first renewal, a daemon leaves the watchdog the times of its predecessor.
        if present != watched && worker.holds.is_confirmed() {
            let since = *renewed.borrow();
            instruct_watchdog(worker, &present, since).await;
            watched = present;
        }
        if (is_due || !worker.holds.is_confirmed())
            && propose::read_barrier(worker).await.is_ok()
            && is_up(&worker.consensus.view(), worker.id)
        {
            watched = leases(worker, &worker.consensus.view());
            if instruct_watchdog(worker, &watched, asked).await {
                renewed.send_replace(asked);
                worker.holds.confirm();
            }
        }
        sleep(TICK).await;
    }
}

/// Returns whether the watchdog has the leases.
async fn instruct_watchdog(
    worker: &Worker,
    leases: &[(ObjectId, Lease)],
    renewed: Instant,
) -> bool {
    let view = worker.consensus.view();
    let managers = view.nodes.values().filter(|it| it.spec.role == Role::Manager);
    let terms = leases.iter().map(|(id, it)| (worker.volumes.files_path(*id), it.term + it.grace));
    let leases = Leases {
        terms: terms.collect(),
        data_dir: worker.data_dir.clone(),
        memory_dir: memory::memory_dir(&worker.data_dir),
        managers: managers.map(|it| it.id).filter(|it| *it != worker.id).collect(),
    };
    for runtime in worker.runtimes.iter() {
        if let Err(error) = runtime.enforce(leases.clone(), renewed.elapsed()).await {
            tracing::warn!(%error, "cannot pass the leases of volumes to the watchdog");
            return false;
        }
    }
    true
}

async fn enforce(worker: &Worker, renewed: &watch::Sender<Instant>) {
    // Each hold, with the time at which its users are killed.
    let mut fenced: BTreeMap<ObjectId, (Hold, Instant)> = BTreeMap::new();
    loop {
        let since = *renewed.borrow();
        let (view, mut expired) = (worker.consensus.view(), Vec::new());
        let longest = if worker.holds.is_confirmed() { Duration::MAX } else { UNCONFIRMED_MAX };
        for (id, Lease { term, grace }) in leases(worker, &view) {
            if since.elapsed() >= term.min(longest) || is_revoked(&view, id, worker.id) {
                expired.push(id);
                fenced.entry(id).or_insert_with(|| {
                    tracing::warn!(volume_id = %id, "stopping the users of a volume that may fail over");
                    (worker.holds.hold(vec![id], wait_reason(&view, id)), since + term.min(longest) + grace)
                });
            }
        }
        let is_leaving = |id| {
            is_revoked(&view, id, worker.id)
                || !holds(&view, id, worker.id)
                    && swarm_data::volume_users::user(&view, worker.id, id).is_some()
        };
        fenced.retain(|id, _| expired.contains(id) || is_leaving(*id));
        drop(view);
        for (id, (hold, deadline)) in &fenced {
            if Instant::now() >= *deadline && !hold.is_quiet() {
                kill_writers(worker, *id).await;
            }
        }
        sleep(TICK).await;
    }
}

async fn kill_writers(worker: &Worker, id: ObjectId) {
    for runtime in worker.runtimes.iter() {
        let writers =
            runtime.writers(vec![worker.volumes.files_path(id)]).await.unwrap_or_default();
        let kills = writers.iter().map(|it| runtime.stop(it.run, Signal::KILL, Duration::ZERO));
        // The next tick repeats a kill that has failed.
        drop(tokio::time::timeout(TICK, futures::future::join_all(kills)).await);
    }
}
