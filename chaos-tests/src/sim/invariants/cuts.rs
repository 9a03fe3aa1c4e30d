//! Invariant Q of docs/design/simulation.md: a cut does not cost a healthy task its life, unless another task of
//! its slot has started. This holds during the cut, and for some time after the node's return.

use std::collections::BTreeMap;

use swarm_model::id::{NodeId, TaskId};
use swarm_model::meta::Version;
use swarm_model::node::{Availability, Reachability};
use swarm_model::task::Task;
use swarm_model::task_state::{DesiredState, ObservedState};
use swarm_model::view::View;

use super::Verdict;

/// How long a task is watched after its node has returned, in milliseconds.
const WATCH_MS: u64 = 5000;

fn is_silent(view: &View, task: &Task) -> bool {
    let node = task.node.and_then(|node| view.nodes.get(&node));
    node.is_some_and(|node| node.status.reachability == Reachability::Down)
}

/// Whether another task in the slot of `task` has started, and was still wanted or changed after `before`. It
/// may have failed while the leader's plan was under way.
fn is_replaced(before: &View, after: &View, task: &Task) -> bool {
    after.tasks_in(task.service, task.slot).any(|other| {
        let is_wanted = other.desired <= DesiredState::Running;
        let is_recent = is_wanted || other.meta.version > before.revision.into();
        other.id != task.id && is_recent && other.status.state >= ObservedState::Starting
    })
}

/// Whether an update has prepared the successor of `task`, which starts when `task` has ended. The leader may have
/// planned the stop just before it recorded that the node is silent.
fn hands_over(view: &View, task: &Task) -> bool {
    view.tasks_in(task.service, task.slot).any(|other| {
        other.template_version != task.template_version
            && other.desired == DesiredState::Ready
            && other.status.state == ObservedState::Ready
    })
}

/// The tasks in the slot of `task`, for the report of a violation.
fn describe_slot(view: &View, task: &Task) -> String {
    let describe = |it: &Task| {
        let (id, node) = (it.id.short(), it.node.map(|node| node.short().to_string()));
        let (version, state) = (it.template_version, it.status.state);
        format!("{id} of {version:?} on {node:?}: {state:?}, desired {:?}", it.desired)
    };
    let tasks: Vec<_> = view.tasks_in(task.service, task.slot).map(|it| describe(it)).collect();
    let name = view.services.get(&task.service).map(|it| it.spec.name.to_string());
    format!("{}.{} {tasks:?}", name.unwrap_or_default(), task.slot)
}

/// The node of `task`, for the report of a violation.
fn describe_node(view: &View, task: &Task) -> String {
    let node = task.node.and_then(|node| view.nodes.get(&node));
    let node = node.map(|it| (it.meta.version, it.status.reachability, &it.spec));
    format!("{node:?} at revision {}", view.revision)
}

/// Checks the step from the view `before` to the view `after`. Returns the number of tasks that are still wanted
/// now that their nodes have returned.
///
/// # Errors
/// When a running task on a silent node was told to stop, although its slot is wanted and has no other task that
/// started. Jobs are not checked, because their runs may end.
pub fn cuts_spare_tasks(before: &View, after: &View) -> Result<usize, String> {
    let mut spared = 0;
    let silent = before.tasks.values().filter(|it| it.takes_work() && is_silent(before, it));
    for old in silent.filter(|task| task.slot.run().is_none()) {
        let Some(task) = after.tasks.get(&old.id) else { continue };
        if !is_silent(after, task) {
            spared += usize::from(task.is_active());
            continue;
        }
        let is_stopped = task.desired == DesiredState::Shutdown && task.status.runs();
        // A drain ends the slot of a global task.
        let node = task.node.and_then(|node| after.nodes.get(&node));
        let is_drained = node.is_some_and(|node| node.spec.availability == Availability::Drain);
        let is_wanted = task.slot.ordinal().is_some() || !is_drained;
        let has_reason = is_replaced(before, after, task) || hands_over(before, task);
        if is_stopped && is_wanted && !has_reason {
            return Err(format!(
                "Q: task {} was told to stop while its node was silent, before a replacement started; \
                 its slot had {}, and has {}",
                task.id.short(),
                describe_slot(before, task),
                describe_slot(after, task),
            ));
        }
    }
    Ok(spared)
}

/// The tasks that were healthy on a silent node, until shortly after the node's return.
#[derive(Debug, Default)]
pub struct Returns(BTreeMap<TaskId, Watch>);

#[derive(Debug)]
struct Watch {
    /// The version of the task's service during the cut. `None` once the leader has had a reason to stop the task:
    /// its plan may be applied after the reason has gone.
    service: Option<Version>,
    /// When the node returned; `None` while it is silent.
    back_at: Option<u64>,
}

impl Returns {
    /// Notes that a client drains `node`. Another request may end the drain before any view shows it.
    pub fn excuse(&mut self, view: &View, node: NodeId) {
        for task in view.tasks_on(node) {
            self.0.entry(task.id).and_modify(|watch| watch.service = None);
        }
    }

