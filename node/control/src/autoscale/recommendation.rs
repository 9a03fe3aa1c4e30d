//! How many tasks the current use of CPU and memory requires.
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
const TOLERANCE: u128 = 10;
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
    used: &Usage,
    now: Timestamp,
) -> Recommendation {
    let rules = scale.rules.unwrap_or_default();
    let targets = [
        (Measure::CpuShare, u64::from(scale.cpu_percent) * WHOLE / 100),
        (Measure::Cpu, rules.cpu_milli.into()),
        (Measure::MemoryShare, u64::from(rules.memory_percent) * WHOLE / 100),
        (Measure::Memory, rules.memory_bytes),
    ];
    let loads =
        targets.into_iter().filter(|it| it.1 > 0).map(|it| Load::of(view, service, used, it));
    let loads: Vec<Load> = loads.collect();
    let [up, down] =
        [rules.up, rules.down].map(|it| it.tolerance_percent.map_or(TOLERANCE, u128::from));
    let tasks = |sum: u128, aim: u128| {
        let wanted = u128::from(replicas) * aim;
        let steady = wanted * 100_u128.saturating_sub(down)..=wanted * (100 + up);
        if steady.contains(&(sum * 100)) {
            replicas
        } else {
            u32::try_from(sum.div_ceil(aim)).unwrap_or(u32::MAX)
        }
    };
    let highest = loads.iter().map(|it| (tasks(it.measured, it.aim), it)).max_by_key(|it| it.0);
    let Some((least, load)) = highest else { return Recommendation::All };
    let most =
        loads.iter().map(|it| tasks(it.measured + it.unmeasured, it.aim)).fold(least, Ord::max);
    if least > replicas {
        let bound = match rules.up.tasks_period_ms.max(rules.up.percent_period_ms) {
            0 => replicas.saturating_mul(FACTOR_MAX).max(replicas.saturating_add(MORE_MAX)),
            _ => u32::MAX,
        };
        let more = least.min(bound).min(scale.max);
        if more <= replicas {
            return Recommendation::All;
        }
        return Recommendation::More { replicas: more, reason: load.reason(scale, least) };
    }
    if !may_shrink(view, service, replicas, now) {
        return Recommendation::All;
    }
    let floor = scale.min.max(budget(service, replicas));
    let fewer = |tasks: u32| Some(tasks.max(floor)).filter(|it| *it < replicas);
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

/// What the tasks of a service have used recently. A missing task was not measured.
#[derive(Debug, Clone, Default)]
pub struct Usage {
    /// The CPU use.
    pub cpu: BTreeMap<TaskId, MilliCpu>,
    /// The working set in bytes.
    pub memory: BTreeMap<TaskId, u64>,
}

/// What a target is about. A share is in thousandths of what the task is given.
#[derive(Clone, Copy)]
enum Measure {
    CpuShare,
    Cpu,
    MemoryShare,
    Memory,
}

impl Measure {
    fn of(self, task: &Task, used: &Usage) -> Option<u64> {
        let (cpu, memory) = (used.cpu.get(&task.id), used.memory.get(&task.id));
        let resources = &task.template.resources;
        match self {
            Self::CpuShare => Some(cpu?.0.saturating_mul(WHOLE) / given(&task.template)),
            Self::Cpu => Some(cpu?.0),
            Self::MemoryShare => {
                let reserved = Some(resources.reservations.memory).filter(|it| it.0 > 0);
                memory?.saturating_mul(WHOLE).checked_div(reserved.or(resources.limits.memory)?.0)
            }
            Self::Memory => memory.copied(),
        }
    }
}

/// The use of a service's tasks by one measure.
struct Load {
    measure: Measure,
    /// The target for one task.
    aim: u128,
    /// The sum for the measured tasks.
    measured: u128,
    /// The number of measured tasks.
    count: u128,
    /// The sum for the other tasks if they are busy.
    unmeasured: u128,
}

impl Load {
    fn of(view: &View, service: &Service, used: &Usage, (measure, aim): (Measure, u64)) -> Self {
        let mut load = Self { measure, aim: aim.into(), measured: 0, count: 0, unmeasured: 0 };
        let busy = match measure {
            Measure::CpuShare | Measure::MemoryShare => aim.max(WHOLE),
            Measure::Cpu | Measure::Memory => aim,
        };
        let placed = |task: &&Arc<Task>| task.is_active() && task.node.is_some();
        for task in view.tasks_of(service.id).filter(placed) {
            match measure.of(task, used) {
                Some(used) => {
                    load.measured += u128::from(used);
                    load.count += 1;
                }
                None => load.unmeasured += u128::from(busy),
            }
        }
        load
    }

    /// Explains why `needed` tasks are needed.
    fn reason(&self, scale: &Autoscale, needed: u32) -> String {
        let (part, unit, what) = match self.measure {
            Measure::CpuShare => (WHOLE / 100, "%", "their CPU"),
            Measure::Cpu => (1, "m", "CPU"),
            Measure::MemoryShare => (WHOLE / 100, "%", "their memory"),
            Measure::Memory => (1 << 20, " MiB", "memory"),
        };
        let [busy, aim] =
            [self.measured / self.count.max(1), self.aim].map(|it| it / u128::from(part));
        let more = if needed > scale.max {
            format!("; {needed} tasks would be needed")
        } else {
            String::new()
        };
        format!("its tasks use {busy}{unit} of {what}, the target is {aim}{unit}{more}")
    }
}

/// The CPU that a task is given: its reservation, otherwise its limit, otherwise one CPU.
fn given(template: &TaskTemplate) -> u64 {
    let reserved = Some(template.resources.reservations.cpu).filter(|cpu| cpu.0 > 0);
    let limit = template.resources.limits.cpu.filter(|cpu| cpu.0 > 0);
    reserved.or(limit).map_or(1000, |cpu| cpu.0)
}
