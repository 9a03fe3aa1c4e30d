//! Brings every file with specs or secrets to the current key of the data directory, while the node runs.
//!
//! This is the list of such files. The caller decides which keys exist. See docs/design/encryption.md.

use std::error::Error as _;
use std::fs::File;
use std::io::{self, ErrorKind};
use std::path::Path;
use std::sync::Arc;

use swarm_file::vault::{self, Form, Locked};
use swarm_gate::audit::{ACTIONS, OVERFLOW, REFUSALS};
use swarm_runtime::process::{ProcessConfig, move_to_memory};

use crate::core::part;
use crate::disk::reserve;
use crate::worker::Worker;

/// The small files that a node cannot do without.
const KEYS: [(&str, Form); 6] = [
    ("identity.pem", Form::Text),
    ("authorities.pem", Form::Text),
    ("ca.pem", Form::Text),
    ("ca-next.pem", Form::Text),
    ("cluster-secret", Form::Binary),
    ("sealing-keys", Form::Binary),
];
/// The small files that count as missing if they cannot be read.
const DISPENSABLE: [&str; 3] = ["kubectl.json", "contacts.json", "site-summaries.json"];

/// Afterwards, no file needs an older key, and none is unencrypted unless there is no current key. The log and its
/// commit position are durable. The keys must not change meanwhile.
///
/// # Errors
/// The reason, for users. Nothing is lost, and the call can be repeated.
pub(crate) async fn convert(encryption: &Arc<Encryption>) -> Result<(), String> {
    // The tables of a read-only node are only in memory, and a damaged replica may still be the best copy.
    let hindrance = encryption
        .standing
        .fence
        .clone()
        .or_else(|| encryption.standing.quarantine.borrow().clone());
    if let Some(why) = hindrance {
        return Err(format!("the node must recover first: {why}"));
    }
    let node = Arc::clone(encryption);
    encryption.work.run(move || reserve::lend(&node.data_dir, &|| convert_all(&node))).await
}

fn convert_all(encryption: &Encryption) -> Result<(), String> {
    let dir = &encryption.data_dir;
    encryption.converter.run().map_err(|error| match error.source() {
        Some(source) => format!("{error}: {source}"),
        None => error.to_string(),
    })?;
    for (name, form) in KEYS {
        at(&dir.join(name), &|path| vault::convert(path, form))?;
    }
    for name in DISPENSABLE {
        at(&dir.join(name), &convert_or_remove)?;
    }
    at(dir, &vault::erase_spare)?;
    if vault::keys_of(dir).current.is_some() {
        for home in swarm_distribution::build_dirs(dir).into_iter().chain([dir.clone()]) {
            let config =
                ProcessConfig::new(&home, encryption.logs.clone(), encryption.clock.clone());
            at(&config.root, &|_root| move_to_memory(&config))?;
        }
        at(
            &crate::data::volume_backup::keys::stage(encryption),
            &crate::backup::stage::erase_state,
        )?;
    }
    for series in [ACTIONS, OVERFLOW, REFUSALS] {
        at(&dir.join("audit"), &|_audit| series.convert(dir))?;
    }
    // The files of tasks are never synced, and a power cut must not bring them back.
    at(dir, &|dir| Ok(rustix::fs::syncfs(File::open(dir)?)?))
}

fn at(path: &Path, work: &dyn Fn(&Path) -> io::Result<()>) -> Result<(), String> {
    work(path).map_err(|error| format!("cannot convert {}: {error}", path.display()))
}

fn convert_or_remove(path: &Path) -> io::Result<()> {
    match vault::convert(path, Form::Text) {
        Err(error) if error.kind() == ErrorKind::InvalidData || Locked::is_in(&error) => {
            tracing::warn!(path = %path.display(), %error, "removing a file that cannot be read");
            vault::remove(path)
        }
        converted => converted,
    }
}

part! {
    /// The part of a node that encrypts and decrypts its files.
    Encryption: Worker {
        /// Encrypts and decrypts the tables.
        converter: swarm_state::store::Converter,
    }
}
