//! Stops the users of volumes for a while: a transfer that has no new data, and never switches.

use std::sync::Arc;

use swarm_model::command::Op;
use swarm_model::id::ObjectId;
use swarm_model::transfer::{PAUSE, Transfer, TransferEdit, TransferPart, TransferReport};

use super::{plan, report};
use crate::core::Core;
use crate::volumes;

/// Keeps the users stopped until it is dropped, or the daemon restarts.
pub(crate) struct Pause {
    core: Arc<Core>,
    id: ObjectId,
}

/// The origin of the pauses that this process holds.
pub(super) fn origin(core: &Core) -> String {
    format!("{PAUSE}{:?}", core.incarnation)
}

/// Returns when the tasks of this node that use `volumes` have ended.
///
/// # Errors
/// When there is no leader, or a volume is being moved or restored.
pub(crate) async fn pause(core: &Arc<Core>, volumes: &[ObjectId]) -> Result<Pause, String> {
    let id = ObjectId::from_raw(core.draw());
    let part = |volume: &ObjectId| TransferPart {
        volume: *volume,
        slots: [].into(),
        origin: origin(core),
    };
    let draft = plan::draft(id, Some(core.id), core.clock.now());
    let transfer = Transfer { to: core.id, parts: volumes.iter().map(part).collect(), ..draft };
    let pause = Pause { core: core.clone(), id };
    Box::pin(volumes::propose_own(
        core,
        Op::Transfer(Box::new(TransferEdit::Begin(transfer))),
        None,
    ))
    .await?;
    report::send(core, id, TransferReport::Filled).await;
    report::until(core, id, |view, it| {
        report::is_stopped(view, it) || report::is_decided(view, it)
    })
    .await;
    pause.check().map(|()| pause)
}

impl Pause {
    /// Lets the users start again.
    ///
    /// # Errors
    /// When they could run before.
    pub(crate) async fn end(self) -> Result<(), String> {
        let stop = self.core.tasks.token();
        stop.run_until_cancelled(report::catch_up(&self.core))
            .await
            .ok_or("the daemon is stopping")?;
        self.check()
    }

    fn check(&self) -> Result<(), String> {
        let view = self.core.consensus.view();
        let holds = view.transfers.get(&self.id).is_some_and(|it| report::is_stopped(&view, it));
        holds.then_some(()).ok_or_else(|| "the tasks were started again too early".to_owned())
    }
}

impl Drop for Pause {
    fn drop(&mut self) {
        let (core, id) = (self.core.clone(), self.id);
        self.core.tasks.spawn("end of a pause", async move {
            let end = report::send(&core, id, TransferReport::Failed(String::new()));
            core.tasks.token().run_until_cancelled(end).await;
        });
    }
}
