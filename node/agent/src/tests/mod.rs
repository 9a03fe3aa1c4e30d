//! Tasks on one simulated machine, driven by the leader's messages. Time is paused.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};

use swarm_distribution::image_provider::NoImages;
use swarm_model::assignment::Generation;
use swarm_model::id::ServiceId;
use swarm_model::meta::Term;
use swarm_model::runtime::{ConfigReference, Program, RuntimeSpec};
use swarm_model::slot::Slot;
use swarm_model::task_template::TaskTemplate;
use swarm_model::units::Timestamp;
use swarm_model::view::View;
use swarm_net::ca::NodeKey;
use swarm_runtime::{Behaviour, MockEventKind, MockRuntime};
use swarm_state::store::disk::{Disk, MemDisk};
use swarm_state::store::{LogOptions, Store, Table};
use tokio::time::Instant;

use crate::status_table::PublishStatus;
use crate::*;

#[derive(Debug)]
struct Tokio(Instant);

impl Clock for Tokio {
    fn now(&self) -> Timestamp {
        Timestamp::default().after(self.0.elapsed())
    }
}

#[derive(Debug)]
struct Nobody;

impl PublishStatus for Nobody {
    fn publish(&self, _: TaskId, _: &TaskStatus) {}
    fn retract(&self, _: TaskId) {}
}

/// The link to a leader. A request over a cut link times out.
#[derive(Debug, Default)]
struct Link {
    is_cut: AtomicBool,
}

impl LeaderCheck for Link {
    fn answers(&self) -> futures::future::BoxFuture<'static, bool> {
        let is_cut = self.is_cut.load(Ordering::Relaxed);
        Box::pin(async move {
            if is_cut {
                tokio::time::sleep(Duration::from_millis(500)).await;
            }
            !is_cut
        })
    }
}

/// A machine with its disk. Successive daemons run on the same machine.
struct Machine {
    disk: MemDisk,
    runtime: MockRuntime,
    devices: Devices,
    key: NodeKey,
    clock: Arc<Tokio>,
    views: watch::Sender<Arc<View>>,
    epoch_unclear: watch::Sender<bool>,
    link: Arc<Link>,
    images: Arc<dyn ImageProvider>,
}

/// One process of the daemon.
struct Daemon {
    board: Arc<StatusTable>,
    inputs: mpsc::Sender<AssignmentMessage>,
    table: AgentTable,
    tasks: TaskGroup,
    sequence: u64,
}

fn id(raw: u128) -> TaskId {
    TaskId::from_raw(raw)
}

impl Machine {
    fn new() -> Self {
        let clock = Arc::new(Tokio(Instant::now()));
        Self {
            disk: MemDisk::new(1),
            runtime: MockRuntime::new(clock.clone(), Duration::from_millis(5)),
            devices: Devices::new(),
            key: NodeKey::generate().expect("randomness"),
            clock,
            views: watch::Sender::default(),
            epoch_unclear: watch::Sender::default(),
            link: Arc::default(),
            images: Arc::new(NoImages),
        }
    }

    async fn boot(&self) -> Daemon {
        let disk: Arc<dyn Disk> = Arc::new(self.disk.clone());
        let store = Store::open_on(disk, Path::new("/d"), LogOptions::default()).expect("opens");
        let board = Arc::new(StatusTable::new(Arc::new(Nobody)));
        let tasks = TaskGroup::new();
        let agent = Agent::start(Options {
            node: NodeId::from_raw(1),
            hostname: "here".to_owned(),
            table: store.agent_tasks.clone(),
            secrets: Secrets::new(store.agent_tasks.secrets(), &self.key, Blocking::Inline),
            devices: self.devices.clone(),
            runtimes: Registry::new([Arc::new(self.runtime.clone()) as Arc<dyn TaskRuntime>]),
            proxy: EndpointVariables::default(),
            publisher: Some(swarm_network::Publisher::DataPlane),
            images: self.images.clone(),
            storage: data::ledger::Ledger::default(),
            holds: Default::default(),
            volumes: VolumeDisk {
                mounts: Arc::new(data::volume_mounts::VolumeMounts::new(Path::new("/none"))),
                volumes: Arc::new(swarm_volumes::Volumes::new(Path::new("/none"))),
                work: Blocking::Inline,
            },
            board: board.clone(),
            views: self.views.subscribe().into(),
            clock: self.clock.clone(),
            tasks: tasks.clone(),
            work: Blocking::Inline,
            epoch_unclear: self.epoch_unclear.subscribe(),
            leader: self.link.clone(),
            identities: Arc::new(identities::NoIdentities),
            catalog: Default::default(),
        })
        .await
        .expect("starts");
        let inputs = agent.inputs();
        tasks.spawn("agent", agent.run(tasks.token()));
        Daemon { board, inputs, table: store.agent_tasks, tasks, sequence: 0 }
    }

