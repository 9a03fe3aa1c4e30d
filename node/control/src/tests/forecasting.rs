//! Examples and a property test that compare forecasts with what really happens afterwards.

use std::collections::BTreeMap;
use std::time::Duration;

use proptest::collection::vec;
use proptest::prelude::*;
use swarm_model::actor::Actor;
use swarm_model::command::{Command, Op};
use swarm_model::event::Event;
use swarm_model::forecast::{Forecast, Step, StepKind};
use swarm_model::id::{NodeId, ServiceId, TaskId};
use swarm_model::meta::{Revision, Term};
use swarm_model::node::{Availability, NodeSpec, Reachability};
use swarm_model::outcome::{Outcome, Rejection};
use swarm_model::schedule::{CatchUp, Overlap, ScheduleSpec};
use swarm_model::service::{Priority, ServiceMode, ServiceSpec};
use swarm_model::share::Share;
use swarm_model::slot::Slot;
use swarm_model::task::Task;
use swarm_model::task_state::{DesiredState, ObservedState};
use swarm_model::task_template::TaskTemplate;
use swarm_model::units::Timestamp;
use swarm_model::update::UpdateState;
use swarm_model::view::View;
use swarm_state::machine::Machine;

use super::property::{Shape, policy_with_canary, shape};
use crate::forecast::{World, forecast};
use crate::testing::{Cluster, OFFERED_MEMORY, job, port, spec, template, times};
use crate::{Scope, explain};

/// A copy of a cluster's state, like the copy that a node makes for a forecast.
struct Copy(Machine);

impl World for Copy {
    fn view(&self) -> &View {
        self.0.view()
    }

    fn apply(&mut self, at: Timestamp, op: Op) -> (Outcome, Vec<Event>) {
        let next = Revision(self.0.view().revision.0 + 1);
        let actor = Actor::default();
        let command = Command { request: None, at, actor, op, if_revision: None, admission: None };
        self.0.apply(next, Term::default(), &command)
    }
}

/// The forecast for `ops`, and the simulated view at the end of the forecast.
fn forecast_of(cluster: &Cluster, ops: Vec<Op>) -> Result<(Forecast, View), Rejection> {
    let mut world = Copy(Machine::trial(cluster.view().clone()));
    let told = forecast(&mut world, ops, cluster.now, &mut cluster.ids.clone())?;
    Ok((told, world.view().clone()))
}

pub(super) fn told(cluster: &Cluster, op: Op) -> Forecast {
    let (told, _) = forecast_of(cluster, vec![op]).expect("the op is accepted");
    assert!(told.finished, "{told:#?}");
    assert_eq!(told.revision, cluster.view().revision);
    told
}

pub(super) fn change(
    cluster: &Cluster,
    id: ServiceId,
    change: impl FnOnce(&mut ServiceSpec),
) -> Op {
    let mut spec = ServiceSpec::clone(&cluster.view().services[&id].spec);
    change(&mut spec);
    Op::UpdateService { id, version: None, spec: Box::new(spec), steered: true }
}

fn create(cluster: &Cluster, spec: ServiceSpec) -> Op {
    let id = ServiceId::draw(&mut cluster.ids.clone());
    Op::CreateService { id, spec: Box::new(spec) }
}

fn drain(cluster: &Cluster, id: NodeId) -> Op {
    let spec =
        NodeSpec { availability: Availability::Drain, ..cluster.view().nodes[&id].spec.clone() };
    Op::UpdateNode { id, version: None, spec, drain_deadline: None }
}

fn kinds(told: &Forecast) -> Vec<(StepKind, &str)> {
    told.steps.iter().map(|step| (step.kind, step.name.as_str())).collect()
}

fn node(step: &Step) -> (Option<NodeId>, Option<NodeId>) {
    (step.from.as_ref().map(|place| place.id), step.to.as_ref().map(|place| place.id))
}

