//! Replaces the replica of a worker that has voted in a later term than the leader's, for example just before its
//! demotion. Such a replica accepts no records, and the leader does not step down for a worker.

use std::sync::Arc;
use std::time::Duration;

use swarm_model::node::Role;

use crate::core::Core;
use crate::recovery::{divergence, quarantine};

/// A deposed leader has noticed the loss of its majority within this time, and a candidate has won or lost.
const SETTLED: Duration = Duration::from_secs(10);

/// Runs until cancelled.
pub(crate) async fn run(core: Arc<Core>) {
    core.tasks.token().run_until_cancelled(watch(&core)).await;
}

async fn watch(core: &Core) {
    loop {
        core.consensus.refused_older_leader().await;
        let term = core.consensus.status_now().term;
        core.consensus.pause(core.stretch(SETTLED)).await;
        let status = core.consensus.status_now();
        if status.term != term || core.identity.borrow().role() != Role::Worker {
            continue;
        }
        for voter in status.voters.into_iter().filter(|voter| *voter != core.id) {
            let Ok(Some(told)) = core.consensus.outline_of(voter, &[0]).await else { continue };
            if told.leads && told.outline.term < term.0 {
                // If the managers were set back, this replica has lost records to report.
                Box::pin(divergence::check(core)).await;
                quarantine::enter(core, "it has voted in a later term than the leader's").await;
                return;
            }
        }
    }
}
