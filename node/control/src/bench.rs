//! The workload of the placement benchmark: many services on many nodes, placed by `reconcile`.
//!
//! This module reads no clock: the caller passes a stopwatch and prints the figures.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use swarm_model::fuzz::sample;
use swarm_model::id::{IdSource, NodeId, ServiceId, TaskId};
use swarm_model::meta::{Meta, Revision, Version};
use swarm_model::name::ParseNameError;
use swarm_model::node::{Node, Reachability, Role};
use swarm_model::placement::{Constraint, Placement, Preference};
use swarm_model::plan::{Change, NewTask, Plan};
use swarm_model::resources::{ResourceRequirements, Resources};
use swarm_model::runtime::{Program, RuntimeSpec};
use swarm_model::service::{Service, ServiceMode, ServiceSpec};
use swarm_model::slot::Slot;
use swarm_model::task::{Task, TaskStatus};
use swarm_model::task_state::{DesiredState, ObservedState};
use swarm_model::task_template::TaskTemplate;
use swarm_model::units::{Bytes, MilliCpu, Timestamp};
use swarm_model::view::View;

use crate::{Scope, reconcile};

/// Replicas of each service of the workload.
const REPLICAS: u32 = 100;
/// Number of tasks on a full node.
const TASKS_MAX: u32 = 30;
/// CPU reservation of each task.
const TASK_CPU: u64 = 100;

/// The result of a run.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Placements {
    /// Tasks that got a node.
    pub placed: u32,
    /// Number of calls of `reconcile` that planned changes.
    pub rounds: u32,
    /// Time spent in `reconcile`, measured by the stopwatch.
    pub elapsed: Duration,
}

impl Placements {
    /// Placements per second.
    pub fn per_second(&self) -> f64 {
        f64::from(self.placed) / self.elapsed.as_secs_f64()
    }
}

#[derive(Debug, Default)]
struct Counter(u128);

impl IdSource for Counter {
    fn draw(&mut self) -> u128 {
        self.0 += 1;
        // Scatters the ids across the ordered maps, as if they were random.
        self.0.wrapping_mul(0x9e37_79b9_7f4a_7c15_f39c_c060_5ced_c835)
    }
}

/// Places `tasks` tasks with reservations on `nodes` nodes, in services of 100 replicas. Every service has a
/// constraint that nine out of ten nodes meet. Every fourth service spreads over zones and racks, and every eighth
/// uses `binpack`. Calls `reconcile` as the leader does. `stopwatch` returns the time since any fixed moment.
///
/// # Errors
/// When a generated service name is invalid, which does not happen in practice.
pub fn placements(
    nodes: u32,
    tasks: u32,
    stopwatch: Stopwatch<'_>,
) -> Result<Placements, ParseNameError> {
    let size = Size { nodes, tasks, room: 2 * TASKS_MAX, bound: true };
    Ok(World::filled(size, stopwatch)?.1)
}

/// The view of `tasks` running tasks on `nodes` nodes, in services of 100 replicas, for measuring a view's memory
/// use. The view is built without running `reconcile`, so nothing else is left in memory.
///
/// # Errors
/// When a generated service name is invalid, which does not happen in practice.
pub fn view(nodes: u32, tasks: u32) -> Result<View, ParseNameError> {
    let size = Size { nodes, tasks, room: TASKS_MAX, bound: false };
    let mut world = World::empty(size)?;
    let hosts: Vec<NodeId> = world.view.nodes.keys().copied().collect();
    let mut hosts = hosts.into_iter().cycle();
    let services: Vec<ServiceId> = world.view.services.keys().copied().collect();
    for number in 0..tasks {
        let slot = Slot::Replica(number % REPLICAS + 1);
        let service = services.get((number / REPLICAS) as usize);
        let task = service.zip(hosts.next()).and_then(|(service, node)| {
            let id = TaskId::draw(&mut world.ids);
            running(&world.view, &in_place(id, *service, slot, node))
        });
        if let Some(task) = task {
            world.view.put_task(task);
        }
    }
    Ok(world.view)
}

/// The time since any fixed moment.
pub type Stopwatch<'w> = &'w mut dyn FnMut() -> Duration;

/// The times that `reconcile` takes after a single change in a full cluster. Each field has the measurements for
/// one kind of change.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Single {
    /// One more task that fits on one node.
    pub fits: Vec<Duration>,
    /// Like `fits`, with a constraint and two nested `spread` preferences.
    pub choosy: Vec<Duration>,
    /// One more task that fits nowhere, including the time to format the reason.
    pub waits: Vec<Duration>,
    /// A task was reported as running: nothing has to be done.
    pub runs: Vec<Duration>,
    /// A task failed: it is replaced.
    pub fails: Vec<Duration>,
}