#[test]
fn new_service_has_a_step_for_each_slot_and_the_slots_without_a_node_wait() {
    let mut cluster = Cluster::new(2);
    let mut heavy = template("ok");
    heavy.resources.reservations.memory = OFFERED_MEMORY;
    let told = told(&cluster, create(&cluster, spec("web", Some(3), heavy.clone())));
    let expect =
        [(StepKind::Start, "web.1"), (StepKind::Start, "web.2"), (StepKind::Wait, "web.3")];
    assert_eq!(kinds(&told), expect);
    assert!(told.steps[2].reason.contains("insufficient memory"), "{told:#?}");
    assert!(!told.is_well() && told.services[0].waiting == 1);
    assert!(cluster.view().services.is_empty(), "the forecast leaves the state unchanged");
    let web = cluster.create(spec("web", Some(3), heavy));
    cluster.settle();
    let runs: Vec<_> = cluster.running(web).iter().map(|task| task.node).collect();
    let foretold: Vec<_> = told.steps[..2].iter().map(|step| node(step).1).collect();
    assert_eq!(runs, foretold);
}

#[test]
fn waiting_tasks_of_other_services_are_not_part_of_the_forecast() {
    let mut cluster = Cluster::new(1);
    let other = cluster.create(spec("other", Some(1), template("ok")));
    let web = cluster.create(spec("web", Some(1), template("ok")));
    cluster.settle();
    cluster.update(other, |spec| {
        spec.task_template.resources.reservations.memory.0 = OFFERED_MEMORY.0 * 2;
    });
    let told = told(&cluster, change(&cluster, web, |spec| spec.task_template.force_update = 1));
    assert_eq!(kinds(&told), [(StepKind::Replace, "web.1")]);
    assert_eq!(told.services.iter().map(|it| it.name.as_str()).collect::<Vec<_>>(), ["web"]);
}

#[test]
fn incomplete_forecast_is_not_good() {
    let cluster = Cluster::new(1);
    let told = told(&cluster, create(&cluster, spec("web", Some(1), template("ok"))));
    assert!(told.is_well());
    assert!(!Forecast { finished: false, ..told }.is_well());
}

#[test]
fn update_is_forecast_in_batches_with_their_times() {
    let mut cluster = Cluster::new(3);
    let mut slow = spec("web", Some(5), template("ok"));
    (slow.update.parallelism, slow.update.monitor_ms, slow.update.delay_ms) = (2, 5000, 1000);
    let web = cluster.create(slow);
    cluster.settle();
    let told = told(&cluster, change(&cluster, web, |spec| spec.task_template.force_update = 1));
    let batches: Vec<_> = told.steps.iter().map(|step| (step.batch, step.after_ms)).collect();
    assert_eq!(batches, [(1, 0), (1, 0), (2, 6000), (2, 6000), (3, 12_000)]);
    assert!(told.steps.iter().all(|step| step.kind == StepKind::Replace && step.task.is_some()));
    assert_eq!((told.services[0].update.as_str(), told.is_well()), ("completed", true));
    assert_eq!(told.lasts_ms, 12_000);
}

#[test]
fn update_that_fits_nowhere_is_forecast_to_be_rolled_back() {
    let mut cluster = Cluster::new(2);
    let mut web = spec("web", Some(2), template("ok"));
    web.update.start_timeout_ms = 60_000;
    let web = cluster.create(web);
    cluster.settle();
    let told = told(
        &cluster,
        change(&cluster, web, |spec| {
            spec.task_template.resources.reservations.memory.0 = OFFERED_MEMORY.0 + 1;
        }),
    );
    assert_eq!(kinds(&told), [(StepKind::Wait, "web.1")]);
    let service = &told.services[0];
    assert_eq!((service.update.as_str(), service.unchanged), ("rollback_completed", 2));
    assert!(service.reason.contains("not running in time"), "{service:?}");
    assert!(!told.is_well(), "the new version does not reach Running");
}

#[test]
fn forecast_of_a_drain_has_the_moves_and_the_tasks_that_stay() {
    let mut cluster = Cluster::new(3);
    let web = cluster.create(spec("web", Some(3), template("ok")));
    let all = cluster.create(spec("all", None, template("ok")));
    cluster.settle();
    let gone = cluster.nodes[0];
    let told = told(&cluster, drain(&cluster, gone));
    let of = |id: ServiceId| {
        told.steps.iter().find(|step| step.service == id).expect("the step is listed")
    };
    let (moved, stopped) = (of(web), of(all));
    assert_eq!((moved.kind, stopped.kind, told.steps.len()), (StepKind::Move, StepKind::Stop, 2));
    let (from, to) = node(moved);
    assert_eq!((from, node(stopped)), (Some(gone), (Some(gone), None)));
    cluster.drain(gone);
    cluster.settle();
    assert_eq!(cluster.running_on(web, to.expect("the move has a destination")), 2);
    assert!(told.is_well() && told.services.iter().all(|service| service.unchanged == 2));
}

