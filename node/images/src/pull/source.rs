//! Other nodes of the cluster as sources of blobs. A pull asks these nodes before it asks a registry.
//!
//! For each blob, all nodes compute the same ranking of nodes. The first node in the ranking downloads the blob,
//! and the other nodes read the blob from the first node while it arrives. As a result, one download serves many
//! nodes, without any coordination.

use std::cmp::Reverse;
use std::fmt::Debug;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::{BoxFuture, join_all};
use futures::stream::BoxStream;
use tokio::time::timeout;

use crate::Digest;

/// Time limit for a source to report what it has, without the time for its link.
const ANSWER_WITHIN: Duration = Duration::from_secs(1);
/// Interval for polling sources that may soon start downloading a blob.
const TURN: Duration = Duration::from_millis(250);

/// The parts of a blob in order.
pub type Chunks = BoxStream<'static, io::Result<Bytes>>;

/// How much of a blob a source has.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Held {
    /// Nothing.
    Nothing,
    /// The source has a part of the blob, and is still receiving the rest.
    Part,
    /// All of it.
    Whole,
}

/// Another source of blobs. A source need not be trusted, because its data is verified.
pub trait Source: Debug + Send + Sync {
    /// The source's name, which is the id of its node. The name must be unique, and the same on all nodes.
    fn name(&self) -> &str;

    /// Whether the source is about to pull the same image, as happens when a service starts on many nodes.
    fn is_pulling(&self) -> bool;

    /// How much of a blob the source has. `None` if the source does not answer; no pull waits for such a source.
    fn has(&self, digest: Digest) -> BoxFuture<'_, Option<Held>>;

    /// The time that the link to the source adds to an exchange of `bytes`.
    fn link_time(&self, _bytes: usize) -> Duration {
        Duration::ZERO
    }

    /// Reads the blob starting at byte `offset`. Waits for parts that the source is still receiving.
    fn read(&self, digest: Digest, offset: u64) -> BoxFuture<'_, io::Result<Chunks>>;
}

/// The last resort for blobs where the registry must not be asked. Its data is verified.
pub trait Upstream: Debug + Send + Sync {
    /// Reads the blob starting at byte `offset`. The implementation limits the time until the first part.
    fn read(&self, digest: Digest, offset: u64) -> BoxFuture<'_, io::Result<Chunks>>;
}

/// The rank of a source for a blob, as a sort key that puts the highest-ranked source first. The order differs
/// from blob to blob, so the nodes share the downloads.
fn rank(digest: Digest, name: &str) -> Reverse<Digest> {
    Reverse(Digest::of(&[digest.as_bytes(), name.as_bytes()].concat()))
}

/// The sources for a blob, the best source first. `own` is the name of this node. An empty result means that this
/// node should ask the registry. If no source has the blob yet, but a higher-ranked node responds and is about to
/// pull the image, waits up to `patience` for that node to start its download.
pub(super) async fn choose(
    sources: &[Arc<dyn Source>],
    own: &str,
    digest: Digest,
    patience: Duration,
) -> Vec<Arc<dyn Source>> {
    let mut order: Vec<_> =
        sources.iter().map(|source| (rank(digest, source.name()), source)).collect();
    order.sort_by_key(|(rank, _source)| *rank);
    let own = rank(digest, own);
    let mut waited = Duration::ZERO;
    loop {
        let asked = order.iter().map(|(_rank, source)| {
            timeout(ANSWER_WITHIN + source.link_time(0), source.has(digest))
        });
        let (mut whole, mut parts, mut is_next) = (Vec::new(), Vec::new(), true);
        for ((rank, source), held) in order.iter().zip(join_all(asked).await) {
            let is_before = *rank < own;
            match held.ok().flatten() {
                Some(Held::Whole) => whole.push(Arc::clone(source)),
                // Read a partial blob only from a higher-ranked node. Otherwise, two nodes could read from each
                // other and wait forever.
                Some(Held::Part) if is_before => parts.push(Arc::clone(source)),
                Some(Held::Nothing) if is_before && source.is_pulling() => is_next = false,
                Some(Held::Part | Held::Nothing) | None => {}
            }
        }
        whole.extend(parts);
        if !whole.is_empty() || is_next || waited >= patience {
            return whole;
        }
        tokio::time::sleep(TURN).await;
        waited += TURN;
    }
}