    fn starts(&self, task: u128) -> usize {
        let started = |event: &&swarm_runtime::MockEvent| {
            event.task == id(task) && event.what == MockEventKind::Started
        };
        self.runtime.events().iter().filter(started).count()
    }
}

impl Daemon {
    fn generation(&mut self) -> Generation {
        self.sequence += 1;
        Generation { term: Term(2), sequence: self.sequence }
    }

    async fn full(&mut self, tasks: &[u128]) {
        let tasks = tasks.iter().copied().map(id).collect();
        let message = AssignmentMessage::Full { generation: self.generation(), tasks };
        self.inputs.send(message).await.expect("the agent is running");
    }

    async fn assign(&mut self, changed: Vec<Assignment>) {
        self.delta(changed, &[]).await;
    }

    async fn delta(&mut self, changed: Vec<Assignment>, removed: &[u128]) {
        let removed = removed.iter().copied().map(id).collect();
        let generation = self.generation();
        let message = AssignmentMessage::Delta { generation, changed, removed };
        self.inputs.send(message).await.expect("the agent is running");
    }

    async fn until(&self, task: u128, state: Option<ObservedState>) -> Option<TaskStatus> {
        let reached = async {
            loop {
                let status = self.board.status(id(task));
                if status.as_ref().map(|status| status.state) == state {
                    return status;
                }
                tokio::time::sleep(Duration::from_millis(1)).await;
            }
        };
        let waited = tokio::time::timeout(Duration::from_secs(60), reached).await;
        waited
            .unwrap_or_else(|_| panic!("{state:?} not reached: {:?}", self.board.status(id(task))))
    }

    /// Stops the daemon. Its tasks keep running.
    async fn stop(self) {
        let late = self.tasks.shutdown(Duration::from_secs(5)).await;
        assert!(late.is_empty(), "still running: {late:?}");
    }
}

fn assignment(task: u128, program: &str, desired: DesiredState) -> Assignment {
    let process = Program { command: vec![program.to_owned()], ..Program::default() };
    Assignment {
        task: id(task),
        service: ServiceId::from_raw(9),
        service_name: "web".to_owned(),
        service_labels: BTreeMap::new(),
        slot: Slot::Replica(1),
        template: Arc::new(TaskTemplate {
            runtime: RuntimeSpec::Process(process),
            stop_grace_ms: 100,
            ..TaskTemplate::default()
        }),
        desired,
        node_labels: BTreeMap::new(),
        configs: BTreeMap::new(),
        addresses: BTreeMap::new(),
        confinement: None,
        trust: Default::default(),
        amendment: None,
    }
}

mod devices;
mod ends;
mod health;
mod hooks;
mod ports;
mod renewal;
mod restarts;
mod trust;
mod waits;

const PREPARING: Option<ObservedState> = Some(ObservedState::Preparing);
const RUNNING: Option<ObservedState> = Some(ObservedState::Running);
const SHUTDOWN: Option<ObservedState> = Some(ObservedState::Shutdown);
const FAILED: Option<ObservedState> = Some(ObservedState::Failed);

#[test(paused)]
async fn a_task_waits_ready_then_runs_then_stops_and_is_cleared_away() {
    let machine = Machine::new();
    let mut daemon = machine.boot().await;
    daemon.assign(vec![assignment(1, "web", DesiredState::Ready)]).await;
    daemon.until(1, Some(ObservedState::Ready)).await;
    assert_eq!(machine.starts(1), 0);
    daemon.assign(vec![assignment(1, "web", DesiredState::Running)]).await;
    daemon.until(1, RUNNING).await;
    daemon.assign(vec![assignment(1, "web", DesiredState::Shutdown)]).await;
    daemon.until(1, SHUTDOWN).await;
    assert!(machine.runtime.running().is_empty());
    daemon.delta(Vec::new(), &[1]).await;
    daemon.until(1, None).await;
    assert!(daemon.table.scan().expect("reads").is_empty());
}

