//! Backups: everything that is needed to restore a cluster, in one archive.
//!
//! The archive begins with a manifest, which has the hash of each part. The parts follow: the replicated state and
//! the managers' keys. [`envelope`] wraps the archive in a file, optionally encrypted. This module also reads and
//! verifies archives, without changing the node. [`crate::backup::restore`] restores the cluster from a verified
//! archive. docs/design/recovery.md has the format.

pub mod envelope;
pub mod omissions;
pub mod restore;
pub mod site;
pub(crate) mod stage;
pub mod succession;

use ring::digest::{SHA256, digest};
use serde::{Deserialize, Serialize};
use swarm_model::id::{ClusterId, NodeId};
use swarm_model::meta::{Revision, Term};
use swarm_model::units::Timestamp;
use swarm_state::machine::Machine;
use swarm_state::store::Position;

use crate::keys::ManagerKeys;

/// The newest format of the manifest.
pub const FORMAT: u32 = 1;
/// Maximum size of a manifest. No real manifest is that large.
const MANIFEST_MAX: usize = 1 << 20;
/// Maximum revision, index and term of a backup. A recovery increases these numbers, so larger values could
/// overflow. No real cluster reaches this limit.
const HIGHEST: u64 = u64::MAX >> 1;
const STATE: &str = "state";
const KEYS: &str = "keys";

/// The description of a backup.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Manifest {
    /// The format of this manifest and the parts.
    pub format: u32,
    /// The version of the program that made the backup.
    pub program: String,
    /// The cluster.
    #[serde(rename = "ClusterID")]
    pub cluster_id: ClusterId,
    /// The node that made the backup.
    #[serde(rename = "NodeID")]
    pub node_id: NodeId,
    /// The epoch of the cluster: a number that changes with each recovery.
    pub epoch: u64,
    /// The revision of the state in the backup.
    pub revision: Revision,
    /// The log index at that revision, including records that do not change the state.
    pub index: u64,
    /// The Raft term at that revision.
    pub term: Term,
    /// When the backup was made.
    pub created_at: Timestamp,
    /// Whether newer changes may be missing, because the backup was made without a majority.
    pub stale: bool,
    /// Number of services.
    pub services: u64,
    /// Number of nodes.
    pub nodes: u64,
    /// The parts that follow, in this order.
    pub parts: Vec<Part>,
}

/// One part of a backup.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Part {
    /// Its name.
    pub name: String,
    /// Its length in bytes.
    pub length: u64,
    /// Its SHA-256 in hex.
    pub sha256: String,
}

/// The facts for the manifest that are not part of the replicated state.
#[derive(Debug, Clone, Copy)]
pub struct Facts {
    /// The node that makes the backup.
    pub node: NodeId,
    /// The time.
    pub at: Timestamp,
    /// Whether newer changes may be missing.
    pub stale: bool,
}

/// A backup that was read and verified.
#[derive(Debug)]
pub struct Backup {
    /// Its description.
    pub manifest: Manifest,
    /// The replicated state.
    pub machine: Machine,
    /// The managers' keys.
    pub keys: ManagerKeys,
}

impl Backup {
    /// The CAs (DER) whose certificates were accepted when the backup was made. There are several if the CA was
    /// being replaced.
    pub fn authorities(&self) -> Vec<Vec<u8>> {
        let mut all = vec![self.keys.root.cert_der().to_vec()];
        if let Some(cluster) = &self.machine.view().cluster {
            let former = cluster.authority.former.iter().filter(|former| former.trusted);
            let former = former.map(|former| &former.certificate);
            all.extend(std::iter::once(&cluster.ca_certificate).chain(former).cloned());
        }
        all
    }
}

/// Why bytes are not a usable backup.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum BackupError {
    /// The file is not a backup.
    #[error("this is not a swarm backup")]
    Foreign,
    /// The end is missing.
    #[error("the backup is incomplete: it has {have} of {expected} bytes")]
    Truncated {
        /// The size of the file in bytes.
        have: u64,
        /// The expected size in bytes.
        expected: u64,
    },
    /// The content has changed since the backup was made.
    #[error("the backup was altered or is damaged: {what} is invalid")]
    Altered {
        /// The part that does not match.
        what: String,
    },
    /// The backup is encrypted, and no passphrase was given.
    #[error("the backup is encrypted: give its passphrase with --password-file")]
    Locked,
    /// The passphrase is wrong.
    #[error("the passphrase is wrong")]
    WrongPassphrase,
    /// A newer program made the backup.
    #[error(
        "the backup was made by a newer swarm (format {found}, this one reads {known}): upgrade first"
    )]
    Newer {
        /// Its format.
        found: u32,
        /// The newest known format.
        known: u32,
    },
    /// The state cannot be encoded.
    #[error("the state cannot be written: {0}")]
    State(String),
    /// Encryption or key derivation failed.
    #[error("the backup cannot be encrypted: {0}")]
    Crypto(String),
}

fn altered(what: impl Into<String>) -> BackupError {
    BackupError::Altered { what: what.into() }
}

/// SHA-256 in hex.
pub fn sha256(bytes: &[u8]) -> String {
    digest(&SHA256, bytes).as_ref().iter().map(|byte| format!("{byte:02x}")).collect()
}

