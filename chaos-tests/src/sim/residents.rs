//! Services with state, with identity or with a fixed node, which live through the faults of a run.
//!
//! They are updated, scaled to zero and back, and their programs crash. No client runs `accept-loss`.

use anyhow::bail;
use swarm_model::command::Op;
use swarm_model::container::ContainerSpec;
use swarm_model::id::ServiceId;
use swarm_model::mount::{BindSource, Mount, MountSource, VolumeSource};
use swarm_model::placement::Constraint;
use swarm_model::runtime::RuntimeSpec;
use swarm_model::service::{ServiceMode, ServiceSpec};
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

use super::chance::Chance;
use super::invariants::{RESIDENT_DELAY_MS, RESIDENT_LABEL};
use super::workload::{Settled, propose, service_spec};
use super::world::World;

/// What keeps a resident on its node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Kind {
    Identity,
    Volume,
    Folder,
    Pinned,
    Global,
}

/// The residents of one run.
#[derive(Debug)]
pub struct Residents {
    world: World,
    chance: Chance,
    services: Vec<(ServiceId, ServiceSpec)>,
}

fn spec(kind: Kind, machine: u32) -> ServiceSpec {
    let mut spec = service_spec(&format!("{kind:?}").to_lowercase(), 1, 0, 0);
    spec.labels = [(RESIDENT_LABEL.to_owned(), String::new())].into();
    spec.task_template.restart_policy.delay_ms = Some(RESIDENT_DELAY_MS);
    let mut mount = |source| {
        let mut program = spec.task_template.runtime.program().clone();
        program.mounts.push(Mount { target: "/data".to_owned(), source });
        let container = ContainerSpec { image: "db:1".to_owned(), program, ..Default::default() };
        spec.task_template.runtime = RuntimeSpec::Container(Box::new(container));
    };
    match kind {
        Kind::Identity => {
            spec.failover.identity = true;
            spec.mode = ServiceMode::Replicated { replicas: 2 };
        }
        Kind::Volume => {
            let name = "data".to_owned();
            mount(MountSource::Volume(VolumeSource { name, no_copy: true, ..Default::default() }));
        }
        Kind::Folder => {
            // This directory is local, is never empty, and takes no marks, so a run changes nothing on the host.
            mount(MountSource::Bind(BindSource { path: "/proc".to_owned(), ..Default::default() }));
            spec.failover.folders = Some(vec!["/data".to_owned()]);
        }
        Kind::Pinned => {
            let rule = format!("node.hostname==n{machine}").parse::<Constraint>();
            spec.task_template.placement.constraints.extend(rule);
        }
        Kind::Global => spec.mode = ServiceMode::Global {},
    }
    spec
}

impl Residents {
    /// Creates one service of each kind.
    ///
    /// # Errors
    /// When the cluster does not accept a service.
    pub async fn create(world: World, seed: u64) -> anyhow::Result<Self> {
        let mut chance = Chance::new(seed, "residents");
        let machines: Vec<u32> = world.machines().into_keys().collect();
        let machine = chance.pick(&machines).copied().unwrap_or(1);
        let mut services = Vec::new();
        for kind in [Kind::Identity, Kind::Volume, Kind::Folder, Kind::Pinned, Kind::Global] {
            let (id, spec) = (ServiceId::from_raw(chance.wide()), spec(kind, machine));
            let op = Op::CreateService { id, spec: Box::new(spec.clone()) };
            match propose(&world, &mut chance, op).await {
                Settled::Applied(..) => services.push((id, spec)),
                // An incident may keep the cluster without a leader for a long time.
                Settled::GaveUp => break,
                Settled::Rejected(why) => bail!("the resident {kind:?} was refused: {why}"),
            }
        }
        Ok(Self { world, chance, services })
    }

    /// Changes the services and crashes their programs, until `stop` is cancelled.
    pub async fn run(self, stop: CancellationToken) {
        let Self { world, mut chance, mut services } = self;
        let ids: Vec<ServiceId> = services.iter().map(|(id, _)| *id).collect();
        let mut luck = Chance::new(chance.word(), "crashes");
        let crashes = async {
            loop {
                sleep(luck.millis(500, 2500)).await;
                crash_one(&world, &mut luck, &ids);
            }
        };
        let changes = async {
            while !stop.is_cancelled() {
                sleep(chance.millis(1000, 5000)).await;
                let at = chance.between(0, 4) as usize;
                let Some((id, spec)) = services.get_mut(at) else { continue };
                change(&world, &mut chance, *id, spec).await;
            }
        };
        tokio::join!(stop.run_until_cancelled(crashes), changes);
    }
}

/// Updates a service, or scales it to zero and back.
async fn change(world: &World, chance: &mut Chance, id: ServiceId, spec: &mut ServiceSpec) {
    let mut steps = Vec::new();
    if spec.mode != (ServiceMode::Global {}) && chance.percent(40) {
        steps.push(ServiceSpec { mode: ServiceMode::Replicated { replicas: 0 }, ..spec.clone() });
        world.count("load: residents scaled to zero and back");
    } else {
        spec.task_template.force_update += 1;
        world.count("load: residents updated");
    }
    for spec in steps.into_iter().chain([spec.clone()]) {
        let op = Op::UpdateService { id, version: None, spec: Box::new(spec), steered: true };
        drop(propose(world, chance, op).await);
        sleep(chance.millis(0, 1000)).await;
    }
}

fn crash_one(world: &World, chance: &mut Chance, services: &[ServiceId]) {
    let machines: Vec<_> = world.machines().into_values().collect();
    let Some(machine) = chance.pick(&machines) else { return };
    let Some(view) = machine.up.as_ref().map(|up| up.node.core().consensus.view()) else { return };
    let running = machine.runtime.running().into_iter();
    let own =
        running.filter(|id| view.tasks.get(id).is_some_and(|it| services.contains(&it.service)));
    if let Some(task) = chance.pick(&own.collect::<Vec<_>>()) {
        world.count("fault: task crashed");
        machine.runtime.crash(*task, 1);
    }
}
