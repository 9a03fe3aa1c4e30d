//! The replacement of the CA: which CAs are trusted during the replacement, and which nodes may have the new CA's
//! key.

use swarm_model::authority::{Authority, FormerAuthority, NewAuthority};
use swarm_model::cluster::{Cluster, LimitedToken};
use swarm_model::id::TokenId;
use swarm_model::public_key::PublicKey;

use super::*;

fn token(secret: u8, role: Role) -> LimitedToken {
    LimitedToken { secret_sha256: [secret; 32], role, expires_at: None, uses_left: None }
}

fn new(former: &[u8], number: u8, holders: &[u128]) -> Op {
    Op::ReplaceCa(Box::new(NewAuthority {
        former: former.to_vec(),
        certificate: vec![number],
        bridge: vec![100 + number],
        holders: holders.iter().copied().map(NodeId::from_raw).collect(),
        tokens: vec![(TokenId::from_raw(number.into()), token(number, Role::Worker))],
    }))
}

fn cluster(log: &Log) -> &Cluster {
    log.machine.view().cluster.as_deref().expect("the cluster exists")
}

#[test]
fn both_cas_are_trusted_until_the_former_one_is_retired() {
    let mut log = Log::with_cluster();
    let before = cluster(&log).clone();
    let old = token(9, Role::Manager);
    log.apply(Op::CreateToken { id: TokenId::from_raw(9), token: old }).expect("new");
    log.apply(new(&before.ca_certificate, 1, &[1])).expect("node 1 is a manager");
    let now = cluster(&log).clone();
    assert_eq!(now.ca_certificate, [1]);
    let certificate = before.ca_certificate.clone();
    let former = vec![FormerAuthority { certificate, bridge: vec![101], trusted: true }];
    assert_eq!(now.authority, Authority { number: 1, former });
    assert_eq!((now.tokens.worker, now.tokens.manager), (1, 1));
    let left = |id| now.limited_tokens[&TokenId::from_raw(id)].uses_left;
    assert_eq!((left(9), left(1)), (Some(0), None), "only the earlier token is revoked");

    log.apply(Op::RetireCa { ca: 0 }).expect("nothing to do");
    assert!(cluster(&log).authority.is_being_replaced(), "the command named another CA");
    log.apply(Op::RetireCa { ca: 1 }).expect("the current CA");
    assert!(!cluster(&log).authority.is_being_replaced());
    assert_eq!(cluster(&log).authority.former.len(), 1, "absent nodes need the former CA");
    let restored = Machine::restore(&log.machine.snapshot().expect("small")).expect("valid");
    assert_eq!(restored.view(), log.machine.view());
}

#[test]
fn only_managers_may_hold_the_key_of_a_new_ca() {
    let mut log = Log::with_cluster();
    let before = cluster(&log).clone();
    log.apply(Op::AddNode(new_node(2, Role::Worker))).expect("new");
    for holders in [&[1, 2][..], &[1, 3]] {
        let refused =
            log.apply(new(&before.ca_certificate, 1, holders)).expect_err("not a manager");
        assert!(refused.to_string().contains("no longer a manager"), "{refused}");
    }
    log.apply(new(&before.ca_certificate, 1, &[1])).expect("only managers");
    let refused = log.apply(new(&before.ca_certificate, 2, &[1])).expect_err("a stale CA");
    assert!(refused.to_string().contains("at the same time"), "{refused}");
    assert_eq!(cluster(&log).authority.number, 1);
}

#[test]
fn a_node_reports_the_ca_of_its_certificate_and_no_later_one() {
    let mut log = Log::with_cluster();
    let mut former = cluster(&log).ca_certificate.clone();
    for number in 1..=5 {
        log.apply(new(&former, number, &[1])).expect("a manager");
        log.apply(Op::RetireCa { ca: number.into() }).expect("the current CA");
        former = vec![number];
    }
    let former = cluster(&log).authority.former.iter().map(|it| it.certificate[0]);
    assert!(former.eq([4, 3, 2]));
    let id = NodeId::from_raw(1);
    let mut report = |ca| {
        log.apply(Op::ReportCertificate { id, ca }).expect("a member");
        log.machine.view().nodes[&id].certificate.ca
    };
    assert_eq!([report(6), report(4), report(3), report(5)], [0, 4, 4, 5]);
}

#[test]
fn trusted_ca_is_not_forgotten() {
    let mut log = Log::with_cluster();
    let mut former = cluster(&log).ca_certificate.clone();
    for number in 1..=3 {
        log.apply(new(&former, number, &[1])).expect("there is room");
        former = vec![number];
    }
    let refused = log.apply(new(&former, 4, &[1])).expect_err("the first CA is still trusted");
    assert!(refused.to_string().contains("are still in progress"), "{refused}");
    log.apply(Op::RetireCa { ca: 3 }).expect("the current CA");
    log.apply(new(&former, 4, &[1])).expect("the former CAs are retired");
    let counts = cluster(&log).authority.former.iter().map(|it| (it.certificate[0], it.trusted));
    assert!(counts.eq([(3, true), (2, false), (1, false)]));
}

#[test]
fn no_key_is_recorded_for_a_node_that_had_none_when_the_ca_was_replaced() {
    let mut log = Log::with_cluster();
    let ca = cluster(&log).ca_certificate.clone();
    let (id, incarnation) = (NodeId::from_raw(1), Default::default());
    let (message, key) = (String::new(), PublicKey::from_bytes([7; 32]));
    let mut see = |reachability| {
        let message = message.clone();
        log.apply(Op::SetReachability { id, incarnation, reachability, message }).expect("a node");
        log.apply(new(&ca, 1, &[1]))
    };
    let refused = see(Reachability::Ready).expect_err("the node has no recorded key").to_string();
    assert!(refused.contains("no public key is recorded for n1"), "{refused}");
    see(Reachability::Down).expect("a node that is down does not block the replacement");
    let refused = log.apply(Op::PinKey { id, key }).expect_err("the key may be forged").to_string();
    assert!(refused.contains("the CA was replaced"), "{refused}");
}