#[test(paused)]
async fn with_a_leader_a_crash_is_reported_and_the_task_never_runs_again() {
    let machine = Machine::new();
    let mut daemon = machine.boot().await;
    daemon.assign(vec![assignment(1, "web", DesiredState::Running)]).await;
    daemon.until(1, RUNNING).await;
    machine.runtime.crash(id(1), 3);
    let end = daemon.until(1, FAILED).await.expect("a status");
    assert_eq!(end.exit.and_then(|exit| exit.code), Some(3));
    daemon.assign(vec![assignment(1, "web", DesiredState::Running)]).await;
    // The report may or may not have reached the leader.
    machine.link.is_cut.store(true, Ordering::Relaxed);
    daemon.stop().await;
    let daemon = machine.boot().await;
    daemon.until(1, FAILED).await;
    tokio::time::sleep(LEADER_PATIENCE * 2).await;
    assert_eq!(machine.starts(1), 1);
}

#[test(paused)]
async fn a_restarted_daemon_adopts_its_tasks_and_can_stop_at_once() {
    let machine = Machine::new();
    let mut daemon = machine.boot().await;
    daemon.assign(vec![assignment(1, "web", DesiredState::Running)]).await;
    daemon.until(1, RUNNING).await;
    let before = Instant::now();
    daemon.stop().await;
    assert!(before.elapsed() < Duration::from_secs(1), "the daemon waited for its tasks to end");
    let mut daemon = machine.boot().await;
    let adopted = daemon.until(1, RUNNING).await.expect("a status");
    assert_eq!((adopted.message.as_str(), machine.starts(1)), ("adopted", 1));
    daemon.full(&[]).await;
    daemon.until(1, None).await;
    assert!(machine.runtime.running().is_empty(), "the task is still running");
}

/// A machine on which tasks 1 and 2 are running, and whose daemon has stopped.
async fn runs_two_without_a_daemon() -> Machine {
    let machine = Machine::new();
    let mut daemon = machine.boot().await;
    let both = [1, 2].map(|task| assignment(task, "web", DesiredState::Running));
    daemon.assign(both.to_vec()).await;
    daemon.until(1, RUNNING).await;
    daemon.until(2, RUNNING).await;
    daemon.stop().await;
    machine
}

#[test(paused)]
async fn after_the_loss_of_the_table_assigned_tasks_keep_running_and_others_are_removed() {
    let machine = runs_two_without_a_daemon().await;
    let disk: Arc<dyn Disk> = Arc::new(machine.disk.clone());
    Store::set_aside_on(&disk, Path::new("/d"), Table::Agent).expect("the table is set aside");
    let mut daemon = machine.boot().await;
    tokio::time::sleep(LEADER_PATIENCE * 2).await;
    assert_eq!(
        machine.runtime.running().len(),
        2,
        "both tasks must keep running until the leader decides"
    );
    daemon.full(&[1]).await;
    daemon.assign(vec![assignment(1, "web", DesiredState::Running)]).await;
    let adopted = daemon.until(1, RUNNING).await.expect("a status");
    assert_eq!((adopted.message.as_str(), machine.starts(1)), ("adopted", 1));
    assert_eq!(machine.runtime.running(), BTreeSet::from([id(1)]));
    assert_eq!(daemon.table.scan().expect("readable").len(), 1);
}

#[test(paused)]
async fn after_a_reboot_tasks_wait_for_the_leader_for_a_limited_time() {
    let machine = runs_two_without_a_daemon().await;
    machine.runtime.lose_power();
    let mut daemon = machine.boot().await;
    tokio::time::sleep(LEADER_PATIENCE / 2).await;
    assert!(machine.runtime.running().is_empty(), "tasks started without waiting for the leader");
    daemon.assign(vec![assignment(1, "web", DesiredState::Shutdown)]).await;
    daemon.until(1, SHUTDOWN).await;
    daemon.until(2, RUNNING).await;
    assert_eq!((machine.starts(1), machine.starts(2)), (1, 2));
}

