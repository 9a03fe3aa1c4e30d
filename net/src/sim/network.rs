//! The interface for tests: adds nodes, breaks links, stops and restarts nodes.

use std::net::SocketAddr;
use std::sync::Arc;

use bytes::Bytes;
use swarm_model::clock::Clock;
use swarm_model::id::NodeId;
use swarm_model::node::Role;
use tokio::time::{Duration, Instant, sleep};
use tokio_util::sync::CancellationToken;

use super::fabric::Fabric;
use super::link::Link;
use super::port::Port;
use super::state::{Certificate, IDLE_TIMEOUT, Slot};
use crate::address_book::AddressBook;
use crate::rpc::admission::CallerStatus;
use crate::rpc::{Kind, Lane, Method, Refusal};
use crate::transport::{CallError, Caller, Handler, Members, Transport};

/// How long [`Network::shutdown`] waits for running tasks.
const SHUTDOWN_GRACE: Duration = Duration::from_secs(1);

/// A simulated network. Clones are handles to the same one.
#[derive(Debug, Clone)]
pub struct Network(Fabric);

impl Network {
    /// An empty network; `seed` determines all random choices.
    pub fn new(seed: u64) -> Self {
        Self(Fabric::new(seed))
    }

    /// Starts node `id`, certified as `role`. If the id is already known, the node restarts at the same address:
    /// its earlier process exits, and its peers' old connections are reset.
    pub fn node(
        &self,
        id: NodeId,
        role: Role,
        members: Arc<dyn Members>,
        handler: Arc<dyn Handler>,
    ) -> Arc<dyn Transport> {
        let (life, addresses) = (CancellationToken::new(), Arc::new(AddressBook::default()));
        {
            let mut state = self.0.state();
            let addr = match state.slots.get(&id) {
                Some(before) => {
                    before.life.cancel();
                    before.addr
                }
                None => state.fresh_address(),
            };
            state.close_reachable(id);
            state.closed_ports.remove(&id);
            let (life, addresses) = (life.clone(), addresses.clone());
            state.slots.insert(id, Slot { role, addr, addresses, members, handler, life });
        }
        self.0.changed();
        Arc::new(Port::new(self.0.clone(), id, addresses, life))
    }

    /// Kills node `id` without notice: its peers find out through timeouts, or when the node restarts.
    pub fn stop(&self, id: NodeId) {
        let orphans = {
            let state = self.0.state();
            if let Some(slot) = state.slots.get(&id) {
                slot.life.cancel();
            }
            state.connections_of(id)
        };
        self.0.changed();
        self.0.tasks().spawn("sim idle time-out", async move {
            sleep(IDLE_TIMEOUT).await;
            for connection in orphans {
                connection.cancel();
            }
        });
    }

    /// Reports the port of node `id` as closed until its next start, as a machine does whose daemon was killed. If
    /// the node runs, the reports are false.
    pub fn report_closed_port(&self, id: NodeId) {
        self.0.state().closed_ports.insert(id);
    }

    /// The address on which node `id` listens.
    pub fn address(&self, id: NodeId) -> Option<SocketAddr> {
        self.0.state().slots.get(&id).map(|slot| slot.addr)
    }

    /// Gives node `id` a new address, as after a change of networks; its connections stay open.
    pub fn readdress(&self, id: NodeId) -> Option<SocketAddr> {
        let mut state = self.0.state();
        let addr = state.fresh_address();
        state.slots.get_mut(&id).map(|slot| {
            slot.addr = addr;
            addr
        })
    }

    /// Gives node `id` a certificate, and the clock by which it checks other nodes' certificates. Nodes without a
    /// certificate neither present nor check one.
    pub fn certify(&self, id: NodeId, certificate: Certificate, clock: Arc<dyn Clock>) {
        let mut state = self.0.state();
        if let Some(slot) = state.slots.get_mut(&id) {
            slot.role = certificate.role;
        }
        state.certificates.insert(id, (certificate, clock));
    }

    /// Sets whether node `id` knows `method`. A node that runs an older version may not know every method.
    pub fn set_known(&self, id: NodeId, method: Method, known: bool) {
        let unknown = &mut self.0.state().unknown;
        if known {
            unknown.remove(&(id, method));
        } else {
            unknown.insert((id, method));
        }
    }

