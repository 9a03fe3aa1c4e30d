//! Second copies of the files without which a node cannot start. A copy stands in for a damaged file, but never
//! for a missing one.
//!
//! The copy is the file's draft, `NAME.new`. Each replacement uses the draft up, also in a version that knows no
//! copies, so a copy is never older than its file. It is not synced: each start of the node renews it.

use std::fs::{self, File};
use std::io::{self, ErrorKind, Write as _};
use std::path::Path;
use std::sync::{Mutex, MutexGuard, PoisonError};

use rustix::io::Errno;

use crate::{Bytes, beside, checked, correct, create, draft, load_one, remove_if_exists, sums};

/// The only file that users edit.
const SETTINGS: &str = "node.json";
const VITAL: [&str; 15] = [
    SETTINGS,
    "autolock.json",
    "boot.json",
    "epoch.json",
    "fenced.json",
    "lost.json",
    "quarantine.json",
    "identity.pem",
    "authorities.pem",
    "ca.pem",
    "ca-next.pem",
    "cluster-secret",
    "cluster-secret.crc",
    "sealing-keys",
    "sealing-keys.crc",
];

/// Whether `path` gets a copy. Only a data directory in which a node has run has a spare.
pub(crate) fn is_kept(path: &Path) -> bool {
    VITAL.iter().any(|name| path.ends_with(name))
        && path.with_file_name(crate::spare::NAME).exists()
}

/// Keeps one writer's copy from overwriting the draft of another.
pub(crate) fn lock(path: &Path) -> Option<MutexGuard<'static, ()>> {
    static WRITING: Mutex<()> = Mutex::new(());
    is_kept(path).then(|| WRITING.lock().unwrap_or_else(PoisonError::into_inner))
}

/// Stores the copy of `path`. A full disk leaves the file without one.
pub(crate) fn keep(path: &Path, bytes: &[u8]) {
    if is_kept(path) && create(&draft(path)).and_then(|mut it| it.write_all(bytes)).is_err() {
        fs::remove_file(draft(path)).ok();
    }
}

/// The intact copy, if `stored`, the result of reading `path`, shows damage.
pub(crate) fn substitute(path: &Path, stored: &io::Result<Bytes>) -> Option<Bytes> {
    let is_damaged = is_kept(path)
        && match stored {
            Ok(bytes) => !is_intact(path, bytes) && !is_edited(path, bytes),
            Err(error) => error.raw_os_error() == Some(Errno::IO.raw_os_error()),
        };
    if !is_damaged {
        return None;
    }
    load_one(&draft(path)).ok().filter(|copy| is_intact(path, copy))
}

/// Whether `bytes` match their own checksum, or the one beside `path`.
fn is_intact(path: &Path, bytes: &Bytes) -> bool {
    checked(path, bytes.clone()).is_ok_and(|(text, _)| text.len() < bytes.len())
        || sums(&beside(path)).is_ok_and(|all| all.iter().any(|sum| correct(bytes, *sum).is_some()))
}

/// Whether a user may have written `bytes`. The copy must not undo that silently.
fn is_edited(path: &Path, bytes: &Bytes) -> bool {
    // A typing error leaves text, and a power cut leaves zeros or nothing.
    let is_text = !bytes.is_empty() && !bytes.contains(&0) && str::from_utf8(bytes).is_ok();
    path.ends_with(SETTINGS) && is_text
        || path.extension().is_some_and(|it| it == "json")
            && serde_json::from_slice::<serde_json::Value>(bytes).is_ok()
            && checked(path, bytes.clone()).is_ok()
}

/// Repairs `path` from its copy if necessary. Afterwards, the draft equals the file, or does not exist.
pub(crate) fn renew(path: &Path) -> io::Result<()> {
    let (_alone, copy) = (lock(path), draft(path));
    if !is_kept(path) {
        return remove_if_exists(&copy);
    }
    if substitute(path, &load_one(path)).is_some() {
        File::open(&copy)?.sync_all()?;
        fs::rename(&copy, path)?;
        File::open(path.with_file_name("."))?.sync_all()?;
        tracing::warn!(path = %path.display(), "a damaged file was replaced by its copy");
    }

    let bytes = match load_one(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => return remove_if_exists(&copy),
        stored => stored?,
    };
    if load_one(&copy).ok().as_ref() != Some(&bytes) {
        remove_if_exists(&copy)?;
        keep(path, &bytes);
    }
    Ok(())
}

/// Repairs the damaged files of a data directory and their copies. No other process may write to these files
/// meanwhile. Blocks on the disk.
pub fn renew_copies(dir: &Path) {
    for name in VITAL {
        if let Err(error) = renew(&dir.join(name)) {
            tracing::warn!(name, %error, "cannot renew the copy of a file");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{keep_spare, read, read_bytes, remove, write, write_bytes};

    #[test]
    fn any_one_damaged_file_is_read_from_its_copy_and_repaired() {
        let home = tempfile::tempdir().unwrap();
        let (text, secret) = (home.path().join("boot.json"), home.path().join("cluster-secret"));
        write_bytes(&secret, &[7; 32]).unwrap();
        write(&text, b"1").unwrap();
        keep_spare(home.path()).unwrap();
        renew_copies(home.path());
        write(&text, b"2").unwrap();
        for path in [&text, &draft(&text), &secret, &beside(&secret)] {
            let whole = fs::read(path).unwrap();
            for damaged in [Vec::new(), vec![0; whole.len()], [&b"9"[..], &whole[..]].concat()] {
                fs::write(path, damaged).unwrap();
                assert_eq!(**read(&text).unwrap(), *b"2");
                assert_eq!(**read_bytes(&secret).unwrap(), [7; 32]);
                renew_copies(home.path());
                assert_eq!(fs::read(path).unwrap(), whole, "{path:?}");
            }
        }
        remove(&secret).unwrap();
        assert!(!draft(&secret).exists() && !draft(&beside(&secret)).exists());
    }

    #[test]
    fn a_copy_undoes_neither_an_edit_nor_a_removal() {
        let home = tempfile::tempdir().unwrap();
        let path = home.path().join(SETTINGS);
        keep_spare(home.path()).unwrap();
        write(&path, b"[11]").unwrap();
        fs::write(&path, fs::read_to_string(&path).unwrap().replace("11", "22")).unwrap();
        assert_eq!(read(&path).unwrap_err().kind(), ErrorKind::InvalidData);
        fs::write(&path, "[22]").unwrap();
        assert_eq!(**read(&path).unwrap(), *b"[22]");
        fs::remove_file(&path).unwrap();
        renew_copies(home.path());
        assert!(!path.exists() && !draft(&path).exists());
    }
}
