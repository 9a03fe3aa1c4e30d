//! The recent loss of packets on the way to each node. It reads the counters of the mesh, and sends nothing.

use std::collections::BTreeMap;

use swarm_model::id::NodeId;
use swarm_net::transport::Packets;

/// Fewer recent packets than this show no rate.
const SAMPLE_MIN: u64 = 30;

#[derive(Debug, Clone, Copy, Default)]
struct Counts {
    sent: u64,
    lost: u64,
}

/// What a node remembers between two measurements.
#[derive(Debug, Default)]
pub(super) struct Losses {
    connections: BTreeMap<usize, Counts>,
    /// Each measurement halves the earlier ones, so an outage is forgotten before an alert can fire.
    recent: BTreeMap<NodeId, Counts>,
}

impl Losses {
    /// Takes a measurement of all connections.
    pub(super) fn note(&mut self, all: &[Packets]) {
        self.recent.retain(|_, it| {
            *it = Counts { sent: it.sent / 2, lost: it.lost / 2 };
            it.sent > 0
        });
        let earlier = std::mem::take(&mut self.connections);
        for &Packets { node, connection, sent, lost } in all {
            // A new connection can have the number of a closed one.
            let same = earlier.get(&connection).filter(|it| it.sent <= sent && it.lost <= lost);
            let (before, recent) =
                (same.copied().unwrap_or_default(), self.recent.entry(node).or_default());
            recent.sent += sent - before.sent;
            recent.lost += lost - before.lost;
            self.connections.insert(connection, Counts { sent, lost });
        }
    }

    /// The percentage of lost packets for each node that has got enough of them.
    pub(super) fn percentages(&self) -> impl Iterator<Item = (NodeId, u64)> {
        let telling = self.recent.iter().filter(|(_, it)| it.sent >= SAMPLE_MIN);
        telling.map(|(id, it)| (*id, it.lost * 100 / it.sent))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_recent_packets_count() {
        let (node, mut losses) = (NodeId::from_raw(1), Losses::default());
        for (sent, lost, expect) in [
            (10, 5, None),
            (105, 43, Some(40)),
            (205, 43, Some(13)),
            (205, 43, Some(13)),
            (205, 43, Some(13)),
            (205, 43, None),
            (91, 0, Some(1)),
        ] {
            losses.note(&[Packets { node, connection: 7, sent, lost }]);
            assert_eq!(losses.percentages().next().map(|it| it.1), expect, "{sent}");
        }
    }
}
