//! Example-based tests of autoscaling. The tests with random loads are in `autoscaling_property`.

use std::collections::BTreeMap;
use std::time::Duration;

use swarm_model::autoscale::{Autoscale, ScaleStep};
use swarm_model::id::{ServiceId, TaskId};
use swarm_model::plan::{Change, Plan};
use swarm_model::restart::RestartCondition;
use swarm_model::service::{Service, ServiceMode, ServiceSpec};
use swarm_model::slot::Slot;
use swarm_model::task_state::ObservedState;
use swarm_model::units::MilliCpu;

use crate::autoscale::{Trend, Usage, pause, step};
use crate::testing::{Cluster, OFFERED_MEMORY, spec, template};

/// The target CPU use of each task: half a CPU.
pub(super) const AIM: u64 = 500;

pub(super) fn scale(min: u32, max: u32, window_ms: u64) -> Autoscale {
    Autoscale { min, max, cpu_percent: 50, window_ms, rules: None }
}

/// A cluster with one autoscaled service. `trend` is what the leader has observed, but
/// has not yet recorded in the replicated state.
pub(super) struct World {
    pub(super) cluster: Cluster,
    pub(super) web: ServiceId,
    pub(super) trend: Trend,
}

impl World {
    pub(super) fn new(scale: Autoscale, replicas: u32, change: fn(&mut ServiceSpec)) -> Self {
        let mut cluster = Cluster::new(3);
        let mut spec = spec("web", Some(replicas), template("ok"));
        spec.autoscale = Some(scale);
        change(&mut spec);
        let web = cluster.create(spec);
        cluster.settle_now();
        Self { cluster, web, trend: Trend::default() }
    }

    pub(super) fn service(&self) -> &Service {
        &self.cluster.view().services[&self.web]
    }

    pub(super) fn replicas(&self) -> u32 {
        match self.service().spec.mode {
            ServiceMode::Replicated { replicas } => replicas,
            other => panic!("{other:?}"),
        }
    }

    /// The CPU use of each running task if they share `load` thousandths of a CPU.
    pub(super) fn shared(&self, load: u64) -> BTreeMap<TaskId, MilliCpu> {
        let running = self.cluster.running(self.web);
        let each = load / u64::try_from(running.len().max(1)).expect("the count is small");
        running.iter().map(|task| (task.id, MilliCpu(each))).collect()
    }

    /// The leader's decision.
    pub(super) fn decide(&mut self, used: &BTreeMap<TaskId, MilliCpu>) -> Option<ScaleStep> {
        let (view, now) = (self.cluster.view().clone(), self.cluster.now);
        let used = Usage { cpu: used.clone(), ..Usage::default() };
        step(&view, &view.services[&self.web], &used, &mut self.trend, now)
    }

    /// Applies the step, and lets the tasks adjust to it.
    pub(super) fn carry_out(&mut self, step: ScaleStep) {
        let (service, version) = (self.web, self.service().meta.version);
        let changes = vec![Change::Scale { service, version, step }];
        let base = self.cluster.view().revision;
        self.cluster.hand_in(&Plan { changes, ..Plan::default() }, base);
        self.cluster.settle_now();
    }

    /// Measures once with a load that all tasks share, then advances the time to the next measurement.
    fn look(&mut self, load: u64) -> Option<ScaleStep> {
        let step = self.decide(&self.shared(load));
        step.clone().into_iter().for_each(|step| self.carry_out(step));
        let scale = self.service().spec.autoscale.expect("the service is scaled automatically");
        self.cluster.now = self.cluster.now.after(pause(&scale));
        step
    }
}

/// The number of tasks that a service is scaled to after one measurement, and the reason; `None` if it is not
/// scaled. The service has a minimum of two tasks and a maximum of ten. `uses` has the CPU use of each task in
/// percent, or `None` if the task was not measured.
fn follows(uses: &[Option<u64>], change: fn(&mut ServiceSpec)) -> Option<(u32, String)> {
    let replicas = u32::try_from(uses.len()).expect("the count is small");
    let mut world = World::new(scale(2, 10, 0), replicas, change);
    let tasks: Vec<_> = world.cluster.running(world.web).iter().map(|task| task.id).collect();
    let used = tasks.into_iter().zip(uses);
    let used = used.filter_map(|(task, used)| Some((task, MilliCpu((*used)? * 10))));
    match world.decide(&used.collect()) {
        Some(ScaleStep::Scale { replicas, reason }) => Some((replicas, reason)),
        Some(other) => panic!("{other:?}"),
        None => None,
    }
}

