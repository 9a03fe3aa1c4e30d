//! Tests connections while the cluster's certificate authority (CA) is being replaced, and afterwards.
//!
//! A *bridge* is a certificate for a CA that the preceding CA has signed. With it, a node that knows only the
//! earlier CA can verify certificates of the later one.

use std::sync::Arc;

use bytes::Bytes;
use swarm_model::epoch::Epoch;
use swarm_model::node::Role;

use super::{DAY, ManualClock, NOW, Node, any_port, identity, node, root};
use crate::Error;
use crate::ca::{Authorities, Identity, Root};
use crate::conformance::LONG;
use crate::quic::tls::Credentials;
use crate::quic::{expiry, join_call, probe_call};
use crate::rpc::Method;
use crate::transport::{CallError, Members, Membership, Transport};

const BODY: Bytes = Bytes::from_static(b"x");

/// The same node with a certificate signed by `ca`.
fn renewed(identity: &Identity, ca: &Root) -> Identity {
    let request = identity.key().request().expect("signed");
    let issued = ca.issue(&request, identity.node_id(), identity.role(), NOW, DAY);
    let certificate = [issued.expect("issued"), ca.cert_der().to_vec()].concat();
    identity.renewed(certificate).expect("a newer CA")
}

/// The CAs of a cluster that has replaced the CA `former` with `present`.
fn authorities(trusted: &[&Root], former: &Root, present: &Root) -> Authorities {
    Authorities {
        trusted: trusted.iter().map(|ca| ca.cert_der().to_vec()).collect(),
        bridges: vec![former.vouch(present).expect("signed")],
        replaced: Some(former.cert_der().to_vec()),
    }
}

#[tokio::test]
async fn both_cas_are_trusted_until_the_former_one_is_retired() {
    let old = root(1);
    let new = old.successor(NOW).expect("created");
    let (own, late) = (identity(&old, 1, Role::Manager), identity(&old, 2, Role::Manager));
    let own = renewed(&own, &new).among(authorities(&[&new, &old], &old, &new));
    // Node `two` has not heard of the new CA yet.
    let (one, two) = (node(&own, any_port()), node(&late, any_port()));
    one.members.pin(two.id, late.public_key());
    two.members.pin(one.id, own.public_key());
    one.mesh.set_address(two.id, two.addr);
    two.mesh.set_address(one.id, one.addr);
    let there = || one.mesh.call(two.id, Method::Propose, BODY, LONG);
    let back = || two.mesh.call(one.id, Method::Propose, BODY, LONG);
    assert_eq!((there().await, back().await), (Ok(BODY), Ok(BODY)));

    let stranger = node(&identity(&old, 3, Role::Manager), any_port());
    stranger.mesh.set_address(one.id, one.addr);
    let by_stranger = || stranger.mesh.call(one.id, Method::Incarnation, BODY, LONG);
    assert_eq!(by_stranger().await, Ok(BODY), "its CA is trusted");

    let own = own.among(authorities(&[&new], &old, &new));
    one.mesh.set_identity(&own).expect("usable");
    by_stranger().await.expect_err("its CA is no longer trusted");
    assert_eq!(
        (there().await, back().await),
        (Ok(BODY), Ok(BODY)),
        "existing connections between members stay open"
    );
    one.mesh.reconnect();
    for refused in [there().await, back().await] {
        assert!(matches!(refused, Err(CallError::Unreachable { .. })), "{refused:?}");
    }
    let answer = two.mesh.call_uncertified(one.id, Method::RenewExpired, BODY, LONG).await;
    assert_eq!(answer.expect("the manager has the recorded key"), BODY);
    two.mesh.set_identity(&renewed(&late, &new)).expect("usable");
    assert_eq!((there().await, back().await), (Ok(BODY), Ok(BODY)));
}

#[tokio::test]
async fn a_handshake_that_ends_after_the_ca_was_retired_gives_no_lasting_connection() {
    let old = root(1);
    let new = old.successor(NOW).expect("created");
    let own = renewed(&identity(&old, 1, Role::Manager), &new);
    let home = node(&own.clone().among(authorities(&[&new, &old], &old, &new)), any_port());
    let thief = node(&identity(&old, 3, Role::Manager), any_port());
    thief.mesh.set_address(home.id, home.addr);
    let mut session = thief.mesh.open(home.id, Method::Session, BODY, LONG).await.expect("open");
    assert_eq!(session.recv().await, Ok(Some(BODY)));
    // Retire the old CA without checking the open connections. This simulates that the thief's handshake ended
    // just after that check, so only the periodic `sweep` can close the connection.
    let own = own.among(authorities(&[&new], &old, &new));
    let shared = &home.mesh.shared;
    let members: Arc<dyn Members> = Arc::new(home.members.clone());
    let fresh = Credentials::new(&own, &shared.clock, &members).expect("usable");
    *shared.credentials.write().expect("not poisoned") = fresh;
    expiry::sweep(shared);
    assert!(session.recv().await.is_err(), "the stream must end");
}

