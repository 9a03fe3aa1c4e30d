//! Gives new networks subnets that avoid the routes of the nodes, and warns about subnets that do not.
//!
//! [`swarm_control::subnets`] makes the choice. This module writes the choice into commands.

use std::time::Duration;

use swarm_control::subnets::{self, Routes};
use swarm_gate::Pass;
use swarm_gate::backend::{Applied, ProposeError};
use swarm_model::command::Op;
use swarm_model::edit::Edit;
use swarm_model::id::{ObjectId, RequestId};
use swarm_model::kind::Kind;
use swarm_model::meta::Revision;
use swarm_model::network::NetworkSpec;
use swarm_model::object::ObjectSpec;
use swarm_model::outcome::Rejection;
use swarm_model::subnet::Subnet;
use swarm_model::view::View;

/// How many times a subnet is chosen again because another request has taken it. Docker Compose creates all
/// networks of a project at the same time.
const RETRIES: usize = 32;
/// The distance between the request ids of two attempts. The cluster remembers that it refused an id, so each
/// attempt needs its own. The ids are not random, so that a repeated request gets the same answers.
const ID_STEP: u128 = 0x9e37_79b9_7f4a_7c15_f39c_c060_5ced_c835;

/// A request for a change, without the change itself.
#[derive(Debug, Clone)]
pub(crate) struct Proposer<'a> {
    /// The node.
    pub(crate) backend: &'a Pass,
    /// The revision that the change is based on.
    pub(crate) guard: Option<Revision>,
    /// The request id.
    pub(crate) request: RequestId,
    /// How long each command is tried.
    pub(crate) patience: Duration,
}

impl Proposer<'_> {
    /// Proposes `op`. The networks that `op` creates without a subnet avoid the routes of the nodes.
    ///
    /// # Errors
    /// See [`ProposeError`].
    pub(crate) async fn propose(&self, mut op: Op) -> Result<Applied, ProposeError> {
        let missing = missing_network(&self.backend.view(), &op);
        if missing.is_none() && new_networks(&mut op).iter().all(|it| it.subnet.is_some()) {
            return self.send(self.request, op).await;
        }
        let routes = self.backend.routes().await;
        let named: Vec<Subnet> = new_networks(&mut op).iter().filter_map(|it| it.subnet).collect();
        if let Some(network) = missing
            && self.backend.choose_subnet(&routes, &named).is_some()
        {
            return Box::pin(self.send_after(network, op, &routes, &named)).await;
        }
        Box::pin(self.send_with_subnets(op, &routes, &named)).await
    }

    async fn send(&self, request: RequestId, op: Op) -> Result<Applied, ProposeError> {
        self.backend.propose_if(self.guard, request, op, self.patience).await
    }

    /// Creates the ingress network in a command of its own, because a command about a service has no place for a
    /// subnet. Removes that network again if `op` is refused.
    async fn send_after(
        &self,
        (id, network): (ObjectId, NetworkSpec),
        op: Op,
        routes: &Routes,
        named: &[Subnet],
    ) -> Result<Applied, ProposeError> {
        let new_id = || RequestId::from_raw(self.backend.draw_id());
        let first = Self { request: new_id(), ..self.clone() };
        let create = Op::create_object(id, network.into());
        let created = match first.send_with_subnets(create, routes, named).await {
            Ok(applied) => applied.revision,
            // Either the network exists by now, or `op` is refused for the same reason.
            Err(ProposeError::Rejected(_)) => {
                return self.send_with_subnets(op, routes, named).await;
            }
            Err(error) => return Err(error),
        };
        // The first command has passed the guard, and must not count as another user's change.
        let second = Self { guard: self.guard.map(|_| created), ..self.clone() };
        let result = second.send_with_subnets(op, routes, named).await;
        if matches!(result, Err(ProposeError::Rejected(_))) {
            let undo = Self { guard: None, ..self.clone() };
            // The removal is refused if another service has joined the network meanwhile.
            undo.send(new_id(), Op::remove_object(Kind::Network, id)).await.ok();
        }
        result
    }

    /// Chooses the missing subnets and proposes `op`. `named` has the subnets that the user has chosen.
    async fn send_with_subnets(
        &self,
        op: Op,
        routes: &Routes,
        named: &[Subnet],
    ) -> Result<Applied, ProposeError> {
        let (mut request, mut retries) = (self.request, 0..RETRIES);
        loop {
            let attempt = with_subnets(self.backend, op.clone(), routes, named);
            match self.send(request, attempt).await {
                Err(ProposeError::Rejected(refused))
                    if is_taken(&refused, named) && retries.next().is_some() => {}
                result => return result,
            }
            // Without a quorum, the next attempt reports the problem.
            self.backend.read_barrier().await.ok();
            request = RequestId::from_raw(request.raw().wrapping_add(ID_STEP));
        }
    }
}

fn with_subnets(backend: &Pass, mut op: Op, routes: &Routes, named: &[Subnet]) -> Op {
    let mut reserved = named.to_vec();
    for network in new_networks(&mut op).into_iter().filter(|it| it.subnet.is_none()) {
        network.subnet = backend.choose_subnet(routes, &reserved);
        reserved.extend(network.subnet);
    }
    op
}

/// Whether another network has taken a subnet that was chosen here rather than by the user.
fn is_taken(refused: &Rejection, named: &[Subnet]) -> bool {
    let Rejection::Invalid { kind: Kind::Network, error } = refused else { return false };
    let wanted = error.reason.split_once(" overlaps with ");
    wanted.is_some_and(|(wanted, _)| named.iter().all(|it| it.to_string() != wanted))
}

/// The specs of the networks that `op` creates.
fn new_networks(op: &mut Op) -> Vec<&mut NetworkSpec> {
    let mut specs: Vec<&mut ObjectSpec> = Vec::new();
    match op {
        Op::CreateObject { spec, .. } => specs.push(spec),
        Op::EditAll { edits } => {
            for edit in edits {
                if let Edit::CreateObject { spec, .. } = edit {
                    specs.push(spec);
                }
            }
        }
        _ => {}
    }
    let networks = specs.into_iter().filter_map(|spec| match spec {
        ObjectSpec::Network(network) => Some(network),
        _ => None,
    });
    networks.collect()
}

/// The network that the state machine would create for `op`: the ingress network, or a tenant's default network.
fn missing_network(view: &View, op: &Op) -> Option<(ObjectId, NetworkSpec)> {
    match op {
        Op::CreateService { spec, .. } | Op::UpdateService { spec, .. } => {
            view.missing_network(spec)
        }
        Op::EditAll { edits } => edits.iter().find_map(|edit| match edit {
            Edit::CreateService { spec, .. } | Edit::UpdateService { spec, .. } => {
                view.missing_network(spec)
            }
            _ => None,
        }),
        _ => None,
    }
}

/// A warning for each network among the objects `created` whose subnet overlaps with a route of a node.
pub(crate) async fn warnings(backend: &Pass, view: &View, created: &[ObjectId]) -> Vec<String> {
    if created.iter().all(|id| view.subnet(*id).is_none()) {
        return Vec::new();
    }
    let routes = backend.routes().await;
    created.iter().filter_map(|id| subnets::warning(view, &routes, *id)).collect()
}
