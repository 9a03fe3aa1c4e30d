//! Operations on the replica of a stopped node: reading the whole replica, and using the replica to found a new
//! Raft group with one voter.
//!
//! No other process may use the tables meanwhile. Founding a group can lose records, and a user decides whether
//! that is acceptable; see docs/design/recovery.md.

use std::collections::{BTreeMap, BTreeSet};
use std::io;

use bytes::Bytes;
use swarm_model::command::Command;
use swarm_model::event::Event;
use swarm_model::id::NodeId;
use swarm_model::meta::{Revision, Term};
use swarm_model::units::Timestamp;
use swarm_model::view::View;
use swarm_net::frame;
use swarm_state::codec;
use swarm_state::machine::Machine;
use swarm_state::store::{Position, Record};

use crate::options::Tables;
use crate::payload;
use crate::snapshot;
use crate::types::{self, Id, Membership, Payload, SnapshotMeta, StoredMembership};
use crate::wire::{Ballot, LogAt, SnapshotHead};

/// How far a new group's first term and log index jump beyond the highest values that the founder knows. The lost
/// members may have committed records that the founder never received. The jump ensures that no new record gets
/// the same term or index as one of those records.
pub const LEAP: u64 = 1 << 20;
/// Bytes of log records read at once.
const CHUNK: usize = 4 << 20;

/// Everything that the replica holds, including records that are not known to be committed.
#[derive(Debug, Clone)]
pub struct Replica {
    machine: Machine,
    snapshot: Revision,
    last: Position,
    committed: Revision,
    voters: BTreeSet<NodeId>,
    voted_in: u64,
    newest: Option<Timestamp>,
}

/// Called for each command in the log, with the command's revision and the events that the command caused.
pub type OnCommand<'a> = dyn FnMut(Revision, &Command, &[Event]) + 'a;

impl Replica {
    /// Reads the whole replica. Blocks on the disk.
    ///
    /// # Errors
    /// When the replica cannot be read or is empty.
    pub fn read(tables: &Tables) -> io::Result<Self> {
        Self::read_along(tables, &mut |_at, _command, _events| {})
    }

    /// The same as [`Replica::read`], and calls `on_command` for every command of the log after the snapshot.
    ///
    /// # Errors
    /// See [`Replica::read`].
    pub fn read_along(tables: &Tables, on_command: &mut OnCommand<'_>) -> io::Result<Self> {
        let mut replica = Self {
            machine: Machine::new(),
            snapshot: Revision(0),
            last: Position { index: 0, term: 0 },
            committed: Revision(0),
            voters: BTreeSet::new(),
            voted_in: 0,
            newest: None,
        };
        let mut next = 0;
        if let Some(reader) = tables.snapshots.latest()? {
            let head: SnapshotHead = decode(reader.meta())?;
            let meta = SnapshotMeta::try_from(head).map_err(io::Error::other)?;
            replica.machine = Machine::restore(&reader.read_all()?).map_err(io::Error::other)?;
            replica.see(meta.last_membership.membership());
            if let Some(last) = meta.last_log_id {
                replica.last = Position { index: last.index, term: last.leader_id.term };
                (replica.snapshot, replica.committed) =
                    (Revision(last.index), Revision(last.index));
                next = after(last.index)?;
            }
        }
        loop {
            let records = tables.log.read(next..u64::MAX, CHUNK)?;
            let Some(newest) = records.last() else { break };
            next = after(newest.index)?;
            for record in records {
                replica.apply(record, on_command)?;
            }
        }
        if replica.voters.is_empty() {
            return Err(io::Error::other("it does not hold the state of a cluster yet"));
        }
        if let Some(vote) = tables.vote.read()? {
            replica.voted_in = decode::<Ballot>(&vote)?.term;
        }
        if let Some(bytes) = tables.meta.committed()? {
            let noted = Revision(decode::<LogAt>(&bytes)?.index);
            replica.committed = replica.committed.max(noted).min(Revision(replica.last.index));
        }
        Ok(replica)
    }

