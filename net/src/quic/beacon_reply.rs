//! Dials the senders of beacons, so that these nodes can find the cluster again.

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use tokio::sync::mpsc;
use tokio::time::{Instant, sleep_until};

use super::beacon::Beacon;
use super::shared::Shared;
use super::{epochs, limits};
use crate::transport::Membership;

/// Dials the senders of beacons until the mesh closes.
pub(crate) async fn run(shared: Arc<Shared>, mut beacons: mpsc::Receiver<(IpAddr, Beacon)>) {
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
            epochs::tell_epoch(&shared, node, SocketAddr::new(ip, port)).await;
            sleep_until(next).await;
        }
    };
    tokio::select! {
        () = shared.closing.cancelled() => {}
        () = answering => {}
    }
}
