//! The keys that managers share: the CA, the cluster secret and the sealing keys. They are on managers' disks and
//! in their memory, never in the replicated state.

use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError, RwLock};

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use swarm_model::cluster::Cluster;
use swarm_model::id::{NodeId, SealingKeyId};
use swarm_net::ca::{ClusterSecret, Root, SealKey};
use swarm_net::frame;

const CA_FILE: &str = "ca.pem";
const NEXT_FILE: &str = "ca-next.pem";
const SECRET_FILE: &str = "cluster-secret";
const SEALING_FILE: &str = "sealing-keys";
/// Maximum number of prepared CAs. A prepared CA is stored as a candidate to replace the current CA. There is more
/// than one candidate only if replacements have failed half-way.
const NEXT_MAX: usize = 4;
/// Why a manager cannot sign certificates for the cluster.
pub(crate) const NO_KEY: &str = "this manager does not have the key of the current CA yet: \
     try again shortly; if all managers that had it are lost, run `swarm ca --rotate`";

/// The keys of a cluster's managers. The `Debug` output does not show the keys.
#[derive(Debug)]
pub struct ManagerKeys {
    /// The cluster's CA, which signs node certificates.
    pub root: Root,
    /// CAs that may replace `root`, the newest last. The replicated state decides which of them becomes the next
    /// CA.
    pub next: Vec<Root>,
    /// The secret from which join tokens are derived.
    pub secret: ClusterSecret,
    /// The keys that encrypt secrets: the current key, and earlier keys that are still needed to decrypt older
    /// secrets.
    pub sealing: Vec<SealKey>,
}

/// The format in which managers send the keys to each other over the mesh. Backups use the same format.
#[derive(Serialize, Deserialize)]
struct Wire {
    root_pem: String,
    secret: [u8; 32],
    #[serde(default)]
    sealing: Vec<[u8; 32]>,
}

impl ManagerKeys {
    /// Encodes the keys for another manager or a backup. The encoding contains only the CA that signs for
    /// `cluster`. A prepared CA is omitted, because only the nodes that `Op::ReplaceCa` lists are allowed to get
    /// its key.
    pub fn encode(&self, cluster: Option<&Cluster>) -> Bytes {
        let ca = cluster.and_then(|cluster| self.valid_ca(cluster)).unwrap_or(&self.root);
        let root_pem = ca.to_pem().to_string();
        let sealing = self.sealing.iter().map(|key| *key.expose()).collect();
        frame::encode(&Wire { root_pem, secret: *self.secret.expose(), sealing })
    }

    /// Decodes the keys from another manager.
    ///
    /// # Errors
    /// When the bytes are not valid keys.
    pub fn decode(bytes: &[u8]) -> Result<Self, String> {
        let wire: Wire = frame::decode(bytes).map_err(|error| error.to_string())?;
        let root = Root::from_pem(&wire.root_pem).map_err(|error| error.to_string())?;
        let sealing = wire.sealing.into_iter().map(SealKey::from_bytes).collect();
        let secret = ClusterSecret::from_bytes(wire.secret);
        Ok(Self { root, next: Vec::new(), secret, sealing })
    }

    /// The CA with this certificate (DER), if these keys contain it.
    pub fn ca(&self, certificate: &[u8]) -> Option<&Root> {
        std::iter::once(&self.root).chain(&self.next).find(|root| root.cert_der() == certificate)
    }

