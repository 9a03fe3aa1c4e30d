//! Keeps the current and the previous release of each fleet on every manager of the hub. A site that returns after
//! weeks then depends neither on the registry nor on the node on which an image was loaded.

use std::time::Duration;

use futures::FutureExt as _;
use swarm_fleet::{FleetId, Hub, Reports as _};
use swarm_model::backoff::Backoff;
use tokio::time::{sleep, timeout};

use super::payload::{Machines, Origin, Payload, machines, reason};
use crate::federation::Federation;

/// The first and the longest pause after a failure.
pub(super) const RETRY: (Duration, Duration) = (Duration::from_secs(2), Duration::from_secs(600));
/// A burst of changes causes one look at the records.
pub(super) const DEBOUNCE: Duration = Duration::from_secs(1);

/// Runs on each manager of a hub.
pub(crate) async fn stock(fed: Federation) {
    let (mut views, mut done, mut retry) =
        (fed.host().views(), Vec::new(), Backoff::new(RETRY, fed.host().node_id().raw()));
    loop {
        let wanted = releases(&fed.hub());
        done.retain(|it| wanted.contains(it));
        for release in &wanted {
            if !done.contains(release) && fetch(&fed, &release.0, release.1).boxed().await {
                done.push(release.clone());
            }
        }
        let change = async {
            loop {
                sleep(DEBOUNCE).await;
                if releases(&fed.hub()) != wanted || views.changed().await.is_err() {
                    return;
                }
            }
        };
        let is_complete = wanted.iter().all(|it| done.contains(it));
        let changed =
            timeout(if is_complete { Duration::MAX } else { retry.pause() }, change).await;
        if changed.is_ok() {
            retry.reset();
        }
    }
}

fn releases(hub: &Hub) -> Vec<(FleetId, u64)> {
    let mut all = Vec::new();
    for (id, fleet) in hub.fleets() {
        let numbers = [Some(fleet.release), fleet.completed, fleet.previous];
        all.extend(numbers.into_iter().flatten().map(|number| (id.clone(), number)));
    }
    all
}

/// Whether this node now has the release. Only the leader asks registries, and the others copy.
async fn fetch(fed: &Federation, fleet: &FleetId, number: u64) -> bool {
    let (hub, host) = (fed.hub(), fed.host());
    let Some(release) = hub.release(fleet, number) else { return true };
    let payload = Payload::of_release(&fleet.namespace, release);
    let mut wanted: Machines = release.programs.iter().map(|it| it.arch.clone()).collect();
    if !release.images.is_empty() {
        let reports = crate::hub::reports(fed);
        for summary in hub.selected(&release.spec.sites).filter_map(|it| reports.summary(it.0)) {
            wanted.extend(summary.facts.architectures.iter().cloned());
        }
    }
    if wanted.is_empty() {
        wanted = machines(&host.view());
    }
    let leads = host.leader() == Some(host.node_id());
    let fetched = payload
        .fetch(host, &wanted, &|_| if leads { Origin::Registry } else { Origin::Nowhere })
        .await;
    let Err(error) = fetched.map_err(reason) else { return true };
    tracing::info!(%fleet, number, error, "this node has no copy of a release yet");
    false
}