/// Measures each kind of change in [`Single`]. The cluster has `nodes` nodes, and each node is full with 30 tasks.
/// `runs` is the number of measurements for each kind.
///
/// # Errors
/// When a generated service name is invalid, which does not happen in practice.
pub fn single(nodes: u32, runs: u32, stopwatch: Stopwatch<'_>) -> Result<Single, ParseNameError> {
    let size = Size { nodes, tasks: nodes * TASKS_MAX, room: TASKS_MAX, bound: false };
    let (mut world, _) = World::filled(size, stopwatch)?;
    let mut single = Single::default();
    let keeps_rule = |task: &&Arc<Task>| {
        let node = task.node.and_then(|node| world.view.nodes.get(&node));
        node.is_some_and(|node| node.spec.labels.get("disk").is_some_and(|disk| disk == "ssd"))
    };
    let tasks: Vec<Arc<Task>> = world.view.tasks.values().filter(keeps_rule).cloned().collect();
    let step = (tasks.len() / runs.max(1) as usize).max(1);
    for (number, task) in (0..runs).zip(tasks.iter().step_by(step)) {
        let scope = Scope { services: [task.service].into(), ..Scope::default() };
        single.runs.push(world.time(&scope, stopwatch).1);
        let mut failed = Task::clone(task);
        failed.status.state = ObservedState::Failed;
        world.view.put_task(failed.clone());
        let (plan, elapsed) = world.time(&scope, stopwatch);
        assert_eq!(placed(&plan), 1, "the replacement only fits on the same node");
        single.fails.push(elapsed);
        // Keeps the failed task from being replaced, so that only the new service can use the freed capacity.
        failed.desired = DesiredState::Shutdown;
        world.view.put_task(failed);
        for (kind, times) in [(Kind::Plain, &mut single.fits), (Kind::Choosy, &mut single.choosy)] {
            let (plan, elapsed) = world.time_new_service(kind, number, stopwatch)?;
            assert_eq!(placed(&plan), 1, "there is room for one task");
            times.push(elapsed);
        }
        world.view.put_task(Task::clone(task));
        let (plan, elapsed) = world.time_new_service(Kind::Plain, number, stopwatch)?;
        assert_eq!((placed(&plan), plan.changes.len()), (0, 1), "the task waits");
        single.waits.push(elapsed);
    }
    Ok(single)
}

/// Number of tasks to which `plan` gives a node.
fn placed(plan: &Plan) -> usize {
    let has_node =
        |change: &&Change| matches!(change, Change::CreateTask(new) if new.node.is_some());
    plan.changes.iter().filter(has_node).count()
}

/// The requirements of a new service besides resources.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Kind {
    /// Nothing.
    Plain,
    /// A constraint, and spreading over zones and racks.
    Choosy,
}

/// The size of a cluster.
#[derive(Debug, Clone, Copy)]
struct Size {
    nodes: u32,
    tasks: u32,
    /// Number of tasks that fit on a node.
    room: u32,
    /// Whether services have a constraint.
    bound: bool,
}

/// The cluster on which the benchmark runs.
struct World {
    view: View,
    ids: Counter,
}

impl World {
    /// Nodes and services without tasks.
    fn empty(size: Size) -> Result<Self, ParseNameError> {
        let Size { nodes, tasks, room, bound } = size;
        let view = View { revision: Revision(1), ..View::default() };
        let mut world = Self { view, ids: Counter::default() };
        for number in 0..nodes {
            let node = node(NodeId::draw(&mut world.ids), number, room);
            world.view.nodes.insert(node.id, Arc::new(node));
        }
        for number in 0..tasks.div_ceil(REPLICAS) {
            let replicas = REPLICAS.min(tasks - number * REPLICAS);
            let id = ServiceId::draw(&mut world.ids);
            world.view.put_service(service(id, number, replicas, bound)?);
        }
        Ok(world)
    }

    /// A cluster in which all tasks are placed and running, and the measurements of placing them.
    fn filled(size: Size, stopwatch: Stopwatch<'_>) -> Result<(Self, Placements), ParseNameError> {
        let mut world = Self::empty(size)?;
        let mut result = Placements { placed: 0, rounds: 0, elapsed: Duration::ZERO };
        let mut scope = Scope::everything();
        loop {
            let (plan, elapsed) = world.time(&scope, stopwatch);
            result.elapsed += elapsed;
            if plan.changes.is_empty() {
                return Ok((world, result));
            }
            result.rounds += 1;
            result.placed += world.carry_out(&plan);
            scope = Scope { services: plan.left.clone(), ..Scope::default() };
            scope.services.extend(plan.changes.iter().filter_map(|change| match change {
                Change::CreateTask(new) => Some(new.service),
                _other => None,
            }));
        }
    }

