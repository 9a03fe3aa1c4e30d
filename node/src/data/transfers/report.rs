//! A node's reports about a transfer, and its waits for the cluster's next step.

use std::time::Duration;

use swarm_control::transfers;
use swarm_model::command::Op;
use swarm_model::feature::Feature;
use swarm_model::id::ObjectId;
use swarm_model::transfer::{Transfer, TransferEdit, TransferReport, TransferStep};
use swarm_model::view::View;
use tokio::time::sleep;

use crate::core::Core;
use crate::data::volumes;
use crate::propose;
use crate::worker::Worker;

/// The pause before a failed step is repeated.
pub(super) const RETRY: Duration = Duration::from_millis(500);

/// Waits until the replica has all that the cluster has decided.
pub(super) async fn catch_up(core: &Core) {
    while propose::read_barrier(core).await.is_err() {
        sleep(RETRY).await;
    }
}

/// Returns when the replica has the effect of `report`.
pub(super) async fn send(core: &Core, id: ObjectId, report: TransferReport) {
    let op = Op::Transfer(Box::new(TransferEdit::Report(id, core.id, report)));
    while let Err(error) = Box::pin(volumes::propose_own(core, op.clone(), None)).await {
        tracing::debug!(%error, "cannot report the step of a transfer yet");
        sleep(RETRY).await;
    }
    Box::pin(catch_up(core)).await;
}

/// Waits until the transfer `id` is unknown or meets `condition`.
pub(super) async fn until(core: &Core, id: ObjectId, condition: fn(&View, &Transfer) -> bool) {
    let mut views = core.consensus.views();
    let is_closed = views
        .wait_for(|view| view.transfers.get(&id).is_none_or(|it| condition(view, it)))
        .await
        .is_err();
    if is_closed {
        // The daemon is shutting down.
        std::future::pending::<()>().await;
    }
}

/// Whether the transfer has switched or failed.
pub(super) fn is_decided(_view: &View, transfer: &Transfer) -> bool {
    !matches!(transfer.step, TransferStep::Filling | TransferStep::Stopping)
}

/// Whether the users of the transfer have stopped.
pub(super) fn is_stopped(view: &View, transfer: &Transfer) -> bool {
    transfer.step == TransferStep::Stopping && transfer.is_quiet(view)
}

/// Whether the users of the transfer `id` still run.
pub(super) fn is_filling(core: &Core, id: ObjectId) -> bool {
    core.consensus.view().transfers.get(&id).is_some_and(|it| it.step == TransferStep::Filling)
}

/// Asks the leader to stop the users.
///
/// # Errors
/// Why the users could not run on this node.
pub(super) async fn filled(core: &Core, transfer: &Transfer) -> Result<(), String> {
    if is_filling(core, transfer.id) {
        transfers::check_again(&core.consensus.view(), transfer)?;
        send(core, transfer.id, TransferReport::Filled).await;
    }
    Ok(())
}

/// Waits for the users that the cluster has given up, but that still run on this node.
pub(super) async fn await_orphans(worker: &Worker, transfer: &Transfer) {
    let has_orphan = || {
        let view = worker.consensus.view();
        let folders = transfer.parts.iter().filter_map(|it| it.folder.as_ref());
        let writers = folders.flat_map(|it| swarm_data::folders::writers(&view, &it.path));
        let tasks = transfer.parts.iter().flat_map(|it| view.tasks_with(Feature::Uses(it.volume)));
        tasks.chain(writers.flat_map(|it| view.tasks_of(it.id))).any(|task| {
            let status = worker.board.get().and_then(|board| board.status(task.id));
            status.is_some_and(|it| !it.state.is_terminal())
                && transfer.mount(&task.template, task.slot).is_some()
        })
    };
    while has_orphan() {
        sleep(RETRY).await;
    }
}
