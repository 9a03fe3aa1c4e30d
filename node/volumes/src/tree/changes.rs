//! Tells from a file's metadata whether it has changed since an earlier pass, or during a freeze.

use std::fs::Metadata;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::time::{Duration, SystemTime};

use rustix::fs::{Mode, OFlags, fstatfs, syncfs};
use serde::{Deserialize, Serialize};

use crate::error::Error;

/// A file may change again within this time without getting another ctime.
const CTIME_STEP: Duration = Duration::from_secs(2);
/// ext4, XFS, btrfs and F2FS. A sync write-protects their mapped pages, so the next store changes the ctime.
/// Elsewhere, each pass reads all content.
const TRACKS_MAPPINGS: [u32; 4] = [0xef53, 0x5846_5342, 0x9123_683e, 0xf2f5_2010];

/// The kinds of passes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Pass {
    /// Programs may write.
    Live,
    /// Nothing has written since this time. The pass fails if it finds a later change.
    Still(Duration),
}

/// The clock from which files get their times.
#[expect(
    clippy::disallowed_methods,
    reason = "is compared with the times that the kernel gives to files"
)]
pub fn now() -> Duration {
    SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default()
}

pub(super) fn ctime(about: &Metadata) -> Duration {
    Duration::from_secs(about.ctime().unsigned_abs())
        + Duration::from_nanos(about.ctime_nsec().unsigned_abs())
}

/// The inode, ctime and size of a file, at a time when every later change would alter them.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Stamp(u64, Duration, u64);

impl Stamp {
    pub(super) fn of(about: &Metadata) -> Self {
        Self(about.ino(), ctime(about), about.len())
    }

    /// Whether the file is unchanged.
    pub fn matches(self, about: &Metadata) -> bool {
        self == Self::of(about)
    }
}

/// One pass over a tree.
#[derive(Debug, Clone, Copy)]
pub struct Changes {
    /// Its kind.
    pub pass: Pass,
    /// A file with an older ctime gets another one with its next change.
    settled: Duration,
}

impl Changes {
    /// Begins a pass over `root`.
    ///
    /// # Errors
    /// When the disk fails.
    pub fn begin(root: &Path, pass: Pass) -> Result<Self, Error> {
        let mut settled = Duration::ZERO;
        // A task may have replaced a folder by a link or a pipe.
        let flags = OFlags::RDONLY | OFlags::NOFOLLOW | OFlags::NONBLOCK | OFlags::CLOEXEC;
        let dir =
            rustix::fs::open(root, flags, Mode::empty()).map_err(Error::errno("open", root))?;
        let kind = fstatfs(&dir).map_or(0, |it| i128::from(it.f_type) & 0xffff_ffff);
        if pass == Pass::Live && TRACKS_MAPPINGS.map(i128::from).contains(&kind) {
            settled = now().saturating_sub(CTIME_STEP);
            syncfs(&dir).map_err(Error::errno("sync", root))?;
        }
        Ok(Self { pass, settled })
    }

    /// The stamp of a file that is about to be read; `None` if the next pass has to read it again.
    pub fn stamp(self, about: &Metadata) -> Option<Stamp> {
        (ctime(about) < self.settled).then(|| Stamp::of(about))
    }

    /// Whether a file that has just been read was changed although nothing may write.
    pub fn is_torn(self, about: &Metadata) -> bool {
        matches!(self.pass, Pass::Still(since) if (since..=now()).contains(&ctime(about)))
    }
}
