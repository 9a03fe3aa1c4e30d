//! Mirrored volumes: which nodes have their copies, and the commands that change that.
//!
//! This module only has the records. docs/design/mirror.md says who takes each step.

mod lookup;
pub mod record;
mod spec;

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use self::record::{CopyId, Proposal, Record, Standing};
pub use self::spec::{COPIES_MAX, MirrorSpec};
use crate::id::{NodeId, ObjectId};
use crate::units::Bytes;

/// The attribute of a volume's event that names its new primary.
pub const PRIMARY: &str = "primary";

/// A volume that has copies, should have some, or still has their remains.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Mirror {
    /// What the volume's spec asks for.
    pub spec: MirrorSpec,
    /// `None` until a node has put the data into a first copy.
    pub set: Option<CopySet>,
    /// The node whose copy begins the next set, after a person or a recovery has ended the last one.
    pub heir: Option<NodeId>,
    /// The former primary, if a person has chosen the heir.
    pub deposed: Option<NodeId>,
    /// The nodes that may delete their copy, each with the id of its set. They keep any other former copy.
    pub spare: BTreeMap<NodeId, ObjectId>,
    /// What the nodes say about their copies.
    pub reports: BTreeMap<NodeId, CopyReport>,
}

/// Copies that descend from one first copy. `View::volume_data` has the node of the primary, and no other.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CopySet {
    /// Random bits, so that copies of different sets never meet.
    pub id: ObjectId,
    /// The standing of each copy.
    pub record: Record,
    /// The copy of each node.
    pub holders: BTreeMap<NodeId, CopyHolder>,
}

/// A node's place in a set.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct CopyHolder {
    /// Its copy.
    pub copy: CopyId,
    /// Whether the copy was current since it was made, and thus has a file system.
    pub was_filled: bool,
}

/// What a node says about its copy.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CopyReport {
    /// The public key of its streams. Empty until the copy is open.
    pub key: Vec<u8>,
    /// The size for which it has room.
    pub reserved: Bytes,
    /// The number of its blocks that comparisons have found to differ.
    pub differences: u32,
    /// Why it cannot be made, opened, mounted or grown. Empty if nothing is wrong.
    pub problem: String,
}

/// A change of mirrored volumes. One that is out of date has no effect, so each can be repeated.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum MirrorEdit {
    /// A step of a node for a volume.
    Step(NodeId, ObjectId, MirrorStep),
    /// The node replaces the silent primary of all these volumes, or of none.
    Promote(NodeId, Vec<(ObjectId, SetVersion, record::Stamp)>),
    /// The leader changes the set of a volume.
    Arrange(ObjectId, SetVersion, Arrangement),
    /// A person makes this node's copies the data of these volumes, whatever they lack.
    Force(NodeId, Vec<(ObjectId, SetVersion)>),
}

/// The state of a set on which a change is based.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct SetVersion {
    /// The id of the set.
    pub set: ObjectId,
    /// The epoch of its record.
    pub epoch: u64,
}

/// What a node has done or found.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum MirrorStep {
    /// It has put the volume's data into the first copy of the set with this id and size.
    Begin(ObjectId, Bytes),
    /// Its primary changes the standing of a secondary, or the floor, in this set.
    Change(ObjectId, Proposal),
    /// It has put the data of this set back into a directory.
    End(ObjectId),
    /// It has deleted its spare copy.
    Release,
    /// The state of its copy.
    Report(CopyReport),
    /// Its copy in this set is gone, and it makes an empty one.
    Lose(ObjectId),
}

/// A decision of the leader about a set.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Arrangement {
    /// This node gets a copy.
    Add(NodeId),
    /// This node's copy becomes spare.
    Remove(NodeId),
    /// The volume gets this size.
    Grow(Bytes),
}

impl CopySet {
    /// The set whose only copy is on `node`.
    pub fn first(id: ObjectId, node: NodeId, size: Bytes) -> Self {
        let record = Record::new(size.0);
        let holders = [(node, CopyHolder { copy: record.primary(), was_filled: true })].into();
        Self { id, record, holders }
    }

    /// The present version.
    pub fn version(&self) -> SetVersion {
        SetVersion { set: self.id, epoch: self.record.epoch() }
    }

    /// The node of the primary, which may no longer be a member.
    pub fn primary(&self) -> NodeId {
        let found = self.holders.iter().find(|(_, it)| it.copy == self.record.primary());
        *found.expect("each copy has a holder").0
    }

    /// `None` if `node` has no copy.
    pub fn standing(&self, node: NodeId) -> Option<Standing> {
        self.record.standing(self.holders.get(&node)?.copy)
    }

    /// Whether the copy of `node` has all acknowledged writes.
    pub fn is_current(&self, node: NodeId) -> bool {
        self.standing(node) == Some(Standing::Current)
    }

    /// The node whose copy goes on after a recovery: the primary if it `stays`, or else a current copy that does.
    pub fn heir(&self, stays: impl Fn(NodeId) -> bool) -> Option<NodeId> {
        let mut all = [self.primary()].into_iter().chain(self.secondaries());
        all.find(|it| self.is_current(*it) && self.holders[it].was_filled && stays(*it))
    }

    /// The nodes of all copies but the primary.
    pub fn secondaries(&self) -> impl Iterator<Item = NodeId> {
        let primary = self.primary();
        self.holders.keys().copied().filter(move |it| *it != primary)
    }
}

impl Mirror {
    /// Whether `node` has reported a problem with its copy.
    pub fn has_failed(&self, node: NodeId) -> bool {
        self.reports.get(&node).is_some_and(|it| !it.problem.is_empty())
    }
}
