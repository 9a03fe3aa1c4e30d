//! The series of this node's HTTP proxy.

use swarm_ingress::report::{Counters, DURATION_BOUNDS_MS};
use swarm_metrics::{Exposition, Labels};

/// `all` has the names of each route and backend, with their counters.
pub(super) fn add(out: &mut Exposition, node: &Labels, all: Vec<(String, String, Counters)>) {
    let bounds_us = DURATION_BOUNDS_MS.map(|ms| ms * 1_000);
    for (route, backend, counters) in all {
        let labels = node.with("route", route).with("backend", backend);
        for (class, count) in (1..).zip(counters.statuses) {
            let labels = labels.with("code", format_args!("{class}xx"));
            out.add("swarm_route_requests_total", "Finished requests.", &labels, count);
        }
        out.add(
            "swarm_route_sent_bytes_total",
            "Bytes in the bodies of responses.",
            &labels,
            counters.sent_bytes,
        );
        let durations = (counters.durations.to_vec(), counters.duration_us);
        out.add_histogram(
            "swarm_route_duration_seconds",
            "Time to the end of a response.",
            &labels,
            &bounds_us,
            durations,
        );
    }
}
