//! Tests updates with any policy and any kind of program, under changing and faulty leaders. The policy's limits
//! on changing and unavailable slots must hold in every view, and a failing update must end as its policy says.
//! The result must be the same with and without faults of the leader.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::select;
use swarm_model::command::Op;
use swarm_model::history::Cause;
use swarm_model::id::ServiceId;
use swarm_model::service::ServiceSpec;
use swarm_model::slot::Slot;
use swarm_model::task::Task;
use swarm_model::task_state::{DesiredState, ObservedState};
use swarm_model::task_template::TaskTemplate;
use swarm_model::update::{
    Canary, FailureAction, Order, UpdateKind, UpdatePhase, UpdatePolicy, UpdateState,
};
use swarm_model::view::View;

use super::property::{policy, policy_with_canary};
use crate::testing::{Cluster, program, spec, template, times};

/// A fault of the leader in one round.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Fault {
    /// No fault.
    None,
    /// The leader fails before its plan is applied.
    Lost,
    /// The leader times out too early, and proposes the plan again.
    Twice,
    /// The leader makes its plan from an outdated view. The number is the view's age in rounds.
    Behind(usize),
    /// No agent reports in this round.
    Deaf,
}

pub(super) fn fault() -> impl Strategy<Value = Fault> {
    prop_oneof![
        4 => Just(Fault::None),
        1 => Just(Fault::Lost),
        1 => Just(Fault::Twice),
        2 => (1usize..4).prop_map(Fault::Behind),
        1 => Just(Fault::Deaf),
    ]
}

/// A zone without nodes.
const NOWHERE: &str = "nowhere";

/// One update: number of slots, policy and new version.
#[derive(Debug, Clone, Copy)]
struct Case {
    replicas: u32,
    /// The zones that the tasks are restricted to, before and after the update.
    zones: (Option<&'static str>, Option<&'static str>),
    update: UpdatePolicy,
    rollback: UpdatePolicy,
    program: &'static str,
}

fn case() -> impl Strategy<Value = Case> {
    let program = select(vec!["new", "fail", "reject", "flaky", "slow"]);
    let zones = (select(vec![None, Some("z0")]), select(vec![None, Some("z1"), Some(NOWHERE)]));
    (1u32..7, policy_with_canary(), policy(), program, zones).prop_map(
        |(replicas, mut update, mut rollback, program, zones)| {
            // Use at least 1 ms, because an update with a monitor time of zero cannot detect that a task fails.
            update.monitor_ms = update.monitor_ms.max(1);
            if rollback.failure_action == Some(FailureAction::Rollback) {
                rollback.failure_action = None;
            }
            Case { replicas, zones, update, rollback, program }
        },
    )
}

impl Case {
    /// The expected result.
    fn end(self) -> (UpdateKind, UpdatePhase) {
        let tolerated = self.program == "new" || self.update.max_failure_permille == 1000;
        if tolerated && self.zones.1 != Some(NOWHERE) {
            return (UpdateKind::Update, UpdatePhase::Completed);
        }
        match self.update.failure_action {
            Some(FailureAction::Continue) => (UpdateKind::Update, UpdatePhase::Completed),
            Some(FailureAction::Pause) => (UpdateKind::Update, UpdatePhase::Paused),
            Some(FailureAction::Rollback) | None => (UpdateKind::Rollback, UpdatePhase::Completed),
        }
    }

    /// Maximum number of slots that may change at the same time.
    fn permits(self) -> usize {
        let most = |policy: UpdatePolicy| match policy.parallelism {
            0 => self.replicas as usize,
            permits => permits as usize,
        };
        most(self.update).max(most(self.rollback))
    }
}

/// The final state.
#[derive(Debug, PartialEq, Eq)]
struct End {
    kind: UpdateKind,
    phase: UpdatePhase,
    spec: ServiceSpec,
    history: Vec<(ServiceSpec, bool, bool)>,
    /// The running program in each slot; `None` if tasks keep failing.
    runs: Option<BTreeMap<Slot, String>>,
}

struct World {
    case: Case,
    cluster: Cluster,
    web: ServiceId,
}

fn confine(template: &mut TaskTemplate, zone: Option<&str>) {
    let rule = zone.map(|zone| format!("node.labels.zone=={zone}"));
    let rule = rule.map(|rule| rule.parse().expect("the constraint is valid"));
    template.placement.constraints = rule.into_iter().collect();
}

