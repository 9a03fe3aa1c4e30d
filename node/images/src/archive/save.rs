//! Writes images as an archive: an OCI layout, with an additional list for older versions of Docker.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, Read, Write};
use std::mem::ManuallyDrop;

use serde_json::{Value, json};
use tar::{Builder, EntryType, Header};

use super::names::{CONTAINERD, OCI, SIGNATURES};
use crate::manifest::{Document, Manifest, OCI_INDEX, OCI_MANIFEST, weight};
use crate::memory::Reservation;
use crate::{Digest, Error, Images, Reference};

impl Images {
    /// Writes images to `archive`, in a format that [`Images::load`] and Docker can read. For a multi-platform
    /// image, only the platforms that are stored here are written.
    ///
    /// # Errors
    /// [`Error::Unknown`] or [`Error::Incomplete`] before anything is written, or an error of the writer.
    pub fn save(&self, names: &[Reference], mut archive: impl Write) -> Result<(), Error> {
        let (_memory, mut lease) = (self.memory().enter(), self.lease());
        let mut kept = Reservation::default();
        // The lists are in memory as values and as text.
        let mut keep = |entry: Value| {
            let grown = kept.grow(2 * weight(entry.to_string().as_bytes()));
            grown.map(|()| entry).map_err(|why| Error::TooLarge { why })
        };
        let (mut entries, mut docker, mut blobs) = (Vec::new(), Vec::new(), BTreeSet::new());
        let mut configs = BTreeMap::new();
        for name in names {
            let digest = self.find(name)?;
            lease.add(digest);
            if let Some((what, digest)) = self.missing(digest) {
                return Err(Error::Incomplete { what, digest });
            }
            blobs.extend(self.parts(digest));
            entries.push(keep(self.entry(name, digest)?)?);
            // The list for older Docker versions supports only one platform per image, and this node's platform is
            // used. A multi-platform image that is not stored for this platform has no entry in that list.
            if let Ok((_digest, manifest)) = self.own_manifest(digest) {
                // Tools like Ansible take the name of the config for the image's id, so the list names a copy.
                let config = format!("{}.json", digest.hex());
                docker.push(keep(old_entry(name, &config, &manifest))?);
                configs.insert(config, manifest.config.digest);
            }
        }
        let files: Vec<_> = configs
            .into_iter()
            .chain(blobs.into_iter().map(|digest| (blob_path(digest), digest)))
            .filter_map(|(name, digest)| Some((name, digest, self.blobs().size(digest)?)))
            .collect();
        let unread = |why| Error::Unread { why };
        // A dropped builder writes the end marker, which would make a failed archive look complete.
        let mut archive = ManuallyDrop::new(Builder::new(&mut archive));
        let mut small =
            |name: &str, value: &Value| add(&mut *archive, name, value.to_string().as_bytes());
        small("oci-layout", &json!({"imageLayoutVersion": "1.0.0"})).map_err(unread)?;
        let index = json!({"schemaVersion": 2, "mediaType": OCI_INDEX, "manifests": entries});
        small("index.json", &index).map_err(unread)?;
        small("manifest.json", &Value::Array(docker)).map_err(unread)?;
        for (name, digest, size) in files {
            let file = self.blobs().reader("blob", digest)?;
            archive.append(&header(&name, size), file.take(size)).map_err(unread)?;
        }
        ManuallyDrop::into_inner(archive).into_inner().and_then(Write::flush).map_err(unread)
    }

    fn entry(&self, name: &Reference, digest: Digest) -> Result<Value, Error> {
        let kind = match self.document(digest)? {
            Document::Index(index) => index.media_type.unwrap_or_else(|| OCI_INDEX.to_owned()),
            Document::Manifest(manifest) => {
                manifest.media_type.unwrap_or_else(|| OCI_MANIFEST.to_owned())
            }
        };
        let mut notes = BTreeMap::new();
        if let Some(tagged) = name.tagged() {
            notes.insert(CONTAINERD, tagged.to_string());
            notes.insert(OCI, tagged.tag().unwrap_or_default().to_owned());
        }
        notes.extend(self.names().signatures(digest).map(|it| (SIGNATURES, it.to_string())));
        let size = self.blobs().size(digest);
        Ok(json!({"mediaType": kind, "digest": digest, "size": size, "annotations": notes}))
    }
}

fn blob_path(digest: Digest) -> String {
    format!("blobs/sha256/{}", digest.hex())
}

fn old_entry(name: &Reference, config: &str, manifest: &Manifest) -> Value {
    let layers: Vec<_> = manifest.layers.iter().map(|layer| blob_path(layer.digest)).collect();
    let tags: Vec<_> = name.tagged().iter().map(Reference::familiar).collect();
    json!({"Config": config, "RepoTags": tags, "Layers": layers})
}

fn header(name: &str, size: u64) -> Header {
    let mut header = Header::new_ustar();
    header.set_path(name).expect("a short name");
    header.set_entry_type(EntryType::Regular);
    header.set_mode(0o644);
    header.set_size(size);
    header.set_cksum();
    header
}

fn add(archive: &mut Builder<impl Write>, name: &str, content: &[u8]) -> io::Result<()> {
    archive.append(&header(name, content.len() as u64), content)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{Layout, Tar, images};

    #[test]
    fn the_config_in_dockers_list_is_named_after_the_id_of_its_image() {
        let ((_dir, images), mut layout) = (images(), Layout::default());
        let id = layout.image("app", &[Tar::new().file("a", "1").bytes()], json!({"Cmd": ["/a"]}));
        images.load(layout.tar().as_slice()).unwrap();
        let mut saved = Vec::new();
        images.save(&["app".parse().unwrap()], &mut saved).unwrap();
        let read = |name: &str| -> Value {
            let mut archive = tar::Archive::new(saved.as_slice());
            let mut files = archive.entries().unwrap().map(Result::unwrap);
            let file = files.find(|it| *it.path_bytes() == *name.as_bytes());
            serde_json::from_reader(file.unwrap()).unwrap()
        };
        let name = format!("{}.json", id.hex());
        assert_eq!(read("manifest.json")[0]["Config"], name);
        assert_eq!(read(&name)["config"]["Cmd"], json!(["/a"]));
    }
}
