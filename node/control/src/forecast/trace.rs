//! The trace of a forecast: the moments at which each changed task was created, placed and stopped.
//!
//! A forecast applies a proposed change to a copy of the state, and then runs `reconcile` in rounds. This module
//! only records, and draws no conclusions.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use swarm_model::command::Op;
use swarm_model::edit::Edit;
use swarm_model::id::{NodeId, ServiceId, TaskId};
use swarm_model::op_table::About;
use swarm_model::task::Task;
use swarm_model::units::Timestamp;
use swarm_model::view::View;

/// A moment of a forecast: the time and the round, because several rounds may have the same time.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Moment {
    pub(super) at: Timestamp,
    pub(super) round: u32,
}

/// The trace of one task.
#[derive(Debug)]
pub(super) struct TaskTrace {
    /// Its last state.
    pub(super) task: Arc<Task>,
    /// When the task was created, if it did not exist before the change.
    pub(super) born: Option<Moment>,
    /// When the task got its node, if it had none before the change.
    pub(super) placed: Option<Moment>,
    /// When the task ended or was stopped, if it is new or was active before the change.
    pub(super) ended: Option<Moment>,
}

/// The whole trace.
#[derive(Debug)]
pub(super) struct Trace {
    /// The view before the change.
    pub(super) before: View,
    /// The view right after the change.
    pub(super) asked: View,
    /// When the change was made.
    pub(super) began: Timestamp,
    /// Number of rounds.
    pub(super) rounds: u32,
    /// The services to which the change refers.
    pub(super) subjects: BTreeSet<ServiceId>,
    /// The nodes to which the change refers.
    pub(super) nodes: BTreeSet<NodeId>,
    /// The changed tasks.
    pub(super) traces: BTreeMap<TaskId, TaskTrace>,
}

impl Trace {
    pub(super) fn new(before: View, began: Timestamp) -> Self {
        Self {
            asked: before.clone(),
            before,
            began,
            rounds: 0,
            subjects: BTreeSet::new(),
            nodes: BTreeSet::new(),
            traces: BTreeMap::new(),
        }
    }

    /// Records the service or node to which `op` refers.
    pub(super) fn note_subject(&mut self, op: &Op) {
        match op.properties().about {
            About::Service(id) => self.subjects.extend([id]),
            About::Node(id) => self.nodes.extend([id]),
            About::Object(_) | About::Other => {}
        }
        if let Op::EditAll { edits } = op {
            self.subjects.extend(edits.iter().filter_map(|edit| match edit {
                Edit::CreateService { id, .. }
                | Edit::UpdateService { id, .. }
                | Edit::RemoveService { id, .. } => Some(*id),
                Edit::Access(_)
                | Edit::CreateObject { .. }
                | Edit::UpdateObject { .. }
                | Edit::RemoveObject { .. }
                | Edit::PutResource { .. }
                | Edit::RemoveResource { .. }
                | Edit::Namespace(_)
                | Edit::Amend(_)
                | Edit::Require { .. } => None,
            }));
        }
    }

    /// Whether `task` belongs to a job's run that did not exist before the change.
    pub(super) fn begins_run(&self, task: &Task) -> bool {
        let run = task.slot.run();
        run.is_some_and(|run| !self.before.runs.contains_key(&(task.service, run)))
    }

    /// Records the new state of task `id`. `task` is `None` if the task was removed.
    pub(super) fn note(&mut self, id: TaskId, task: Option<&Arc<Task>>, at: Timestamp) {
        let now = Moment { at, round: self.rounds };
        let before = self.before.tasks.get(&id);
        let Some(task) = task else {
            let traced = self.traces.get_mut(&id).filter(|traced| traced.task.is_active());
            traced.into_iter().for_each(|traced| traced.ended = Some(now));
            return;
        };
        let traced = self.traces.entry(id).or_insert_with(|| TaskTrace {
            task: task.clone(),
            born: before.is_none().then_some(now),
            placed: None,
            ended: None,
        });
        let had_node = before.is_some_and(|before| before.node.is_some());
        if task.node.is_some() && !had_node {
            traced.placed.get_or_insert(now);
        }
        if !task.is_active() && before.is_none_or(|before| before.is_active()) {
            traced.ended.get_or_insert(now);
        }
        traced.task = task.clone();
    }
}