#[test(paused)]
async fn after_a_reboot_nothing_starts_while_the_node_may_be_excluded() {
    let machine = runs_two_without_a_daemon().await;
    machine.runtime.lose_power();
    machine.epoch_unclear.send_replace(true);
    let daemon = machine.boot().await;
    tokio::time::sleep(LEADER_PATIENCE * 2).await;
    assert_eq!((machine.starts(1), machine.starts(2)), (1, 1));
    machine.epoch_unclear.send_replace(false);
    assert!(daemon.until(1, RUNNING).await.is_some());
    assert_eq!(machine.starts(1), 2);
}

#[test(paused)]
async fn a_task_that_was_removed_meanwhile_does_not_start_after_a_reboot() {
    let machine = Machine::new();
    let mut daemon = machine.boot().await;
    daemon.assign(vec![assignment(1, "web", DesiredState::Running)]).await;
    daemon.until(1, RUNNING).await;
    daemon.stop().await;
    machine.runtime.lose_power();
    let mut daemon = machine.boot().await;
    daemon.full(&[]).await;
    tokio::time::sleep(LEADER_PATIENCE * 2).await;
    assert_eq!(machine.starts(1), 1);
    assert!(daemon.table.scan().expect("reads").is_empty());
}

#[test(paused)]
async fn on_a_full_disk_new_tasks_wait_and_old_ones_still_stop() {
    let machine = Machine::new();
    ends::record_stateless(&machine);
    let mut daemon = machine.boot().await;
    daemon.assign(vec![assignment(1, "web", DesiredState::Running)]).await;
    daemon.until(1, RUNNING).await;
    machine.disk.set_free(Some(0));
    // This assignment is larger than the space that the table has reserved.
    let mut large = assignment(2, "web", DesiredState::Running);
    large.service_labels.insert("large".to_owned(), "x".repeat(900_000));
    daemon.assign(vec![large]).await;
    let waits = daemon.until(2, PREPARING).await.expect("a status");
    assert!(waits.error.contains("disk is full"), "{}", waits.error);
    tokio::time::sleep(REWRITE * 3).await;
    assert_eq!(machine.starts(2), 0);
    daemon.assign(vec![assignment(1, "web", DesiredState::Shutdown)]).await;
    daemon.until(1, SHUTDOWN).await;
    machine.disk.set_free(None);
    daemon.until(2, RUNNING).await;
    daemon.full(&[]).await;
    daemon.until(2, None).await;
    daemon.until(1, None).await;
    assert!(daemon.table.scan().expect("reads").is_empty());
}

#[test(paused)]
async fn a_task_waits_for_its_config_and_does_not_delay_others() {
    let machine = Machine::new();
    let mut daemon = machine.boot().await;
    let config = swarm_model::id::ObjectId::from_raw(5);
    let mut late = assignment(1, "web", DesiredState::Running);
    let reference = ConfigReference {
        config,
        name: "conf".to_owned(),
        target: "conf".to_owned(),
        uid: None,
        gid: None,
        mode: 0o444,
        version: None,
    };
    let process =
        Program { command: vec!["web".to_owned()], configs: vec![reference], ..Program::default() };
    let template = TaskTemplate::clone(&late.template);
    let runtime = RuntimeSpec::Process(process);
    late.template = Arc::new(TaskTemplate { runtime, ..template });
    late.configs.insert(config, swarm_model::meta::Version(1));
    daemon.assign(vec![late, assignment(2, "web", DesiredState::Running)]).await;
    let assigned = Instant::now();
    daemon.until(2, RUNNING).await;
    assert!(assigned.elapsed() < Duration::from_secs(1), "{:?}", assigned.elapsed());
    let waits = daemon.until(1, PREPARING).await.expect("a status");
    assert!(waits.error.contains("config has not reached"), "{}", waits.error);
    let (name, data) = ("conf".parse().expect("valid"), Default::default());
    let spec = swarm_model::config::ConfigSpec::new(name, BTreeMap::new(), data);
    let meta =
        swarm_model::meta::Meta { version: swarm_model::meta::Version(1), ..Default::default() };
    let object = swarm_model::object::Object { id: config, meta, spec: spec.into() };
    machine.views.send_modify(|view| Arc::make_mut(view).put_object(object));
    daemon.until(1, RUNNING).await;
}

