//! The results of `swarm plan` and `swarm rebalance`: what a change would do.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::id::{ServiceId, TaskId};
use crate::meta::{Revision, Version};
use crate::node_name::NodeName;
use crate::slot::Slot;
use crate::units::Timestamp;

/// The effect of a change if nothing else happens.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(rename_all = "PascalCase")]
pub struct Forecast {
    /// The revision on which the forecast is based. A client can pass it as `if_revision`, so that the change is
    /// applied only if the forecast is still valid.
    pub revision: Revision,
    /// Whether everything has settled by the end of the forecast. If not, the forecast was cut short at one of its
    /// limits.
    pub finished: bool,
    /// Time from the change to the last step, if tasks start at once.
    pub lasts_ms: u64,
    /// The services that the change affects.
    pub services: Vec<ServiceForecast>,
    /// The steps in order.
    pub steps: Vec<Step>,
    /// Number of steps that are omitted from `steps`. They are still counted in `services`.
    pub left_out: u64,
    /// The warnings that the change would cause.
    #[serde(default)]
    pub warnings: Vec<String>,
}

impl Forecast {
    /// Whether the outcome is good: no task is left waiting, no update is rolled back automatically, and the new
    /// runs are complete. Also, no update may end early in a service that the change refers to directly. False if
    /// the forecast was cut short.
    pub fn is_well(&self) -> bool {
        let is_well = |service: &ServiceForecast| {
            let ends = ["", "completed", "canary", "rollback_completed"]
                .contains(&service.update.as_str());
            let done = service.run.as_ref().is_none_or(|run| run.state == "complete");
            service.waiting == 0 && (ends || !service.named) && !service.turns_back && done
        };
        self.finished && self.services.iter().all(is_well)
    }
}

/// The kind of a step in a slot.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(rename_all = "lowercase")]
pub enum StepKind {
    /// A task is stopped to make room for one of higher priority.
    Preempt,
    /// A task is stopped and not replaced. A job's task that succeeds is not reported as a step, but is counted in
    /// the forecast of the run.
    Stop,
    /// A task starts.
    Start,
    /// A running task is replaced by a task of another version.
    Replace,
    /// A task is replaced by one on another node.
    Move,
    /// A task has no node, or should leave its node but cannot.
    Wait,
}

/// One step of a forecast.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(rename_all = "PascalCase")]
pub struct Step {
    /// Time after the change.
    pub after_ms: u64,
    /// The number of the step's batch in the service's update, starting at 1; 0 if the step is not part of an
    /// update.
    pub batch: u32,
    /// Its kind.
    pub kind: StepKind,
    /// The service.
    #[serde(rename = "ServiceID")]
    pub service: ServiceId,
    /// Service and slot, as shown in lists.
    pub name: String,
    /// The slot.
    pub slot: Slot,
    /// The current task that is stopped by this step, if any.
    #[serde(rename = "TaskID")]
    pub task: Option<TaskId>,
    /// The previous node of the slot.
    pub from: Option<NodeName>,
    /// The new node of the slot.
    pub to: Option<NodeName>,
    /// Why the task waits, or which other task needs its resources; may be empty.
    pub reason: String,
}

/// The forecast for one service.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(rename_all = "PascalCase")]
pub struct ServiceForecast {
    /// The service.
    #[serde(rename = "ID")]
    pub id: ServiceId,
    /// Its name.
    pub name: String,
    /// Whether the change refers to this service directly.
    pub named: bool,
    /// Number of steps of each kind.
    pub steps: BTreeMap<StepKind, u64>,
    /// Number of tasks that do not change.
    pub unchanged: u64,
    /// Number of tasks that have no node at the end, or should leave their node but cannot.
    pub waiting: u64,
    /// The final state of the service's update, as in `UpdateStatus`; empty if the service has no update.
    pub update: String,
    /// The reason for that state.
    pub reason: String,
    /// Whether the update is rolled back automatically.
    pub turns_back: bool,
    /// The run that the change starts, if the service is a job.
    pub run: Option<RunForecast>,
    /// The next due time, if the service is a scheduled job that the change refers to.
    pub next_run_at: Option<Timestamp>,
}

/// The forecast for a run of a job. It assumes that the job's programs succeed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(rename_all = "PascalCase")]
pub struct RunForecast {
    /// Its number.
    pub number: u64,
    /// The run's final state, as shown in lists.
    pub state: String,
    /// The reason; may be empty.
    pub reason: String,
    /// Number of slots that must succeed.
    pub completions: u32,
    /// Number of slots that are forecast to succeed.
    pub succeeded: u32,
}

/// A proposed move of one task.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(rename_all = "PascalCase")]
pub struct Move {
    /// The task.
    #[serde(rename = "TaskID")]
    pub task: TaskId,
    /// Its version.
    pub version: Version,
    /// Service and slot.
    pub name: String,
    /// Its current node.
    pub from: NodeName,
    /// The node for the task's replacement.
    pub to: NodeName,
    /// How unevenly the tasks are placed before the move, by the criterion that the move improves.
    pub gain: u64,
    /// A description of the uneven placement.
    pub reason: String,
}
