//! Adds a random mark to the replicated state, once in each term of this leader. The marks tell copies of a
//! cluster apart if the copies have run separately ([`swarm_model::lineage`]).

use std::sync::Arc;
use std::time::Duration;

use swarm_model::command::{Command, Op};
use swarm_model::meta::Revision;
use swarm_model::view::View;
use swarm_raft::Error;
use swarm_state::readers::{SETTLED, all_read};

use crate::core::Core;

/// Pause after a mark that could not be committed.
const RETRY: Duration = Duration::from_millis(500);

/// Runs until cancelled.
pub(super) async fn run(core: &Core) {
    if is_due(core).await {
        while let Err(error) = mark(core).await {
            tracing::debug!(%error, "cannot add a mark to the history yet");
            tokio::time::sleep(RETRY).await;
        }
    }
    std::future::pending().await
}

/// Waits until all members can read a mark. Returns whether this leader has to add a mark.
///
/// If the state has no mark yet, also waits until all members have been able to read marks for [`SETTLED`]. If a
/// mark appears meanwhile, the result is false. This happens in a new cluster, where the code that creates the
/// cluster adds the first mark.
async fn is_due(core: &Core) -> bool {
    let mut views = core.consensus.task_views();
    let readable = |view: &Arc<View>| all_read(view, core.id, &Op::MarkLineage { mark: 1 });
    loop {
        // This fails only if consensus has stopped, and then the daemon exits.
        if views.wait_for(readable).await.is_err() {
            return false;
        }
        if !views.peek().lineage.is_empty() {
            return true;
        }
        let changed = views.wait_for(|view| !readable(view) || !view.lineage.is_empty());
        match tokio::time::timeout(SETTLED, changed)
            .await
            .map(|view| view.map(|it| it.lineage.is_empty()))
        {
            Err(_elapsed) => return true,
            Ok(Ok(true)) => {}
            Ok(Ok(false) | Err(_)) => return false,
        }
    }
}

/// Adds a mark.
///
/// The state notes removals for `--if-revision` only from the first guarded command on, so a mark is guarded until
/// then. A guard that is refused has the same effect.
///
/// # Errors
/// When the mark was not committed.
pub(crate) async fn mark(core: &Core) -> Result<(), Error> {
    let mark = u64::try_from(core.draw() >> 64).unwrap_or_default();
    let (view, command) = (core.consensus.view(), core.own_command(Op::MarkLineage { mark }));
    if view.intent == Revision(0) {
        let guarded = Command { if_revision: Some(view.revision), ..command.clone() };
        if core.consensus.propose(&guarded).await?.outcome.is_ok() {
            return Ok(());
        }
    }
    core.consensus.propose(&command).await.map(drop)
}
