//! The series of this node itself: its machine, its part in consensus, and its peers.

use std::sync::Arc;
use std::time::Duration;

use swarm_control::node_names::NodeNames;
use swarm_metrics::{Exposition, Labels, machine};
use swarm_state::latency::{BOUNDS_US, COMMITS, SYNCS};
use tokio::time::timeout;

use crate::shipping::part::Shipping;

/// Reads the series. `with_machine` adds those of node_exporter.
pub(super) async fn read(shipping: Arc<Shipping>, with_machine: bool) -> Exposition {
    let (mut out, view) = (Exposition::default(), shipping.consensus.view());
    let names = NodeNames::of(&view);
    let node = Labels::default().with("node", names.get(shipping.id));
    of_daemon(&mut out, &shipping, &node);
    // A data plane that hangs must not cost the other series.
    let plane = timeout(Duration::from_secs(1), crate::network::status(&shipping)).await;
    let paths = plane.ok().flatten().map(|it| it.peers).unwrap_or_default();
    let routes = timeout(Duration::from_secs(1), crate::ingress::report::counters(&shipping)).await;
    super::route_series::add(&mut out, &node, routes.unwrap_or_default());
    let lag = shipping.consensus.status_now().lag;
    for id in view.nodes.keys().filter(|it| **it != shipping.id) {
        let (peer, path) = (node.with("peer", names.get(*id)), paths.get(id));
        if let Some(time) = shipping.transport.round_trip(*id) {
            out.add(
                "swarm_peer_round_trip_seconds",
                "Round trip to a peer.",
                &peer,
                time.as_secs_f64(),
            );
        }
        if let Some(records) = lag.get(id) {
            out.add(
                "swarm_raft_replica_lag_records",
                "Records that a replica lacks.",
                &peer,
                records,
            );
        }
        if let Some(lost) = path.and_then(|it| it.lost_permille) {
            out.add(
                "swarm_peer_loss_ratio",
                "Share of lost container traffic.",
                &peer,
                lost as f64 / 1e3,
            );
        }
        if let Some(it) = path {
            out.add(
                "swarm_peer_sent_bytes_total",
                "Container traffic to a peer.",
                &peer,
                it.sent_bytes,
            );
            out.add(
                "swarm_peer_received_bytes_total",
                "Container traffic from a peer.",
                &peer,
                it.received_bytes,
            );
        }
    }
    let work = shipping.work;
    let complete = move || {
        if with_machine {
            out.add(
                "node_time_seconds",
                "The node's clock.",
                &node,
                shipping.clock.now().as_millis() as f64 / 1e3,
            );
            machine::expose(&mut out, &node, &shipping.description.hostname, &shipping.data_dir);
        }
        out
    };
    work.run(complete).await
}

fn of_daemon(out: &mut Exposition, shipping: &Shipping, node: &Labels) {
    let (status, offered) = (shipping.consensus.status_now(), &shipping.description.resources);
    // A node that is cut off still remembers its last leader.
    let patience = shipping.stretch(Duration::from_secs(5));
    let has_leader = status.leader.is_some() && shipping.silence().is_some_and(|it| it < patience);
    let expiry = shipping.identity.borrow().expires_at();
    for (name, help, value) in [
        ("machine_memory_bytes", "Memory that the node offers.", offered.memory.0),
        ("swarm_raft_leader_known", "Whether the node hears a leader.", has_leader.into()),
        (
            "swarm_raft_is_leader",
            "Whether the node leads.",
            (has_leader && status.is_leader()).into(),
        ),
        ("swarm_raft_term", "The Raft term.", status.term.0),
        ("swarm_raft_applied_index", "The revision of the replica.", status.applied.0),
        (
            "swarm_start_time_seconds",
            "When the daemon started.",
            shipping.started_at.as_millis() / 1000,
        ),
        (
            "swarm_certificate_expiry_timestamp_seconds",
            "End of the node's certificate.",
            expiry.as_millis() / 1000,
        ),
    ] {
        out.add(name, help, node, value);
    }
    for it in shipping.shipper.status() {
        let sink = node.with("sink", &it.name);
        out.add(
            "swarm_log_lines_shipped_total",
            "Lines that a sink has accepted.",
            &sink,
            it.shipped_lines,
        );
        out.add(
            "swarm_log_lines_lost_total",
            "Lines that a sink will never get.",
            &sink,
            it.lost_lines,
        );
        out.add(
            "swarm_log_pending_bytes",
            "Output that waits for a sink.",
            &sink,
            it.pending_bytes,
        );
    }
    out.add("machine_cpu_cores", "Cores that the node offers.", node, offered.cpu.0 as f64 / 1e3);
    out.add(
        "swarm_build_info",
        "The daemon's version.",
        &node.with("version", &shipping.description.version),
        1,
    );
    for (name, help, latency) in [
        ("swarm_raft_commit_duration_seconds", "Time from proposal to outcome.", &COMMITS),
        ("swarm_store_fsync_duration_seconds", "Time of a sync of the store.", &SYNCS),
    ] {
        out.add_histogram(name, help, node, &BOUNDS_US, latency.read());
    }
}
