//! Certificates: which callers are admitted, by which nodes, and until when.

use std::time::Duration;

use bytes::Bytes;
use swarm_model::id::NodeId;
use swarm_model::node::Role;
use swarm_model::units::Timestamp;

use super::{DAY, NOW, Node, any_port, identity, node, root, two};
use crate::Error;
use crate::conformance::LONG;
use crate::quic::{Mesh, MeshConfig, expiry};
use crate::rpc::{Method, RefusalCode};
use crate::transport::{CallError, Membership, Transport};

const BODY: Bytes = Bytes::from_static(b"x");

fn assert_unreachable(result: Result<Bytes, CallError>) {
    assert!(matches!(&result, Err(CallError::Unreachable { .. })), "{result:?}");
}

#[tokio::test]
async fn a_node_of_another_cluster_is_not_let_in() {
    let (ours, theirs) = (root(1), root(2));
    let home = node(&identity(&ours, 1, Role::Manager), any_port());
    let foreign = node(&identity(&theirs, 2, Role::Manager), any_port());
    foreign.mesh.set_address(home.id, home.addr);
    home.mesh.set_address(foreign.id, foreign.addr);
    assert_unreachable(foreign.mesh.call(home.id, Method::Propose, BODY, LONG).await);
    assert_unreachable(home.mesh.call(foreign.id, Method::Propose, BODY, LONG).await);
}

#[tokio::test]
async fn a_forged_ca_of_the_same_cluster_id_is_not_trusted() {
    let home = node(&identity(&root(1), 1, Role::Manager), any_port());
    let forger = node(&identity(&root(1), 2, Role::Manager), any_port());
    forger.mesh.set_address(home.id, home.addr);
    assert_unreachable(forger.mesh.call(home.id, Method::Propose, BODY, LONG).await);
}

#[tokio::test]
async fn another_node_at_the_address_is_not_taken_for_the_peer() {
    let (left, right) = two();
    let someone = NodeId::from_raw(77);
    left.mesh.set_address(someone, right.addr);
    assert_unreachable(left.mesh.call(someone, Method::Propose, BODY, LONG).await);
}

#[tokio::test]
async fn a_copy_of_the_node_itself_is_not_let_in() {
    let root = root(1);
    let own = identity(&root, 1, Role::Manager);
    let (one, copy) = (node(&own, any_port()), node(&own, any_port()));
    copy.mesh.set_address(one.id, one.addr);
    assert_unreachable(copy.mesh.call(one.id, Method::Propose, BODY, LONG).await);
}

#[tokio::test]
async fn certificate_alone_gives_the_rights_of_a_member_and_not_of_a_manager() {
    let root = root(1);
    let callee = node(&identity(&root, 1, Role::Manager), any_port());
    for (raw, role) in [(2, Role::Manager), (3, Role::Worker)] {
        let caller = node(&identity(&root, raw, role), any_port());
        callee.members.set(caller.id, Membership::Unknown);
        caller.mesh.set_address(callee.id, callee.addr);
        let call = |method| caller.mesh.call(callee.id, method, BODY, LONG);
        assert_eq!(call(Method::Propose).await, Ok(BODY));
        let refused = call(Method::ManagerKeys).await.expect_err("the caller's role is unknown");
        let CallError::Refused(refusal) = refused else { panic!("{refused}") };
        assert_eq!(refusal.code, RefusalCode::Unavailable, "{refusal}");
    }
}

#[tokio::test]
async fn a_node_that_is_not_listed_takes_part_in_the_consensus_only() {
    let root = root(1);
    let callee = node(&identity(&root, 1, Role::Manager), any_port());
    let caller = node(&identity(&root, 2, Role::Manager), any_port());
    callee.members.set(caller.id, Membership::Unlisted);
    caller.mesh.set_address(callee.id, callee.addr);
    let call = |method| caller.mesh.call(callee.id, method, BODY, LONG);
    assert_eq!(call(Method::RaftVote).await, Ok(BODY));
    for method in [Method::ManagerKeys, Method::Propose, Method::ImageFind] {
        let refused = call(method).await.expect_err("an unlisted node may only call Raft");
        let CallError::Refused(refusal) = refused else { panic!("{refused}") };
        assert_eq!(refusal.code, RefusalCode::Unavailable, "{refusal}");
    }
}

#[tokio::test]
async fn a_connection_for_consensus_tells_both_ends_the_certified_role() {
    let root = root(1);
    let manager = node(&identity(&root, 1, Role::Manager), any_port());
    let worker = node(&identity(&root, 2, Role::Worker), any_port());
    manager.mesh.set_address(worker.id, worker.addr);
    assert_eq!(manager.mesh.certified(worker.id), None);
    assert_eq!(manager.mesh.call(worker.id, Method::RaftVote, BODY, LONG).await, Ok(BODY));
    assert_eq!(manager.mesh.certified(worker.id), Some(Role::Worker));
    assert_eq!(worker.mesh.certified(manager.id), Some(Role::Manager));
}