    /// The CA that signs the certificates of `cluster`.
    ///
    /// # Errors
    /// When this manager does not have the CA's key yet.
    pub fn present_ca(&self, cluster: &Cluster) -> Result<&Root, &'static str> {
        self.ca(&cluster.ca_certificate).ok_or(NO_KEY)
    }

    /// The CA that signs the certificates of `cluster`. If that CA's key is missing, returns the newest other CA
    /// that is still valid. The key can be missing because all its holders were lost during a replacement.
    pub fn valid_ca(&self, cluster: &Cluster) -> Option<&Root> {
        let mut former = cluster.authority.former.iter().filter(|former| former.trusted);
        let present = self.ca(&cluster.ca_certificate);
        present.or_else(|| former.find_map(|former| self.ca(&former.certificate)))
    }

    /// A copy of the keys. The key types do not implement `Clone`.
    fn copy(&self) -> Result<Self, String> {
        let copy = |root: &Root| Root::from_pem(&root.to_pem()).map_err(|error| error.to_string());
        let next = self.next.iter().map(copy).collect::<Result<_, _>>()?;
        let (secret, sealing) = (self.secret.clone(), self.sealing.clone());
        Ok(Self { root: copy(&self.root)?, next, secret, sealing })
    }

    /// The sealing key with this id.
    pub fn sealing_key(&self, id: SealingKeyId) -> Option<&SealKey> {
        self.sealing.iter().find(|key| key.id() == id)
    }

    /// A copy of these keys, with any missing sealing keys added from `more`.
    fn with(&self, more: &[SealKey]) -> Result<Self, String> {
        let mut all = self.copy()?;
        for key in more {
            if !all.sealing.contains(key) {
                all.sealing.push(key.clone());
            }
        }
        Ok(all)
    }
}

/// The storage for the keys while a node is a manager. Clones share the storage.
#[derive(Debug, Clone)]
pub struct KeyRing {
    dir: PathBuf,
    held: Arc<RwLock<Option<Arc<ManagerKeys>>>>,
    /// Held while the files are changed.
    changing: Arc<Mutex<()>>,
    /// A new sealing key that is not in use yet.
    drawn: Arc<Mutex<Option<Drawn>>>,
}

/// A new sealing key, and the managers that may have received it.
#[derive(Debug)]
struct Drawn {
    key: SealKey,
    holders: Vec<NodeId>,
}

impl KeyRing {
    /// The keys in `dir`, if there are any. Blocks on the disk.
    ///
    /// # Errors
    /// When keys exist but cannot be read.
    pub fn open(dir: &Path) -> Result<Self, KeyError> {
        let dir = dir.to_owned();
        let held = match dir.join(CA_FILE).exists() {
            true => {
                let root = Root::load(&dir.join(CA_FILE))?;
                let secret = load_secret(&dir.join(SECRET_FILE))?;
                let sealing = load_sealing(&dir.join(SEALING_FILE))?;
                let next = Root::load_all(&dir.join(NEXT_FILE))?;
                Some(Arc::new(ManagerKeys { root, next, secret, sealing }))
            }
            false => None,
        };
        Ok(Self {
            dir,
            held: Arc::new(RwLock::new(held)),
            changing: Arc::default(),
            drawn: Arc::default(),
        })
    }

