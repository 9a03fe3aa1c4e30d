//! A simulation of several data planes, with the real code for keys, frames and paths. The clock, the links and
//! the daemons are simulated, and there is no kernel. A seed determines a run; only the keys are random.
//!
//! Every run checks that no packet is altered, is delivered twice, or passes to or from a removed node.

mod cluster;
mod faults;
mod keys;
mod node;

use std::time::Duration;

use self::cluster::{Cluster, NODES, Sent, id, pairs};
use self::faults::Fault;
use super::forward::Source;
use crate::frames::{Joined, Message};

const SECOND: Duration = Duration::from_secs(1);
const MINUTE: Duration = Duration::from_secs(60);
/// The interval between packets while a test looks closely.
const OFTEN: Duration = Duration::from_millis(250);
/// The number of runs with random faults.
const SEEDS: u64 = 12;

fn started(seed: u64) -> Cluster {
    let mut cluster = Cluster::new(seed);
    cluster.run(SECOND, SECOND);
    cluster
}

fn are_delivered(sent: &[Sent]) -> bool {
    sent.iter().all(|it| it.is_delivered)
}

fn are_small_ones_delivered(sent: &[Sent]) -> bool {
    sent.iter().all(|it| it.is_delivered || it.is_large)
}

/// Ends the faults. All nodes have to talk directly after 10 s, and at the full size after the next search for the
/// path MTU, which is due every ten minutes.
fn check_recovery(cluster: &mut Cluster) {
    cluster.heal();
    cluster.run(10 * SECOND, 2 * SECOND);
    for (from, to) in pairs() {
        let status = cluster.status(from, to);
        assert!(!status.is_relayed && !status.is_silent, "{from} to {to}: {status:?}");
    }
    assert!(are_small_ones_delivered(cluster.run(10 * MINUTE, 5 * MINUTE)));
    cluster.run(2 * SECOND, SECOND);
    assert!(are_delivered(cluster.run(SECOND, SECOND)));
    for (from, to) in pairs() {
        let status = cluster.status(from, to);
        assert!(!status.is_relayed && status.mtu == Some(1500), "{from} to {to}: {status:?}");
    }
}

/// Cuts a node off. The others have to notice within a second, plus a multiple of their round trip to the node.
fn check_silence(cluster: &mut Cluster, dead: usize) {
    let round_trips = pairs().filter_map(|(from, to)| cluster.status(from, to).round_trip_us);
    let limit = SECOND + OFTEN + 6 * Duration::from_micros(round_trips.max().unwrap());
    cluster.begin(Fault::Partition, dead);
    cluster.run(limit, OFTEN);
    for (from, to) in pairs().filter(|(from, _)| *from != dead) {
        assert_eq!(cluster.status(from, to).is_silent, to == dead, "{from} to {to}");
    }
}

fn run_with_random_faults(seed: u64) -> Cluster {
    let mut cluster = started(seed);
    for _ in 0..8 {
        if cluster.random.below(3) == 0 {
            cluster.heal();
        }
        let fault = Fault::ALL[cluster.random.below(Fault::ALL.len())];
        let (node, time) = (cluster.random.below(NODES), cluster.random.millis(3000));
        cluster.begin(fault, node);
        cluster.run(time, 2 * OFTEN);
    }
    cluster
}

#[test]
fn nodes_recover_from_random_faults() {
    for seed in 0..SEEDS {
        let mut cluster = run_with_random_faults(seed);
        check_recovery(&mut cluster);
        let dead = cluster.random.below(NODES);
        check_silence(&mut cluster, dead);
    }
}

#[test]
fn a_seed_determines_a_run() {
    let [first, second] = [SEEDS; 2].map(|seed| {
        let mut cluster = run_with_random_faults(seed);
        (cluster.frames, std::mem::take(&mut cluster.sent))
    });
    assert!(first == second);
}

#[test]
fn packets_pass_during_each_fault_that_leaves_a_way() {
    for fault in Fault::ALL {
        let mut cluster = started(1);
        cluster.begin(fault, 0);
        cluster.run(2 * SECOND, 2 * OFTEN);
        let is_lossy = matches!(fault, Fault::Loss | Fault::Corruption | Fault::Partition);
        assert!(are_small_ones_delivered(cluster.run(SECOND, 2 * OFTEN)) || is_lossy);
        let needs_mesh = matches!(fault, Fault::OnlyQuic | Fault::OneWayLoss);
        assert!(cluster.status(0, 1).is_relayed == needs_mesh || is_lossy);
        check_recovery(&mut cluster);
    }
}

#[test]
fn a_dead_node_is_silent_after_a_second_in_either_way() {
    for fault in [None, Some(Fault::OnlyQuic)] {
        let mut cluster = started(1);
        fault.into_iter().for_each(|fault| cluster.begin(fault, 0));
        cluster.run(2 * SECOND, OFTEN);
        check_silence(&mut cluster, 0);
        check_recovery(&mut cluster);
    }
}

#[test]
fn no_packet_is_lost_while_a_daemon_is_down_for_ten_minutes() {
    let mut cluster = started(1);
    cluster.begin(Fault::DaemonDown, 0);
    assert!(are_delivered(cluster.run(10 * MINUTE, MINUTE)));
    cluster.heal();
    assert!(are_delivered(cluster.run(2 * MINUTE, MINUTE)));
}

#[test]
fn no_packet_is_lost_while_key_exchanges_fail_for_an_hour() {
    let mut cluster = started(1);
    // The keys are due for replacement after the first hour.
    cluster.begin(Fault::NoKeyExchange, 0);
    assert!(are_delivered(cluster.run(120 * MINUTE, 10 * MINUTE)));
    cluster.heal();
    assert!(are_delivered(cluster.run(120 * MINUTE, 20 * MINUTE)));
    assert!(pairs().all(|(from, to)| cluster.status(from, to).key_age_s <= Some(4800)));
}

#[test]
fn nothing_passes_to_or_from_a_removed_node() {
    for fault in [Fault::Duplication, Fault::Reordering, Fault::OnlyQuic] {
        let mut cluster = started(1);
        cluster.begin(fault, 0);
        // Frames of the node are still on their way when it is removed.
        cluster.run(SECOND + Duration::from_millis(1), 2 * OFTEN);
        cluster.remove(0);
        for sent in cluster.run(3 * SECOND, SECOND) {
            assert_eq!(sent.is_delivered, sent.from != 0 && sent.to != 0);
        }
    }
}

#[test]
fn forged_and_unrequested_frames_from_the_mesh_cause_no_checks() {
    let cluster = started(1);
    let (receiver, routes) = (&cluster.nodes[0], cluster.nodes[1].peers.routes());
    let sealer = routes.all().find(|peer| peer.node == id(0)).unwrap().sealer().unwrap();
    // Whether an answer from node 1 causes a check, if the mesh names `sender` as its source.
    let causes_check = |sender| {
        let (mut frame, before) = (Vec::new(), receiver.paths.wakeups());
        sealer.seal([&Message::Answer(u32::MAX, 0).encode(), &[]], &mut frame);
        let (each, source) = (frame.len(), Source::Mesh(id(sender)));
        receiver.forwarder.receive(&mut frame, each, source, &mut Joined::default());
        receiver.paths.wakeups() != before
    };
    assert!(!causes_check(2), "the frame has the ticket of another node");
    assert!(causes_check(1), "the first relayed frame is a reason to check the direct path");
    assert!(!causes_check(1));
}
