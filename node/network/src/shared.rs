//! The state that the threads of a data plane share: the DNS names and resolvers of the newest topology. A
//! topology is the desired state of this node's networks.

use std::collections::{BTreeMap, BTreeSet};
use std::mem::replace;
use std::net::{IpAddr, Ipv4Addr};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Condvar, Mutex, MutexGuard, PoisonError, RwLock, RwLockReadGuard};
use std::time::Duration;

use swarm_model::id::TaskId;
use swarm_model::ordering::IntoMap as _;
use swarm_model::subnet::Subnet;

use crate::change::new_subnets;
use crate::dns::{Outage, Zone};
use crate::topology::Topology;

/// A container and the DNS servers that its user has named.
pub(crate) type Resolvers = (TaskId, Vec<IpAddr>);

/// The data that is derived from the newest topology.
#[derive(Debug, Default)]
struct Current {
    resolvers: BTreeMap<Ipv4Addr, Resolvers>,
    networks: BTreeMap<String, Subnet>,
}

/// The shared state.
#[derive(Debug, Default)]
pub(crate) struct Shared {
    current: RwLock<Current>,
    zone: RwLock<Zone>,
    /// The local tasks in the newest topology. A starting container waits until its task is in this set.
    known: Mutex<BTreeSet<TaskId>>,
    changed: Condvar,
    turns: AtomicUsize,
    outage: Mutex<Outage>,
}

/// The DNS servers of each container that does not use the host's servers.
fn resolvers(topology: &Topology) -> impl Iterator<Item = (Ipv4Addr, Resolvers)> {
    let tasks = topology.tasks.iter().filter(|(_, task)| !task.upstreams().is_empty());
    tasks.flat_map(|(id, task)| {
        task.addresses.values().map(move |address| (*address, (*id, task.upstreams())))
    })
}

fn by_name(topology: &Topology) -> BTreeMap<String, Subnet> {
    topology.networks.values().map(|it| (it.name.clone(), it.subnet)).into_map()
}

impl Shared {
    /// The recent failures of the host's DNS servers.
    pub(crate) fn outage(&self) -> MutexGuard<'_, Outage> {
        self.outage.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Replaces the topology. `zone` has its DNS names. The routes and rules for the topology must exist already.
    pub(crate) fn set(&self, topology: &Topology, zone: Zone) {
        let current =
            Current { resolvers: resolvers(topology).into_map(), networks: by_name(topology) };
        *self.current.write().unwrap_or_else(PoisonError::into_inner) = current;
        // Free the old names at the end of the function, after the lock is released, so that queries do not have
        // to wait.
        let _old = replace(&mut *self.zone.write().unwrap_or_else(PoisonError::into_inner), zone);
        let known = topology.tasks.keys().copied().collect();
        *self.known.lock().unwrap_or_else(PoisonError::into_inner) = known;
        self.changed.notify_all();
    }

    /// Applies a change. `before` and `after` are the affected part of the topology before and after the change.
    pub(crate) fn change(&self, [before, after]: [&Topology; 2]) {
        let mut current = self.current.write().unwrap_or_else(PoisonError::into_inner);
        before.addresses().for_each(|address| drop(current.resolvers.remove(&address)));
        current.resolvers.extend(resolvers(after));
        if new_subnets([before, after]).is_some() {
            current.networks = by_name(after);
        }
        drop(current);
        self.zone.write().unwrap_or_else(PoisonError::into_inner).change([before, after]);
        let mut known = self.known.lock().unwrap_or_else(PoisonError::into_inner);
        for task in before.tasks.keys() {
            known.remove(task);
        }
        known.extend(after.tasks.keys());
        self.changed.notify_all();
    }

    /// The DNS names of the newest topology. Changes wait for the guard, so hold it for one lookup only.
    pub(crate) fn zone(&self) -> RwLockReadGuard<'_, Zone> {
        self.zone.read().unwrap_or_else(PoisonError::into_inner)
    }

    /// Like [`Self::zone`], but first waits up to `timeout` until a local container has the address `asker`.
    pub(crate) fn zone_for(&self, asker: Ipv4Addr, timeout: Duration) -> RwLockReadGuard<'_, Zone> {
        let known = self.known.lock().unwrap_or_else(PoisonError::into_inner);
        let is_missing = |_: &mut BTreeSet<TaskId>| !self.zone().knows(asker);
        drop(self.changed.wait_timeout_while(known, timeout, is_missing));
        self.zone()
    }

    /// The upstream DNS servers of a container; `None` if it uses those of the host.
    pub(crate) fn resolvers(&self, asker: Ipv4Addr) -> Option<Resolvers> {
        let current = self.current.read().unwrap_or_else(PoisonError::into_inner);
        current.resolvers.get(&asker).cloned()
    }

    /// The networks of the cluster by name.
    pub(crate) fn networks(&self) -> BTreeMap<String, Subnet> {
        self.current.read().unwrap_or_else(PoisonError::into_inner).networks.clone()
    }

    /// A number that grows with each call. It is used to rotate the records of DNS answers.
    pub(crate) fn turn(&self) -> usize {
        self.turns.fetch_add(1, Ordering::Relaxed)
    }

    /// Waits up to `timeout` until the topology contains `task`. Returns whether the task was found.
    pub(crate) fn wait_for(&self, task: TaskId, timeout: Duration) -> bool {
        let known = self.known.lock().unwrap_or_else(PoisonError::into_inner);
        let is_missing = |known: &mut BTreeSet<TaskId>| !known.contains(&task);
        let waited = self.changed.wait_timeout_while(known, timeout, is_missing);
        !waited.unwrap_or_else(PoisonError::into_inner).1.timed_out()
    }
}
