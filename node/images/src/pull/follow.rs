//! Reads a blob while it arrives, so that a layer can be unpacked and sent to other nodes before its download is
//! complete.

use std::fs::File;
use std::io::{self, Read, Seek as _, SeekFrom};
use std::sync::Arc;

use tokio::runtime::Handle;
use tokio::sync::watch;

use super::in_flight::{Arrival, Step};
use crate::store::Lease;
use crate::{Digest, Images};

/// A reader that waits for bytes that have not arrived yet. Use it only on threads that may block.
#[derive(Debug)]
pub(crate) struct Follow {
    images: Images,
    digest: Digest,
    at: u64,
    file: Option<File>,
    arrival: Arc<Arrival>,
    step: watch::Receiver<Step>,
    runtime: Handle,
    _lease: Lease,
}

impl Follow {
    /// Reads the blob `digest`, starting at byte `at`. Call it inside the tokio runtime.
    pub(crate) fn new(images: &Images, digest: Digest, at: u64) -> Self {
        let mut lease = images.lease();
        lease.add(digest);
        let arrival = images.arrivals().of(digest);
        let (step, runtime) = (arrival.step.subscribe(), Handle::current());
        Self {
            images: images.clone(),
            digest,
            at,
            file: None,
            arrival,
            step,
            runtime,
            _lease: lease,
        }
    }

    /// Opens the file with the blob, complete or partial. Returns `false` if the partial file is gone.
    fn open(&mut self, step: Step) -> io::Result<bool> {
        if self.file.is_some() {
            return Ok(true);
        }
        let blobs = self.images.blobs();
        let path =
            if step == Step::Whole { blobs.path(self.digest) } else { blobs.partial(self.digest) };
        match File::open(path) {
            // The download has ended since `step` was read, and the file has been renamed. The next value of
            // `step` tells how the download ended.
            Err(error) if error.kind() == io::ErrorKind::NotFound && step != Step::Whole => {
                Ok(false)
            }
            Err(error) => Err(error),
            Ok(mut file) => {
                file.seek(SeekFrom::Start(self.at))?;
                self.file = Some(file);
                Ok(true)
            }
        }
    }
}

impl Read for Follow {
    fn read(&mut self, to: &mut [u8]) -> io::Result<usize> {
        loop {
            let mut step = *self.step.borrow_and_update();
            if step != Step::Whole && self.images.blobs().size(self.digest).is_some() {
                step = Step::Whole;
            }
            let most = match step {
                Step::Whole => to.len(),
                Step::Growing(there) => to
                    .len()
                    .min(usize::try_from(there.saturating_sub(self.at)).unwrap_or(usize::MAX)),
                Step::Waiting => 0,
                Step::Broken => return Err(io::Error::other("the download has ended early")),
            };
            if most > 0 && self.open(step)? {
                let count = self.file.as_mut().map_or(Ok(0), |file| file.read(&mut to[..most]))?;
                self.at += count as u64;
                return Ok(count);
            }
            if to.is_empty() {
                return Ok(0);
            }
            let changed = self.runtime.block_on(self.step.changed());
            // The channel cannot be closed, because `arrival` contains the sender.
            let closed = || format!("the download has no sender: {:?}", self.arrival);
            changed.map_err(|_closed| io::Error::other(closed()))?;
        }
    }
}
