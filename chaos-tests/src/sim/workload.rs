//! Clients of the simulation. Each client writes its own configs and services through any node that answers, and
//! retries with the same request id until the outcome is known. Each client also reads the objects of other
//! clients.

use std::collections::BTreeMap;
use std::time::Duration;

use swarm_gate::backend::{Membership as _, ProposeError, Replica as _};
use swarm_model::actor::Actor;
use swarm_model::command::Op;
use swarm_model::config::ConfigSpec;
use swarm_model::id::{ObjectId, RequestId, ServiceId};
use swarm_model::meta::{Revision, Version};
use swarm_model::node::Role;
use swarm_model::outcome::{Done, Rejection};
use swarm_model::probe::{Check, Probe};
use swarm_model::runtime::{Program, RuntimeSpec};
use swarm_model::service::{ServiceMode, ServiceSpec};
use swarm_model::task_template::TaskTemplate;
use swarm_model::update::{FailureAction, UpdatePolicy};
use tokio::time::{Instant, sleep, timeout};
use tokio_util::sync::CancellationToken;

use super::chance::Chance;
use super::ledger::{Ledger, VALUE, Value, shown};
use super::world::World;
use crate::history::{Kind, Record};

/// Maximum number of objects that a client owns at a time.
const OBJECTS_MAX: usize = 4;
/// Maximum number of services among a client's objects.
const SERVICES_MAX: usize = 2;
/// Maximum number of replicas of a service.
const REPLICAS_MAX: u32 = 5;
/// Time for an attempt before the client tries another node.
const ATTEMPT: Duration = Duration::from_secs(11);
/// Time after which a client gives up.
const PATIENCE: Duration = Duration::from_secs(45);
/// Percentage of writes with a very short timeout, and the range of that timeout in milliseconds. With such a
/// timeout, the client often does not learn that its write was applied.
const HURRIED: u32 = 10;
const HURRY_MS: (u32, u32) = (3, 60);
/// Maximum time for a read.
const READ: Duration = Duration::from_secs(5);
/// Number of registers per read. A register is a config or service that holds a value in a label.
const READ_AT_ONCE: u32 = 3;
/// Time for a task to exit after its stop signal.
const STOP_GRACE_MS: u64 = 2000;

/// A client.
#[derive(Debug)]
pub struct Client {
    name: String,
    process: u32,
    world: World,
    ledger: Ledger,
    chance: Chance,
    objects: Vec<Object>,
    made: u32,
    writes: u64,
}

#[derive(Debug, Clone)]
struct Object {
    name: String,
    what: What,
}

#[derive(Debug, Clone, Copy)]
enum What {
    Config { id: ObjectId, version: Version },
    Service { id: ServiceId, replicas: u32, program: u64 },
}

/// The outcome of a write.
#[derive(Debug)]
pub enum Settled {
    /// The write was acknowledged.
    Applied(Revision, Done),
    /// The write was refused.
    Rejected(Rejection),
    /// The outcome is unknown.
    GaveUp,
}

/// A service with `replicas` replicas, and with `value` in a label. A different `program` changes the task
/// template.
pub fn service_spec(name: &str, replicas: u32, value: u64, program: u64) -> ServiceSpec {
    let process =
        Program { command: vec!["serve".to_owned(), program.to_string()], ..Program::default() };
    // Tests inject faults into machines, which makes tasks fail. Such a failure must not cause a rollback.
    let policy = UpdatePolicy {
        monitor_ms: 200,
        failure_action: Some(FailureAction::Continue),
        ..UpdatePolicy::default()
    };
    let template = TaskTemplate {
        runtime: RuntimeSpec::Process(process),
        stop_grace_ms: STOP_GRACE_MS,
        // Templates with an odd `program` have a health probe.
        health: (program % 2 == 1).then(|| {
            let probe = Probe::new(Check::Tcp { port: 80 });
            Probe { interval_ms: 1000, timeout_ms: 500, ..probe }
        }),
        ..TaskTemplate::default()
    };
    let name = name.parse().expect("generated names are valid");
    ServiceSpec {
        labels: BTreeMap::from([(VALUE.to_owned(), value.to_string())]),
        update: policy,
        rollback: policy,
        ..ServiceSpec::new(name, ServiceMode::Replicated { replicas }, template)
    }
}

pub(super) fn config_spec(name: &str, value: u64) -> ConfigSpec {
    ConfigSpec::new(
        name.parse().expect("generated names are valid"),
        BTreeMap::from([(VALUE.to_owned(), value.to_string())]),
        vec![7; 64].into(),
    )
}