#[test]
fn forecast_of_a_stuck_drain_has_the_waiting_tasks() {
    let mut cluster = Cluster::new(4);
    let mut web = spec("web", Some(4), template("ok"));
    web.task_template.ports = vec![port(80)];
    web.min_available = Some(Share::Count(3));
    let web = cluster.create(web);
    let mut heavy = spec("heavy", Some(1), template("ok"));
    heavy.task_template.resources.reservations.memory.0 = OFFERED_MEMORY.0 + 1;
    cluster.create(heavy);
    cluster.drain(cluster.nodes[1]);
    cluster.settle();
    assert_eq!(cluster.running(web).len(), 3, "one task has no node even before the change");
    let told = told(&cluster, drain(&cluster, cluster.nodes[2]));
    let told_of: Vec<_> = told.services.iter().map(|it| (it.name.as_str(), it.waiting)).collect();
    assert_eq!(told_of, [("web", 2)], "no other service is affected");
    let waits = |step: &Step| step.kind == StepKind::Wait && step.reason.contains("port 80/tcp");
    assert!(told.steps.len() == 2 && told.steps.iter().all(waits), "{told:#?}");
    assert!(!told.is_well());
}

#[test]
fn forecast_of_a_drain_names_the_tasks_that_a_budget_holds_back() {
    let mut cluster = Cluster::new(3);
    let mut all = spec("all", None, template("ok"));
    all.min_available = Some(Share::Percent(100));
    let all = cluster.create(all);
    cluster.settle();
    let stuck = cluster.nodes[1];
    let mut op = drain(&cluster, stuck);
    if let Op::UpdateNode { drain_deadline, .. } = &mut op {
        *drain_deadline = Some(cluster.now.after(Duration::from_secs(60)));
    }
    let told = told(&cluster, op);
    let [step] = told.steps.as_slice() else { panic!("{told:#?}") };
    assert_eq!(
        (step.kind, step.slot, node(step)),
        (StepKind::Wait, Slot::Node(stuck), (Some(stuck), None))
    );
    assert_eq!(step.reason, "held back by --min-available 100%: 3 running, at least 3 required");
    assert!(!told.is_well() && told.services[0].waiting == 1, "{told:#?}");
    cluster.drain(stuck);
    cluster.settle();
    assert_eq!(cluster.running(all).len(), 3);
}

#[test]
fn tasks_and_nodes_have_the_same_names_as_in_lists() {
    let mut cluster = Cluster::new(3);
    for (number, id) in cluster.nodes.clone().into_iter().enumerate().skip(1) {
        let mut description = cluster.view().nodes[&id].description.clone();
        description.hostname = "vm".to_owned();
        let addr = format!("127.0.0.{number}:2377");
        let incarnation = Default::default();
        cluster
            .apply(Op::DescribeNode { id, incarnation, description, addr })
            .expect("the node exists");
    }
    let (alone, one) = (cluster.nodes[0], cluster.nodes[1]);
    let on = |id: NodeId| vec![format!("node.id=={id}").parse().expect("the constraint is valid")];
    let mut low = spec("low", None, template("ok"));
    low.task_template.resources.reservations.memory = OFFERED_MEMORY;
    let new = told(&cluster, create(&cluster, low.clone()));
    let mut names: Vec<_> = new.steps.iter().map(|step| step.name.clone()).collect();
    names.sort();
    let mut expect: Vec<_> = cluster.nodes.iter().map(|id| format!("low.{id}")).collect();
    expect.sort();
    assert_eq!(names, expect);
    cluster.create(low.clone());
    cluster.settle();
    for (id, name) in [(alone, "n0".to_owned()), (one, format!("vm ({})", one.short()))] {
        let mut vital = spec(&format!("vital{}", id.short()), Some(0), low.task_template.clone());
        vital.priority = Priority(90);
        vital.task_template.placement.constraints = on(id);
        let vital = cluster.create(vital);
        let said =
            explain(cluster.view(), vital, cluster.now).expect("the service exists").preemption;
        assert_eq!(said, format!("on {name} low.{id} would end"));
    }
}

