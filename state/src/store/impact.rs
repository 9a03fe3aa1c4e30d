//! Maps an error to its table, and to the consequence for the node. The consequence says which tables are lost
//! together, whether the node can continue without those tables, and whether a restart or more disk space would
//! help.

use std::fmt;

/// A table on disk.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Table {
    /// The Raft log.
    Log,
    /// The Raft vote, and markers for positions in the log, such as the newest durable record. They are stored
    /// together.
    Votes,
    /// The snapshots.
    Snapshots,
    /// The agent's task records.
    Agent,
    /// The names of images. This table is in a separate folder.
    Images,
}

/// The consequence of an error for the whole node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Impact {
    /// Raft's tables (log, vote, positions, snapshots) are lost together. A node without these tables must neither
    /// vote nor respond to Raft calls until it is readmitted.
    Replica,
    /// The agent's table is lost. The replica is intact; the leader and the runtime still know the tasks.
    Agent,
    /// The disk is failing. Writes after the last successful sync are not durable, and this process must exit. The
    /// next start finds out which data is stored.
    Disk,
    /// The disk is full: the operation may be retried when there is space.
    Full,
    /// The node is not affected. For example, the caller made a mistake, the store belongs to another process,
    /// node or cluster, the format is unknown, or only the names of images are lost.
    Nothing,
}

impl Table {
    /// The consequence of losing this table.
    pub fn impact(self) -> Impact {
        match self {
            Self::Log | Self::Votes | Self::Snapshots => Impact::Replica,
            Self::Agent => Impact::Agent,
            Self::Images => Impact::Nothing,
        }
    }

    /// What the user should do next, for the error message.
    pub(super) fn advice(self) -> &'static str {
        match self {
            Self::Log | Self::Votes | Self::Snapshots => {
                "nothing was changed. A node gets the state again from the other nodes; a cluster of one node \
                 needs a backup"
            }
            Self::Agent => "nothing was changed. The leader sends this node its assignments again",
            Self::Images => "the images themselves are intact and only need their tags again",
        }
    }
}

impl fmt::Display for Table {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Log => "the log",
            Self::Votes => "the vote and the log's marks",
            Self::Snapshots => "the snapshots",
            Self::Agent => "the agent's table",
            Self::Images => "the names of images",
        })
    }
}
