//! Where the data of volumes is stored.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::id::NodeId;
use crate::namespace::Namespace;
use crate::object::Object;

/// The attribute of the event that reports the end of a wait for lost data. Its value is the node that had the
/// data.
pub const LOST_ON: &str = "lost_on";

/// The two commands that end the wait of `service` for the lost data of `volume`.
pub fn remedy(namespace: &Namespace, volume: &str, service: &str) -> String {
    let swarm = namespace.command();
    format!(
        "restore the data with `{swarm} volume import --replace {volume} FILE`, or start empty with `{swarm} \
         service accept-loss {service}`"
    )
}

/// The nodes that hold data for a volume. Each node has a separate directory.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct VolumeData {
    /// For each node, the numbers of the slots whose tasks use the data on that node. Slots with the same number
    /// share the data, even if they belong to different services.
    pub nodes: BTreeMap<NodeId, BTreeSet<u32>>,
    /// `None` until a user removes the volume. This field then holds the removed volume object, and the nodes
    /// delete the volume's data.
    pub removed: Option<Object>,
}

impl VolumeData {
    /// The node on which slot `number` has used the volume.
    pub fn recorded(&self, number: u32) -> Option<NodeId> {
        self.nodes.iter().find(|(_, slots)| slots.contains(&number)).map(|(node, _)| *node)
    }

    /// The node that has the data for slot `number` (from 1); `None` if the slot's task may start on any node.
    /// Data that no slot uses yet, for example after an import, is assigned to the lowest-numbered slots that have
    /// no data.
    pub fn home(&self, number: u32) -> Option<NodeId> {
        if let Some(node) = self.recorded(number) {
            return Some(node);
        }
        let before = self.nodes.values().map(|slots| slots.range(..number).count()).sum::<usize>();
        let turn = usize::try_from(number).unwrap_or(usize::MAX).saturating_sub(1 + before);
        let mut open = self.nodes.iter().filter(|(_, slots)| slots.is_empty());
        open.nth(turn).map(|(node, _)| *node)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn slot_goes_to_its_own_data_and_then_to_unused_data() {
        let node = NodeId::from_raw;
        let nodes = [(node(1), vec![2]), (node(2), vec![]), (node(3), vec![]), (node(4), vec![5])];
        let nodes = nodes.map(|(node, slots)| (node, BTreeSet::from_iter(slots)));
        let data = VolumeData { nodes: nodes.into(), removed: None };
        let homes: Vec<_> = (1..=6).map(|number| data.home(number)).collect();
        let [one, two, three, four] = [1, 2, 3, 4].map(|raw| Some(node(raw)));
        assert_eq!(homes, [two, one, three, None, four, None]);
        assert_eq!(VolumeData::default().home(1), None);
    }
}