#[test]
fn number_of_tasks_follows_the_ratio_of_use_and_target() {
    let number = |uses: &[Option<u64>]| follows(uses, |_| ()).map(|(replicas, _)| replicas);
    for (uses, expect) in [
        (&[Some(50), Some(50)][..], None),
        // CPU use within 10 % of the target has no effect.
        (&[Some(55), Some(55)], None),
        (&[Some(46), Some(45), Some(46)], None),
        (&[Some(60), Some(60)], Some(3)),
        (&[Some(100), Some(90), Some(20)], Some(5)),
        // One step at most doubles the tasks or adds four, whichever gives more. It never exceeds the maximum.
        (&[Some(900), Some(900)], Some(6)),
        (&[Some(400); 5], Some(10)),
        (&[Some(400); 10], None),
        (&[Some(20), Some(20), Some(20)], Some(2)),
        (&[Some(0); 9], Some(2)),
        (&[Some(0); 2], None),
        // An unmeasured task counts as idle when scaling up,
        (&[Some(95), Some(95), None, None], None),
        (&[Some(145), Some(95), None, None], Some(5)),
        // and as fully loaded when scaling down.
        (&[Some(10), Some(10), Some(10), None], Some(3)),
        (&[Some(10), Some(10), None], None),
        (&[None, None, None], None),
    ] {
        assert_eq!(number(uses), expect, "{uses:?}");
    }
}

#[test]
fn cpu_use_is_relative_to_the_reservation_of_a_task() {
    let said = |change| follows(&[Some(40), Some(40)], change);
    assert_eq!(said(|_| ()), None);
    let reserved = |spec: &mut ServiceSpec| {
        spec.task_template.resources.reservations.cpu = MilliCpu(500);
        spec.task_template.resources.limits.cpu = Some(MilliCpu(4000));
    };
    let because = |busy| format!("its tasks use {busy}% of their CPU, the target is 50%");
    assert_eq!(said(reserved), Some((4, because(80))));
    let limited = |spec: &mut ServiceSpec| {
        spec.task_template.resources.limits.cpu = Some(MilliCpu(100));
    };
    assert_eq!(said(limited), Some((6, format!("{}; 16 tasks would be needed", because(400)))));
}

#[test]
fn tasks_are_stopped_after_the_window_down_to_the_largest_number_needed_in_it() {
    let mut world = World::new(scale(1, 10, 60_000), 8, |_| ());
    let began = world.cluster.now;
    let mut steps = Vec::new();
    for load in [AIM, AIM, 3 * AIM, AIM, 2 * AIM, 0, 0, 0] {
        let at = world.cluster.now.since(began).as_secs();
        steps.extend(world.look(load).map(|step| (at, step)));
    }
    let reason = "no more than 3 needed in 60 s".to_owned();
    let low = ScaleStep::Low { most: 3 };
    assert_eq!(steps, [(20, low), (70, ScaleStep::Scale { replicas: 3, reason })]);
    assert_eq!(world.cluster.running(world.web).len(), 3);
}

#[test]
fn need_for_all_tasks_restarts_the_window_and_short_lulls_are_not_recorded() {
    let mut world = World::new(scale(1, 10, 60_000), 4, |_| ());
    for _ in 0..9 {
        assert_eq!([4, 1, 1].map(|tasks| world.look(tasks * AIM)), [None, None, None]);
    }
    assert_eq!(world.look(AIM), Some(ScaleStep::Low { most: 1 }));
    assert_eq!(world.look(2 * AIM), Some(ScaleStep::Low { most: 2 }));
    assert_eq!(world.look(AIM), None);
    assert_eq!(world.look(4 * AIM), Some(ScaleStep::Needed));
    assert_eq!(world.service().scaling, None);
}

#[test]
fn next_leader_continues_the_window() {
    let mut world = World::new(scale(1, 10, 60_000), 8, |_| ());
    let began = world.cluster.now;
    for _ in 0..4 {
        world.look(AIM);
    }
    assert!(world.service().scaling.is_some(), "the start of the window is recorded");
    world.trend = Trend::default();
    // The next leader has measured nothing yet.
    assert_eq!(world.decide(&BTreeMap::new()), None);
    while world.replicas() == 8 {
        world.look(AIM);
    }
    let scaled_at = world.service().scaling.as_ref().and_then(|state| state.scaled_at);
    let lasted = scaled_at.expect("the number of tasks was reduced").since(began);
    assert!(lasted <= Duration::from_secs(70), "scaling down took {lasted:?}");
}

#[test]
fn window_that_a_wrong_clock_started_in_the_future_starts_again() {
    let mut world = World::new(scale(1, 10, 60_000), 8, |_| ());
    let now = world.cluster.now;
    world.cluster.now = now.after(Duration::from_secs(86_400));
    world.carry_out(ScaleStep::Low { most: 1 });
    world.cluster.now = now;
    assert_eq!(world.look(AIM), Some(ScaleStep::Needed));
    while world.replicas() == 8 {
        assert!(
            world.cluster.now.since(now) <= Duration::from_secs(90),
            "the service must be scaled down within 90 s"
        );
        world.look(AIM);
    }
}

#[test]
fn no_task_is_stopped_while_others_are_missing_or_being_updated() {
    let mut world = World::new(scale(1, 10, 0), 4, |_| ());
    let lost = world.cluster.running(world.web)[0].id;
    world.cluster.report(lost, ObservedState::Failed);
    assert_eq!(world.decide(&world.shared(0)), None);
    world.cluster.settle_now();
    world.cluster.update(world.web, |spec| {
        let process = spec.task_template.runtime.program_mut();
        process.command = vec!["slow".to_owned()];
    });
    world.cluster.settle_now();
    assert_eq!(world.cluster.running(world.web).len(), 4, "the old tasks keep running");
    assert_eq!(world.decide(&world.shared(0)), None);
    let more = world.decide(&world.shared(8 * AIM));
    assert!(matches!(more, Some(ScaleStep::Scale { replicas: 8, .. })), "{more:?}");
}

