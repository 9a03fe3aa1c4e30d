//! A minimal task that is assigned to a node.

use std::sync::Arc;

use crate::id::{NodeId, ServiceId, TaskId};
use crate::meta::{Meta, Version};
use crate::restart::RestartRecord;
use crate::runtime::{Program, RuntimeSpec};
use crate::slot::Slot;
use crate::task::{Task, TaskStatus};
use crate::task_state::{DesiredState, ObservedState};
use crate::task_template::TaskTemplate;
use crate::units::Timestamp;

/// The node of the tasks.
pub const NODE: NodeId = NodeId::from_raw(1);

/// A task with the program `command`.
pub fn task(id: u128, command: &str) -> Task {
    let process = Program { command: vec![command.to_owned()], ..Default::default() };
    Task {
        id: TaskId::from_raw(id),
        meta: Meta::default(),
        service: ServiceId::from_raw(9),
        slot: Slot::Replica(1),
        node: Some(NODE),
        template_version: Version(1),
        template: Arc::new(TaskTemplate {
            runtime: RuntimeSpec::Process(process),
            stop_grace_ms: 1,
            ..TaskTemplate::default()
        }),
        desired: DesiredState::Running,
        status: TaskStatus::new(ObservedState::Assigned, Timestamp::default(), ""),
        not_before: None,
        restart: RestartRecord::default(),
        eviction: None,
        update: None,
        ran_at: None,
        amendment: None,
    }
}
