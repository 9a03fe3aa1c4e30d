//! Dials the senders of beacons, so that these nodes can find the cluster again. A beacon is a broadcast from a
//! node that does not hear from a leader.
//!
//! A node with an expired certificate learns nothing from such a dial, because the handshake fails. A manager
//! therefore replies with its own beacon. The node then dials the manager, and so learns where to renew its
//! certificate.

use std::collections::HashMap;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use swarm_model::node::Role;
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep_until};

use super::beacon::Beacon;
use super::shared::Shared;
use super::{epochs, limits};
use crate::transport::Membership;

/// Dials the senders of beacons until the mesh closes.
pub(crate) async fn run(shared: Arc<Shared>, mut beacons: mpsc::Receiver<(IpAddr, Beacon)>) {
    let mut last_echo = HashMap::new();
    let answering = async {
        while let Some((ip, Beacon { cluster, node, port })) = beacons.recv().await {
            // Dial only known nodes, because an attacker could forge beacons from any number of senders.
            let is_ours = cluster == shared.cluster_id && node != shared.me;
            let is_known = shared.addresses.of(node).is_some()
                && shared.members.membership(node) != Membership::Removed;
            if !is_ours || !is_known {
                continue;
            }
            let next = Instant::now() + limits::BEACON_PAUSE;
            let addr = SocketAddr::new(ip, port);
            let has_expired = epochs::tell_epoch(&shared, node, addr).await;
            last_echo.retain(|_, at: &mut Instant| at.elapsed() < limits::BEACON_ECHO_PAUSE);
            if has_expired
                && shared.members.membership(shared.me) == Membership::Member(Role::Manager)
                && !last_echo.contains_key(&node)
            {
                last_echo.insert(node, Instant::now());
                shared.beacon(&[addr]);
            }
            sleep_until(next).await;
        }
    };
    tokio::select! {
        () = shared.closing.cancelled() => {}
        () = answering => {}
    }
}
