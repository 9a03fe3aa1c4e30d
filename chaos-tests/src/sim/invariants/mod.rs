//! Invariants that hold at every moment of a run, one per file. They are pure: they receive observations and
//! return violations. Each invariant is named by a letter; docs/design/simulation.md lists them.

mod addresses;
mod agreement;
mod cuts;
mod health;
mod islands;
mod leaders;
mod progress;
mod slots;
mod state;
mod tasks;

pub use addresses::addresses_hold;
pub use agreement::Agreement;
pub use cuts::{Returns, cuts_spare_tasks};
pub use health::runs_only_when_well;
pub use islands::{Islands, RESIDENT_DELAY_MS, RESIDENT_LABEL};
pub use leaders::Leaders;
pub use progress::{Progress, Seen};
pub use slots::{Running, Slots};
pub use state::State;
pub use tasks::Tasks;

/// The result of a check. The error describes the violation.
pub type Verdict = Result<(), String>;
