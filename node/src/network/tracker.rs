//! Turns a sequence of views into the requests that keep one data plane up to date. Pure.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::Arc;

use swarm_model::id::NodeId;
use swarm_model::traffic::Reader;
use swarm_model::view::View;
use swarm_network::Change;
use swarm_network::control::Request;
use swarm_network::ipv6::Ipv6;
use swarm_network::topology::{Closed, Topology};

use super::meanings::Meanings;
use super::sandbox::Facts;
use super::scope::{Differences, Scope};
use super::{blocked_ports, sample, tenants, topology};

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
            && let Some(change) = self.change(&view, &before, &heard)
            && let Some(last) = &mut self.last
        {
            change.apply(&mut last.topology);
            (last.view, last.heard) = (view, heard);
            return request(change);
        }
        let topology = self.protect(topology::of(&view, &self.meanings, self.own, &heard), &view);
        let request =
            match self.last.take().and_then(|last| Change::between(&last.topology, &topology)) {
                Some(change) => request(change),
                None => Some(Request::Set(Box::new(topology.clone()))),
            };
        self.last = Some(Told { view, heard, topology });
        request
    }

    /// The networks with IPv6, as the data plane knows them.
    pub(super) fn ipv6(&self) -> Option<&Ipv6> {
        self.last.as_ref()?.topology.ipv6.as_ref()
    }

    /// Adds the ports and addresses of nodes that containers must not reach.
    fn protect(&self, mut topology: Topology, view: &View) -> Topology {
        topology.closed = Closed { tunnels: self.tunnels, ..blocked_ports::of(view, self.listen) };
        tenants::add_sandbox(&mut topology, view, &self.facts);
        topology
    }

    /// The change that leads to `view`; `None` if the whole topology has to be computed.
    fn change(&self, view: &View, before: &Meanings, heard: &BTreeSet<NodeId>) -> Option<Change> {
        let (last, own) = (self.last.as_ref()?, self.own);
        let (views, meanings, heard) =
            ([&*last.view, view], [before, &self.meanings], [&last.heard, heard]);
        let mut of_nodes = Change::default();
        if last.view.nodes != view.nodes {
            let [old, new] = views
                .map(|it| self.protect(topology::with_nodes(Topology::default(), it, own), it));
            of_nodes = Change::between(&old, &new)?;
        }
        let differences = Differences::between(views, heard)?.with_meanings(view, meanings)?;
        let parts = |scope: &Scope| {
            if scope.services.is_empty() && scope.balancers.is_empty() && scope.networks.is_empty()
            {
                return <[Topology; 2]>::default();
            }
            [0, 1].map(|at| topology::part(views[at], meanings[at], scope, own, heard[at]))
        };
        let of_whole = |scope: &Scope| {
            let [old, new] = parts(scope);
            Change::between(&old, &new)
        };
        let scopes = sample::split(&differences, views, &|it| {
            topology::takes_connections(it, own, heard[1])
        });
        let narrow = scopes.and_then(|[whole, sampled]| {
            let [old, new] = parts(&sampled);
            of_whole(&whole)?.with_sample(&old, &new)
        });
        Some(narrow.or_else(|| of_whole(&differences.scope(views)))?.with_nodes_of(of_nodes))
    }
}