/// Returns three nodes: a node that knows the key of a member, that member, and an impostor. The impostor has used
/// the CA's key to get a certificate in the member's name.
fn impersonated() -> (Node, Node, Node) {
    let root = root(1);
    let (real, forged) = (identity(&root, 2, Role::Manager), identity(&root, 2, Role::Manager));
    let home = node(&identity(&root, 1, Role::Manager), any_port());
    home.members.pin(real.node_id(), real.public_key());
    (home, node(&real, any_port()), node(&forged, any_port()))
}

#[tokio::test]
async fn a_certificate_in_another_nodes_name_is_refused_on_every_lane() {
    let (home, real, impostor) = impersonated();
    let methods = [Method::RaftVote, Method::ManagerKeys, Method::GossipSync, Method::Clock];
    for (caller, is_let_in) in [(&real, true), (&impostor, false)] {
        caller.mesh.set_address(home.id, home.addr);
        for method in methods {
            let answer = caller.mesh.call(home.id, method, BODY, LONG).await;
            assert_eq!(answer.is_ok(), is_let_in, "{method:?}: {answer:?}");
            if let Err(error) = answer {
                assert!(error.to_string().contains("a different key for this node"), "{error}");
            }
        }
        let bulk = caller.mesh.open(home.id, Method::ImageBlob, BODY, LONG).await;
        assert_eq!(bulk.is_ok(), is_let_in, "{bulk:?}");
    }
}

#[tokio::test]
async fn a_machine_that_answers_in_another_nodes_name_gets_no_request() {
    let (home, real, impostor) = impersonated();
    home.mesh.set_address(real.id, impostor.addr);
    let call = || home.mesh.call(real.id, Method::Seal, BODY, LONG);
    assert_eq!(call().await, Err(CallError::Impostor { node: real.id }));
    home.mesh.set_address(real.id, real.addr);
    assert_eq!(call().await, Ok(BODY));
}

#[tokio::test]
async fn an_impostor_is_cut_off_when_the_key_is_recorded() {
    for dials in [true, false] {
        let root = root(1);
        let home = node(&identity(&root, 1, Role::Manager), any_port());
        let impostor = node(&identity(&root, 2, Role::Manager), any_port());
        let (from, to) = if dials { (&impostor, &home) } else { (&home, &impostor) };
        from.mesh.set_address(to.id, to.addr);
        let mut session = from.mesh.open(to.id, Method::Session, BODY, LONG).await.expect("open");
        assert_eq!(session.recv().await, Ok(Some(BODY)));
        home.members.pin(impostor.id, identity(&root, 2, Role::Manager).public_key());
        expiry::sweep(&home.mesh.shared);
        assert!(session.recv().await.is_err(), "the stream must end");
    }
}

#[tokio::test]
async fn a_member_without_a_valid_certificate_believes_only_its_managers() {
    let (home, real, impostor) = impersonated();
    let ask = |addr| {
        home.mesh.set_address(real.id, addr);
        home.mesh.call_uncertified(real.id, Method::RenewExpired, BODY, LONG)
    };
    assert_eq!(ask(real.addr).await.expect("a manager"), BODY);
    let error = ask(impostor.addr).await.expect_err("not the manager");
    assert!(matches!(error, Error::Impostor { .. }), "{error}");
    for membership in [Membership::Unlisted, Membership::Removed] {
        home.members.set(real.id, membership);
        let error = ask(real.addr).await.expect_err("not a manager any more");
        assert!(matches!(error, Error::Impostor { .. }), "{error}");
    }
}

#[tokio::test]
async fn a_manager_answers_only_in_its_own_name() {
    let (left, right) = two();
    let other = NodeId::from_raw(3);
    left.members.set(other, Membership::Member(Role::Manager));
    let ask = |to| left.mesh.call_uncertified(to, Method::RenewExpired, BODY, LONG);
    left.mesh.set_address(other, right.addr);
    let error = ask(other).await.expect_err("the address belongs to node 2, not node 3");
    assert!(matches!(error, Error::OtherNode { addr } if addr == right.addr), "{error}");
    assert_eq!(ask(right.id).await.expect("a manager"), BODY);
}

#[tokio::test]
async fn a_node_that_this_one_knows_as_removed_is_not_even_dialed() {
    let (left, right) = two();
    left.members.set(right.id, Membership::Removed);
    for result in [
        left.mesh.call(right.id, Method::Propose, BODY, LONG).await.map(drop),
        left.mesh.datagram(right.id, BODY),
    ] {
        assert_eq!(result, Err(CallError::PeerRemoved { node: right.id }));
    }
}