#[test]
fn forecast_names_preempted_tasks_and_the_reason() {
    let mut cluster = Cluster::new(1);
    let mut heavy = template("ok");
    heavy.resources.reservations.memory = OFFERED_MEMORY;
    let low = cluster.create(spec("low", Some(1), heavy.clone()));
    cluster.settle();
    let mut vital = spec("vital", Some(1), heavy);
    vital.priority = Priority(90);
    let told = told(&cluster, create(&cluster, vital));
    let expect =
        [(StepKind::Preempt, "low.1"), (StepKind::Start, "vital.1"), (StepKind::Wait, "low.1")];
    let mut kinds = kinds(&told);
    kinds.sort();
    assert_eq!(kinds, expect);
    let preempt =
        told.steps.iter().find(|step| step.kind == StepKind::Preempt).expect("the step is listed");
    assert_eq!(preempt.reason, "makes room for vital.1");
    assert_eq!(preempt.task, cluster.running(low).first().map(|task| task.id));
    assert!(!told.is_well(), "one task cannot be placed");
}

#[test]
fn scaling_down_and_removal_stop_tasks_and_the_others_stay() {
    let mut cluster = Cluster::new(2);
    let web = cluster.create(spec("web", Some(4), template("ok")));
    cluster.settle();
    let fewer = change(&cluster, web, |spec| spec.mode = ServiceMode::Replicated { replicas: 1 });
    let fewer = told(&cluster, fewer);
    assert_eq!((fewer.services[0].unchanged, fewer.steps.len()), (1, 3));
    assert!(fewer.steps.iter().all(|step| step.kind == StepKind::Stop));
    let none = told(&cluster, Op::RemoveService { id: web });
    assert_eq!((none.services[0].unchanged, none.steps.len()), (0, 4));
}

#[test]
fn forecast_of_a_job_has_its_run_and_active_runs_continue() {
    let mut cluster = Cluster::new(2);
    let mut endless = job("endless", 9, 2, "ok");
    endless.job.deadline_ms = Some(60_000);
    let endless = cluster.create(endless);
    cluster.settle_now();
    let new = told(&cluster, create(&cluster, job("batch", 5, 2, "once")));
    let expect: Vec<_> = (1..=5).map(|index| format!("batch.run1.{index}")).collect();
    let expect: Vec<_> = expect.iter().map(|name| (StepKind::Start, name.as_str())).collect();
    assert_eq!(kinds(&new), expect);
    let run = |told: &Forecast| {
        let run = told.services[0].run.as_ref().expect("a run begins");
        (run.number, run.state.clone(), run.succeeded, run.completions)
    };
    assert_eq!(run(&new), (1, "complete".to_owned(), 5, 5));
    assert!(new.is_well() && new.services.len() == 1, "{new:#?}");
    let forced = change(&cluster, endless, |spec| spec.task_template.force_update = 1);
    let forced = told(&cluster, forced);
    let steps = BTreeMap::from([(StepKind::Stop, 2), (StepKind::Start, 9)]);
    assert_eq!(forced.services[0].steps, steps);
    assert_eq!(run(&forced), (2, "complete".to_owned(), 9, 9));
}

#[test]
fn forecast_of_a_job_without_a_node_has_its_unfinished_run() {
    let cluster = Cluster::new(1);
    let mut heavy = job("batch", 1, 0, "once");
    heavy.task_template.resources.reservations.memory.0 = OFFERED_MEMORY.0 + 1;
    let told = told(&cluster, create(&cluster, heavy));
    assert_eq!(kinds(&told), [(StepKind::Wait, "batch.run1.1")]);
    let run = told.services[0].run.as_ref().expect("a run begins");
    assert_eq!((run.state.as_str(), run.succeeded), ("active", 0));
    assert!(!told.is_well());
}

#[test]
fn forecast_of_a_global_job_whose_node_is_closed_has_its_failed_run() {
    let cluster = Cluster::new(1);
    let ops = vec![
        create(&cluster, batch("all", None, template("once"))),
        drain(&cluster, cluster.nodes[0]),
    ];
    let (told, _) = forecast_of(&cluster, ops).expect("the ops are accepted");
    let run = told.services[0].run.as_ref().expect("a run begins");
    assert_eq!((run.state.as_str(), told.is_well()), ("failed", false), "{told:#?}");
}

