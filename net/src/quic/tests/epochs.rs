//! Tests how a node with an expired certificate learns of a newer epoch. Each recovery of a cluster begins a new
//! epoch.

use std::time::Duration;

use bytes::Bytes;
use swarm_model::epoch::Epoch;
use swarm_model::node::Role;

use super::{DAY, NOW, two};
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
