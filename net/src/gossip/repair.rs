//! Decides when a difference between two nodes' checksums is worth a push/pull.
//!
//! Checksums also differ while news is under way, and a push/pull costs as much as the cluster is large.

use std::time::Duration;

use tokio::time::Instant;

/// The recent history of this node's checksum.
#[derive(Debug, Default)]
pub(super) struct Repair {
    /// The checksum, and the time since which it is unchanged.
    own: Option<(u64, Instant)>,
    /// The first difference since the last agreement or push/pull.
    differs_since: Option<Instant>,
    /// The checksum at the start of the last push/pull, unless a peer has agreed since.
    tried: Option<u64>,
}

impl Repair {
    pub(super) fn note(&mut self, now: Instant, checksum: u64) {
        if self.own.is_none_or(|(known, _)| known != checksum) {
            self.own = Some((checksum, now));
        }
    }

    /// The part of the checksum that a beat carries.
    pub(super) fn short(&self) -> [u8; 4] {
        let [a, b, c, d, ..] = self.own.map_or(0, |own| own.0).to_be_bytes();
        [a, b, c, d]
    }

    /// Whether to start a push/pull with the peer that sent `theirs`: once if there was no news for `quiet`, and
    /// at each `interval` while the difference lasts.
    pub(super) fn is_due(
        &mut self,
        now: Instant,
        theirs: [u8; 4],
        quiet: Duration,
        interval: Duration,
    ) -> bool {
        let Some((own, changed)) = self.own.filter(|_| self.short() != theirs) else {
            (self.differs_since, self.tried) = (None, None);
            return false;
        };
        let is_lasting = now >= *self.differs_since.get_or_insert(now) + interval;
        let is_due = is_lasting || now >= changed + quiet && self.tried != Some(own);
        if is_due {
            (self.differs_since, self.tried) = (None, Some(own));
        }
        is_due
    }
}
