//! How many tasks the current CPU use of a service requires.
//!
//! The CPU use of an unmeasured task could be anything from zero to all the CPU that the task is given: its
//! reservation, otherwise its limit, otherwise one CPU. These two extremes give a minimum and a maximum for the
//! required number of tasks. Scaling up is based on the minimum, and scaling down is based on the maximum.

use std::collections::BTreeMap;
use std::sync::Arc;

use swarm_model::autoscale::Autoscale;
use swarm_model::id::TaskId;
use swarm_model::service::Service;
use swarm_model::task::Task;
use swarm_model::task_template::TaskTemplate;
use swarm_model::units::{MilliCpu, Timestamp};
use swarm_model::update::UpdateState;
use swarm_model::view::View;

use crate::budget;
use crate::restart::{Verdict, after_end};
use crate::round_context::{RoundContext, ended_by_itself};

/// CPU use that is within this many percent of the target causes no scaling.
const TOLERANCE: u64 = 10;
/// One scaling step can multiply the number of tasks by this factor or add [`MORE_MAX`] tasks, whichever gives
/// more.
const FACTOR_MAX: u32 = 2;
/// The number of tasks that one step may always add.
const MORE_MAX: u32 = 4;
/// After this many consecutive restarts, a slot no longer prevents scaling down.
const STREAK: u32 = 3;
/// The value that stands for all the CPU that a task is given. CPU use is measured in thousandths.
const WHOLE: u64 = 1000;

/// The number of tasks that the CPU use requires.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Recommendation {
    /// More tasks are needed.
    More {
        /// The required number of tasks, clamped to the service's limits.
        replicas: u32,
        /// The reason.
        reason: String,
    },
    /// All current tasks are needed. Also used if fewer would be enough, but no task may be stopped now.
    All,
    /// Fewer tasks would be enough.
    Fewer {
        /// The number of tasks that would be enough, clamped to the service's limits.
        enough: u32,
    },
    /// Unknown, because there are too few measurements.
    Unknown,
}

/// Computes how many tasks `service` needs. `replicas` is its current desired number.
pub(super) fn of(
    view: &View,
    service: &Service,
    scale: &Autoscale,
    replicas: u32,
    used: &BTreeMap<TaskId, MilliCpu>,
    now: Timestamp,
) -> Recommendation {
    let load = Load::of(view, service, used);
    let aim = u64::from(scale.cpu_percent) * WHOLE / 100;
    let wanted = u64::from(replicas) * aim;
    let (least, most) = (load.measured, load.measured + load.unmeasured * aim.max(WHOLE));
    let tasks = |load: u64| u32::try_from(load.div_ceil(aim)).unwrap_or(u32::MAX);
    if least * 100 > wanted * (100 + TOLERANCE) && tasks(least) > replicas {
        let bound = (replicas.saturating_mul(FACTOR_MAX)).max(replicas.saturating_add(MORE_MAX));
        let more = tasks(least).min(bound).min(scale.max);
        if more <= replicas {
            return Recommendation::All;
        }
        let reason = load.reason(scale, tasks(least));
        return Recommendation::More { replicas: more, reason };
    }
    if !may_shrink(view, service, replicas, now) {
        return Recommendation::All;
    }
    let floor = scale.min.max(budget(service, replicas));
    let fewer = |load: u64| {
        let enough = tasks(load).max(floor);
        (load * 100 < wanted * (100 - TOLERANCE) && enough < replicas).then_some(enough)
    };
    match (fewer(most), fewer(least)) {
        (Some(enough), _) => Recommendation::Fewer { enough },
        (None, Some(_perhaps)) => Recommendation::Unknown,
        (None, None) => Recommendation::All,
    }
}

/// Whether working tasks may be stopped now. No task may be stopped while a task of the service is missing or
/// being replaced, because the current CPU use is then a poor predictor of later use.
fn may_shrink(view: &View, service: &Service, replicas: u32, now: Timestamp) -> bool {
    let nothing = Default::default();
    let facts = RoundContext::for_reading(view, now, &nothing);
    let updated = service.update.as_ref().is_some_and(UpdateState::is_open);
    let mut settled = budget::served(facts, service, &|_| false);
    let tasks = view.tasks_of(service.id).map(AsRef::as_ref);
    settled.extend(tasks.filter(|task| is_hopeless(service, task, now)).map(|task| task.slot));
    !updated && settled.len() >= usize::try_from(replicas).unwrap_or(usize::MAX)
}

/// Whether the slot of `task` will not have a running task soon, because the task found no node, failed
/// repeatedly, or ended and will not be restarted. Such a slot does not prevent scaling down.
fn is_hopeless(service: &Service, task: &Task, now: Timestamp) -> bool {
    if ended_by_itself(task) {
        let next = after_end(task, &service.template.restart_policy, now);
        return task.restart.streak >= STREAK || matches!(next, Verdict::Finished { .. });
    }
    task.is_active()
        && (task.node.is_none() || !task.status.runs() && task.restart.streak >= STREAK)
}

/// The lowest number of slots that `--min-available` allows after one step. The service has `replicas` slots now.
fn budget(service: &Service, replicas: u32) -> u32 {
    let all = usize::try_from(replicas).unwrap_or(usize::MAX);
    let least = service.spec.min_available.map_or(0, |share| share.of(all));
    u32::try_from(least).unwrap_or(u32::MAX)
}

/// The CPU use of a service's tasks. Each task's use is counted in thousandths of the CPU that the task is given.
struct Load {
    /// The sum for the measured tasks.
    measured: u64,
    /// The number of measured tasks.
    count: u64,
    /// The number of unmeasured tasks.
    unmeasured: u64,
}

impl Load {
    fn of(view: &View, service: &Service, used: &BTreeMap<TaskId, MilliCpu>) -> Self {
        let mut load = Self { measured: 0, count: 0, unmeasured: 0 };
        let placed = |task: &&Arc<Task>| task.is_active() && task.node.is_some();
        for task in view.tasks_of(service.id).filter(placed) {
            match used.get(&task.id) {
                Some(used) => {
                    load.measured += share(task, *used);
                    load.count += 1;
                }
                None => load.unmeasured += 1,
            }
        }
        load
    }

    /// Explains why `needed` tasks are needed.
    fn reason(&self, scale: &Autoscale, needed: u32) -> String {
        let busy = self.measured * 100 / WHOLE / self.count.max(1);
        let aim = scale.cpu_percent;
        let more = if needed > scale.max {
            format!("; {needed} tasks would be needed")
        } else {
            String::new()
        };
        format!("its tasks use {busy}% of their CPU, the target is {aim}%{more}")
    }
}

/// The CPU use of `task`, in thousandths of the CPU that it is given.
fn share(task: &Task, used: MilliCpu) -> u64 {
    used.0.saturating_mul(WHOLE) / given(&task.template)
}

/// The CPU that a task is given: its reservation, otherwise its limit, otherwise one CPU.
fn given(template: &TaskTemplate) -> u64 {
    let reserved = Some(template.resources.reservations.cpu).filter(|cpu| cpu.0 > 0);
    let limit = template.resources.limits.cpu.filter(|cpu| cpu.0 > 0);
    reserved.or(limit).map_or(1000, |cpu| cpu.0)
}
