//! The secrets of the tasks that this node's agent runs: one opaque value for each version of a secret.

use swarm_model::id::ObjectId;
use swarm_model::meta::Version;

use super::codec::{self, Kind};
use super::kv::{Kv, Write};
use super::{Error, MAX_VALUE, Table};

/// The prefix of this table's keys.
const PREFIX: u8 = b's';

/// One version of a secret.
pub type SecretVersion = (ObjectId, Version);

/// One change of the table.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum SecretWrite {
    /// Sets the value of a version.
    Put(SecretVersion, Vec<u8>),
    /// Removes a version; a missing version is not an error.
    Remove(SecretVersion),
}

/// The table of secrets. All clones of this value use the same table.
#[derive(Debug, Clone)]
pub struct SecretTable {
    kv: Kv,
}

fn key((secret, version): SecretVersion) -> Vec<u8> {
    [&[PREFIX][..], &secret.raw().to_be_bytes(), &version.0.to_be_bytes()].concat()
}

impl SecretTable {
    pub(super) fn new(kv: Kv) -> Self {
        Self { kv }
    }

    /// The value of a version.
    ///
    /// # Errors
    /// [`Error::Damaged`] if the value cannot be read back.
    pub fn get(&self, secret: SecretVersion) -> Result<Option<Vec<u8>>, Error> {
        let Some(bytes) = self.kv.get(&key(secret)) else { return Ok(None) };
        let opened = codec::open(Kind::Agent, &bytes).map(<[u8]>::to_vec);
        opened.map(Some).map_err(|what| {
            let what = format!("secret {}: {what}", secret.0);
            Error::damaged(Table::Agent, self.kv.dir(), 0, what)
        })
    }

    /// All stored versions.
    pub fn versions(&self) -> Vec<SecretVersion> {
        let keys = self.kv.keys(&[PREFIX]);
        let version = |key: Vec<u8>| {
            let (secret, version) = key.get(1..)?.split_first_chunk()?;
            let secret = ObjectId::from_raw(u128::from_be_bytes(*secret));
            Some((secret, Version(u64::from_be_bytes(version.try_into().ok()?))))
        };
        keys.into_iter().filter_map(version).collect()
    }

    /// Applies all writes with one sync; durable when this returns.
    ///
    /// # Errors
    /// [`Error::TooLarge`] for a value over 1 MiB; otherwise errors of writing.
    pub fn apply(&self, writes: Vec<SecretWrite>) -> Result<(), Error> {
        let mut sealed = Vec::with_capacity(writes.len());
        for write in writes {
            sealed.push(match write {
                SecretWrite::Put(_, value) if value.len() > MAX_VALUE => {
                    return Err(Error::TooLarge { size: value.len(), limit: MAX_VALUE });
                }
                SecretWrite::Put(secret, value) => {
                    Write::Put(key(secret), codec::seal(Kind::Agent, &value))
                }
                SecretWrite::Remove(secret) => Write::Remove(key(secret)),
            });
        }
        self.kv.apply_durably(&sealed)
    }
}
