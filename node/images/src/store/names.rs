//! The names of images. This is the only table of the store that cannot be rebuilt from files, so it is a
//! journalled map.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use serde::{Deserialize, Serialize};
use swarm_model::meta::Revision;
use swarm_model::ordering::IntoMap as _;
use swarm_model::units::Timestamp;
use swarm_state::store::Error::Damaged;
use swarm_state::store::disk::{Disk, Overlay, RealDisk};
use swarm_state::store::{DiskFault, Kv, Table, Write};
use tokio::sync::Notify;

use crate::{Digest, Error, Reference};

/// The key prefix of tags.
const TAG: u8 = b't';
/// The key prefix of images, with or without a tag.
const IMAGE: u8 = b'i';
/// The key prefix for the blob with the signatures of an image.
const SIGNATURES: u8 = b's';

/// The key under which the table lists the images that services need.
const PINS: &[u8] = b"p";
/// Maximum number of tags and images in a limited table. The table is kept in memory.
const ENTRIES_MAX: usize = 10_000;

/// The origin of an image.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Way {
    /// Pulled from a registry that resolved the image's name, or pushed to a registry.
    Pulled,
    /// Fetched by digest from any source. An image that was loaded here earlier still counts as loaded.
    Copied,
    /// Loaded or imported from a file, built here, or uploaded to this node blob by blob.
    Loaded(ByUser),
}

/// When and how a user set a tag. The default stands for a tag that no user set, such as the tag of a pull.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub(crate) struct ByUser {
    /// The time, by the clock of this node.
    pub(crate) at: Option<Timestamp>,
    /// The cluster's revision at that time, as this node knew it; 0 if it is unknown.
    pub(crate) revision: Revision,
    /// If an upload to this node set the tag: the first name of that upload.
    pub(crate) upload: Option<Reference>,
}

/// The value of a tag.
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Tag {
    digest: Digest,
    #[serde(default)]
    by_user: ByUser,
}

/// The stored data about an image.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub(crate) struct Known {
    /// The name that the image was pulled or loaded under, including the digest.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) source: Option<Reference>,
    /// Whether the image came from a registry or another node, or was pushed after it was loaded here.
    pub(crate) is_pulled: bool,
    /// If the image counts as loaded: the names under which it was pushed since it was loaded.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) pushed: Vec<Reference>,
}

/// Tags and known images, and a signal for each addition of images.
#[derive(Debug)]
pub(crate) struct Names {
    table: Kv,
    added: Arc<Notify>,
    is_limited: bool,
    signatures_turn: Mutex<()>,
}

fn signatures_key(image: Digest) -> Vec<u8> {
    [&[SIGNATURES], image.as_bytes().as_slice()].concat()
}

fn tag_key(name: &Reference) -> Vec<u8> {
    [&[TAG], name.to_string().as_bytes()].concat()
}

fn image_key(digest: Digest) -> Vec<u8> {
    [&[IMAGE], digest.as_bytes().as_slice()].concat()
}

fn put<T: Serialize>(key: Vec<u8>, value: &T) -> Write {
    Write::Put(key, serde_json::to_vec(value).expect("serializes to JSON"))
}

impl Names {
    /// Opens the table below `dir`, and locks it against other processes. Also returns whether the table was
    /// damaged. A damaged table is moved aside and replaced with an empty one. With `is_read_only`, changes stay
    /// in memory.
    pub(crate) fn open(dir: &Path, is_read_only: bool) -> Result<(Self, bool), Error> {
        let disk: Arc<dyn Disk> = match is_read_only {
            true => Arc::new(Overlay::locked(dir)?),
            false => Arc::new(RealDisk::locked(dir)?),
        };
        let path = dir.join("names");
        let open = |path| Kv::open(disk.clone(), path, Table::Images, DiskFault::default());
        match open(&path) {
            Err(error @ Damaged { .. }) if is_read_only => {
                tracing::error!(%error, "the names of images cannot be read");
                Ok((Self::of(open(&dir.join("names.memory"))?), true))
            }
            Err(error @ Damaged { .. }) => {
                let aside = dir.join("names.damaged");
                tracing::error!(%error, kept = %aside.display(), "the names of images are lost");
                if aside.exists() {
                    fs::remove_dir_all(&aside).map_err(Error::io("remove", &aside))?;
                }
                fs::rename(&path, &aside).map_err(Error::io("rename", &path))?;
                Ok((Self::of(open(&path)?), true))
            }
            opened => Ok((Self::of(opened?), false)),
        }
    }