#[test]
fn forecast_of_a_scheduled_job_has_its_next_due_time_and_starts_no_scheduled_run() {
    let mut cluster = Cluster::new(1);
    let mut nightly = job("nightly", 1, 0, "once");
    nightly.schedule = Some(ScheduleSpec {
        cron: "* * * * *".parse().expect("the schedule is valid"),
        time_zone: "UTC".to_owned(),
        overlap: Overlap::Skip,
        catch_up: CatchUp::Last,
    });
    let new = told(&cluster, create(&cluster, nightly.clone()));
    let service = &new.services[0];
    assert_eq!((new.steps.len(), &service.run, new.is_well()), (0, &None, true));
    assert_eq!(service.next_run_at, Some(Timestamp::from_millis(1_020_000)));
    cluster.create(nightly);
    cluster.settle_now();
    let web = told(&cluster, create(&cluster, spec("web", Some(1), template("ok"))));
    assert_eq!(kinds(&web), [(StepKind::Start, "web.1")]);
}

#[test]
fn change_that_cannot_be_applied_is_refused_with_the_same_error() {
    let mut cluster = Cluster::new(1);
    cluster.create(spec("web", Some(1), template("ok")));
    let again = create(&cluster, spec("web", Some(1), template("ok")));
    let refused = forecast_of(&cluster, vec![again]).expect_err("the name is taken");
    assert!(matches!(refused, Rejection::NameTaken { .. }), "{refused}");
}

#[test]
fn forecast_that_takes_too_long_ends_as_unfinished() {
    struct Impatient(Copy, std::cell::Cell<u32>);
    impl World for Impatient {
        fn view(&self) -> &View {
            self.0.view()
        }
        fn apply(&mut self, now: Timestamp, op: Op) -> (Outcome, Vec<Event>) {
            self.0.apply(now, op)
        }
        fn enough(&self) -> bool {
            self.1.set(self.1.get() + 1);
            self.1.get() > 4
        }
    }
    let mut cluster = Cluster::new(1);
    let web = cluster.create(spec("web", Some(9), template("ok")));
    cluster.settle();
    let op = change(&cluster, web, |spec| spec.task_template.force_update = 1);
    let mut world = Impatient(Copy(Machine::trial(cluster.view().clone())), Default::default());
    let told =
        forecast(&mut world, vec![op], cluster.now, &mut cluster.ids).expect("the op is accepted");
    assert!(!told.finished && told.steps.len() < 9, "{told:#?}");
    assert_eq!(told.services[0].update, "updating");
}

/// An action of a user.
#[derive(Debug, Clone)]
enum Act {
    Create(Option<u32>, Shape, u8),
    Job(Option<(u32, u32)>, Shape),
    Update(usize, Shape),
    Scale(usize, u32),
    Bound(usize, Share),
    Depend(usize, usize),
    Rollback(usize),
    Remove(usize),
    Node(usize, Availability, Option<u64>),
    Zone(usize, bool),
}

fn act() -> impl Strategy<Value = Act> {
    let replicas = prop_oneof![4 => (0u32..6).prop_map(Some), 1 => Just(None)];
    let word =
        prop::sample::select(vec![Availability::Active, Availability::Pause, Availability::Drain]);
    let share = prop_oneof![
        (1u32..6).prop_map(Share::Count),
        prop::sample::select(vec![50, 100]).prop_map(Share::Percent)
    ];
    prop_oneof![
        3 => (replicas, shape(), 40u8..60).prop_map(|(r, s, p)| Act::Create(r, s, p)),
        1 => (prop::option::weighted(0.8, (1u32..6, 0u32..4)), shape())
            .prop_map(|(size, shape)| Act::Job(size, shape)),
        3 => (any::<usize>(), shape()).prop_map(|(at, shape)| Act::Update(at, shape)),
        2 => (any::<usize>(), 0u32..8).prop_map(|(at, count)| Act::Scale(at, count)),
        1 => (any::<usize>(), share).prop_map(|(at, share)| Act::Bound(at, share)),
        1 => (any::<usize>(), any::<usize>()).prop_map(|(at, on)| Act::Depend(at, on)),
        1 => any::<usize>().prop_map(Act::Rollback),
        1 => any::<usize>().prop_map(Act::Remove),
        2 => (any::<usize>(), word, prop::option::of(0u64..5000))
            .prop_map(|(at, word, deadline)| Act::Node(at, word, deadline)),
        1 => (any::<usize>(), any::<bool>()).prop_map(|(at, zone)| Act::Zone(at, zone)),
    ]
}

