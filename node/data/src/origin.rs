//! The text by which a transfer names the copy that it restores.

use std::fmt;

use swarm_model::id::ObjectId;
use swarm_model::transfer::TransferPart;

/// Begins the text if the user has given up the old data. An older node finds no such repository, and fails.
const DISCARD: &str = "discard:";
/// Precedes the id of a volume and a colon, if the copy is of another volume.
const OF: &str = "of:";

/// A snapshot or a backup, as the source of a restore.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Origin<'a> {
    /// The path of the repository; empty for a snapshot.
    pub repository: &'a str,
    /// The name of the copy.
    pub name: &'a str,
    /// Whether the old data are deleted before the new ones are written.
    pub discards_old: bool,
    /// The volume that has the copy, if it is not the restored one.
    pub volume: Option<ObjectId>,
}

impl<'a> Origin<'a> {
    /// `None` for the origin of a move.
    pub fn parse(text: &'a str) -> Option<Self> {
        let rest = text.strip_prefix(DISCARD);
        let (volume, copy) = match rest.unwrap_or(text).strip_prefix(OF) {
            Some(text) => {
                text.split_once(':').and_then(|(id, copy)| Some((Some(id.parse().ok()?), copy)))?
            }
            None => (None, rest.unwrap_or(text)),
        };
        let (repository, name) = copy.rsplit_once('/')?;
        Some(Self { repository, name, discards_old: rest.is_some(), volume })
    }
}

impl fmt::Display for Origin<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let consent = if self.discards_old { DISCARD } else { "" };
        let volume = self.volume.map(|id| format!("{OF}{id}:")).unwrap_or_default();
        write!(f, "{consent}{volume}{}/{}", self.repository, self.name)
    }
}

/// The volume whose data or copies `part` reads.
pub fn source(part: &TransferPart) -> ObjectId {
    Origin::parse(&part.origin).and_then(|it| it.volume).unwrap_or(part.volume)
}
