//! Small files with secrets. Without a key, they are ordinary small files. With a key, their content is encrypted
//! and followed by the usual line with its checksum. All functions block on the disk.

use std::io::{self, ErrorKind};
use std::path::Path;
use std::sync::{PoisonError, RwLock, RwLockReadGuard};

use super::keys::{Keys, Locked, MAGIC};
use super::keys_of;
use crate::{Bytes, Damaged, beside, checked, load, remove_if_exists};

/// Held exclusively while a file is converted, so that the conversion undoes no other change.
static CONVERSION: RwLock<()> = RwLock::new(());

/// How a file is stored without encryption.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Form {
    /// See [`crate::write`].
    Text,
    /// See [`crate::write_bytes`].
    Binary,
}

fn no_conversion() -> RwLockReadGuard<'static, ()> {
    CONVERSION.read().unwrap_or_else(PoisonError::into_inner)
}

fn purpose(path: &Path) -> String {
    format!("file {}", path.file_name().unwrap_or_default().display())
}

/// The stored content, after its checksum was verified.
fn intact(path: &Path, form: Form, keys: &Keys) -> io::Result<Bytes> {
    let damaged = || io::Error::new(ErrorKind::InvalidData, Damaged { hint: String::new() });
    let raw = load(path)?;
    let needs_checksum = raw.starts_with(MAGIC) || keys.cipher(None, &[]).is_err();
    let length = raw.len();
    match checked(path, raw) {
        Ok((stored, _)) if stored.len() < length && stored.starts_with(MAGIC) => Ok(stored),
        _ if form == Form::Binary && (!needs_checksum || beside(path).exists()) => {
            crate::read_bytes(path)
        }
        Ok((stored, _)) if stored.len() < length || !needs_checksum => Ok(stored),
        Err(error) if !needs_checksum => Err(error),
        _ => Err(damaged()),
    }
}

fn store(path: &Path, form: Form, keys: &Keys, content: &[u8]) -> io::Result<()> {
    match (keys.seal(&purpose(path), content), form) {
        // The checksum of a key reveals a part of the key.
        (Some(sealed), _) => {
            crate::write(path, &sealed).and_then(|()| remove_if_exists(&beside(path)))
        }
        (None, Form::Text) => crate::write(path, content),
        (None, Form::Binary) => crate::write_bytes(path, content),
    }
}

fn is_encrypted(path: &Path) -> bool {
    load(path).and_then(|raw| checked(path, raw)).is_ok_and(|it| it.0.starts_with(MAGIC))
}

fn read_as(path: &Path, form: Form) -> io::Result<Bytes> {
    let (_shared, keys) = (no_conversion(), keys_of(path));
    let stored = intact(path, form, &keys)?;
    // Another thread may have written the file with a newer key meanwhile.
    keys_of(path).open(&purpose(path), &stored)
}

fn write_as(path: &Path, form: Form, content: &[u8]) -> io::Result<()> {
    let (_shared, keys) = (no_conversion(), keys_of(path));
    if keys == Keys::plain() && is_encrypted(path) {
        return Err(io::Error::other(Locked::NoKey));
    }
    store(path, form, &keys, content)
}

/// [`crate::read`] for a file with secrets.
///
/// # Errors
/// Also [`Locked`].
pub fn read(path: &Path) -> io::Result<Bytes> {
    read_as(path, Form::Text)
}

/// [`crate::read_bytes`] for a file with secrets.
///
/// # Errors
/// Also [`Locked`].
pub fn read_bytes(path: &Path) -> io::Result<Bytes> {
    read_as(path, Form::Binary)
}

/// [`crate::write`] for a file with secrets.
///
/// # Errors
/// Also [`Locked`].
pub fn write(path: &Path, text: &[u8]) -> io::Result<()> {
    write_as(path, Form::Text, text)
}

/// [`crate::write_bytes`] for a file with secrets.
///
/// # Errors
/// Also [`Locked`].
pub fn write_bytes(path: &Path, bytes: &[u8]) -> io::Result<()> {
    write_as(path, Form::Binary, bytes)
}

/// [`crate::renew_bytes`] for a file with secrets.
///
/// # Errors
/// Errors of the disk.
pub fn renew_bytes(path: &Path) -> io::Result<()> {
    let _shared = no_conversion();
    match is_encrypted(path) {
        true => crate::renew(path),
        false if keys_of(path) == Keys::plain() => crate::renew_bytes(path),
        false => Ok(()),
    }
}

/// [`crate::remove`] for a file with secrets.
///
/// # Errors
/// Errors of the disk.
pub fn remove(path: &Path) -> io::Result<()> {
    let _shared = no_conversion();
    crate::remove(path)
}

/// Rewrites a file with the current key, or without encryption if there is none. Removes what interrupted writes
/// have left. A missing file is not an error.
///
/// # Errors
/// Those of reading and writing. The file then has either its old or its new form.
pub fn convert(path: &Path, form: Form) -> io::Result<()> {
    let _alone = CONVERSION.write().unwrap_or_else(PoisonError::into_inner);
    let keys = keys_of(path);
    crate::copies::renew(path)?;
    crate::copies::renew(&beside(path))?;
    let stored = match intact(path, form, &keys) {
        Err(error) if error.kind() == ErrorKind::NotFound => return crate::remove(path),
        stored => stored?,
    };
    match Keys::label_of(&stored) {
        label if !keys.is_current(label) => {
            store(path, form, &keys, &keys.open(&purpose(path), &stored)?)
        }
        Some(_) => remove_if_exists(&beside(path)),
        None => Ok(()),
    }
}