impl Client {
    /// The client with this number.
    pub fn new(world: World, ledger: Ledger, seed: u64, number: u32) -> Self {
        let name = format!("c{number}");
        let chance = Chance::new(seed, &format!("client {number}"));
        // In the recorded history of operations, a "process" has one operation at a time. A read of several
        // registers therefore uses one process per register, and each client needs a range of process numbers.
        let process = number * (READ_AT_ONCE + 1);
        Self { name, process, world, ledger, chance, objects: Vec::new(), made: 0, writes: 0 }
    }

    /// Runs until `stop` is cancelled. A write in progress is completed first.
    pub async fn run(mut self, stop: CancellationToken) {
        while !stop.is_cancelled() {
            let pause = self.chance.millis(20, 250);
            sleep(pause).await;
            match self.chance.between(0, 9) {
                0..2 => self.read().await,
                2..5 => self.create().await,
                5..9 => self.change().await,
                _ => self.remove().await,
            }
        }
    }

    async fn create(&mut self) {
        if self.objects.len() >= OBJECTS_MAX {
            return self.change().await;
        }
        self.made += 1;
        let services = self.objects.iter().filter(|o| matches!(o.what, What::Service { .. }));
        if services.count() < SERVICES_MAX && self.chance.percent(40) {
            self.create_service().await;
        } else {
            self.create_config().await;
        }
    }

    async fn create_config(&mut self) {
        let name = format!("{}-config-{}", self.name, self.made);
        let (id, value) = (ObjectId::from_raw(self.chance.wide()), self.next_value());
        let op = Op::CreateConfig { id, spec: config_spec(&name, value) };
        if let Some((at, Done::Object(_, version))) = self.write(&name, Some(value), op).await {
            self.ledger.acknowledge(&name, Value::Config(value), at);
            self.objects.push(Object { name, what: What::Config { id, version } });
        }
    }

    async fn create_service(&mut self) {
        let name = format!("{}-service-{}", self.name, self.made);
        let (id, value) = (ServiceId::from_raw(self.chance.wide()), self.next_value());
        let replicas = self.chance.between(0, REPLICAS_MAX);
        let spec = Box::new(service_spec(&name, replicas, value, 0));
        let op = Op::CreateService { id, spec };
        if let Some((at, _)) = self.write(&name, Some(value), op).await {
            self.ledger.acknowledge(&name, Value::Service(value, replicas), at);
            let what = What::Service { id, replicas, program: 0 };
            self.objects.push(Object { name, what });
        }
    }

    async fn change(&mut self) {
        let Some(object) = self.chance.pick(&self.objects).cloned() else { return };
        let next = self.next_value();
        let (op, what, value) = match object.what {
            What::Config { id, version } => {
                let spec = config_spec(&object.name, next);
                let op = Op::UpdateConfig { id, version: Some(version), spec };
                (op, object.what, Value::Config(next))
            }
            What::Service { id, mut replicas, mut program } => {
                match self.chance.between(0, 2) {
                    0 => {}
                    1 => replicas = self.chance.between(0, REPLICAS_MAX),
                    _ => program = next,
                }
                let spec = Box::new(service_spec(&object.name, replicas, next, program));
                let op = Op::UpdateService { id, version: None, spec, steered: true };
                let what = What::Service { id, replicas, program };
                (op, what, Value::Service(next, replicas))
            }
        };
        let Some((at, done)) = self.write(&object.name, Some(next), op).await else {
            return self.objects.retain(|other| other.name != object.name);
        };
        self.ledger.acknowledge(&object.name, value, at);
        let what = match (what, done) {
            (What::Config { id, .. }, Done::Object(_, version)) => What::Config { id, version },
            (what, _) => what,
        };
        if let Some(known) = self.objects.iter_mut().find(|other| other.name == object.name) {
            known.what = what;
        }
    }

    async fn remove(&mut self) {
        let Some(object) = self.chance.pick(&self.objects).cloned() else { return };
        self.objects.retain(|other| other.name != object.name);
        let op = match object.what {
            What::Config { id, .. } => Op::RemoveConfig { id },
            What::Service { id, .. } => Op::RemoveService { id },
        };
        if let Some((at, _)) = self.write(&object.name, None, op).await {
            self.ledger.acknowledge(&object.name, Value::Absent, at);
        }
    }

    fn next_value(&mut self) -> u64 {
        self.writes += 1;
        self.writes
    }