    /// The keys; `None` on a worker.
    pub fn keys(&self) -> Option<Arc<ManagerKeys>> {
        self.held.read().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Stores keys. Existing sealing keys are kept. Blocks on the disk.
    ///
    /// # Errors
    /// When the keys cannot be written.
    pub fn store(&self, keys: ManagerKeys) -> Result<(), KeyError> {
        let _one_at_a_time = self.changing.lock().unwrap_or_else(PoisonError::into_inner);
        let known = self.keys().map(|held| held.sealing.clone()).unwrap_or_default();
        self.replace(keys.with(&known).map_err(KeyError::Copy)?)
    }

    /// Adds sealing keys; `false` on a node without manager keys. Blocks on the disk.
    ///
    /// # Errors
    /// When the keys cannot be written.
    pub fn add_sealing(&self, more: &[SealKey]) -> Result<bool, KeyError> {
        let _one_at_a_time = self.changing.lock().unwrap_or_else(PoisonError::into_inner);
        let Some(held) = self.keys() else { return Ok(false) };
        if !more.iter().all(|key| held.sealing.contains(key)) {
            self.replace(held.with(more).map_err(KeyError::Copy)?)?;
        }
        Ok(true)
    }

    /// Generates a sealing key that is to be distributed to `managers`. Further calls return the same key until
    /// the key is in use, so that failed attempts to distribute it do not pile up keys on the managers' disks. If
    /// a node that is no longer a manager may have received the key, a new key is generated instead.
    ///
    /// # Errors
    /// When the system provides no randomness.
    pub(crate) fn draw_sealing(&self, managers: &[NodeId]) -> Result<SealKey, swarm_net::Error> {
        let mut drawn = self.drawn.lock().unwrap_or_else(PoisonError::into_inner);
        let is_safe = |it: &Drawn| it.holders.iter().all(|holder| managers.contains(holder));
        let key = match drawn.take().filter(is_safe) {
            Some(drawn) => drawn.key,
            None => SealKey::generate()?,
        };
        *drawn = Some(Drawn { key: key.clone(), holders: managers.to_vec() });
        Ok(key)
    }

    /// Records that a key is in use, so that the next call of `draw_sealing` generates a new key.
    pub(crate) fn sealing_in_use(&self, id: SealingKeyId) {
        let mut drawn = self.drawn.lock().unwrap_or_else(PoisonError::into_inner);
        drawn.take_if(|drawn| drawn.key.id() == id);
    }

    /// Stores a CA that may replace the current CA. Returns `false` on a node without manager keys. Blocks on the
    /// disk.
    ///
    /// # Errors
    /// When the CA cannot be written.
    pub fn prepare(&self, ca: Root) -> Result<bool, KeyError> {
        let _one_at_a_time = self.changing.lock().unwrap_or_else(PoisonError::into_inner);
        let Some(held) = self.keys() else { return Ok(false) };
        if held.ca(ca.cert_der()).is_none() {
            let mut keys = held.copy().map_err(KeyError::Copy)?;
            keys.next.push(ca);
            let surplus = keys.next.len().saturating_sub(NEXT_MAX);
            keys.next.drain(..surplus);
            self.replace(keys)?;
        }
        Ok(true)
    }

    /// Uses the CA with this certificate (DER) from now on, and forgets the keys of earlier CAs. Returns `false`
    /// if this node does not have that CA. Blocks on the disk.
    ///
    /// # Errors
    /// When the keys cannot be written.
    pub fn promote(&self, certificate: &[u8]) -> Result<bool, KeyError> {
        let _one_at_a_time = self.changing.lock().unwrap_or_else(PoisonError::into_inner);
        let Some(held) = self.keys() else { return Ok(false) };
        let is_it = |root: &Root| root.cert_der() == certificate;
        if is_it(&held.root) {
            return Ok(true);
        }
        let mut keys = held.copy().map_err(KeyError::Copy)?;
        let Some(at) = keys.next.iter().position(is_it) else { return Ok(false) };
        keys.root = keys.next.remove(at);
        let since = keys.root.created_at();
        keys.next.retain(|root| root.created_at() > since);
        self.replace(keys)?;
        Ok(true)
    }

    fn replace(&self, keys: ManagerKeys) -> Result<(), KeyError> {
        save(&self.dir, &keys)?;
        *self.held.write().unwrap_or_else(PoisonError::into_inner) = Some(Arc::new(keys));
        Ok(())
    }

    /// Removes the keys, because this node is no longer a manager. Blocks on the disk.
    pub fn discard(&self) {
        let _one_at_a_time = self.changing.lock().unwrap_or_else(PoisonError::into_inner);
        *self.held.write().unwrap_or_else(PoisonError::into_inner) = None;
        *self.drawn.lock().unwrap_or_else(PoisonError::into_inner) = None;
        for name in [CA_FILE, NEXT_FILE, SECRET_FILE, SEALING_FILE] {
            if let Err(error) = swarm_file::vault::remove(&self.dir.join(name)) {
                tracing::warn!(name, %error, "cannot remove a file with manager keys");
            }
        }
    }
}

/// Writes `keys` into `dir`. Blocks on the disk.
///
/// # Errors
/// When the keys cannot be written.
pub fn save(dir: &Path, keys: &ManagerKeys) -> Result<(), KeyError> {
    let path = dir.join(SECRET_FILE);
    swarm_file::vault::write_bytes(&path, keys.secret.expose())
        .map_err(|source| KeyError::Secret { path, source })?;
    if !keys.sealing.is_empty() {
        let path = dir.join(SEALING_FILE);
        let bytes = keys.sealing.iter().flat_map(|key| key.expose()).copied().collect();
        swarm_file::vault::write_bytes(&path, &swarm_file::Bytes::new(bytes))
            .map_err(|source| KeyError::Sealing { path, source })?;
    }
    keys.root.save(&dir.join(CA_FILE))?;
    // The list of prepared CAs is written after the current CA. A promoted CA moves from the list to the file of
    // the current CA. If the power fails between the two writes, the promoted CA is in both files instead of in
    // neither.
    let path = dir.join(NEXT_FILE);
    if !keys.next.is_empty() || path.exists() {
        Root::save_all(&keys.next, &path)?;
    }
    Ok(())
}

/// Rewrites the binary key files in `dir` if reading them had to correct a flipped bit, or if an older program
/// wrote them without a checksum. Blocks on the disk.
pub(crate) fn renew(dir: &Path) {
    for name in [SECRET_FILE, SEALING_FILE] {
        if let Err(error) = swarm_file::vault::renew_bytes(&dir.join(name)) {
            tracing::warn!(name, %error, "cannot rewrite a file with manager keys");
        }
    }
}

fn load_secret(path: &Path) -> Result<ClusterSecret, KeyError> {
    let bytes = swarm_file::vault::read_bytes(path)
        .and_then(|bytes| {
            <[u8; 32]>::try_from(&bytes[..]).map_err(|_length| {
                let way_out = "it must have 32 bytes: restore it from a copy or another manager";
                io::Error::new(ErrorKind::InvalidData, way_out)
            })
        })
        .map_err(|source| KeyError::Secret { path: path.to_owned(), source })?;
    Ok(ClusterSecret::from_bytes(bytes))
}

/// Reads the sealing keys. The file is missing on a manager that has not encrypted anything yet.
fn load_sealing(path: &Path) -> Result<Vec<SealKey>, KeyError> {
    let failed = |source| KeyError::Sealing { path: path.to_owned(), source };
    let bytes = match swarm_file::vault::read_bytes(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Vec::new()),
        bytes => bytes.map_err(failed)?,
    };
    let (keys, rest) = bytes.as_chunks::<32>();
    if !rest.is_empty() {
        let way_out =
            "it must have 32 bytes for each key: restore it from a copy or another manager";
        return Err(failed(io::Error::new(ErrorKind::InvalidData, way_out)));
    }
    Ok(keys.iter().copied().map(SealKey::from_bytes).collect())
}