#[tokio::test]
async fn an_expired_certificate_is_refused_until_it_is_renewed() {
    let root = root(1);
    let own = identity(&root, 1, Role::Manager);
    let caller = node(&own, any_port());
    let request = own.key().request().expect("signed");
    let peer = identity(&root, 2, Role::Manager);
    let fresh = peer.key().request().expect("signed");
    let renew = |request: &[u8], node| {
        root.issue(request, node, Role::Manager, NOW.after(DAY), DAY).expect("issued")
    };
    let callee = node(&peer.renewed(renew(&fresh, peer.node_id())).expect("ours"), any_port());
    caller.mesh.set_address(callee.id, callee.addr);
    let later = NOW.after(DAY + Duration::from_secs(60));
    caller.clock.set(later);
    callee.clock.set(later);
    let call = || caller.mesh.call(callee.id, Method::Propose, BODY, LONG);
    assert_unreachable(call().await);
    let renewed = own.renewed(renew(&request, own.node_id())).expect("ours");
    caller.mesh.set_identity(&renewed).expect("usable");
    assert_eq!(call().await, Ok(BODY));
    assert!(caller.mesh.set_identity(&peer).is_err(), "another node's identity must be refused");
}

#[tokio::test]
async fn a_connection_ends_with_the_certificate_of_its_peer() {
    let (left, right) = two();
    let mut session = left.mesh.open(right.id, Method::Session, BODY, LONG).await.expect("open");
    assert_eq!(session.recv().await, Ok(Some(BODY)));
    // Once the caller's certificate has expired, a call is refused at once, even on the open connection.
    right.clock.set(NOW.after(DAY + Duration::from_secs(60)));
    let called = left.mesh.call(right.id, Method::Propose, BODY, LONG).await;
    assert!(called.is_err(), "{called:?}");
    assert!(session.recv().await.is_err(), "the stream must end");
}

#[tokio::test]
async fn a_quiet_stream_ends_with_the_certificate_of_either_side() {
    for at_the_callee in [true, false] {
        let (left, right) = two();
        let mut session =
            left.mesh.open(right.id, Method::Session, BODY, LONG).await.expect("open");
        assert_eq!(session.recv().await, Ok(Some(BODY)));
        let side = if at_the_callee { &right } else { &left };
        expiry::sweep(&side.mesh.shared);
        session.send(BODY).await.expect("the certificate is still good");
        assert_eq!(session.recv().await, Ok(Some(BODY)));
        side.clock.set(NOW.after(DAY + Duration::from_secs(60)));
        expiry::sweep(&side.mesh.shared);
        assert!(session.recv().await.is_err(), "the stream must end");
    }
}

#[tokio::test]
async fn a_renewed_certificate_is_shown_before_the_old_one_expires() {
    let root = root(1);
    let own = identity(&root, 1, Role::Manager);
    let (caller, callee) =
        (node(&own, any_port()), node(&identity(&root, 2, Role::Manager), any_port()));
    caller.mesh.set_address(callee.id, callee.addr);
    let call = || caller.mesh.call(callee.id, Method::Propose, BODY, LONG);
    assert_eq!(call().await, Ok(BODY));
    let request = own.key().request().expect("signed");
    let later = NOW.after(DAY / 2);
    let fresh = root.issue(&request, own.node_id(), Role::Manager, later, DAY).expect("issued");
    caller.clock.set(later);
    callee.clock.set(later);
    caller.mesh.set_identity(&own.renewed(fresh).expect("ours")).expect("usable");
    assert_eq!(call().await, Ok(BODY));
    let live = caller.mesh.shared.pool.all();
    let [connection] = &live[..] else { panic!("{} connections", live.len()) };
    // Only the callee's clock advances. By that clock, the caller's old certificate has expired, but the new
    // certificate has not.
    callee.clock.set(NOW.after(DAY + Duration::from_secs(60)));
    expiry::sweep(&callee.mesh.shared);
    assert_eq!(call().await, Ok(BODY));
    assert!(connection.close_reason().is_none(), "the connection must stay open");
}

#[tokio::test]
async fn a_port_in_use_and_a_foreign_address_have_their_own_errors() {
    let root = root(1);
    let own = identity(&root, 1, Role::Manager);
    let first = node(&own, any_port());
    let bind = |listen| {
        Mesh::bind(MeshConfig {
            listen,
            identity: own.clone(),
            members: std::sync::Arc::new(first.members.clone()),
            handler: std::sync::Arc::new(crate::transport::LateHandler::new()),
            tasks: first.tasks.clone(),
            clock: std::sync::Arc::new(first.clock.clone()),
        })
    };
    let taken = bind(first.addr).expect_err("in use");
    assert!(matches!(taken, Error::PortInUse { addr } if addr == first.addr), "{taken}");
    let foreign = bind(([192, 0, 2, 1], 0).into()).expect_err("not ours");
    assert!(matches!(foreign, Error::AddressUnavailable { .. }), "{foreign}");
}

#[tokio::test]
async fn node_whose_clock_is_behind_accepts_new_certificates() {
    for behind in [Duration::from_secs(2 * 3600), DAY * 1000] {
        let (left, right) = two();
        let behind_ms = u64::try_from(behind.as_millis()).expect("small");
        left.clock.set(Timestamp::from_millis(NOW.as_millis() - behind_ms));
        right.mesh.set_address(left.id, left.addr);
        let there = left.mesh.call(right.id, Method::Propose, BODY, LONG).await;
        let back = right.mesh.call(left.id, Method::Propose, BODY, LONG).await;
        assert_eq!((there, back), (Ok(BODY), Ok(BODY)), "{behind:?} behind");
    }
}
