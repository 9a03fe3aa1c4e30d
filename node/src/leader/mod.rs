//! The leader's work besides consensus: reconciling, recording statuses, monitoring nodes, choosing voters,
//! autoscaling.
//!
//! This module stores no decisions, so a new leader finds everything that it needs in the view.

mod autoscaler;
mod debounce;
mod image_platforms;
pub mod leadership;
pub(crate) mod lineage;
mod liveness;
mod mistakes;
mod reconciler;
mod recorder;
mod released_volumes;
mod transfers;
mod voters;

use std::sync::Arc;
use std::time::Duration;

use futures::stream::FuturesUnordered;
use futures::{FutureExt as _, StreamExt as _};
use tokio::sync::mpsc;

use crate::core::Core;
use crate::leader::leadership::Leadership;
use crate::membership::departure_tracker::DepartureTracker;
use crate::membership::{authority, port_authority, sealing};

pub(crate) use voters::hand_over;

/// Maximum number of report batches that wait to be recorded.
const REPORTS_WAITING: usize = 1024;
/// Maximum number of waiting requests from nodes that have lost their replica and ask to start again as learners.
const READMISSIONS_WAITING: usize = 16;
/// Pause before the leader's work is resumed after it has ended.
const PAUSE: Duration = Duration::from_millis(20);

/// Does the leader's work whenever this node leads, until cancelled.
pub async fn run(core: Arc<Core>) {
    let mut status = core.consensus.status();
    let cancel = core.tasks.token();
    if core.is_witness() {
        cancel.run_until_cancelled(core.consensus.keep_handing_over()).await;
        return;
    }
    loop {
        let leading = status.wait_for(|status| status.is_leader());
        let term = tokio::select! {
            () = cancel.cancelled() => return,
            leading = leading => match leading {
                Ok(status) => status.term,
                Err(_) => return,
            },
        };
        tracing::info!(term = term.0, "leading the cluster");
        let (reports, waiting) = mpsc::channel(REPORTS_WAITING);
        let ended = cancel.child_token();
        let (readmissions, asked) = mpsc::channel(READMISSIONS_WAITING);
        let leadership = Arc::new(Leadership {
            term,
            reports,
            readmissions,
            ended: ended.clone(),
            departures: DepartureTracker::default(),
            pulses: Default::default(),
        });
        core.leadership.send_replace(Some(leadership.clone()));
        let work = async {
            // All of these loops are needed, so all of them end as soon as one exits.
            // Unlike `select!`, the set polls only the loop that was woken.
            let loops = [
                reconciler::run(&core, term).boxed(),
                recorder::run(&core, waiting).boxed(),
                liveness::run(&core, &leadership).boxed(),
                voters::run(&core, asked).boxed(),
                autoscaler::run(&core, term).boxed(),
                sealing::run(&core).boxed(),
                authority::run(&core).boxed(),
                port_authority::run(&core).boxed(),
                lineage::run(&core).boxed(),
                released_volumes::run(&core).boxed(),
                transfers::run(&core, term).boxed(),
                crate::data::volume_backup::inheritance::run(&core).boxed(),
            ];
            FuturesUnordered::from_iter(loops).next().await;
        };
        tokio::select! {
            () = work => {}
            _ = status.wait_for(|status| !status.is_leader() || status.term != term) => {}
            () = ended.cancelled() => {}
        }
        ended.cancel();
        core.leadership.send_replace(None);
        tracing::info!(term = term.0, "no longer leading the cluster");
        // After a failed hand-over, this node is still the leader. Resume the leader's work, but pause first to
        // avoid a tight loop.
        if cancel.run_until_cancelled(tokio::time::sleep(PAUSE)).await.is_none() {
            return;
        }
    }
}