impl World {
    fn new(case: Case) -> Self {
        let mut cluster = Cluster::new(3);
        let mut spec = spec("web", Some(case.replicas), template("ok"));
        confine(&mut spec.task_template, case.zones.0);
        (spec.update, spec.rollback) = (case.update, case.rollback);
        let web = cluster.create(spec);
        cluster.settle();
        cluster.update(web, |spec| {
            let process = spec.task_template.runtime.program_mut();
            process.command = vec![case.program.to_owned()];
            confine(&mut spec.task_template, case.zones.1);
        });
        Self { case, cluster, web }
    }

    fn state(&self) -> UpdateState {
        self.cluster.view().services[&self.web].update.clone().expect("the service has an update")
    }

    /// Runs rounds until the update is over and, if possible, everything is settled.
    fn run(&mut self, faults: &[Fault]) {
        let mut past: Vec<View> = Vec::new();
        for round in 0..2000 {
            let fault = faults.get(round).copied().unwrap_or(Fault::None);
            past.push(self.cluster.view().clone());
            let plan = match fault {
                Fault::Behind(rounds) => {
                    let view = past[past.len().saturating_sub(rounds + 1)].clone();
                    self.round_on(&view, 1)
                }
                Fault::Lost => self.round_on(&self.cluster.view().clone(), 0),
                Fault::Twice => self.round_on(&self.cluster.view().clone(), 2),
                Fault::None | Fault::Deaf => self.round_on(&self.cluster.view().clone(), 1),
            };
            let heard = fault != Fault::Deaf && self.cluster.agents();
            self.check(self.cluster.view());
            if fault != Fault::None || plan.0 || heard {
                continue;
            }
            let state = self.state();
            if state.phase != UpdatePhase::Rolling {
                return;
            }
            if state.awaits_promotion() {
                let clean = !self.case.update.auto_promote || self.case.program != "new";
                assert!(
                    clean,
                    "with auto_promote, a working canary must not wait for a user: {:#?}",
                    self.case
                );
                let id = self.web;
                self.cluster.apply(Op::PromoteUpdate { id }).expect("a canary waits");
                continue;
            }
            let wake = plan.1.expect("an active update requests a wake-up");
            self.cluster.now = wake.max(self.cluster.now.after(Duration::from_millis(1)));
        }
        panic!("the update hangs: {:#?} {:#?}", self.state(), self.cluster.active(self.web));
    }

    /// Continues for a while after the update has ended. Failed slots must be retried within the same limits.
    fn linger(&mut self) {
        for _ in 0..50 {
            let (now, view) = (self.cluster.now, self.cluster.view().clone());
            let (planned, wake) = self.round_on(&view, 1);
            if self.cluster.agents() || planned {
                continue;
            }
            let Some(at) = wake else { return };
            self.cluster.now = at.max(now.after(Duration::from_millis(1)));
        }
    }

    /// A leader makes a plan from `view` and proposes it. `times` is the number of proposals. Returns whether
    /// there was anything to do, and the time of the next wake-up.
    fn round_on(
        &mut self,
        view: &View,
        times: usize,
    ) -> (bool, Option<swarm_model::units::Timestamp>) {
        let scope = crate::Scope::everything();
        let plan = crate::reconcile(view, &scope, self.cluster.now, &mut self.cluster.ids);
        for _ in 0..times {
            for view in self.cluster.prefixes(&plan, view.revision) {
                self.check(&view);
            }
            self.cluster.hand_in(&plan, view.revision);
        }
        (!plan.changes.is_empty(), plan.wake_at())
    }