#[test]
fn tasks_without_a_node_do_not_prevent_scaling_down() {
    let half = |spec: &mut ServiceSpec| {
        spec.task_template.resources.reservations.memory.0 = OFFERED_MEMORY.0 / 2;
    };
    let mut world = World::new(scale(1, 10, 0), 8, half);
    assert_eq!(world.cluster.running(world.web).len(), 6, "two on each of three nodes");
    while world.replicas() > 1 {
        assert!(
            world.look(0).is_some(),
            "the number of tasks must fall below {}",
            world.replicas()
        );
    }
}

#[test]
fn slots_that_fail_repeatedly_or_have_finished_do_not_prevent_scaling_down() {
    for condition in [RestartCondition::Any, RestartCondition::None] {
        let mut world = World::new(scale(1, 10, 0), 6, |_| ());
        world.cluster.update(world.web, |spec| {
            spec.task_template.restart_policy.condition = condition;
        });
        world.cluster.settle();
        let crash = |world: &mut World| {
            let tasks = world.cluster.active(world.web);
            let first = tasks.iter().find(|task| task.slot == Slot::Replica(1));
            let Some(first) = first.map(|task| task.id) else { return };
            world.cluster.report(first, ObservedState::Failed);
            world.cluster.round();
        };
        crash(&mut world);
        let waits = condition == RestartCondition::Any;
        assert_eq!(
            world.decide(&world.shared(0)).is_none(),
            waits,
            "only a pending restart prevents scaling down: {condition}"
        );
        (0..3).for_each(|_| crash(&mut world));
        while world.replicas() > 1 {
            assert!(
                world.look(0).is_some(),
                "{condition}: the number of tasks must fall below {}",
                world.replicas()
            );
        }
        assert_eq!(world.cluster.running(world.web).len(), 1);
    }
}

#[test]
fn min_available_limits_each_step_down() {
    let ends = |share: &'static str| {
        let mut world = World::new(scale(1, 10, 0), 8, |_| ());
        world.cluster.update(world.web, |spec| {
            spec.min_available = Some(share.parse().expect("the share is valid"));
        });
        let mut numbers = Vec::new();
        while let Some(step) = world.look(0) {
            numbers.push(world.replicas());
            assert!(numbers.len() < 8, "{share}: {step:?} {numbers:?}");
        }
        numbers
    };
    assert_eq!(ends("0"), [1]);
    assert_eq!(ends("3"), [3]);
    assert_eq!(ends("50%"), [4, 2, 1]);
    assert_eq!(ends("100%"), [0; 0]);
}

#[test]
fn interval_between_measurements_follows_from_the_window() {
    for (window_ms, expect_ms) in [(300_000, 10_000), (20_000, 5000), (2000, 1000), (0, 1000)] {
        assert_eq!(pause(&scale(1, 2, window_ms)), Duration::from_millis(expect_ms));
    }
}

#[test]
fn rules_pace_the_steps_in_both_directions() {
    use swarm_model::autoscale::{ScalePace, ScaleRules};
    let check = |rules, replicas, load, expect: [u32; 6]| {
        let mut world =
            World::new(Autoscale { rules: Some(rules), ..scale(1, 20, 20_000) }, replicas, |_| ());
        let seen = expect.map(|_| {
            if let Some(step) = world.decide(&world.shared(load)) {
                world.carry_out(step);
            }
            world.cluster.now = world.cluster.now.after(Duration::from_secs(30));
            world.replicas()
        });
        assert_eq!(seen, expect, "{rules:?}");
    };
    let none = ScaleRules::default();
    let two = ScalePace { tasks: 2, tasks_period_ms: 60_000, ..none.up };
    let both = ScalePace { percent: 50, percent_period_ms: 60_000, ..two };
    check(ScaleRules { up: both, ..none }, 4, 20 * AIM, [6, 6, 9, 9, 14, 14]);
    check(
        ScaleRules { up: ScalePace { is_strict: true, ..both }, ..none },
        2,
        20 * AIM,
        [3, 3, 5, 5, 7, 7],
    );
    check(ScaleRules { up_window_ms: 60_000, ..none }, 1, 8 * AIM, [1, 1, 5, 5, 5, 8]);
    check(ScaleRules { down: two, ..none }, 6, 0, [6, 4, 4, 2, 2, 1]);
    check(ScaleRules { down: ScalePace { tasks: 0, ..two }, ..none }, 6, 0, [6; 6]);
    check(ScaleRules { cpu_milli: 100, ..none }, 1, 300, [3; 6]);
    // Memory that is not measured may be needed.
    check(ScaleRules { memory_percent: 50, ..none }, 6, 0, [6; 6]);
}
