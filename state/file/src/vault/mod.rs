//! Encryption at rest: the keys of a data directory, and the small files that hold secrets.
//!
//! A process [`install`]s the keys of a directory once it has obtained them. All code that writes secrets below
//! that directory finds them by the file's path. This module does not know where the keys are kept.
//! docs/design/encryption.md has the formats.

mod cipher;
mod files;
mod keys;

use std::io;
use std::path::{Path, PathBuf};
use std::sync::{PoisonError, RwLock};

pub use cipher::{Cipher, Key, KeyId, Label, Nonce};
pub use files::{Form, convert, read, read_bytes, remove, renew_bytes, write, write_bytes};
pub use keys::{Keys, Locked};

/// The keys by the canonical path of their directory.
static INSTALLED: RwLock<Vec<(PathBuf, Keys)>> = RwLock::new(Vec::new());

fn canonical(dir: &Path) -> PathBuf {
    let path = dir.canonicalize().or_else(|_missing| std::path::absolute(dir));
    path.unwrap_or_else(|_empty| dir.to_owned())
}

/// Makes this process use `keys` for the files below the existing directory `data_dir`.
pub fn install(data_dir: &Path, keys: Keys) {
    let dir = canonical(data_dir);
    let mut all = INSTALLED.write().unwrap_or_else(PoisonError::into_inner);
    all.retain(|(known, _)| *known != dir);
    if keys != Keys::plain() {
        all.push((dir, keys));
    }
}

/// Drops the keys of `data_dir`.
pub fn forget(data_dir: &Path) {
    install(data_dir, Keys::plain());
}

/// The keys for a data directory, or for a path below it.
pub fn keys_of(path: &Path) -> Keys {
    let all = INSTALLED.read().unwrap_or_else(PoisonError::into_inner);
    if all.is_empty() {
        return Keys::plain();
    }
    let find = |dir: &Path| all.iter().find(|(known, _)| known == dir).map(|it| it.1.clone());
    // Each ancestor is resolved by itself, because a folder of the directory may be a link to another disk.
    let resolve =
        || std::path::absolute(path).ok()?.ancestors().find_map(|it| find(&canonical(it)));
    path.ancestors().find_map(find).or_else(resolve).unwrap_or_else(Keys::plain)
}

/// Erases what an interrupted replacement on a full disk has left in the spare of `data_dir`.
///
/// # Errors
/// Errors of the disk.
pub fn erase_spare(data_dir: &Path) -> io::Result<()> {
    crate::spare::erase(data_dir)
}

#[cfg(test)]
mod tests;