/// Why keys cannot be read or written.
#[derive(Debug, thiserror::Error)]
pub enum KeyError {
    /// The CA's file cannot be read or written.
    #[error("cannot use the cluster's CA on this node")]
    Root(#[from] swarm_net::Error),
    /// The file of the cluster secret cannot be read or written.
    #[error("cannot use the cluster secret {}", path.display())]
    Secret {
        /// The file.
        path: PathBuf,
        /// The system's error.
        #[source]
        source: io::Error,
    },
    /// The file of the sealing keys cannot be read or written.
    #[error("cannot use the sealing keys {}", path.display())]
    Sealing {
        /// The file.
        path: PathBuf,
        /// The system's error.
        #[source]
        source: io::Error,
    },
    /// Keys in memory cannot be copied.
    #[error("cannot use the manager keys in memory: {0}")]
    Copy(String),
}

#[cfg(test)]
mod tests {
    use super::*;
    use swarm_model::id::ClusterId;

    fn keys(sealing: &[u8]) -> ManagerKeys {
        let root = Root::create(ClusterId::from_raw(5), Default::default()).expect("a CA");
        let sealing = sealing.iter().map(|byte| SealKey::from_bytes([*byte; 32])).collect();
        let next = Vec::new();
        ManagerKeys { root, next, secret: ClusterSecret::from_bytes([9; 32]), sealing }
    }