#[tokio::test]
async fn a_node_that_missed_two_replacements_still_finds_the_managers() {
    let first = root(1);
    let second = first.successor(NOW).expect("created");
    let third = second.successor(NOW).expect("created");
    let (own, late) = (identity(&first, 1, Role::Manager), identity(&first, 2, Role::Worker));
    let mut known = authorities(&[&third], &second, &third);
    known.bridges.push(first.vouch(&second).expect("signed"));
    let own = renewed(&own, &third).among(known);
    let (one, two) = (node(&own, any_port()), node(&late, any_port()));
    one.members.pin(two.id, late.public_key());
    two.members.pin(one.id, own.public_key());
    two.mesh.set_address(one.id, one.addr);
    let answer = two.mesh.call_uncertified(one.id, Method::RenewExpired, BODY, LONG).await;
    assert_eq!(answer.expect("two bridges link the first CA to the third"), BODY);
}

#[tokio::test]
async fn an_excluded_manager_is_told_after_the_ca_was_replaced() {
    let (old, newer) = (root(1), Epoch::FIRST.next(7));
    let new = old.successor(NOW).expect("created");
    let own = renewed(&identity(&old, 1, Role::Manager), &new);
    let manager = node(&own.among(authorities(&[&new], &old, &new)), any_port());
    let excluded = node(&identity(&old, 2, Role::Manager), any_port());
    manager.members.set(manager.id, Membership::Member(Role::Manager));
    manager.members.set(excluded.id, Membership::Removed);
    manager.members.set_epoch(newer);
    excluded.members.set_epoch(Epoch::FIRST);

    manager.mesh.tell_epoch(excluded.id, excluded.addr);
    let met = excluded.members.foreign().await;
    assert_eq!((met.node, met.epoch, met.left_out), (manager.id, newer, true));
    excluded.mesh.set_address(manager.id, manager.addr);
    let call = excluded.mesh.call(manager.id, Method::Propose, BODY, LONG);
    call.await.expect_err("its CA is still refused");
}

#[tokio::test]
async fn a_token_from_before_the_replacement_is_not_sent() {
    let old = root(1);
    let new = old.successor(NOW).expect("created");
    let own = renewed(&identity(&old, 1, Role::Manager), &new);
    let manager = node(&own.among(authorities(&[&new], &old, &new)), any_port());
    let join = async |ca: &Root| {
        let clock = Arc::new(ManualClock::at(NOW));
        join_call(&[manager.addr], ca.digest(), BODY, LONG, clock).await
    };
    let refused = join(&old).await.expect_err("the CA was replaced");
    assert!(matches!(refused, Error::CaReplaced { addr } if addr == manager.addr), "{refused}");
    assert_eq!(join(&new).await.expect("the current CA is accepted"), BODY);
    let refused = join(&root(1)).await.expect_err("another cluster");
    assert!(matches!(refused, Error::WrongCluster { .. }), "{refused}");
}

#[tokio::test]
async fn a_cluster_is_found_by_each_ca_that_it_had() {
    let old = root(1);
    let new = old.successor(NOW).expect("created");
    let before = identity(&old, 1, Role::Manager);
    let after = renewed(&identity(&old, 2, Role::Manager), &new);
    let after = after.among(authorities(&[&new], &old, &new));
    let [before, after] = [before, after].map(|own| node(&own, any_port()));
    let probe = async |to: &Node, known: &[&Root]| {
        let known: Vec<_> = known.iter().map(|ca| ca.cert_der().to_vec()).collect();
        let clock = Arc::new(ManualClock::at(NOW));
        probe_call(&[to.addr], &known, BODY, LONG, clock).await.ok()
    };
    assert_eq!(probe(&after, &[&old]).await, Some(BODY), "a node is found through the bridge");
    assert_eq!(
        probe(&before, &[&new, &old]).await,
        Some(BODY),
        "a node is found before its certificate is renewed"
    );
    assert_eq!(probe(&before, &[&new]).await, None);
    assert_eq!(probe(&after, &[&root(1)]).await, None, "another cluster");
}