/// A job. `size` gives the number of completions and the maximum number of concurrent tasks. If `size` is `None`,
/// the job has a task on every node.
fn batch(name: &str, size: Option<(u32, u32)>, template: TaskTemplate) -> ServiceSpec {
    let (completions, max_concurrent) = size.unwrap_or((1, 0));
    let mut spec = job(name, completions, max_concurrent, "");
    if size.is_none() {
        spec.mode = ServiceMode::GlobalJob {};
    }
    spec.task_template = template;
    spec
}

impl Act {
    /// The action as an `Op`; `None` if the cluster has no object that the action can apply to. `work` names the
    /// program that jobs run.
    fn op(self, cluster: &Cluster, id: ServiceId, work: &str) -> Option<Op> {
        let view = cluster.view();
        let runtime = template(work).runtime;
        let work = |shape: Shape| TaskTemplate {
            runtime: runtime.clone(),
            ..shape.that_runs().template()
        };
        // Sets the program on every change, because a second change of a job would otherwise restore its old
        // program.
        let alter = |id: ServiceId, how: &dyn Fn(&mut ServiceSpec)| {
            change(cluster, id, |spec| {
                if spec.mode.is_job() {
                    spec.task_template.runtime = runtime.clone();
                }
                how(spec);
            })
        };
        let service = |at: usize| {
            let there = view.services.values().filter(|service| !service.removing);
            let there: Vec<_> = there.map(|service| service.id).collect();
            (!there.is_empty()).then(|| there[at % there.len()])
        };
        let node = |at: usize| view.nodes.values().nth(at % view.nodes.len());
        Some(match self {
            Self::Create(replicas, shape, priority) => {
                let mut spec =
                    spec(&format!("s{}", id.short()), replicas, shape.that_runs().template());
                spec.priority = Priority(priority);
                spec.update.monitor_ms = 1000;
                Op::CreateService { id, spec: Box::new(spec) }
            }
            Self::Job(size, shape) => {
                let spec = batch(&format!("j{}", id.short()), size, work(shape));
                Op::CreateService { id, spec: Box::new(spec) }
            }
            Self::Update(at, shape) => alter(service(at)?, &|spec| {
                spec.task_template = match spec.mode.is_job() {
                    true => work(shape),
                    false => shape.that_runs().template(),
                };
            }),
            Self::Bound(at, share) => alter(service(at)?, &|spec| {
                spec.min_available = (!spec.mode.is_job()).then_some(share);
            }),
            Self::Depend(at, on) => {
                let on = view.services[&service(on)?].spec.name.clone();
                alter(service(at)?, &|spec| spec.depends_on = vec![on.clone()])
            }
            Self::Scale(at, count) => alter(service(at)?, &|spec| {
                if let ServiceMode::Replicated { replicas } = &mut spec.mode {
                    *replicas = count;
                }
            }),
            Self::Rollback(at) => {
                // Skip jobs, because a rollback would restore an earlier program that never ends.
                let id = service(at).filter(|id| !view.services[id].spec.mode.is_job())?;
                Op::RollbackService { id, version: None, to: None }
            }
            Self::Remove(at) => Op::RemoveService { id: service(at)? },
            Self::Node(at, availability, deadline) => {
                let node = node(at)?;
                let spec = NodeSpec { availability, ..node.spec.clone() };
                let deadline = deadline.filter(|_| availability == Availability::Drain);
                let drain_deadline =
                    deadline.map(|millis| cluster.now.after(Duration::from_millis(millis)));
                Op::UpdateNode { id: node.id, version: None, spec, drain_deadline }
            }
            Self::Zone(at, zone) => {
                let node = node(at)?;
                let mut spec = node.spec.clone();
                spec.labels.insert("zone".to_owned(), format!("z{}", u8::from(zone)));
                Op::UpdateNode { id: node.id, version: None, spec, drain_deadline: None }
            }
        })
    }
}

/// The parts of a view that are compared with a forecast. Times, revisions and ended tasks are left out.
fn rest(view: &View) -> Rest {
    let line = |task: &Task| {
        let Task { service, slot, node, desired, .. } = task;
        let says = task.node.is_none().then(|| task.status.error.clone());
        (*service, *slot, *node, *desired, task.status.state, says)
    };
    let tasks = view.tasks.values().filter(|task| task.is_active());
    let state = |update: &UpdateState| (update.word(), update.reason.clone());
    let services = view.services.values();
    Rest {
        tasks: tasks.map(|task| (task.id, line(task))).collect(),
        updates: services.map(|service| (service.id, service.update.as_ref().map(state))).collect(),
        runs: view
            .runs
            .iter()
            .map(|(id, run)| (*id, (run.phase.word(), run.succeeded.count())))
            .collect(),
    }
}

