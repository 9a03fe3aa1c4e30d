//! Services in networks come and go under random faults. The simulation checks their addresses throughout the run
//! (invariant N in docs/design/simulation.md).

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::ensure;
use futures::FutureExt;
use futures::future::{BoxFuture, join};
use swarm_gate::backend::Replica as _;
use swarm_model::address::Holder;
use swarm_model::command::Op;
use swarm_model::id::{ObjectId, ServiceId};
use swarm_model::network::NetworkSpec;
use swarm_model::reference::NetworkReference;
use swarm_model::service::ServiceSpec;
use tokio::time::{Instant, sleep};

use super::{agree, leader_of};
use crate::sim::chance::Chance;
use crate::sim::faults::Faults;
use crate::sim::run::Run;
use crate::sim::workload::{Settled, propose, service_spec};
use crate::sim::world::World;

/// The networks with their subnets. The first network is small, so that its addresses get reused.
const NETWORKS: [(&str, Option<&str>); 2] = [("small", Some("192.168.77.0/26")), ("large", None)];
/// Number of services that exist at the same time.
const SERVICES: u32 = 3;
/// Duration of the faults.
const SPAN: Duration = Duration::from_secs(40);
/// Number of changes before the faults. Together, these changes use most addresses of the small network once.
const EARLY_CHANGES: u32 = 20;

/// Creates, updates and removes services.
struct Churn {
    world: World,
    chance: Chance,
    networks: Vec<NetworkReference>,
    services: BTreeMap<u32, (ServiceId, String)>,
    changes: u64,
}

impl Churn {
    fn spec(&mut self, name: &str) -> Box<ServiceSpec> {
        let mut spec = service_spec(name, self.chance.between(2, 4), 0, self.changes);
        // Vary the number of networks, so that services sometimes leave a network. A service must keep its virtual
        // address in a network that it has left.
        let count = if self.chance.percent(50) { 1 } else { self.networks.len() };
        spec.task_template.runtime.program_mut().networks = self.networks[..count].to_vec();
        Box::new(spec)
    }

    async fn change(&mut self) {
        self.changes += 1;
        let place = self.chance.between(1, SERVICES);
        let op = match self.services.get(&place).cloned() {
            None => {
                let (id, name) =
                    (ServiceId::from_raw(self.chance.wide()), format!("net{}", self.changes));
                let spec = self.spec(&name);
                self.services.insert(place, (id, name));
                Op::CreateService { id, spec }
            }
            Some((id, _name)) if self.chance.percent(30) => {
                self.services.remove(&place);
                Op::RemoveService { id }
            }
            Some((id, name)) => {
                Op::UpdateService { id, version: None, spec: self.spec(&name), steered: true }
            }
        };
        // During the faults, a change may be lost. Later changes to the same service are then refused.
        if let Settled::Applied(..) = propose(&self.world, &mut self.chance, op).await {
            self.world.count("load: changes in networks");
        }
        sleep(self.chance.millis(200, 1500)).await;
    }
}

/// Addresses stay unique and stable. In the end, each service and each task has its addresses.
pub(super) fn addresses_under_faults(run: &mut Run) -> BoxFuture<'_, anyhow::Result<()>> {
    async move {
        let mut networks = Vec::new();
        for (name, subnet) in NETWORKS {
            let network = ObjectId::from_raw(run.chance.wide());
            let subnet = subnet.map(str::parse).transpose()?;
            let spec =
                NetworkSpec { name: name.parse()?, subnet, ..swarm_model::ingress::network() };
            agree(run, Op::create_object(network, spec.into())).await?;
            networks.push(NetworkReference {
                network,
                name: name.to_owned(),
                aliases: Vec::new(),
                address: None,
            });
        }
        let (world, seed) = (run.cluster.world.clone(), run.cluster.seed());
        let chance = Chance::new(seed, "networks");
        let mut churn = Churn { world, chance, networks, services: BTreeMap::new(), changes: 0 };
        for _change in 0..EARLY_CHANGES {
            churn.change().await;
        }
        let applied = run.cluster.world.counted("load: changes in networks");
        ensure!(applied == u64::from(EARLY_CHANGES), "only {applied} changes were applied");
        let (mut faults, end) = (Faults::new(seed), Instant::now() + SPAN);
        let changes = async {
            while Instant::now() < end {
                churn.change().await;
            }
        };
        let all_faults = async {
            faults.run(&mut run.cluster, SPAN).await?;
            faults.end(&mut run.cluster).await
        };
        Box::pin(join(all_faults, changes)).await.0?;
        run.settle().await?;
        let view = run.cluster.node(leader_of(run)?)?.view();
        let services = view.services.values().map(|it| (Holder::Service(it.id), &it.template));
        let tasks = view.tasks.values().filter(|task| task.status.runs());
        for (holder, template) in
            services.chain(tasks.map(|it| (Holder::Task(it.id), &it.template)))
        {
            for NetworkReference { network, name, .. } in &template.runtime.program().networks {
                let has_one = view.addresses.contains_key(&(*network, holder));
                ensure!(has_one, "N: {holder:?} has no address in network {name}");
            }
        }
        Ok(())
    }
    .boxed()
}