    /// Checks that two numbers stay within the parallelism of the update or its rollback. The first is the number
    /// of active tasks beyond the number of replicas. The second is the number of slots that have no running task
    /// although no task in the slot has failed.
    fn check(&self, view: &View) {
        let mut slots: BTreeMap<Slot, Vec<&Task>> = BTreeMap::new();
        for task in view.tasks_of(self.web) {
            slots.entry(task.slot).or_default().push(task);
        }
        let timeout = Duration::from_millis(self.case.update.start_timeout_ms);
        let has_failed = |tasks: &[&Task]| {
            tasks.iter().any(|task| {
                let ended =
                    matches!(task.status.state, ObservedState::Failed | ObservedState::Rejected);
                let late = program(task) == "slow"
                    && task.meta.created_at.after(timeout) <= self.cluster.now;
                ended || late || task.restart.failed_update.is_some()
            })
        };
        let sound = || slots.values().filter(|tasks| !has_failed(tasks));
        let active = view.tasks_of(self.web).filter(|task| task.is_active()).count();
        let (most, permits) = (self.case.replicas as usize, self.case.permits());
        assert!(active <= most + permits, "{active} tasks for {most} replicas: {:#?}", self.case);
        self.check_canary(view, &slots);
        let serves = |task: &&&Task| {
            task.desired <= DesiredState::Running && task.status.state == ObservedState::Running
        };
        let stops = [self.case.update, self.case.rollback]
            .iter()
            .any(|policy| policy.order == Some(Order::StopFirst));
        let idle = |tasks: &&Vec<&Task>| tasks.iter().find(serves).is_none();
        // With start-first, a slot always keeps its running task, whatever happens to the new task.
        let (down, most) = if stops {
            (sound().filter(idle).count(), permits)
        } else {
            (slots.values().filter(idle).count(), 0)
        };
        assert!(down <= most, "{down} slots have no running task: {:#?} {slots:#?}", self.case);
        assert!(slots.len() <= self.case.replicas as usize, "{} slots", slots.len());
        for tasks in slots.values() {
            let active: Vec<_> = tasks.iter().filter(|task| task.is_active()).collect();
            let alike =
                active.iter().filter(|it| it.template_version == active[0].template_version);
            assert!(active.len() <= 2 && alike.count() <= 1, "{active:#?}");
        }
    }

    /// Checks that only the slots of the canary have the new version until the update is promoted.
    fn check_canary(&self, view: &View, slots: &BTreeMap<Slot, Vec<&Task>>) {
        let canary = view.services[&self.web].update.as_ref().and_then(|update| update.canary);
        let Some(Canary::Trying | Canary::Waiting) = canary else { return };
        let Some(share) = self.case.update.canary else { return };
        let new = |tasks: &&Vec<&Task>| tasks.iter().any(|task| program(task) == self.case.program);
        let (new, most) =
            (slots.values().filter(new).count(), share.of(self.case.replicas as usize));
        assert!(new <= most.max(1), "{new} slots have the new version: {:#?}", self.case);
    }

    fn end(&self) -> End {
        let view = self.cluster.view();
        let service = &view.services[&self.web];
        let state = self.state();
        let history = view.histories[&self.web].records().iter().map(|record| {
            let back = matches!(record.cause, Cause::RolledBack { .. });
            (ServiceSpec::clone(&record.spec), record.proven, back)
        });
        let running = self.cluster.running(self.web);
        let runs = running.iter().map(|task| (task.slot, program(task).to_owned())).collect();
        let process = service.spec.task_template.runtime.program();
        let stable = matches!(process.command[0].as_str(), "ok" | "new");
        End {
            kind: state.kind,
            phase: state.phase,
            spec: ServiceSpec::clone(&service.spec),
            history: history.collect(),
            runs: stable.then_some(runs),
        }
    }
}

proptest! {
    #![proptest_config(times(3))]

    #[test]
    fn any_update_respects_its_rules_and_limits_with_faulty_leaders(
        case in case(), faults in vec(fault(), 0..40),
    ) {
        let mut quiet = World::new(case);
        quiet.run(&[]);
        let end = quiet.end();
        prop_assert_eq!((end.kind, end.phase), case.end(), "{:?}", quiet.state());
        if let Some(runs) = &end.runs {
            let programs: BTreeSet<_> = runs.values().map(String::as_str).collect();
            let moved = case.program == "new" && case.zones.1 != Some(NOWHERE);
            let expect = if moved { "new" } else { "ok" };
            prop_assert_eq!(programs.into_iter().collect::<Vec<_>>(), [expect]);
            prop_assert_eq!(runs.len(), case.replicas as usize);
        }
        let mut troubled = World::new(case);
        troubled.run(&faults);
        prop_assert_eq!(end, troubled.end());
        troubled.linger();
    }
}