    /// Retries a write until its outcome is known. Returns `None` if the outcome stays unknown or the write was
    /// refused. A refusal is never expected, because each object has only one writer.
    async fn write(&mut self, name: &str, value: Option<u64>, op: Op) -> Option<(Revision, Done)> {
        self.ledger.begin(name);
        let begun = Record::write(self.world.clock.micros(), self.process, name, value);
        self.world.history.note(begun.clone());
        let patience = match self.chance.percent(HURRIED) {
            true => self.chance.millis(HURRY_MS.0, HURRY_MS.1),
            false => PATIENCE,
        };
        let settled = propose_within(&self.world, &mut self.chance, op, patience).await;
        let ended = self.world.clock.micros();
        self.world.history.note(match &settled {
            Settled::Applied(at, _) => begun.answered(ended, value, at.0),
            Settled::Rejected(_) => begun.ended(ended, Kind::Fail),
            Settled::GaveUp => begun.ended(ended, Kind::Unknown),
        });
        match settled {
            Settled::Applied(at, done) => {
                self.world.note(&format!("{name} acknowledged at {at}"));
                self.world.count("load: writes acknowledged");
                Some((at, done))
            }
            Settled::Rejected(why) => {
                self.world.violate(&format!("D: the only writer of {name} was refused: {why}"));
                None
            }
            Settled::GaveUp => {
                self.world.note(&format!("{name} given up"));
                self.world.count("load: writes given up");
                None
            }
        }
    }

    /// Reads, and checks invariant L (linearizability): a read returns everything that was acknowledged before the
    /// read began.
    async fn read(&mut self) {
        let up = self.world.up();
        let Some((number, up)) = self.chance.pick(&up) else { return };
        let page = self.ledger.page();
        let mut begun = Vec::new();
        for reader in 1..=READ_AT_ONCE {
            let names = page.names();
            let Some(name) = self.chance.pick(&names) else { return };
            let now = self.world.clock.micros();
            let read = Record::read(now, self.process + reader, name);
            begun.push(Record { node: Some(*number), ..read });
        }
        begun.iter().for_each(|read| self.world.history.note(read.clone()));
        let barrier = up.ended.run_until_cancelled(up.node.read_barrier());
        let answer = timeout(READ, barrier).await;
        let (view, now) = (up.node.view(), self.world.clock.micros());
        let answered = matches!(answer, Ok(Some(Ok(_))));
        for read in begun {
            self.world.history.note(match answered {
                true => read.answered(now, shown(&read.key, &view).number(), view.revision.0),
                false => read.ended(now, Kind::Unknown),
            });
        }
        if !answered {
            return;
        }
        match self.ledger.verify(&page, &view) {
            Ok(_) => self.world.count("check: linearizable reads"),
            Err(what) => self.world.violate(&format!("L: on n{number}: {what}")),
        }
    }
}

/// Creates a config with this name through any node that answers.
pub async fn write_config(world: &World, chance: &mut Chance, name: &str) -> Settled {
    let (id, spec) = (ObjectId::from_raw(chance.wide()), config_spec(name, 0));
    propose(world, chance, Op::CreateConfig { id, spec }).await
}

/// Commits `op` through any node that answers.
pub async fn propose(world: &World, chance: &mut Chance, op: Op) -> Settled {
    propose_within(world, chance, op, PATIENCE).await
}

async fn propose_within(world: &World, chance: &mut Chance, op: Op, patience: Duration) -> Settled {
    let request = RequestId::from_raw(chance.wide());
    let started = Instant::now();
    let managers_only =
        matches!(op, Op::UpdateCluster { .. } | Op::UpdateNode { .. } | Op::RemoveNode { .. });
    while started.elapsed() < patience {
        let mut up = world.up();
        up.retain(|(_, up)| !managers_only || up.node.facts().role == Role::Manager);
        let Some((_, up)) = chance.pick(&up) else {
            sleep(Duration::from_millis(100)).await;
            continue;
        };
        let caller = Actor { node: up.node.core().id, uid: Some(0), user: None };
        let proposed = up.node.propose(caller, request, op.clone());
        match timeout(ATTEMPT.min(patience), up.ended.run_until_cancelled(proposed)).await {
            Ok(Some(Ok(applied))) => return Settled::Applied(applied.revision, applied.done),
            Ok(Some(Err(ProposeError::Rejected(why)))) => return Settled::Rejected(why),
            // The node may have been demoted without knowing it yet.
            Ok(Some(Err(ProposeError::Forbidden { .. })))
                if matches!(op, Op::UpdateNode { .. }) =>
            {
                world.count("load: attempts on a demoted node");
            }
            Ok(Some(Err(
                error @ (ProposeError::Forbidden { .. }
                | ProposeError::TooLarge { .. }
                | ProposeError::Unreadable { .. }),
            ))) => {
                world.violate(&format!("a valid request was refused: {error}"));
                return Settled::GaveUp;
            }
            Ok(Some(Err(
                ProposeError::NoQuorum { .. }
                | ProposeError::Unknown
                | ProposeError::Unavailable { .. },
            ))) => world.count("load: attempts unanswered"),
            Ok(None) | Err(_) => world.count("load: attempts cut off"),
        }
        sleep(Duration::from_millis(100)).await;
    }
    Settled::GaveUp
}