type Line = (ServiceId, Slot, Option<NodeId>, DesiredState, ObservedState, Option<String>);

#[derive(Debug, PartialEq)]
struct Rest {
    tasks: BTreeMap<TaskId, Line>,
    updates: BTreeMap<ServiceId, Option<(&'static str, String)>>,
    runs: BTreeMap<(ServiceId, u64), (&'static str, u32)>,
}

/// Checks that the forecast has a step with the right node and time for every task that got a node.
fn check_steps(told: &Forecast, cluster: &Cluster, before: &View, began: Timestamp) {
    let mut steps: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for step in &told.steps {
        let comes = matches!(step.kind, StepKind::Start | StepKind::Replace | StepKind::Move);
        if comes {
            steps.entry((step.service, step.slot)).or_default().push(step);
        }
    }
    for task in cluster.view().tasks.values() {
        if before.tasks.contains_key(&task.id) || !task.is_active() || task.node.is_none() {
            continue;
        }
        let own = steps.get(&(task.service, task.slot)).and_then(|steps| steps.last());
        let own = own.unwrap_or_else(|| panic!("no step for {task:#?}: {told:#?}"));
        assert_eq!(node(own).1, task.node, "{own:#?}");
        let made = task.meta.created_at.since(began);
        assert!(Duration::from_millis(own.after_ms) >= made, "{own:#?} {task:#?}");
    }
    for step in told.steps.iter().filter(|step| step.kind == StepKind::Stop) {
        let active = |task: &Task| task.is_active() && task.node == node(step).0;
        let stays = step.task.and_then(|id| cluster.view().tasks.get(&id));
        assert!(!stays.is_some_and(|task| active(task)), "{step:#?} {stays:#?}");
    }
}

proptest! {
    #![proptest_config(times(4))]

    #[test]
    fn a_forecast_matches_the_following_events(
        nodes in 1usize..6,
        past in vec((act(), 0usize..6), 0..8),
        rules in policy_with_canary(),
        last in vec(act(), 1..3),
        quiet in any::<bool>(),
    ) {
        let mut cluster = Cluster::new(nodes);
        for (act, rounds) in past {
            let id = ServiceId::draw(&mut cluster.ids);
            // These earlier jobs run the program "ok", which never ends. The jobs of the forecast below run
            // "once", which succeeds.
            let Some(op) = act.op(&cluster, id, "ok") else { continue };
            let _refused = cluster.apply(op);
            for _ in 0..rounds {
                cluster.round();
                cluster.agents();
            }
        }
        for id in cluster.view().services.keys().copied().collect::<Vec<_>>() {
            cluster.update(id, |spec| {
                if !spec.mode.is_job() {
                    spec.update = rules;
                }
            });
        }
        if quiet {
            cluster.settle();
        }
        if nodes > 3 {
            cluster.reach(cluster.nodes[nodes - 1], Reachability::Down);
        }
        let mut ops = Vec::new();
        for act in last {
            let id = ServiceId::draw(&mut cluster.ids);
            ops.extend(act.op(&cluster, id, "once"));
        }
        let (before, began) = (cluster.view().clone(), cluster.now);
        let foretold = forecast_of(&cluster, ops.clone());
        let mut outcome = Ok(());
        for op in ops {
            outcome = outcome.and_then(|()| cluster.apply(op).map(drop));
        }
        let (told, end) = match (foretold, outcome) {
            (Ok(foretold), Ok(())) => foretold,
            (Err(told), Err(refused)) => {
                prop_assert_eq!(told, refused);
                return Ok(());
            }
            (foretold, outcome) => panic!("forecast: {foretold:#?}, actual outcome: {outcome:?}"),
        };
        // Act like a leader that reconciles all objects once, and not only those that changed.
        cluster.scope = Scope::everything();
        cluster.settle();
        prop_assert!(told.finished);
        prop_assert_eq!(rest(&end), rest(cluster.view()));
        check_steps(&told, &cluster, &before, began);
    }
}