    fn of(table: Kv) -> Self {
        Self { table, added: Arc::default(), is_limited: false, signatures_turn: Mutex::default() }
    }

    /// Sets the signal for new images, and whether the number of entries is limited.
    pub(crate) fn with(self, added: Arc<Notify>, is_limited: bool) -> Self {
        Self { added, is_limited, ..self }
    }

    fn check_room(&self, more: usize) -> Result<(), Error> {
        if self.is_limited && self.table.scan(&[]).len() + more > ENTRIES_MAX {
            return Err(Error::TooManyNames { most: ENTRIES_MAX });
        }
        Ok(())
    }

    fn read_tag(&self, name: &Reference) -> Option<Tag> {
        serde_json::from_slice(&self.table.get(&tag_key(name))?).ok()
    }

    /// The digest of the tag `name`.
    pub(crate) fn get(&self, name: &Reference) -> Option<Digest> {
        self.read_tag(name).map(|tag| tag.digest)
    }

    /// When and how a user set the tag `name`.
    pub(crate) fn by_user(&self, name: &Reference) -> ByUser {
        self.read_tag(name).map(|tag| tag.by_user).unwrap_or_default()
    }

    /// All tags.
    pub(crate) fn tags(&self) -> BTreeMap<Reference, Digest> {
        let read = |(key, value): (Vec<u8>, Vec<u8>)| {
            let name = std::str::from_utf8(&key[1..]).ok()?.parse().ok()?;
            Some((name, serde_json::from_slice::<Tag>(&value).ok()?.digest))
        };
        self.table.scan(&[TAG]).into_iter().filter_map(read).into_map()
    }

    /// All images.
    pub(crate) fn images(&self) -> BTreeMap<Digest, Known> {
        let read = |(key, value): (Vec<u8>, Vec<u8>)| {
            let digest = Digest::from_bytes(key[1..].try_into().ok()?);
            Some((digest, serde_json::from_slice(&value).unwrap_or_default()))
        };
        self.table.scan(&[IMAGE]).into_iter().filter_map(read).into_map()
    }

    /// Whether the image is listed.
    pub(crate) fn has_image(&self, digest: Digest) -> bool {
        self.table.get(&image_key(digest)).is_some()
    }

    /// Adds images atomically and durably. A name without a digest becomes a tag.
    pub(crate) fn add(
        &self,
        images: &[(Option<Reference>, Digest)],
        way: Way,
    ) -> Result<(), Error> {
        self.check_room(images.len())?;
        let known = self.images();
        let mut writes = Vec::new();
        for (name, digest) in images {
            let known = known.get(digest);
            let source = name.as_ref().map(|name| name.pinned(*digest));
            let before = known.and_then(|known| known.source.clone());
            // An image that counts as pulled keeps its recorded source in two cases. The first case is a copy by
            // digest, because such a copy does not show which registry has the image. The second case is a source
            // with a short name like `nginx`. A short name is looked up at Docker Hub only while that name is the
            // recorded source, so a pull under a longer name must not replace the source.
            let is_bare = |name: &Option<Reference>| name.as_ref().is_some_and(Reference::is_bare);
            let stays = known.is_some_and(|known| known.is_pulled)
                && match way {
                    Way::Pulled => is_bare(&before) && !is_bare(&source),
                    Way::Copied => true,
                    Way::Loaded(_) => false,
                };
            let source = if stays { before.or(source) } else { source.or(before) };
            let is_pulled = match way {
                Way::Pulled => true,
                Way::Copied => known.is_none_or(|known| known.is_pulled),
                Way::Loaded(_) => false,
            };
            let pushed = known.filter(|_| way == Way::Copied).map(|known| known.pushed.clone());
            let known = Known { source, is_pulled, pushed: pushed.unwrap_or_default() };
            writes.push(put(image_key(*digest), &known));
            if let Some(tag) = name.as_ref().filter(|name| name.digest().is_none()) {
                let by_user = match &way {
                    Way::Loaded(by_user) => by_user.clone(),
                    // A pull that does not move the tag leaves it as it is.
                    Way::Pulled | Way::Copied if self.get(tag) == Some(*digest) => continue,
                    Way::Pulled | Way::Copied => ByUser::default(),
                };
                writes.push(put(tag_key(tag), &Tag { digest: *digest, by_user }));
            }
        }
        self.table.apply_durably(&writes)?;
        self.added.notify_one();
        Ok(())
    }