    fn time(&mut self, scope: &Scope, stopwatch: Stopwatch<'_>) -> (Plan, Duration) {
        let before = stopwatch();
        let plan = reconcile(&self.view, scope, Timestamp::default(), &mut self.ids);
        (plan, stopwatch().saturating_sub(before))
    }

    /// Creates a service with one task, times `reconcile` for it, and removes the service again.
    fn time_new_service(
        &mut self,
        kind: Kind,
        number: u32,
        stopwatch: Stopwatch<'_>,
    ) -> Result<(Plan, Duration), ParseNameError> {
        let id = ServiceId::draw(&mut self.ids);
        // A service's number determines its placement preferences.
        let (first, bound) = match kind {
            Kind::Plain => (1_000_002, false),
            Kind::Choosy => (1_000_000, true),
        };
        self.view.put_service(service(id, first + 8 * number, 1, bound)?);
        let timed = self.time(&Scope { services: [id].into(), ..Scope::default() }, stopwatch);
        self.view.remove_service(id);
        Ok(timed)
    }

    /// Applies a plan; returns how many tasks got a node.
    fn carry_out(&mut self, plan: &Plan) -> u32 {
        self.view.revision.0 += 1;
        let mut placed = 0;
        for change in &plan.changes {
            if let Change::CreateTask(new) = change
                && let Some(task) = running(&self.view, new)
            {
                placed += u32::from(task.node.is_some());
                self.view.put_task(task);
            }
        }
        placed
    }
}

fn node(id: NodeId, number: u32, room: u32) -> Node {
    let label = |key: &str, value: String| (key.to_owned(), value);
    let labels = BTreeMap::from([
        label("zone", format!("z{}", number % 3)),
        label("rack", format!("r{}", number % 60)),
        label("disk", if number.is_multiple_of(10) { "hdd".to_owned() } else { "ssd".to_owned() }),
    ]);
    let mut node = sample::node(id, Role::Worker);
    node.spec.labels = labels;
    node.description.hostname = format!("node-{number}");
    node.description.resources =
        Resources::new(MilliCpu(TASK_CPU * u64::from(room)), Bytes(256 << 30));
    node.status.reachability = Reachability::Ready;
    node
}

fn service(
    id: ServiceId,
    number: u32,
    replicas: u32,
    bound: bool,
) -> Result<Service, ParseNameError> {
    let mut placement = Placement::default();
    let mut prefer = |text: &str| placement.preferences.extend(text.parse::<Preference>().ok());
    match number % 8 {
        0 | 4 => {
            prefer("spread=node.labels.zone");
            prefer("spread=node.labels.rack");
        }
        1 => prefer("binpack"),
        _plain => {}
    }
    if bound {
        placement.constraints.extend("node.labels.disk==ssd".parse::<Constraint>().ok());
    }
    let reservations = Resources::new(MilliCpu(TASK_CPU), Bytes(64 << 20));
    let template = TaskTemplate {
        runtime: RuntimeSpec::Process(Program::default()),
        resources: ResourceRequirements { reservations, ..ResourceRequirements::default() },
        placement,
        ..TaskTemplate::default()
    };
    let name = format!("service-{number}").parse()?;
    let mode = ServiceMode::Replicated { replicas };
    let spec = ServiceSpec::new(name, mode, template.clone());
    Ok(Service {
        id,
        meta: Meta::default(),
        spec: Arc::new(spec),
        previous_spec: None,
        template_version: Version(1),
        template: Arc::new(template),
        removing: false,
        update: None,
        schedule: None,
        scaling: None,
        created_by: None,
    })
}

/// A new task that is assigned to `node`.
fn in_place(id: TaskId, service: ServiceId, slot: Slot, node: NodeId) -> NewTask {
    NewTask {
        id,
        service,
        template_version: Version(1),
        slot,
        node: Some(node),
        pending: String::new(),
        desired: DesiredState::Running,
        not_before: None,
        restart: swarm_model::restart::RestartRecord::default(),
        voluntary: false,
    }
}

/// The task after its node has started it.
fn running(view: &View, new: &NewTask) -> Option<Task> {
    let service = view.services.get(&new.service)?;
    Some(Task {
        id: new.id,
        meta: Meta::new(view.revision, Timestamp::default()),
        service: new.service,
        slot: new.slot,
        node: new.node,
        template_version: new.template_version,
        template: Arc::clone(&service.template),
        desired: new.desired,
        status: TaskStatus::new(ObservedState::Running, Timestamp::default(), "runs"),
        not_before: new.not_before,
        restart: new.restart,
        eviction: None,
        update: None,
        ran_at: None,
        amendment: None,
    })
}
