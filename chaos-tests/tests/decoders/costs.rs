//! A change costs what it touches. A simulated cluster runs on one thread, so this program's allocator counts the
//! work of all its nodes: consensus, state machine, the leader's loops, sessions, agents, gossip and a watcher.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use swarm_chaos::decoders::meter::allocations;
use swarm_chaos::real::spec;
use swarm_chaos::sim::chance::Chance;
use swarm_chaos::sim::workload::{Settled, propose, service_spec};
use swarm_chaos::sim::{Cluster, Shape};
use swarm_gate::backend::Replica as _;
use swarm_gate::{Issuer, Pass};
use swarm_model::command::Op;
use swarm_model::id::{ObjectId, ServiceId};
use swarm_model::network::NetworkSpec;
use swarm_model::reference::NetworkReference;
use tokio::time::sleep;

const NETWORK: ObjectId = ObjectId::from_raw(1 << 40);
/// The numbers of services, a factor of 100 apart.
const SIZES: [u128; 2] = [3, 300];
/// All consequences of a change happen within this simulated time.
const AFTERMATH: Duration = Duration::from_millis(500);
const STEPS: [&str; 5] =
    ["a config", "a new service", "a replaced task", "a removed service", "a watch"];

async fn write(cluster: &Cluster, chance: &mut Chance, op: Op) -> Result<()> {
    ensure!(matches!(propose(&cluster.world, chance, op).await, Settled::Applied(..)));
    Ok(())
}

fn service(number: u128) -> Op {
    let mut spec = Box::new(service_spec(&format!("s{number}"), 2, 0, 0));
    spec.task_template.runtime.program_mut().networks = vec![NetworkReference {
        network: NETWORK,
        name: "shop".to_owned(),
        aliases: Vec::new(),
        address: None,
    }];
    Op::CreateService { id: ServiceId::from_raw(number), spec }
}

fn config(number: u128, namespace: &str) -> Result<Op> {
    let mut spec = spec::config(&format!("c{number}"), b"x")?;
    spec.namespace = namespace.parse()?;
    Ok(Op::create_object(ObjectId::from_raw(number << 64), spec.into()))
}

/// The allocations of each of the [`STEPS`].
async fn round(
    cluster: &Cluster,
    chance: &mut Chance,
    pass: &Pass,
    number: u128,
) -> Result<Vec<u64>> {
    let (id, seen, mut marks) = (ServiceId::from_raw(number), pass.view(), vec![allocations()]);
    let mut mark = async || {
        sleep(AFTERMATH).await;
        marks.push(allocations());
    };
    for op in [config(number, "default")?, service(number)] {
        write(cluster, chance, op).await?;
        mark().await;
    }
    let node = cluster.node(1)?;
    let old = node.view().tasks_of(id).next().cloned().context("no task")?;
    cluster.runtime(if old.node == Some(cluster.id(1)?) { 1 } else { 2 })?.crash(old.id, 1);
    mark().await;
    ensure!(node.view().tasks_in(id, old.slot).any(|it| it.id != old.id && it.takes_work()));
    write(cluster, chance, Op::RemoveService { id }).await?;
    mark().await;
    ensure!(pass.view().objects.len() == seen.objects.len() + 1);
    ensure!(
        pass.view().objects.len() < node.view().objects.len(),
        "the watcher's view is not filtered"
    );
    ensure!(pass.events(Some(seen.revision))?.len() > 3);
    marks.push(allocations());
    Ok(marks.windows(2).map(|it| it[1] - it[0]).collect())
}

#[tokio::test(start_paused = true)]
async fn writes_task_changes_and_watches_cost_the_same_among_3_services_and_among_300() -> Result<()>
{
    let shape = Shape { managers: 1, workers: 1, snapshot_interval: 100_000, max_learners: 1 };
    let (cluster, chance) =
        (Box::pin(Cluster::start(1, shape)).await?, &mut Chance::new(1, "costs"));
    let subnet = Some("192.168.0.0/16".parse()?);
    let network = NetworkSpec { name: "shop".parse()?, subnet, ..swarm_model::ingress::network() };
    write(&cluster, chance, Op::create_object(NETWORK, network.into())).await?;
    write(&cluster, chance, config(1 << 20, "hidden")?).await?;
    let pass = Issuer::new(Arc::new(cluster.node(2)?)).daemon().selecting(None);
    let (mut least, mut created) = ([[u64::MAX; STEPS.len()]; 2], 0);
    for (size, least) in SIZES.into_iter().zip(&mut least) {
        for number in std::mem::replace(&mut created, size) + 1..=size {
            write(&cluster, chance, service(number)).await?;
            write(&cluster, chance, config(number, "default")?).await?;
        }
        sleep(AFTERMATH * 10).await;
        // Timers add to some rounds.
        for number in 0..3 {
            let counts = Box::pin(round(&cluster, chance, &pass, size * 1000 + number)).await?;
            least.iter_mut().zip(counts).for_each(|(least, count)| *least = count.min(*least));
        }
    }
    // Deeper trees take a few more allocations, but far fewer than one for each service.
    let [few, many] = least;
    ensure!(
        few.iter().zip(many).all(|(few, many)| *few > 0 && many <= few + few / 4 + 100),
        "{STEPS:?}: {least:?}"
    );
    Ok(())
}