    /// Records durably that the repository of `name` has the loaded image `digest`.
    pub(crate) fn add_push(&self, name: &Reference, digest: Digest) -> Result<(), Error> {
        let Some(mut known) = self.images().remove(&digest) else { return Ok(()) };
        known.pushed.retain(|earlier| !earlier.shares_repository(name));
        known.pushed.push(name.clone());
        Ok(self.table.apply_durably(&[put(image_key(digest), &known)])?)
    }

    /// Waits until images have been added since the last call.
    pub(crate) async fn added(&self) {
        self.added.notified().await;
    }

    /// Sets a tag of a known image, durably.
    pub(crate) fn tag(
        &self,
        name: &Reference,
        digest: Digest,
        by_user: ByUser,
    ) -> Result<(), Error> {
        self.check_room(1)?;
        let mut writes = vec![put(tag_key(name), &Tag { digest, by_user })];
        if self.table.get(&image_key(digest)).is_none() {
            writes.push(put(image_key(digest), &Known::default()));
        }
        Ok(self.table.apply_durably(&writes)?)
    }

    /// The blob with the signatures of an image.
    pub(crate) fn signatures(&self, image: Digest) -> Option<Digest> {
        serde_json::from_slice(&self.table.get(&signatures_key(image))?).ok()
    }

    /// Held from reading the signatures of an image until they are replaced.
    pub(crate) fn signatures_turn(&self) -> MutexGuard<'_, ()> {
        self.signatures_turn.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Sets the blob with the signatures of an image, durably.
    pub(crate) fn set_signatures(&self, image: Digest, blob: Digest) -> Result<(), Error> {
        self.check_room(1)?;
        Ok(self.table.apply_durably(&[put(signatures_key(image), &blob)])?)
    }

    /// Forgets signatures. `is_lost` gets an image and the blob with its signatures.
    pub(crate) fn forget_signatures(
        &self,
        is_lost: &dyn Fn(Digest, Digest) -> bool,
    ) -> Result<(), Error> {
        let removal = |(key, value): (Vec<u8>, Vec<u8>)| {
            let image = Digest::from_bytes(key[1..].try_into().ok()?);
            is_lost(image, serde_json::from_slice(&value).ok()?).then_some(Write::Remove(key))
        };
        let writes: Vec<_> =
            self.table.scan(&[SIGNATURES]).into_iter().filter_map(removal).collect();
        if !writes.is_empty() {
            self.table.apply_durably(&writes)?;
        }
        Ok(())
    }

    /// The images that services need.
    pub(crate) fn pins(&self) -> BTreeSet<Digest> {
        self.table.get(PINS).and_then(|pins| serde_json::from_slice(&pins).ok()).unwrap_or_default()
    }

    /// Durably records the images that services need. Nothing is written if they are unchanged.
    pub(crate) fn pin(&self, images: &BTreeSet<Digest>) -> Result<(), Error> {
        if self.pins() != *images {
            self.table.apply_durably(&[put(PINS.to_vec(), images)])?;
        }
        Ok(())
    }

    /// Removes tags and images, durably.
    pub(crate) fn remove(&self, tags: &[Reference], images: &[Digest]) -> Result<(), Error> {
        let tags = tags.iter().map(tag_key);
        let keys = tags.chain(images.iter().copied().map(image_key));
        Ok(self.table.apply_durably(&keys.map(Write::Remove).collect::<Vec<_>>())?)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_tag_belongs_to_its_user_until_a_pull_moves_it() {
        let dir = tempfile::tempdir().unwrap();
        let (names, _were_lost) = Names::open(dir.path(), false).unwrap();
        let name: Reference = "host:5000/app:1".parse().unwrap();
        let (own, other) = (Digest::of(b"own"), Digest::of(b"other"));
        let by_user = ByUser { at: Some(Timestamp::from_millis(7)), ..ByUser::default() };
        names.add(&[(Some(name.clone()), own)], Way::Loaded(by_user.clone())).unwrap();
        names.add(&[(Some(name.clone()), own)], Way::Pulled).unwrap();
        assert_eq!(names.by_user(&name), by_user);
        names.add(&[(Some(name.clone()), other)], Way::Pulled).unwrap();
        assert_eq!((names.get(&name), names.by_user(&name)), (Some(other), ByUser::default()));
    }

    #[test]
    fn a_tag_with_only_a_digest_is_read() {
        let digest = Digest::of(b"image");
        let tag: Tag = serde_json::from_value(serde_json::json!({ "Digest": digest })).unwrap();
        assert_eq!((tag.digest, tag.by_user), (digest, ByUser::default()));
    }
}