/// Creates an archive of the state at `at`. The archive is not encrypted: see [`envelope::seal`].
///
/// # Errors
/// When the state cannot be encoded.
pub fn make(
    machine: &Machine,
    at: Position,
    keys: &ManagerKeys,
    facts: &Facts,
) -> Result<Vec<u8>, BackupError> {
    let view = machine.view();
    let cluster = view.cluster.as_deref();
    let cluster =
        cluster.ok_or_else(|| BackupError::State("there is no cluster yet".to_owned()))?;
    let state = machine.snapshot().map_err(|error| BackupError::State(error.to_string()))?;
    let keys = keys.encode(Some(cluster));
    let part = |name: &str, bytes: &[u8]| Part {
        name: name.to_owned(),
        length: bytes.len() as u64,
        sha256: sha256(bytes),
    };
    let manifest = Manifest {
        format: FORMAT,
        program: env!("CARGO_PKG_VERSION").to_owned(),
        cluster_id: cluster.id,
        node_id: facts.node,
        epoch: cluster.epoch.number,
        revision: view.revision,
        index: at.index,
        term: Term(at.term),
        created_at: facts.at,
        stale: facts.stale,
        services: view.service_names.len() as u64,
        nodes: view.nodes.len() as u64,
        parts: vec![part(STATE, &state), part(KEYS, &keys)],
    };
    Ok(pack(&manifest, &[&state, &keys]))
}

fn pack(manifest: &Manifest, parts: &[&[u8]]) -> Vec<u8> {
    let text = serde_json::to_vec(manifest).expect("a manifest has a JSON form");
    let length = u32::try_from(text.len()).expect("a manifest is small");
    let mut bytes = length.to_le_bytes().to_vec();
    bytes.extend_from_slice(&text);
    for part in parts {
        bytes.extend_from_slice(part);
    }
    bytes
}

/// Reads an archive and verifies the hash of each part.
///
/// # Errors
/// See [`BackupError`].
pub fn read(archive: &[u8]) -> Result<Backup, BackupError> {
    let (manifest, mut rest) = read_manifest(archive)?;
    let (mut state, mut keys) = (None, None);
    for part in &manifest.parts {
        let cut =
            usize::try_from(part.length).ok().and_then(|length| rest.split_at_checked(length));
        let (bytes, after) = cut.ok_or_else(|| altered(format!("the length of {}", part.name)))?;
        if sha256(bytes) != part.sha256 {
            return Err(altered(format!("the hash of {}", part.name)));
        }
        match part.name.as_str() {
            STATE => state = Some(bytes),
            KEYS => keys = Some(bytes),
            other => return Err(altered(format!("the list of parts ({other})"))),
        }
        rest = after;
    }
    if !rest.is_empty() {
        return Err(altered("the length"));
    }
    let (Some(state), Some(keys)) = (state, keys) else { return Err(altered("the list of parts")) };
    let machine =
        Machine::restore(state).map_err(|error| altered(format!("the state ({error})")))?;
    let keys =
        ManagerKeys::decode(keys).map_err(|error| altered(format!("the key file ({error})")))?;
    let cluster = machine.view().cluster.as_ref().map(|cluster| cluster.id);
    if cluster != Some(manifest.cluster_id) || keys.root.cluster_id() != manifest.cluster_id {
        return Err(altered("the cluster id"));
    }
    let counts = [manifest.index, manifest.term.0, machine.view().revision.0];
    if counts.iter().any(|count| *count > HIGHEST) {
        return Err(altered("its revision, index or term"));
    }
    Ok(Backup { manifest, machine, keys })
}

fn read_manifest(archive: &[u8]) -> Result<(Manifest, &[u8]), BackupError> {
    let (length, rest) = archive.split_first_chunk::<4>().ok_or_else(|| altered("the manifest"))?;
    let length = usize::try_from(u32::from_le_bytes(*length)).unwrap_or(usize::MAX);
    let text = rest.split_at_checked(length).filter(|_| length <= MANIFEST_MAX);
    let (text, parts) = text.ok_or_else(|| altered("the manifest"))?;
    // The format is read first: a newer manifest may have other fields.
    #[derive(Deserialize)]
    #[serde(rename_all = "PascalCase")]
    struct Format {
        format: u32,
    }
    let Format { format } =
        serde_json::from_slice(text).map_err(|error| altered(format!("the manifest ({error})")))?;
    if format != FORMAT {
        return Err(BackupError::Newer { found: format, known: FORMAT });
    }
    let manifest = serde_json::from_slice(text);
    Ok((manifest.map_err(|error| altered(format!("the manifest ({error})")))?, parts))
}

#[cfg(any(test, feature = "testing"))]
pub(crate) mod fuzz {
    use swarm_model::command::{Command, Op};
    use swarm_model::fuzz::{Target, sample};
    use swarm_net::frame;
    use swarm_net::fuzz::ROOT_PEM;

    use super::{Facts, Machine, ManagerKeys, NodeId, Position, Revision, Term};
    use super::{make, read, read_manifest};

    /// The archive inside a backup file.
    pub(crate) const ARCHIVE: Target = Target::new(
        "node.backup-archive",
        |bytes| {
            let manifest = read_manifest(bytes).is_ok();
            read(bytes).is_ok() | manifest
        },
        || vec![archive()],
    );

    /// A valid archive.
    pub(crate) fn archive() -> Vec<u8> {
        let keys = frame::encode(&(ROOT_PEM.to_owned(), [7u8; 32]));
        let keys = ManagerKeys::decode(&keys).expect("a CA");
        let mut op = sample::ops().swap_remove(0);
        if let Op::InitCluster { id, .. } = &mut op {
            *id = keys.root.cluster_id();
        }
        let command = Command { request: None, ..sample::command(op) };
        let at = command.at;
        let mut machine = Machine::new();
        machine.apply(Revision(3), Term(1), &command).0.expect("the first command");
        let facts = Facts { node: NodeId::from_raw(1), at, stale: false };
        make(&machine, Position { index: 4, term: 2 }, &keys, &facts)
            .expect("the state can be encoded")
    }
}

#[cfg(test)]
mod tests;
