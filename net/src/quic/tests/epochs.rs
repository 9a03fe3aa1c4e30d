//! Tests how a node with an expired certificate learns of a newer epoch. Each recovery of a cluster begins a new
//! epoch.

use std::time::Duration;

use bytes::Bytes;
use swarm_model::epoch::Epoch;
use swarm_model::node::Role;

use super::{DAY, NOW, any_port, identity, node, root, two};
use crate::quic::identify;
use crate::rpc::Method;
use crate::transport::{Membership, Transport};

#[tokio::test]
async fn a_node_with_an_expired_certificate_is_told_the_newer_epoch_and_gets_no_call() {
    let newer = Epoch::FIRST.next(7);
    for calls in [true, false] {
        let (manager, expired) = two();
        manager.clock.set(NOW.after(DAY * 2));
        manager.members.set(manager.id, Membership::Member(Role::Manager));
        manager.members.set_epoch(newer);
        expired.members.set_epoch(Epoch::FIRST);
        let deadline = Duration::from_secs(10);
        let call = || manager.mesh.call(expired.id, Method::Propose, Bytes::new(), deadline);
        if calls {
            call().await.expect_err("the certificate has expired");
        } else {
            manager.mesh.tell_epoch(expired.id, expired.addr);
        }
        let met = expired.members.foreign().await;
        assert_eq!((met.node, met.epoch, met.left_out), (manager.id, newer, false));
        expired.members.set_epoch(newer);
        call().await.expect_err("the certificate has still expired");
    }
}

#[tokio::test]
async fn a_worker_is_identified_only_under_its_own_ca() {
    let (ca, epoch) = (root(1), Epoch::FIRST.next(7));
    let worker = node(&identity(&ca, 2, Role::Worker), any_port());
    worker.members.set_epoch(epoch);
    for (known, expect) in [(ca, Some((worker.id, Some(epoch)))), (root(1), None)] {
        assert_eq!(identify(worker.addr, &[known.cert_der().to_vec()], DAY).await, expect);
    }
}
