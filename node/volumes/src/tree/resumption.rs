//! Continues a local copy that an earlier process has begun, without writing its content again.
//!
//! The notes of the last complete pass spare the reading of unchanged files. A later pass may have been
//! interrupted anywhere, so a file of the copy that has changed since the notes is read again.

use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt as _;
use std::path::Path;

use bincode::config::standard;

use super::changes::{Pass, Stamp};
use super::edit::{Edit, Hasher, Sink};
use super::reader::{Known, Reader};
use crate::error::Error;

/// The boot, the hasher's key, and each file with the stamp of its copy.
type Notes = (String, [u8; 32], Vec<(Vec<u8>, Known, Stamp)>);

/// After a power cut, a file may have new content and an old stamp.
fn boot() -> String {
    std::fs::read_to_string("/proc/sys/kernel/random/boot_id").unwrap_or_default()
}

struct Discard;

impl Sink for Discard {
    fn apply(&mut self, _edit: Edit, _content: &[u8]) -> Result<(), Error> {
        Ok(())
    }

    fn check(&self) -> Result<(), Error> {
        Ok(())
    }
}

/// A reader of `original` that knows what `copy` has, and its key.
pub(crate) fn resume(
    original: &Path,
    copy: &Path,
    notes: &Path,
) -> Result<(Reader, [u8; 32]), Error> {
    let decode =
        |bytes: &[u8]| bincode::serde::decode_from_slice::<Notes, _>(bytes, standard()).ok();
    let found = swarm_file::read_bytes(notes).ok().and_then(|it| Some(decode(&it)?.0));
    let (_boot, key, files) = found
        .filter(|(own, ..)| *own == boot())
        .unwrap_or_else(|| (boot(), Hasher::draw_key(), Vec::new()));

    let mut survey = Reader::new(copy.to_owned(), Vec::new(), Hasher::new(&key));
    let mut stamps = BTreeMap::new();
    for (path, Known { stamp, pieces }, of_copy) in files {
        stamps.insert(path.clone(), (of_copy, stamp));
        survey.known.insert(path, Known { stamp: Some(of_copy), pieces });
    }
    survey.pass(Pass::Live, &mut Discard)?;

    let mut reader = Reader::new(original.to_owned(), Vec::new(), Hasher::new(&key));
    reader.known = survey.known;
    for (path, known) in &mut reader.known {
        let intact = stamps.get(path).filter(|(of_copy, _)| Some(*of_copy) == known.stamp);
        known.stamp = intact.and_then(|(_, of_original)| *of_original);
    }
    Ok((reader, key))
}

/// Writes the notes after a complete pass of `reader`.
pub(crate) fn note(reader: &Reader, key: &[u8; 32], copy: &Path, notes: &Path) {
    let files = Vec::from_iter(reader.known.iter().filter_map(|(path, known)| {
        let about = copy.join(OsStr::from_bytes(path)).symlink_metadata().ok()?;
        Some((path, known, Stamp::of(&about)))
    }));
    let bytes = bincode::serde::encode_to_vec((boot(), key, files), standard());
    // Older notes stay valid, and without any, only more is read.
    let _is_written = swarm_file::write_bytes(notes, &bytes.expect("they have only plain values"));
}
