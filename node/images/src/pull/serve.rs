//! Sends blobs to other nodes, including blobs that are still being downloaded.

use std::io::{self, Read as _};

use bytes::Bytes;
use futures::stream::{self, StreamExt as _};

use super::in_flight::Step;
use super::{Chunks, Follow, Held};
use crate::{Digest, Images};

/// Size of a part in bytes.
pub(super) const PART: usize = 128 << 10;

impl Images {
    /// How much of a blob this node has. Other nodes get this value through a [`super::Source`].
    pub fn held(&self, digest: Digest) -> Held {
        if self.blobs().size(digest).is_some() {
            return Held::Whole;
        }
        let arrival = self.arrivals().known(digest);
        match arrival.map(|arrival| *arrival.step.borrow()) {
            Some(Step::Growing(_)) => Held::Part,
            // The download is complete. Look for the blob again, because it may have got its final name after the
            // check above. It may also have been removed since the download.
            Some(Step::Whole) if self.blobs().size(digest).is_some() => Held::Whole,
            Some(Step::Waiting | Step::Whole | Step::Broken) | None => Held::Nothing,
        }
    }

    /// Reads a blob starting at byte `offset`. Waits for parts that are still arriving; ends with an error if they
    /// do not arrive.
    pub fn serve(&self, digest: Digest, offset: u64) -> Chunks {
        if self.held(digest) == Held::Nothing {
            let error =
                io::Error::new(io::ErrorKind::NotFound, format!("{digest} is not on this node"));
            return stream::once(async { Err(error) }).boxed();
        }
        let follow = Follow::new(self, digest, offset);
        stream::unfold(Some(follow), |follow| async move {
            let mut follow = follow?;
            let read = tokio::task::spawn_blocking(move || {
                let mut part = vec![0; PART];
                let count = follow.read(&mut part)?;
                part.truncate(count);
                Ok((follow, Bytes::from(part)))
            });
            match read.await.unwrap_or_else(|ended| Err(io::Error::other(ended))) {
                Ok((_end, part)) if part.is_empty() => None,
                Ok((follow, part)) => Some((Ok(part), Some(follow))),
                Err(error) => Some((Err(error), None)),
            }
        })
        .boxed()
    }
}
