//! A node's directory in memory.

use std::fs;
use std::os::unix::ffi::OsStrExt as _;
use std::path::{Path, PathBuf};

use ring::digest::{SHA256, digest};

/// The path of an in-memory directory for the node in `data_dir`. It holds the files that the node's disk cannot
/// store. The directory's name need not be secret, because other users cannot write to its parent.
pub fn memory_dir(data_dir: &Path) -> PathBuf {
    let user = rustix::process::geteuid();
    let run = match user.is_root() {
        true => PathBuf::from("/run/swarm"),
        false => PathBuf::from(format!("/run/user/{}/swarm", user.as_raw())),
    };
    let dir = fs::canonicalize(data_dir).unwrap_or_else(|_missing| data_dir.to_owned());
    let digest = digest(&SHA256, dir.as_os_str().as_bytes());
    let name = digest.as_ref().iter().take(8).map(|byte| format!("{byte:02x}"));
    run.join(name.collect::<String>())
}
