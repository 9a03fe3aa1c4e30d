//! The key file of a node. Each of its slots holds the node's key, encrypted for one way to unlock.

use std::collections::BTreeMap;
use std::path::Path;

use serde::{Deserialize, Serialize};
use swarm_file::vault::{Key, Keys};
use swarm_model::autolock::UnlockMethods;
use swarm_model::config::Data;
use swarm_model::id::{NodeId, SealingKeyId};
use swarm_net::quic::Contacts;

use super::messages::LockGrant;
use crate::config::{self, ConfigError};

pub(crate) const FILE: &str = "autolock.json";
const SLOT: &str = "autolock slot";
const KEYS: &str = "autolock keys";
pub(crate) const FIRST: &str = "first unlock key";

/// The node's key, encrypted with a key that is not on the disk.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(crate) struct Slot {
    /// What the TPM, a manager or the hub needs in order to return the slot's key.
    pub(crate) ticket: Data,
    wrapped: Data,
}

impl Slot {
    pub(crate) fn new(ticket: Data, with: &[u8; 32], key: &Key) -> Self {
        Self { ticket, wrapped: Key::from_bytes(*with).seal(SLOT, key.expose()).into() }
    }

    pub(crate) fn open(&self, with: &[u8; 32]) -> Option<Key> {
        let key = Key::from_bytes(*with).open(SLOT, self.wrapped.as_slice())?;
        Some(Key::from_bytes(key[..].try_into().ok()?))
    }

    pub(crate) fn holds(&self, with: &[u8; 32], key: &Key) -> bool {
        self.open(with).as_ref() == Some(key)
    }
}

/// All that a locked node knows.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(crate) struct KeyFile {
    /// The unlock key behind `by_key` and `by_peers`.
    pub(crate) unlock_key: SealingKeyId,
    /// The cluster's setting when the node's key was drawn.
    pub(crate) methods: UnlockMethods,
    /// All keys of the node's files, encrypted with the node's key.
    keys: Data,
    pub(crate) by_key: Slot,
    pub(crate) by_tpm: Option<Slot>,
    pub(crate) by_peers: Option<Slot>,
    pub(crate) by_hub: Option<Slot>,
    /// The certificate of the oldest CA that a manager still uses.
    pub(crate) authority: Data,
    pub(crate) managers: Vec<NodeId>,
    pub(crate) contacts: Contacts,
    /// The variables of the proxy.
    pub(crate) proxy: BTreeMap<String, String>,
    /// The site's record of its hub.
    pub(crate) membership: Data,
    /// The unlock key of `init`, encrypted with the node's key, until the cluster has stored it.
    pub(crate) first: Option<Data>,
}

/// The node's key: the newest key of its files.
pub(crate) fn newest(keys: &Keys) -> Option<&Key> {
    keys.current.as_ref().or(keys.older.first())
}

impl KeyFile {
    /// A file that only the unlock key opens.
    pub(crate) fn new(grant: &LockGrant, methods: UnlockMethods, key: &Key) -> Self {
        Self {
            unlock_key: grant.key,
            methods,
            keys: key.seal(KEYS, &Keys::only(key.clone()).to_bytes()).into(),
            by_key: Slot::new(Data::default(), &grant.by_key, key),
            by_tpm: None,
            by_peers: None,
            by_hub: None,
            authority: Data::default(),
            managers: Vec::new(),
            contacts: Contacts::default(),
            proxy: BTreeMap::new(),
            membership: Data::default(),
            first: None,
        }
    }

    /// An example for the fuzzer.
    #[cfg(any(test, feature = "testing"))]
    pub(crate) fn sample() -> Vec<u8> {
        let grant = LockGrant::sample();
        let file = Self::new(&grant, UnlockMethods::default(), &Key::from_bytes([3; 32]));
        serde_json::to_vec(&file).unwrap_or_default()
    }

    /// Whether `bytes` are a file that opens like the sample.
    #[cfg(any(test, feature = "testing"))]
    pub(crate) fn opens_like_sample(bytes: &[u8]) -> bool {
        let file = serde_json::from_slice::<Self>(bytes).ok();
        file.and_then(|it| it.keys(&it.by_key.open(&[1; 32])?)).is_some()
    }

    pub(crate) fn load(dir: &Path) -> Result<Option<Self>, ConfigError> {
        config::load(&dir.join(FILE))
    }

    pub(crate) fn save(&self, dir: &Path) -> Result<(), ConfigError> {
        crate::disk::reserve::lend(dir, &|| config::save(&dir.join(FILE), self))
    }

    /// The keys of the node's files, if `key` is the node's key.
    pub(crate) fn keys(&self, key: &Key) -> Option<Keys> {
        Keys::from_bytes(&key.open(KEYS, self.keys.as_slice())?)
    }

    pub(crate) fn set_keys(&mut self, key: &Key, keys: &Keys) {
        if self.keys(key).as_ref() != Some(keys) {
            self.keys = key.seal(KEYS, &keys.to_bytes()).into();
        }
    }

    /// The methods that have a slot.
    pub(crate) fn ready(&self) -> UnlockMethods {
        UnlockMethods {
            tpm: self.by_tpm.as_ref().and(self.methods.tpm),
            peers: self.by_peers.is_some(),
            hub: self.by_hub.is_some(),
        }
    }
}
