//! The keys that a machine has without a network: in the kernel's keyring and in its TPM. All functions block.

use std::os::unix::ffi::OsStrExt as _;
use std::path::{Path, PathBuf};
use std::{fs, io};

use swarm_file::vault::{self, Key, Keys};
use swarm_model::autolock::UnlockMethods;
use swarm_model::id::NodeId;
use swarm_runtime::process::keyring;

use super::key_file::{FILE, FIRST, KeyFile, Slot, newest};
use super::messages::LockGrant;
use super::tpm;
use super::unlock_key::UnlockKey;
use crate::config::ConfigError;
use crate::error_text::with_sources;

/// The message for a slot that its key does not open.
pub(crate) const MISMATCH: &str = "the returned key does not fit autolock.json";

/// The device or socket of the TPM.
pub(super) fn tpm_place() -> PathBuf {
    std::env::var_os("SWARM_TPM").map_or_else(|| "/dev/tpmrm0".into(), PathBuf::from)
}

/// Whether the node in `dir` has a key file.
pub fn is_on(dir: &Path) -> bool {
    dir.join(FILE).exists()
}

/// Whether the node in `dir` is encrypted, and this process lacks its key.
pub fn is_locked(dir: &Path) -> bool {
    is_on(dir) && newest(&vault::keys_of(dir)).is_none()
}

/// The name of the node's entry in the keyring. A copy of the directory does not find the entry.
fn name(dir: &Path) -> String {
    let dir = fs::canonicalize(dir).unwrap_or_else(|_missing| dir.to_owned());
    format!("swarm:{}", dir.as_os_str().as_bytes().escape_ascii())
}

/// Puts the two newest keys into the keyring. One of them opens the key file before and after its replacement.
pub(crate) fn remember(dir: &Path, keys: &Keys) -> io::Result<()> {
    let mut bytes = swarm_file::Bytes::new(Vec::with_capacity(64));
    keys.current.iter().chain(&keys.older).take(2).for_each(|it| bytes.extend(it.expose()));
    keyring::store(&name(dir), &bytes)
}

/// Drops the keys of `dir` from this process and from the keyring, as a reboot does.
pub fn forget(dir: &Path) {
    keyring::remove(&name(dir));
    vault::forget(dir);
}

/// Lets this process and later ones use the node's files, if `key` is the node's key.
pub(super) fn admit(dir: &Path, file: &KeyFile, key: Option<Key>) -> Result<Keys, String> {
    let keys = key.and_then(|it| file.keys(&it)).ok_or(MISMATCH)?;
    // The running node reports a missing keyring.
    remember(dir, &keys).ok();
    vault::install(dir, keys.clone());
    Ok(keys)
}

/// Installs the keys from the keyring. Changes nothing there, because a daemon may be replacing them.
pub(super) fn by_keyring(dir: &Path, file: &KeyFile) -> Option<Keys> {
    let mut buffer = swarm_file::Bytes::new(vec![0; 64]);
    let (kept, _) = keyring::load(&name(dir), &mut buffer)?.as_chunks::<32>();
    let keys = kept.iter().find_map(|it| file.keys(&Key::from_bytes(*it)))?;
    vault::install(dir, keys.clone());
    Some(keys)
}

/// Opens a slot with the TPM.
pub(super) fn by_tpm(slot: &Slot) -> Result<Key, String> {
    let with = tpm::unseal(&tpm_place(), slot.ticket.as_slice()).map_err(|it| with_sources(&it))?;
    slot.open(&with).ok_or_else(|| MISMATCH.to_owned())
}

/// A slot that the TPM has opened once.
pub(super) fn tpm_slot(key: &Key, pcrs: u32) -> Result<Slot, String> {
    let with = Key::generate();
    let blob = tpm::seal(&tpm_place(), with.expose(), pcrs).map_err(|it| with_sources(&it))?;
    let slot = Slot::new(blob.into(), with.expose(), key);
    by_tpm(&slot).map(|_key| slot)
}

/// Checks that this machine's TPM can keep a key.
///
/// # Errors
/// The reason why it cannot.
pub fn probe_tpm(pcrs: u32) -> Result<(), String> {
    tpm_slot(&Key::generate(), pcrs).map(drop)
}

/// Lets a command read the files of the node in `dir` without its daemon.
///
/// # Errors
/// What to do about a locked node. The caller finds all other faults when it reads the files.
pub fn resume(dir: &Path) -> Result<(), String> {
    let Ok(Some(file)) = KeyFile::load(dir) else { return Ok(()) };
    let with_tpm = || admit(dir, &file, by_tpm(file.by_tpm.as_ref()?).ok()).ok();
    let locked = || "this node is locked: start its daemon, and run `swarm unlock`".to_owned();
    by_keyring(dir, &file).or_else(with_tpm).map(drop).ok_or_else(locked)
}

/// Replaces the key file, and then uses `keys`.
pub(crate) fn store(dir: &Path, mut file: KeyFile, keys: &Keys) -> Result<(), ConfigError> {
    newest(keys).inspect(|key| file.set_keys(key, keys));
    remember(dir, keys).ok();
    if KeyFile::load(dir).ok().flatten().as_ref() != Some(&file) {
        file.save(dir)?;
    }
    vault::install(dir, keys.clone());
    Ok(())
}

/// Encrypts a new data directory from its first file on. `first` is the unlock key of a new cluster.
pub(crate) fn prepare(
    dir: &Path,
    (methods, grant): &(UnlockMethods, LockGrant),
    first: Option<&UnlockKey>,
) -> Result<(), ConfigError> {
    let key = Key::generate();
    let (mut file, keys) = (KeyFile::new(grant, *methods, &key), Keys::only(key.clone()));
    if remember(dir, &keys).is_err() {
        // The key could not reach the daemon, which therefore encrypts the files after its start.
        return Ok(());
    }
    file.first = first.map(|it| key.seal(FIRST, it.bytes()).into());
    store(dir, file, &keys)
}

/// Like [`prepare`], for the first node of a cluster.
pub(crate) fn found(
    dir: &Path,
    node: NodeId,
    (methods, key): &(UnlockMethods, UnlockKey),
) -> Result<(), ConfigError> {
    prepare(dir, &(*methods, key.grant(node, &[])), Some(key))
}
