//! Turns a sequence of views into the requests that keep one data plane up to date. Pure.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::Arc;

use swarm_model::id::NodeId;
use swarm_model::traffic::Reader;
use swarm_model::view::View;
use swarm_network::Change;
use swarm_network::control::Request;
use swarm_network::topology::{Closed, Topology};

use super::meanings::Meanings;
use super::sandbox::Facts;
use super::scope::Scope;
use super::{blocked_ports, tenants, topology};

/// Remembers what a data plane has been told. After a failed request, the caller starts with a new tracker.
#[derive(Debug)]
pub(super) struct Tracker {
    own: NodeId,
    listen: SocketAddr,
    /// The address of `--listen-tcp`.
    pub(super) tunnels: Option<SocketAddr>,
    last: Option<Told>,
    read: Reader,
    /// Those of the last view.
    meanings: Meanings,
    facts: Facts,
    /// Whether the data plane has not been told `facts` yet.
    has_news: bool,
}

/// A topology and its inputs.
#[derive(Debug)]
struct Told {
    view: Arc<View>,
    heard: BTreeSet<NodeId>,
    topology: Topology,
}

impl Tracker {
    /// A tracker for node `own`, whose mesh listens at `listen`.
    pub(super) fn new(own: NodeId, listen: SocketAddr, read: Reader) -> Self {
        Self {
            own,
            listen,
            tunnels: None,
            read,
            meanings: Meanings::default(),
            last: None,
            facts: Facts::default(),
            has_news: false,
        }
    }

    /// Takes the facts for the next request.
    pub(super) fn learn(&mut self, facts: &Facts) {
        if self.facts != *facts {
            (self.facts, self.has_news) = (facts.clone(), true);
        }
    }

    /// The request that leads to the topology of `view`; `None` if the data plane has that topology. `heard` has
    /// the other nodes that gossip can reach.
    pub(super) fn advance(&mut self, view: Arc<View>, heard: BTreeSet<NodeId>) -> Option<Request> {
        let request = |it: Change| (it != Change::default()).then(|| Request::Change(Box::new(it)));
        let before = self.meanings.clone();
        let known = self.last.as_ref().map(|it| it.view.resources.clone()).unwrap_or_default();
        self.meanings.advance(self.read, [&known, &view.resources]);
        if !std::mem::take(&mut self.has_news)
            && let Some(last) = self.last.as_mut().filter(|last| last.heard == heard)
            && let Some(change) =
                change([&last.view, &view], [&before, &self.meanings], self.own, &heard)
        {
            change.apply(&mut last.topology);
            last.view = view;
            return request(change);
        }
        let closed = Closed { tunnels: self.tunnels, ..blocked_ports::of(&view, self.listen) };
        let mut topology =
            Topology { closed, ..topology::of(&view, &self.meanings, self.own, &heard) };
        tenants::add_sandbox(&mut topology, &view, &self.facts);
        let request =
            match self.last.take().and_then(|last| Change::between(&last.topology, &topology)) {
                Some(change) => request(change),
                None => Some(Request::Set(Box::new(topology.clone()))),
            };
        self.last = Some(Told { view, heard, topology });
        request
    }
}

/// The change between the topologies of two views; `None` if the whole topology has to be computed.
fn change(
    views: [&View; 2],
    meanings: [&Meanings; 2],
    own: NodeId,
    heard: &BTreeSet<NodeId>,
) -> Option<Change> {
    let scope = Scope::between(views[0], views[1], meanings)?;
    if scope.services.is_empty() && scope.balancers.is_empty() {
        return Some(Change::default());
    }
    let [before, after] =
        [0, 1].map(|at| topology::part(views[at], meanings[at], &scope, own, heard));
    Change::between(&before, &after)
}