    fn held(ring: &KeyRing) -> Vec<u8> {
        let keys = ring.keys().expect("the ring has keys");
        keys.sealing.iter().map(|key| key.expose()[0]).collect()
    }

    #[test]
    fn a_new_sealing_key_stays_the_same_until_it_is_in_use_or_a_former_manager_has_it() {
        let dir = tempfile::tempdir().expect("temp dir");
        let ring = KeyRing::open(dir.path()).expect("empty");
        let draw = |managers: &[u128]| {
            let managers: Vec<_> = managers.iter().copied().map(NodeId::from_raw).collect();
            ring.draw_sealing(&managers).expect("randomness").id()
        };
        let first = draw(&[1, 2]);
        assert_eq!((draw(&[1, 2]), draw(&[1, 2, 3])), (first, first));
        let second = draw(&[1, 2]);
        assert_ne!(second, first, "the former manager 3 may have the first key");
        ring.sealing_in_use(first);
        assert_eq!(draw(&[1, 2]), second);
        ring.sealing_in_use(second);
        assert_ne!(draw(&[1, 2]), second);
    }

    #[test]
    fn a_prepared_ca_is_used_once_the_cluster_has_it_and_earlier_keys_are_removed() {
        let dir = tempfile::tempdir().expect("temp dir");
        let ring = KeyRing::open(dir.path()).expect("empty");
        ring.store(keys(&[1])).expect("writable");
        let now = Default::default();
        let first = ring.keys().expect("the ring has keys");
        let second = first.root.successor(now).expect("a CA");
        let third = second.successor(now).expect("a CA");
        let [one, two, three] = [&first.root, &second, &third].map(|root| root.cert_der().to_vec());
        let failed = first.root.successor(now).expect("a CA");
        assert!(!ring.promote(&two).expect("readable"), "this node does not have the CA yet");
        for ca in [failed, second, third] {
            assert!(ring.prepare(ca).expect("writable"));
        }
        let has = |ring: &KeyRing| {
            let keys = ring.keys().expect("the ring has keys");
            (keys.root.cert_der().to_vec(), keys.next.len(), keys.ca(&three).is_some())
        };
        assert_eq!(has(&ring), (one.clone(), 3, true));
        assert!(ring.promote(&two).expect("writable"));
        for ring in [ring, KeyRing::open(dir.path()).expect("readable")] {
            assert_eq!(has(&ring), (two.clone(), 1, true));
            assert!(ring.keys().expect("the ring has keys").ca(&one).is_none());
            assert!(ring.promote(&two).expect("writable"), "promoting twice succeeds");
        }
    }

    #[test]
    fn sealing_keys_are_never_removed_before_all_keys_are() {
        let dir = tempfile::tempdir().expect("temp dir");
        let ring = KeyRing::open(dir.path()).expect("empty");
        let more = [SealKey::from_bytes([2; 32])];
        assert!(!ring.add_sealing(&more).expect("nothing is written on a worker"));
        ring.store(keys(&[1])).expect("writable");
        assert!(ring.add_sealing(&more).expect("writable"));
        ring.store(keys(&[3, 1])).expect("writable");
        assert_eq!(held(&ring), [3, 1, 2]);
        let again = KeyRing::open(dir.path()).expect("readable");
        assert_eq!(held(&again), [3, 1, 2]);
        assert!(again.keys().expect("the ring has keys").sealing_key(more[0].id()).is_some());
        again.discard();
        assert_eq!(std::fs::read_dir(dir.path()).expect("readable").count(), 0);
    }

    #[test]
    fn a_corrected_sealing_key_is_written_back() {
        let dir = tempfile::tempdir().expect("temp dir");
        save(dir.path(), &keys(&[1])).expect("writable");
        let path = dir.path().join(SEALING_FILE);
        let mut flipped = [1_u8; 32];
        flipped[5] ^= 4;
        std::fs::write(&path, flipped).expect("written");
        renew(dir.path());
        assert_eq!(std::fs::read(&path).expect("readable"), [1_u8; 32]);
    }
}
