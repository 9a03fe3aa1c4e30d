//! Proposes the decisions of [`swarm_control::transfer`].

use std::time::Duration;

use swarm_control::transfer::{stops, verdict};
use swarm_model::command::Op;
use swarm_model::meta::Term;
use tokio::time::{sleep, timeout};

use crate::core::Core;

/// The least time between two proposals.
const PAUSE: Duration = Duration::from_millis(50);
/// How often the time limits of unfinished transfers are checked.
const TICK: Duration = Duration::from_secs(5);

/// Runs until cancelled.
pub(super) async fn run(core: &Core, term: Term) {
    let (mut all, mut rare) = (core.consensus.views(), core.consensus.cluster_views());
    loop {
        rare.newest();
        let (view, now) = (all.newest(), core.clock.now());
        let (changes, base) = (stops(&view), view.revision);
        let op = match view.transfers.values().find_map(|it| verdict(&view, it, now)) {
            Some(edit) => Some(Op::Transfer(Box::new(edit))),
            None => (!changes.is_empty()).then_some(Op::ApplyPlan { term, base, changes }),
        };
        let is_busy = view.transfers.values().any(|it| it.result().is_none());
        drop(view);
        if let Some(op) = op {
            if let Err(error) = core.consensus.propose(&core.own_command(op)).await {
                tracing::debug!(%error, "cannot take a transfer further yet");
            }
            sleep(PAUSE).await;
            continue;
        }
        let changed = match is_busy {
            true => timeout(TICK, all.changed()).await.unwrap_or(Ok(())),
            false => rare.changed().await,
        };
        // This fails only if consensus has stopped, and then the daemon exits.
        if changed.is_err() {
            return std::future::pending().await;
        }
    }
}
