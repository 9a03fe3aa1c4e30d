//! Keeps the kernel's state as the newest topology wants it: repeats what failed, restores what others remove, and
//! avoids nodes that do not answer.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io;
use std::net::Ipv4Addr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::Duration;

use swarm_model::id::{NodeId, ObjectId, TaskId};

use super::ending::end;
use super::host_forwarding::HostForwarding;
use super::network::ContainerNetwork;
use super::peers::Peers;
use super::watcher::Watcher;
use crate::Change;
use crate::control::TakenPort;
use crate::kernel::{LinkEvents, Wake, Watch, wait};
use crate::shared::Shared;
use crate::topology::Topology;

/// What failed is repeated after this time.
const RETRY: Duration = Duration::from_secs(2);
/// From this number of new or ended tasks on, writing the host's tables again costs less than watching them.
const MANY: usize = 1000;

/// The network with the state that it should have.
#[derive(Debug)]
struct Kept {
    network: ContainerNetwork,
    forwarding: HostForwarding,
    /// `None` until the daemon has sent it. Until then, the kernel keeps what an earlier process has set.
    wanted: Option<Topology>,
    /// The silent nodes that the rules avoid.
    avoided: BTreeSet<NodeId>,
    /// The number of tasks on other nodes at the last complete change.
    size: usize,
    /// Whether tasks may have ended whose datagrams are not forgotten yet. That takes longer than the change.
    has_ended: bool,
    problems: Vec<String>,
    is_removed: bool,
}

impl Kept {
    fn forget_ended(&mut self) {
        let wanted = self.wanted.as_ref().filter(|_| std::mem::take(&mut self.has_ended));
        if let Some(Err(error)) = wanted.map(|topology| self.network.forget_ended(topology)) {
            self.problems.push(format!("forget datagrams to ended tasks: {error}"));
        }
    }

    fn has_troubles(&self) -> bool {
        !self.problems.is_empty() || !self.network.taken().is_empty()
    }
}

fn needs_forwarding(topology: &Topology) -> bool {
    !topology.tasks.is_empty() || !topology.ports.is_empty()
}

/// See the module.
#[derive(Debug)]
pub(super) struct Keeper {
    kept: Mutex<Kept>,
    peers: Arc<Peers>,
    shared: Arc<Shared>,
    watcher: Arc<Watcher>,
    tables: Watch,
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
        let (wanted, avoided, size, has_ended, problems, is_removed) = Default::default();
        let kept = Mutex::new(Kept {
            network,
            forwarding,
            wanted,
            avoided,
            size,
            has_ended,
            problems,
            is_removed,
        });
        let keeper = Arc::new(Self { kept, peers, shared, watcher, tables, wake: Wake::new()? });
        let repairing = keeper.clone();
        let repair = move || repairing.repair(&links);
        thread::Builder::new().name("keeper".to_owned()).spawn(repair)?;
        Ok(keeper)
    }

    /// Repairs what needs it until the network is removed. Sleeps if nothing happens.
    fn repair(&self, links: &[LinkEvents]) {
        let mut patience = None;
        loop {
            let is_changed = wait(links, &self.tables, &self.wake, patience);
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
            kept.forget_ended();
            patience = kept.has_troubles().then_some(RETRY);
        }
    }

    fn lock(&self) -> MutexGuard<'_, Kept> {
        self.kept.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Adapts the kernel and the names to the wanted topology. Tasks on silent nodes get no new connections.
    fn apply(&self, kept: &mut Kept) {
        let Kept { network, forwarding, wanted, avoided, size, has_ended, problems, .. } = kept;
        let Some(topology) = wanted else { return };
        *avoided = self.peers.silent();
        let topology = topology.avoiding(avoided);
        let before = network.taken().to_vec();
        problems.clear();
        let note = &mut |what: &str, done: io::Result<()>| {
            problems.extend(done.err().map(|error| format!("{what}: {error}")));
        };
        let count = topology.remote.len();
        let is_large = std::mem::replace(size, count).abs_diff(count) >= MANY;
        if is_large {
            note("stop watching the rules of this host", self.tables.listen(false));
        }
        network.set_inside(&topology, note);
        if is_large {
            note("watch the rules of this host", self.tables.listen(true));
            network.forget_rules();
            forwarding.forget_rules();
        }
        network.set_host(&topology, note);
        note(
            "let this host forward the packets of containers",
            forwarding.set(needs_forwarding(&topology)),
        );
        *has_ended = true;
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
        self.wake.notify();
        kept.problems.clone()
    }

    /// The same for a change of the topology; `None` if there is no topology.
    pub(super) fn change(&self, change: &Change) -> Option<Vec<String>> {
        let mut kept = self.lock();
        let Kept { network, forwarding, wanted, avoided, has_ended, problems, .. } = &mut *kept;
        let topology = wanted.as_mut()?;
        let [before, after] = change.apply(topology);
        self.peers.change_tasks([&before, &after], &topology.peers);
        *has_ended |= before.addresses().ne(after.addresses());
        let (before, after) = (before.avoiding(avoided), after.avoiding(avoided));
        let parts = [&*before, &*after];
        let is_done = problems.is_empty()
            && network.change(parts).is_ok()
            && forwarding.set(needs_forwarding(topology)).is_ok();
        match is_done {
            true => self.shared.change(change, parts),
            false => self.apply(&mut kept),
        }
        if kept.has_ended {
            self.wake.notify();
        }
        Some(kept.problems.clone())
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
