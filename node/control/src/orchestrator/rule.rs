//! The rule of updates as one table. The table gives the next step in a slot, based on the slot's state and the
//! phase of the update.
//!
//! | the slot | rolling | paused | completed |
//! |---|---|---|---|
//! | was not updated yet | a turn | stays | a turn |
//! | its new task starts, or has to prove itself | stays | stays | stays |
//! | the new version runs | stays | stays | stays |
//! | its task of the new version must be replaced | new version | previous version | new version |
//! | the new version failed, and the old task runs | a retry | a retry | a retry |
//! | the new version failed, and no task runs | previous version | previous version | new version |
//!
//! `update` and `retry` decide how many slots may be in a turn or a retry at the same time.

use swarm_model::update::UpdatePhase;

/// The state of a slot in the update of its service.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum SlotState {
    /// The slot has not had its turn yet. Its tasks have the previous version.
    Waiting,
    /// The slot's new task is starting, or has to prove itself.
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
    /// The new version is tried again alongside the old task, as soon as there is a permit that no first attempt
    /// needs.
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