#[test(paused)]
async fn a_task_without_an_address_is_rejected_with_the_name_of_its_network() {
    let machine = Machine::new();
    let mut daemon = machine.boot().await;
    let mut late = assignment(1, "web", DesiredState::Running);
    let shop = swarm_model::runtime::NetworkReference {
        network: Default::default(),
        name: "shop".to_owned(),
        aliases: Vec::new(),
        address: None,
    };
    Arc::make_mut(&mut late.template).runtime.program_mut().networks = vec![shop];
    daemon.assign(vec![late, assignment(2, "web", DesiredState::Running)]).await;
    let rejected = daemon.until(1, Some(ObservedState::Rejected)).await.expect("a status");
    assert!(rejected.error.contains("network shop has no free address"), "{}", rejected.error);
    daemon.until(2, RUNNING).await;
}

#[test(paused)]
async fn a_rejection_is_reported_once_the_task_should_run() {
    let machine = Machine::new();
    let missing = Failure::NotFound { program: "nope".to_owned(), hint: String::new() };
    machine.runtime.program("nope", Behaviour::Rejected(missing));
    let mut daemon = machine.boot().await;
    daemon.assign(vec![assignment(1, "nope", DesiredState::Ready)]).await;
    daemon.until(1, Some(ObservedState::Preparing)).await;
    tokio::time::sleep(Duration::from_secs(10)).await;
    assert_eq!(daemon.board.status(id(1)).map(|s| s.state), Some(ObservedState::Preparing));
    daemon.assign(vec![assignment(1, "nope", DesiredState::Running)]).await;
    daemon.until(1, Some(ObservedState::Rejected)).await;
}

#[test(paused)]
async fn messages_of_a_deposed_leader_are_ignored() {
    let machine = Machine::new();
    let mut daemon = machine.boot().await;
    daemon.assign(vec![assignment(1, "web", DesiredState::Running)]).await;
    daemon.until(1, RUNNING).await;
    let generation = Generation { term: Term(1), sequence: 9 };
    let stale = AssignmentMessage::Full { generation, tasks: Vec::new() };
    daemon.inputs.send(stale).await.expect("the agent is running");
    tokio::time::sleep(Duration::from_secs(5)).await;
    assert_eq!(machine.runtime.running().len(), 1);
}

#[test(paused)]
async fn a_failed_write_is_repeated_when_the_disk_has_space() {
    let machine = Machine::new();
    let mut daemon = machine.boot().await;
    daemon.assign(vec![assignment(1, "web", DesiredState::Running)]).await;
    daemon.until(1, RUNNING).await;
    machine.disk.set_free(Some(0));
    let mut large = assignment(1, "web", DesiredState::Running);
    large.service_labels.insert("large".to_owned(), "x".repeat(900_000));
    daemon.assign(vec![large]).await;
    let kept = |daemon: &Daemon| daemon.table.scan().expect("reads")[0].1.len();
    tokio::time::sleep(REWRITE * 3).await;
    assert!(kept(&daemon) < 900_000, "the write succeeded on a full disk");
    machine.disk.set_free(None);
    tokio::time::sleep(REWRITE * 2).await;
    assert!(kept(&daemon) > 900_000, "the write was not repeated");
    assert_eq!(daemon.board.status(id(1)).map(|status| status.state), RUNNING);
}

#[test(paused)]
async fn a_stop_does_not_wait_for_the_removal_of_other_tasks() {
    let machine = Machine::new();
    let mut daemon = machine.boot().await;
    let all = (1..=21).map(|task| assignment(task, "web", DesiredState::Running)).collect();
    daemon.assign(all).await;
    for task in 1..=21 {
        daemon.until(task, RUNNING).await;
    }
    let removal = Duration::from_secs(30);
    machine.runtime.slow_removals(removal);
    let cleared: Vec<u128> = (1..=20).collect();
    daemon.delta(Vec::new(), &cleared).await;
    tokio::time::sleep(Duration::from_secs(1)).await;
    let asked = Instant::now();
    daemon.assign(vec![assignment(21, "web", DesiredState::Shutdown)]).await;
    daemon.until(21, SHUTDOWN).await;
    assert!(asked.elapsed() < Duration::from_secs(1), "{:?}", asked.elapsed());
    // 20 tasks are removed, 8 at a time.
    tokio::time::sleep(removal * 3).await;
    let removed = |event: &&swarm_runtime::MockEvent| event.what == MockEventKind::Removed;
    assert_eq!(machine.runtime.events().iter().filter(removed).count(), 20);
    assert!(daemon.board.status(id(20)).is_none());
}