    fn apply(&mut self, record: Record, on_command: &mut OnCommand<'_>) -> io::Result<()> {
        let (at, term) = (Revision(record.index), record.term);
        self.last = Position { index: record.index, term };
        match payload::decode(record.payload).map_err(io::Error::other)? {
            Payload::Blank => self.machine.advance(at),
            Payload::Membership(membership) => {
                self.see(&membership);
                self.machine.advance(at);
            }
            Payload::Normal(encoded) => {
                let command = codec::decode_command(encoded.command()).map_err(io::Error::other)?;
                self.newest = self.newest.max(Some(command.at));
                let (_outcome, events) = self.machine.apply(at, Term(term), &command);
                on_command(at, &command, &events);
            }
        }
        Ok(())
    }

    fn see(&mut self, membership: &Membership) {
        self.voters = types::node_ids(membership.voter_ids());
    }

    /// The state after all records, committed or not. A recovery keeps this state.
    pub fn machine(&self) -> &Machine {
        &self.machine
    }

    /// A view of the state that a recovery keeps.
    pub fn view(&self) -> &View {
        self.machine.view()
    }

    /// The position of the replica's snapshot. Newer records were read from the log.
    pub fn snapshot(&self) -> Revision {
        self.snapshot
    }

    /// The newest log record.
    pub fn last(&self) -> Position {
        self.last
    }

    /// The newest record that is known here to be committed. Later records may or may not be committed.
    pub fn committed(&self) -> Revision {
        self.committed
    }

    /// The voters.
    pub fn voters(&self) -> &BTreeSet<NodeId> {
        &self.voters
    }

    /// When the newest command in the log was created; `None` if the snapshot contains all commands.
    pub fn newest(&self) -> Option<Timestamp> {
        self.newest
    }

    /// The first position of a group that is founded on this replica.
    pub fn beyond(&self) -> Position {
        Position {
            index: self.last.index.saturating_add(LEAP),
            term: self.last.term.max(self.voted_in).saturating_add(LEAP),
        }
    }
}

/// The index that follows `index`.
fn after(index: u64) -> io::Result<u64> {
    let refused = || io::Error::other(format!("the record index {index} is too large"));
    index.checked_add(1).ok_or_else(refused)
}

/// The first position of a new group whose initial state includes the records up to `last`.
pub fn beyond(last: Position) -> Position {
    Position { index: last.index.saturating_add(LEAP), term: last.term.saturating_add(LEAP) }
}

/// Makes `founder` the only voter of a new group. The group starts at position `at` with the state `machine`.
/// Discards the old group. Blocks on the disk.
///
/// Writing the new snapshot is the commit point. Before that point, the replica belongs to the old group. The only
/// change until then is that the founder votes for itself, in a term too high for any other node to reach. After
/// that point, the replica belongs to the new group, and the next start removes the rest of the old log. The call
/// can therefore be repeated after a crash.
///
/// # Errors
/// When the disk fails. The replica then belongs to either the old group or the new one, and is complete in both
/// cases.
pub fn found(
    tables: &mut Tables,
    machine: &Machine,
    at: Position,
    founder: NodeId,
) -> io::Result<()> {
    let state = machine.snapshot().map_err(io::Error::other)?;
    let id = types::log_id(at.term, at.index);
    let (voters, nodes) = (BTreeSet::from([Id(founder)]), BTreeMap::from([(Id(founder), ())]));
    let membership = Membership::new(vec![voters], nodes).map_err(io::Error::other)?;
    let meta = SnapshotMeta {
        last_log_id: Some(id),
        last_membership: StoredMembership::new(Some(id), membership),
    };
    let vote = Ballot { term: at.term, node: founder, committed: false };
    tables.vote.save(&frame::encode(&vote))?;
    snapshot::write(&tables.snapshots, &meta, &Bytes::from(state))?;
    tables.log.purge_upto(at)?;
    tables.log.save_high_water()?;
    Ok(())
}

fn decode<T: serde::de::DeserializeOwned>(bytes: &[u8]) -> io::Result<T> {
    frame::decode(bytes).map_err(io::Error::other)
}
