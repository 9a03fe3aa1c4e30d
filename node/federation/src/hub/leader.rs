//! The leader's loop: gives links and summaries to the reconciler, and commits at most one batch a second.

use std::time::Duration;

use swarm_fleet::Reconciler;
use tokio::sync::broadcast::error::TryRecvError;
use tokio::time::{Instant, MissedTickBehavior, interval};

use super::memory::Table;
use super::reports;
use crate::federation::Federation;
use crate::link::Links;

const PERIOD: Duration = Duration::from_secs(1);

pub(crate) async fn lead(fed: Federation) {
    let (mut reconciler, mut known) = (Reconciler::default(), Table::new());
    let (began, mut ticks) = (Instant::now(), interval(PERIOD));
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut events = Links::of(&fed).events();
    loop {
        ticks.tick().await;
        let snapshot = reports(&fed);
        loop {
            match events.try_recv() {
                Ok(site) => reconciler.touch(&site),
                Err(TryRecvError::Lagged(_)) => {
                    snapshot.hub.sites().for_each(|(site, _)| reconciler.touch(site));
                }
                Err(TryRecvError::Empty | TryRecvError::Closed) => break,
            }
        }
        for (site, _) in reports::arrived(&known, &snapshot.table) {
            reconciler.touch(&site);
        }
        let edits = reconciler.reconcile(&snapshot.hub, &snapshot, began.elapsed());
        known = snapshot.table;
        if let Err(error) = fed.edit(edits).await
            && !error.is_outdated()
        {
            tracing::warn!(%error, "cannot advance the rollouts of fleets");
        }
    }
}
