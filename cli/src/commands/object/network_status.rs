//! `swarm network status`: the paths that container traffic takes to the other nodes.

use std::time::Duration;

use clap::Args;
use serde::Serialize;
use swarm_model::units::Bytes;
use swarm_native::{PathEntry, PathState};

use crate::client::Client;
use crate::exit::Failure;
use crate::output::list::{self, Column, Cut, Row, ShowOptions};

/// Show the paths between this node and the other nodes
///
/// Measures the round trip to each node that runs containers in networks. Tasks on nodes that do not answer get no
/// new connections from this node. VIA is `mesh` if the direct path to a node does not answer, so that packets
/// take the slower way through the cluster port. It is `tcp` or `relay NODE` if that port does not answer either.
///
/// JSON fields: NodeID Hostname Address State Via Relay Reason RoundTripUs LostPermille MTU SentBytes
/// ReceivedBytes RefusedPackets.
#[derive(Debug, Args)]
#[command(after_help = "Examples:\n  \
    swarm network status\n  \
    swarm network status --format '{{.Hostname}} {{.State}} {{.RoundTripUs}}'")]
pub(super) struct NetworkStatus {
    #[command(flatten)]
    show: ShowOptions,
}

const COLUMNS: [Column; 10] = [
    ("Hostname", "NODE", Cut::No),
    ("Address", "ADDRESS", Cut::No),
    ("State", "STATE", Cut::No),
    ("Via", "VIA", Cut::No),
    ("RoundTripUs", "ROUND TRIP", Cut::No),
    ("LostPermille", "LOSS", Cut::No),
    ("MTU", "MTU", Cut::No),
    ("SentBytes", "SENT", Cut::No),
    ("ReceivedBytes", "RECEIVED", Cut::No),
    ("Reason", "REASON", Cut::No),
];

#[derive(Debug, Serialize)]
#[serde(transparent)]
struct PathRow(PathEntry);

impl Row for PathRow {
    const KEY: &str = "NodeID";

    fn cell(&self, field: &str) -> Option<String> {
        let path = &self.0;
        let text = match field {
            "RoundTripUs" => path.round_trip_us.map(|time| {
                let time = Duration::from_micros(time);
                format!("{:.2} ms", time.as_secs_f64() * 1000.0)
            }),
            "LostPermille" => {
                path.lost_permille.map(|lost| format!("{}.{} %", lost / 10, lost % 10))
            }
            "Via" => Some(format!("relay {}", path.relay.as_ref()?)),
            "MTU" => path.mtu.map(|mtu| mtu.to_string()),
            "SentBytes" => Some(Bytes(path.sent_bytes).to_string()),
            "ReceivedBytes" => Some(Bytes(path.received_bytes).to_string()),
            _ => return None,
        };
        // The round-trip time of a node that does not answer is outdated, so it is not shown.
        let is_old = path.state == PathState::Silent && field == "RoundTripUs";
        Some(text.filter(|_| !is_old).unwrap_or_else(|| "-".to_owned()))
    }
}

impl NetworkStatus {
    /// Shows the paths.
    ///
    /// # Errors
    /// When the node or its data plane does not answer.
    pub(super) async fn run(self, client: &Client) -> Result<(), Failure> {
        let paths: Vec<PathEntry> = client.get("/v1/paths", &[]).await?;
        let rows: Vec<_> = paths.into_iter().map(PathRow).collect();
        list::show(&rows, &COLUMNS, &self.show)
    }
}

#[cfg(test)]
mod tests {
    use swarm_model::id::NodeId;
    use swarm_native::PathVia;

    use super::*;

    #[test]
    fn unknown_values_are_dashes() {
        let path = PathEntry {
            node_id: NodeId::from_raw(1),
            hostname: "alpha".to_owned(),
            address: "10.0.0.1:4789".parse().ok(),
            state: PathState::Up,
            via: PathVia::Mesh,
            relay: None,
            reason: String::new(),
            round_trip_us: Some(1234),
            lost_permille: Some(25),
            mtu: None,
            sent_bytes: 3 << 20,
            received_bytes: 0,
            refused_packets: 0,
        };
        let cells = |path: PathEntry| {
            let text = list::render(&[PathRow(path)], &COLUMNS, &Default::default());
            let text = text.expect("is shown");
            let words = text.lines().nth(1).expect("a row").split("  ").map(str::trim);
            words.filter(|word| !word.is_empty()).map(str::to_owned).collect::<Vec<_>>()
        };
        let want = ["alpha", "10.0.0.1:4789", "up", "mesh", "1.23 ms", "2.5 %", "-", "3MiB", "0B"];
        assert_eq!(cells(path.clone()), want);
        assert_eq!(
            cells(PathEntry { state: PathState::Silent, ..path })[2..5],
            ["silent", "mesh", "-"]
        );
    }
}
