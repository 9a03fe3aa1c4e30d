//! Gets tokens signed by a manager: both ends of [`Method::SignToken`].

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use swarm_gate::identity::token::{TokenOrder, authority};
use swarm_model::access::identity::Projected;
use swarm_model::actor::Signed;
use swarm_model::authority::PortAuthority;
use swarm_model::id::NodeId;
use swarm_model::node::Role;
use swarm_model::ordering::OrderBy as _;
use swarm_model::view::View;
use swarm_net::rpc::{Method, Refusal, RefusalCode};
use swarm_net::transport::Peer;
use swarm_net::{frame, jwt};

use crate::core::Core;
use crate::membership::{port_authority, sealing};

#[cfg(any(test, feature = "testing"))]
use swarm_model::fuzz::Target;
#[cfg(any(test, feature = "testing"))]
use swarm_net::fuzz::message;

/// Time limit for one manager.
const DEADLINE: Duration = Duration::from_secs(3);

/// A token, and the number of the CA whose key has signed it.
type Signature = (String, u64);

/// The managers that may answer, the best first.
pub(super) fn managers(core: &Core) -> Vec<NodeId> {
    let (view, heard, leader) = (core.consensus.view(), core.heard(), core.leader());
    let managers = view.nodes.values().filter(|it| it.spec.role == Role::Manager).map(|it| it.id);
    let mut all: Vec<_> =
        managers.filter(|id| *id == core.id || Some(*id) == leader || heard.contains(id)).collect();
    all.order_by_key(|id| (*id != core.id, !heard.contains(id), Some(*id) != leader));
    all
}

/// Asks the managers in turn.
pub(crate) async fn order(core: &Core, order: &TokenOrder) -> Result<Signature, String> {
    let mut result = Err("no manager can be reached".to_owned());
    for manager in managers(core) {
        result = if manager == core.id {
            sign(core, order).await
        } else {
            let call = core.transport.call(
                manager,
                Method::SignToken,
                frame::encode(order),
                core.stretch(DEADLINE),
            );
            let answer = call.await.map_err(|error| error.to_string());
            answer.and_then(|it| frame::decode(&it).map_err(|error| error.to_string()))
        };
        if result.is_ok() {
            break;
        }
    }
    result
}

async fn sign(core: &Core, order: &TokenOrder) -> Result<Signature, String> {
    Box::pin(port_authority::create_first(core)).await?;
    let view = core.consensus.view();
    let authority = authority(&view).ok_or("the API has no CA yet")?;
    let claims =
        order.claims(&view, core.clock.now()).ok_or("the task or its account is unknown")?;
    let key = sealing::open(core, PortAuthority::SECRET, &authority.sealed_key).await?;
    Ok((
        jwt::sign(key.as_slice(), &claims).ok_or("the key of the API's CA is malformed")?,
        authority.number,
    ))
}

/// Whether a task that is on `node` now declares this token.
fn is_needed_on(view: &View, node: NodeId, order: &TokenOrder) -> bool {
    let Signed::Task(id) = order.signed else { return false };
    let task = view.tasks.get(&id).filter(|it| it.node == Some(node) && it.holds_node());
    task.and_then(|it| it.template.identity()).is_some_and(|identity| {
        let mut wanted = order.audiences.iter().cloned().map(Projected::TokenFor);
        wanted.all(|content| identity.projections.iter().any(|it| it.content == content))
    })
}

pub(crate) async fn serve(core: Arc<Core>, from: Peer, body: Bytes) -> Result<Bytes, Refusal> {
    let order: TokenOrder = frame::decode(&body)
        .map_err(|error| Refusal::new(RefusalCode::Malformed, error.to_string()))?;
    if from.role != Role::Manager && !is_needed_on(&core.consensus.view(), from.node_id, &order) {
        return Err(Refusal::new(
            RefusalCode::NotAllowed,
            "no task of the caller needs this token",
        ));
    }
    let signed =
        sign(&core, &order).await.map_err(|why| Refusal::new(RefusalCode::Unavailable, why))?;
    Ok(frame::encode(&signed))
}

#[cfg(any(test, feature = "testing"))]
pub(crate) const ORDER: Target = Target::new("node.token-order", message::<TokenOrder>, || {
    let order = TokenOrder {
        signed: Signed::Task(swarm_model::id::TaskId::from_raw(3)),
        audiences: vec!["vault".to_owned()],
    };
    vec![frame::encode(&order).to_vec()]
});

#[cfg(test)]
mod tests {
    use swarm_model::access::identity::IdentitySpec;
    use swarm_model::container::ContainerSpec;
    use swarm_model::runtime::RuntimeSpec;

    use super::*;
    use swarm_model::fuzz::assigned::{NODE, task};

    #[test]
    fn a_worker_gets_only_the_tokens_that_its_tasks_declare() {
        let (mut view, mut own) = (View::default(), task(1, "web"));
        let container =
            ContainerSpec { identity: Some(IdentitySpec::default()), ..ContainerSpec::default() };
        Arc::make_mut(&mut own.template).runtime = RuntimeSpec::Container(Box::new(container));
        let order = TokenOrder { signed: Signed::Task(own.id), audiences: Vec::new() };
        view.tasks.insert(own.id, Arc::new(own));
        assert!(is_needed_on(&view, NODE, &order));
        assert!(!is_needed_on(&view, NodeId::from_raw(2), &order));
        assert!(!is_needed_on(
            &view,
            NODE,
            &TokenOrder { audiences: vec!["vault".to_owned()], ..order }
        ));
        let signed = Signed::Account { id: Default::default(), until: Default::default() };
        assert!(!is_needed_on(&view, NODE, &TokenOrder { signed, ..order }));
    }
}
