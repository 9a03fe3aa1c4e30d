//! Makes and applies deltas between blobs. A delta is itself a blob, so it is sent, resumed and removed like one.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::fs::File;
use std::io::BufReader;
use std::sync::LazyLock;

use crate::digest::Digest;
use crate::error::Error;
use crate::images::Images;
use crate::known_deltas::{Delta, lock};

/// The most bases that a receiver offers.
pub const BASES_MAX: usize = 4;
/// A smaller blob is sent whole.
pub(crate) const BYTES_MIN: u64 = 32 << 10;
/// The most results that a store remembers.
const MADE_MAX: usize = 4096;
const RUNNING: &str = "/proc/self/exe";

/// One delta is made at a time, because that takes a whole CPU.
static MAKING: tokio::sync::Mutex<()> = tokio::sync::Mutex::const_new(());

/// The digest of this program, which is the base of the next one. The first call blocks on the disk.
pub fn running_program() -> Option<Digest> {
    static DIGEST: LazyLock<Option<Digest>> =
        LazyLock::new(|| File::open(RUNNING).and_then(Digest::of_reader).ok());
    *DIGEST
}

/// The program before the last upgrade, which the nodes that follow still run.
fn former_program(wanted: Digest) -> Option<File> {
    fn open() -> std::io::Result<File> {
        File::open(std::env::current_exe()?.with_added_extension("old"))
    }
    static DIGEST: LazyLock<Option<Digest>> =
        LazyLock::new(|| open().and_then(Digest::of_reader).ok());
    open().ok().filter(|_| *DIGEST == Some(wanted))
}

impl Images {
    /// Opens a blob or a program of this node. Blocks on the disk.
    pub fn open_base(&self, base: Digest) -> Option<File> {
        let running = || File::open(RUNNING).ok().filter(|_| running_program() == Some(base));
        self.blobs().reader("layer", base).ok().or_else(running).or_else(|| former_program(base))
    }

    /// The stored layers of the images `earlier`, by their likeness to the layer `target` of `image`. Blocks on
    /// the disk.
    pub fn bases(&self, image: Digest, target: Digest, earlier: &BTreeSet<Digest>) -> Vec<Digest> {
        let layers = |image: Digest| {
            self.manifests(image).flat_map(|(_, manifest)| {
                let platform = self.any_config(&manifest).ok().map(|it| it.platform);
                let layers = manifest.layers.into_iter().enumerate();
                layers.map(move |(position, layer)| (layer, position, platform.clone()))
            })
        };
        let Some((wanted, own_position, own_platform)) =
            layers(image).find(|(it, ..)| it.digest == target)
        else {
            return Vec::new();
        };

        let (mut seen, mut ranked) = (self.parts(image), BTreeSet::new());
        for (layer, position, platform) in earlier.iter().copied().flat_map(layers) {
            let stored = self.blobs().path(layer.digest).metadata().and_then(|it| it.modified());
            if let Ok(stored) = stored
                && seen.insert(layer.digest)
            {
                let has_other_size = layer.size.abs_diff(wanted.size) > layer.size.min(wanted.size);
                let unlike =
                    (platform != own_platform, has_other_size, position.abs_diff(own_position));
                ranked.insert((unlike, Reverse(stored), layer.digest));
            }
        }
        ranked.into_iter().map(|(.., layer)| layer).collect()
    }

    /// A delta to the stored blob `target`, from the first of `bases` that this node has. `None` if the receiver
    /// should fetch the whole blob.
    ///
    /// # Cancel safety
    /// Work that has begun continues, and the next call finds its result.
    pub async fn delta(&self, target: Digest, bases: Vec<Digest>) -> Option<Delta> {
        let size = self.blobs().size(target).filter(|it| *it >= BYTES_MIN)?;
        let images = self.clone();
        let choose =
            move || bases.into_iter().take(BASES_MAX).find(|it| images.open_base(*it).is_some());
        let base = tokio::task::spawn_blocking(choose).await.ok()??;
        let known = || {
            let made = lock(self.deltas()).made.get(&(target, base)).copied();
            made.filter(|it| it.is_none_or(|it| self.blobs().size(it.digest).is_some()))
        };
        if let Some(known) = known() {
            return known;
        }

        let (turn, images) = (MAKING.lock().await, self.clone());
        let make = move || {
            let (_turn, made) = (turn, images.make_delta(base, target));
            let made =
                made.inspect_err(|error| tracing::warn!(%target, %error, "cannot make a delta"));
            let made = made.ok().filter(|it| it.size < size - size / 10);
            let all = &mut lock(images.deltas()).made;
            if all.len() >= MADE_MAX {
                all.clear();
            }
            all.insert((target, base), made);
            made
        };
        match known() {
            Some(known) => known,
            None => tokio::task::spawn_blocking(make).await.ok()?,
        }
    }

    fn make_delta(&self, base: Digest, target: Digest) -> Result<Delta, Error> {
        [base, target].into_iter().for_each(|it| _ = self.blobs().discard_damaged(it));
        let old = self.open_base(base).ok_or(Error::Incomplete { what: "layer", digest: base })?;
        let (new, mut delta) = (self.blobs().reader("layer", target)?, self.blobs().writer()?);
        let made = swarm_delta::create(&old, &new, &mut self.blobs().writer()?, &mut delta);
        made.map_err(Error::io("write", &delta.path))?;
        delta.finish("delta", None).map(|(digest, size)| Delta { base, digest, size })
    }

    /// Stores and verifies the blob `target` of `size` bytes. Blocks on the disk.
    pub(crate) fn apply_delta(&self, delta: Delta, target: Digest, size: u64) -> Result<(), Error> {
        let Delta { base, digest, .. } = delta;
        let old = self.open_base(base).ok_or(Error::Incomplete { what: "layer", digest: base })?;
        let mut delta = BufReader::new(self.blobs().reader("delta", digest)?);
        let (mut scratch, mut new) = (self.blobs().writer()?, self.blobs().writer()?);
        let applied = swarm_delta::apply(&old, &mut delta, &mut scratch, (&mut new, size));
        applied.map_err(Error::io("apply a delta to", &new.path))?;
        new.finish("layer", Some(target)).map(drop)
    }
}