    /// Sets the behaviour of all links.
    pub fn set_default_link(&self, link: Link) {
        self.0.state().set_default_link(link);
    }

    /// Sets the behaviour of one direction.
    pub fn set_link(&self, from: NodeId, to: NodeId, link: Link) {
        self.0.state().set_link(from, to, link);
    }

    /// Blocks everything from `from` to `to` until healed; the other direction is not affected.
    pub fn cut(&self, from: NodeId, to: NodeId) {
        self.cut_lanes(from, to, &Lane::ALL);
    }

    /// The same as [`Network::cut`], but only for the given lanes. A lane is a class of traffic with its own
    /// connection.
    pub fn cut_lanes(&self, from: NodeId, to: NodeId, lanes: &[Lane]) {
        let since = Instant::now();
        let ways: Vec<_> = lanes.iter().map(|lane| (from, to, *lane)).collect();
        for way in &ways {
            self.0.state().cut(*way, since);
        }
        self.0.changed();
        let fabric = self.0.clone();
        self.0.tasks().spawn("sim idle time-out", async move {
            sleep(IDLE_TIMEOUT).await;
            let mut state = fabric.state();
            for way in ways {
                if state.cut_since(way).is_some_and(|at| at <= since) {
                    state.close_lane(way);
                }
            }
        });
    }

    /// Heals the direction from `from` to `to`.
    pub fn heal(&self, from: NodeId, to: NodeId) {
        self.0.state().heal(from, to, Instant::now());
        self.0.changed();
    }

    /// Heals all links.
    pub fn heal_all(&self) {
        let cuts = self.0.state().cut_pairs();
        for (from, to) in cuts {
            self.heal(from, to);
        }
    }

    /// Cuts all links between nodes of different groups, in both directions; nodes in no group keep their links.
    pub fn partition(&self, groups: &[&[NodeId]]) {
        for (index, group) in groups.iter().enumerate() {
            for other in groups.iter().skip(index + 1).flat_map(|other| other.iter()) {
                for id in *group {
                    self.cut(*id, *other);
                    self.cut(*other, *id);
                }
            }
        }
    }

    /// Cuts node `id` off from all others, in both directions.
    pub fn isolate(&self, id: NodeId) {
        let others: Vec<NodeId> =
            self.0.state().slots.keys().copied().filter(|other| *other != id).collect();
        self.partition(&[&[id], &others]);
    }

    /// Calls `Join` at `addr` as a node without a certificate.
    ///
    /// # Errors
    /// The same as for [`Transport::call`].
    pub async fn join_call(
        &self,
        addr: SocketAddr,
        body: Bytes,
        deadline: Duration,
    ) -> Result<Bytes, CallError> {
        let found = self.0.state().at(addr).map(|(id, slot)| (id, slot.handler.clone()));
        let Some((id, handler)) = found else {
            sleep(deadline).await;
            return Err(CallError::DeadlineExceeded);
        };
        crate::rpc::admission::authorise(
            Method::Join,
            Kind::Unary,
            Lane::Join,
            CallerStatus::Anonymous,
        )?;
        let (there, back) = {
            let state = &mut *self.0.state();
            let link = state.link(id, id);
            (link.message(&mut state.rng), link.message(&mut state.rng))
        };
        let from = Caller::Anonymous { addr: SocketAddr::from(([10, 255, 255, 255], 1)) };
        let served = async {
            sleep(there).await;
            let answer: Result<Bytes, Refusal> = handler.call(from, Method::Join, body).await;
            sleep(back).await;
            answer
        };
        let answer = tokio::time::timeout(deadline, served).await;
        Ok(answer.map_err(|_elapsed| CallError::DeadlineExceeded)??)
    }

    /// Ends all tasks of the network.
    pub async fn shutdown(&self) {
        let slots: Vec<_> = self.0.state().slots.values().map(|slot| slot.life.clone()).collect();
        for life in slots {
            life.cancel();
        }
        self.0.tasks().shutdown(SHUTDOWN_GRACE).await;
    }
}
