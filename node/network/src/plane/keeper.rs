//! Keeps the kernel's state as the newest topology wants it: repeats what failed, restores what others remove, and
//! avoids nodes that do not answer.

use std::collections::BTreeMap;
use std::fs::File;
use std::io;
use std::net::Ipv4Addr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::Duration;

use swarm_model::id::{ObjectId, TaskId};

use super::ending::end;
use super::host_forwarding::HostForwarding;
use super::network::ContainerNetwork;
use super::peers::Peers;
use super::watcher::Watcher;
use crate::control::TakenPort;
use crate::kernel::{LinkEvents, Wake, Watch, wait};
use crate::shared::Shared;
use crate::topology::Topology;

/// What failed is repeated after this time.
const RETRY: Duration = Duration::from_secs(2);

/// The network with the state that it should have.
#[derive(Debug)]
struct Kept {
    network: ContainerNetwork,
    forwarding: HostForwarding,
    /// `None` until the daemon has sent it. Until then, the kernel keeps what an earlier process has set.
    wanted: Option<Topology>,
    problems: Vec<String>,
    is_removed: bool,
}

impl Kept {
    fn has_troubles(&self) -> bool {
        !self.problems.is_empty() || !self.network.taken().is_empty()
    }
}

/// See the module.
#[derive(Debug)]
pub(super) struct Keeper {
    kept: Mutex<Kept>,
    peers: Arc<Peers>,
    shared: Arc<Shared>,
    watcher: Arc<Watcher>,
    wake: Wake,
}

impl Keeper {
    /// Starts the thread that repairs.
    pub(super) fn start(
        network: ContainerNetwork,
        peers: Arc<Peers>,
        shared: Arc<Shared>,
        watcher: Arc<Watcher>,
    ) -> io::Result<Arc<Self>> {
        let forwarding = HostForwarding::here(format!("{}-guard", network.name()))?;
        let links = [LinkEvents::here()?, network.within(LinkEvents::here)?];
        let tables = Watch::new(&[network.host_table(), forwarding.table()])?;
        let (wanted, problems, is_removed) = Default::default();
        let kept = Mutex::new(Kept { network, forwarding, wanted, problems, is_removed });
        let keeper = Arc::new(Self { kept, peers, shared, watcher, wake: Wake::new()? });
        let repairing = keeper.clone();
        let repair = move || repairing.repair(&links, &tables);
        thread::Builder::new().name("keeper".to_owned()).spawn(repair)?;
        Ok(keeper)
    }

    /// Repairs what needs it until the network is removed. Sleeps if nothing happens.
    fn repair(&self, links: &[LinkEvents], tables: &Watch) {
        let mut patience = None;
        loop {
            let is_changed = wait(links, tables, &self.wake, patience);
            let mut kept = self.lock();
            if kept.is_removed {
                return;
            }
            if let Some(name) = kept.network.lost() {
                end(&format!("the interface {name} of the containers' network was removed"));
            }
            if is_changed {
                kept.network.forget_rules();
                kept.forwarding.forget_rules();
            }
            // The next event or topology tries again.
            kept.forwarding.update().ok();
            if is_changed || kept.has_troubles() {
                self.apply(&mut kept);
            }
            patience = kept.has_troubles().then_some(RETRY);
        }
    }

    fn lock(&self) -> MutexGuard<'_, Kept> {
        self.kept.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Adapts the kernel and the names to the wanted topology. Tasks on silent nodes get no new connections.
    fn apply(&self, kept: &mut Kept) {
        let Kept { network, forwarding, wanted: Some(topology), problems, .. } = kept else {
            return;
        };
        let topology = topology.avoiding(&self.peers.silent());
        let before = network.taken().to_vec();
        *problems = network.set(&topology);
        let forwards = forwarding.set(!topology.tasks.is_empty() || !topology.ports.is_empty());
        let problem = |error| format!("let this host forward the packets of containers: {error}");
        problems.extend(forwards.err().map(problem));
        self.shared.set(&topology);
        if network.taken() != before {
            self.watcher.notify();
        }
    }

    /// Changes everything for a new topology. Returns what did not work and is repeated.
    pub(super) fn set(&self, topology: Topology) -> Vec<String> {
        let mut kept = self.lock();
        kept.wanted = Some(topology);
        self.apply(&mut kept);
        if kept.has_troubles() {
            self.wake.notify();
        }
        kept.problems.clone()
    }

    /// Adapts everything after other nodes have become silent, or answer again.
    pub(super) fn refresh(&self) {
        self.apply(&mut self.lock());
        self.wake.notify();
    }

    /// What does not work at the moment, and the published ports that other programs have.
    pub(super) fn troubles(&self) -> (Vec<String>, Vec<TakenPort>) {
        let kept = self.lock();
        (kept.problems.clone(), kept.network.taken().to_vec())
    }

    /// Creates the interface of a container. `inside` is its network namespace.
    pub(super) fn attach(
        &self,
        task: TaskId,
        addresses: &BTreeMap<ObjectId, Ipv4Addr>,
        inside: &File,
    ) -> io::Result<()> {
        let mut kept = self.lock();
        let Kept { network, wanted, problems, .. } = &mut *kept;
        if !network.has_rules() {
            let problems = problems.join("; ");
            return Err(io::Error::other(format!(
                "this node cannot isolate containers: {problems}"
            )));
        }
        let networks = wanted.iter().flat_map(|topology| &topology.networks);
        let subnets = networks.map(|(id, network)| (*id, network.subnet)).collect();
        network.attach(task, addresses, &subnets, inside)
    }

    /// Removes everything that this node has created on its host.
    pub(super) fn remove(&self) -> io::Result<()> {
        let mut kept = self.lock();
        kept.wanted = None;
        kept.forwarding.set(false)?;
        kept.network.remove()?;
        kept.is_removed = true;
        Ok(())
    }
}