    /// Checks the step from the view `before` to the view `after`, at `now` in milliseconds.
    ///
    /// # Errors
    /// When a healthy task was told to stop after its node had returned, and nothing but the cut explains that.
    pub fn see(&mut self, before: &View, after: &View, now: u64) -> Verdict {
        for task in after.tasks.values().filter(|it| it.takes_work() && is_silent(after, it)) {
            let service = after.services.get(&task.service).map(|it| it.meta.version);
            self.0.entry(task.id).or_insert(Watch { service, back_at: None });
        }
        self.0.retain(|id, watch| {
            let Some(task) = after.tasks.get(id) else { return false };
            watch.back_at = (!is_silent(after, task)).then_some(watch.back_at.unwrap_or(now));
            watch.back_at.is_none_or(|at| now.saturating_sub(at) <= WATCH_MS)
        });
        for (id, watch) in &mut self.0 {
            let Some(task) = after.tasks.get(id) else { continue };
            watch.service = watch.service.filter(|version| {
                is_undisturbed(after, task, *version) && !is_replaced(before, after, task)
            });
            if task.desired == DesiredState::Shutdown
                && watch.service.take().is_some()
                && watch.back_at.is_some()
            {
                return Err(format!(
                    "Q: task {} was told to stop after its node had returned, before a replacement started; \
                     its node was {}, and is {}",
                    task.id.short(),
                    describe_node(before, task),
                    describe_node(after, task),
                ));
            }
        }
        Ok(())
    }
}

/// Whether `task` is healthy, its service still has `version`, and no update, drain or eviction concerns it. Jobs
/// are not checked, because their runs may end.
fn is_undisturbed(view: &View, task: &Task, version: Version) -> bool {
    let node = task.node.and_then(|node| view.nodes.get(&node));
    let (Some(service), Some(node)) = (view.services.get(&task.service), node) else {
        return false;
    };
    task.status.is_ready()
        && task.slot.run().is_none()
        && task.eviction.is_none()
        && task.template_version == service.template_version
        && service.meta.version == version
        && !service.removing
        && service.update.as_ref().is_none_or(|update| !update.is_open())
        && node.spec.availability == Availability::Active
        && service.template.placement.constraints.iter().all(|rule| rule.allows(node))
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use swarm_model::fuzz::sample;
    use swarm_model::id::ServiceId;
    use swarm_model::meta::Meta;
    use swarm_model::node::Role;
    use swarm_model::restart::RestartRecord;
    use swarm_model::service::Service;
    use swarm_model::slot::Slot;
    use swarm_model::task::TaskStatus;
    use swarm_model::units::Timestamp;

    use super::*;
    use crate::sim::workload::service_spec;

    /// A cluster with one node and one healthy task.
    fn view(reachability: Reachability, availability: Availability, desired: DesiredState) -> View {
        let (mut view, spec) = (View::default(), service_spec("web", 1, 0, 0));
        let mut node = sample::node(NodeId::from_raw(1), Role::Manager);
        (node.status.reachability, node.spec.availability) = (reachability, availability);
        let (id, template) = (ServiceId::from_raw(1), Arc::new(spec.task_template.clone()));
        view.put_service(Service {
            id,
            meta: Meta::default(),
            spec: Arc::new(spec),
            previous_spec: None,
            template_version: Version(1),
            template: template.clone(),
            removing: false,
            update: None,
            schedule: None,
            scaling: None,
            created_by: None,
        });
        view.put_task(Task {
            id: TaskId::from_raw(1),
            meta: Meta::default(),
            service: id,
            slot: Slot::Replica(1),
            node: Some(node.id),
            template_version: Version(1),
            template,
            desired,
            status: TaskStatus::new(ObservedState::Running, Timestamp::default(), ""),
            not_before: None,
            restart: RestartRecord::default(),
            eviction: None,
            update: None,
            ran_at: None,
            amendment: None,
        });
        view.nodes.insert(node.id, Arc::new(node));
        view
    }

    #[test]
    fn stop_just_after_a_return_is_found_unless_it_has_another_reason() {
        let (active, drain) = (Availability::Active, Availability::Drain);
        for (availability, at, is_found) in
            [(active, 100, true), (drain, 100, false), (active, WATCH_MS + 100, false)]
        {
            let cut = view(Reachability::Down, active, DesiredState::Running);
            let back = view(Reachability::Ready, availability, DesiredState::Running);
            let stopped = view(Reachability::Ready, active, DesiredState::Shutdown);
            let mut returns = Returns::default();
            assert_eq!(returns.see(&View::default(), &cut, 0), Ok(()));
            assert_eq!(returns.see(&cut, &back, 20), Ok(()));
            assert_eq!(
                returns.see(&back, &stopped, at).is_err(),
                is_found,
                "{availability:?} {at}"
            );
        }
    }
}
