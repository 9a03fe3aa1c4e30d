//! The rule of updates as one table. The table gives the next step in a slot, based on the slot's state and the
//! phase of the update.
//! | state of the slot | the update is rolling | the update is paused | the update is completed |
//! |---|---|---|---|
//! | it was not updated yet | update it | do nothing | update it |
//! | its new task is starting, or is still monitored | do nothing | do nothing | do nothing |
//! | the new version runs | do nothing | do nothing | do nothing |
//! | its task of the new version must be replaced | start new | start previous | start new |
//! | the new version failed, and the old task runs | retry | retry | retry |
//! | the new version failed, and no task runs | start previous | start previous | start new |
//! "Start new" creates a task of the new version, and "start previous" creates a task of the previous version. The
//! first attempt to update a slot is called the slot's *turn*. The modules `update` and `retry` decide how many
//! slots may have a turn or a retry at the same time.

use swarm_model::update::UpdatePhase;

/// The state of a slot in the update of its service.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum SlotState {
    /// The slot has not had its turn yet. Its tasks have the previous version.
    Waiting,
    /// The slot's new task is starting, or has not yet run for the monitor time of the update policy.
    Trying,
    /// The new version is running in the slot.
    Done,
    /// The slot's task of the new version must be replaced, although that version has not failed in the slot.
    Lost,
    /// The new version failed in the slot, and the old task is still running.
    Failed,
    /// The new version failed in the slot, and the slot has no running task.
    Down,
}

/// The next step in a slot.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Step {
    /// The new version replaces the old task as soon as the slot has a permit.
    Turn,
    /// Nothing.
    Stay,
    /// A task of the new version is created.
    New,
    /// A task of the previous version is created.
    Former,
    /// The new version is tried again alongside the old task, as soon as a permit is free. Slots that wait for
    /// their turn get permits first.
    Retry,
}

/// The next step for a slot, according to the table at the top of this file.
pub(crate) fn step(slot: SlotState, phase: UpdatePhase) -> Step {
    use UpdatePhase::{Completed, Paused, Rolling};
    match (slot, phase) {
        (SlotState::Waiting, Rolling | Completed) => Step::Turn,
        (SlotState::Waiting, Paused) => Step::Stay,
        (SlotState::Trying | SlotState::Done, Rolling | Paused | Completed) => Step::Stay,
        (SlotState::Lost, Rolling | Completed) => Step::New,
        (SlotState::Lost, Paused) => Step::Former,
        (SlotState::Failed, Rolling | Paused | Completed) => Step::Retry,
        (SlotState::Down, Rolling | Paused) => Step::Former,
        (SlotState::Down, Completed) => Step::New,
    }
}
