//! The secrets of this node's tasks.
//!
//! The secrets are stored on disk, encrypted with a key of this node, so that tasks can start after a reboot
//! without the leader. A secret is decrypted only when a task starts or gets new versions of its files.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use swarm_model::assignment::SecretContent;
use swarm_model::config::Data;
use swarm_net::ca::{NodeKey, SealKey};
use swarm_runtime::ConfigFile;
use swarm_runtime::blocking::Blocking;
use swarm_runtime::hindrance::{Awaited, Hindrance};
use swarm_state::store::{SecretTable, SecretVersion, SecretWrite};
use tokio::sync::watch;

use crate::launch::SecretFile;

/// The purpose string from which the encryption key is derived.
const PURPOSE: &str = "secrets of tasks";
/// How long one attempt to start a task waits for a secret from the leader.
const PATIENCE: Duration = Duration::from_secs(10);
/// Why a secret is not available yet.
const NOT_ARRIVED: &str = "it has not reached this node";

/// The secrets of this node's tasks. Clones share the same secrets.
#[derive(Debug, Clone)]
pub struct Secrets(Arc<Inner>);

#[derive(Debug)]
struct Inner {
    table: SecretTable,
    key: SealKey,
    work: Blocking,
    /// Encrypted values that could not be written to disk.
    unwritten: Mutex<BTreeMap<SecretVersion, Vec<u8>>>,
    /// Notifies tasks that wait for a secret.
    arrived: watch::Sender<()>,
}

/// The context that binds an encrypted value to its secret and version.
fn context((secret, version): SecretVersion) -> String {
    format!("version {version} of secret {secret}")
}

impl Secrets {
    /// Uses the secrets in `table`, with the private key of this node.
    pub fn new(table: SecretTable, key: &NodeKey, work: Blocking) -> Self {
        let key = SealKey::of_node(key, PURPOSE);
        let (unwritten, arrived) = (Mutex::default(), watch::Sender::new(()));
        Self(Arc::new(Inner { table, key, work, unwritten, arrived }))
    }

    fn unwritten(&self) -> MutexGuard<'_, BTreeMap<SecretVersion, Vec<u8>>> {
        self.0.unwritten.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Stores new secrets from the leader and removes the `forgotten` ones.
    pub(crate) async fn take(&self, contents: Vec<SecretContent>, forgotten: Vec<SecretVersion>) {
        let mut writes: Vec<_> = forgotten.iter().copied().map(SecretWrite::Remove).collect();
        for SecretContent { secret, version, data } in contents {
            let of = (secret, version);
            match self.0.key.seal(&context(of), data.as_slice()) {
                Ok(sealed) => writes.push(SecretWrite::Put(of, sealed)),
                Err(error) => tracing::error!(%secret, %error, "cannot encrypt a secret"),
            }
        }
        self.unwritten().retain(|of, _| !forgotten.contains(of));
        self.write(writes).await;
        self.0.arrived.send_replace(());
    }

    /// Removes all secrets except `needed`.
    pub(crate) async fn retain(&self, needed: &BTreeSet<SecretVersion>) {
        self.unwritten().retain(|of, _| needed.contains(of));
        let versions = self.0.table.versions().into_iter();
        let gone = versions.filter(|of| !needed.contains(of)).map(SecretWrite::Remove);
        self.write(gone.collect()).await;
    }

    /// Writes to the table. If the disk is full or broken, the values stay in memory, so that tasks can start.
    async fn write(&self, writes: Vec<SecretWrite>) {
        if writes.is_empty() {
            return;
        }
        let (table, given) = (self.0.table.clone(), writes.clone());
        let Err(error) = self.0.work.run(move || table.apply(given)).await else { return };
        tracing::error!(%error, "cannot store secrets on disk");
        let puts = writes.into_iter().filter_map(|write| match write {
            SecretWrite::Put(of, sealed) => Some((of, sealed)),
            SecretWrite::Remove(_) => None,
        });
        self.unwritten().extend(puts);
    }

    /// Decrypts a secret. Waits if the leader has not sent it yet.
    ///
    /// # Errors
    /// The reason why the secret is not available, for users.
    pub(crate) async fn read(&self, of: SecretVersion) -> Result<Data, String> {
        let mut arrived = self.0.arrived.subscribe();
        let found = async {
            loop {
                arrived.borrow_and_update();
                if let Some(found) = self.find(of).await.transpose() {
                    return found;
                }
                if arrived.changed().await.is_err() {
                    // The daemon is shutting down.
                    std::future::pending::<()>().await;
                }
            }
        };
        let late = || Err(NOT_ARRIVED.to_owned());
        tokio::time::timeout(PATIENCE, found).await.unwrap_or_else(|_late| late())
    }

    /// The files of `secrets` with their contents.
    ///
    /// # Errors
    /// The name of a missing secret, and the reason.
    pub(crate) async fn files(&self, secrets: &[SecretFile]) -> Result<Vec<ConfigFile>, Hindrance> {
        let (mut files, mut known) = (Vec::new(), BTreeMap::<SecretVersion, Bytes>::new());
        for SecretFile { name, version, file } in secrets {
            // A spec may name one secret many times.
            if let Some(content) = known.get(version).cloned() {
                files.push(ConfigFile { content, ..file.clone() });
                continue;
            }
            let data = self.read(*version).await;
            let data = data.map_err(|why| {
                let text = format!("no secret {name}: {why}");
                if why == NOT_ARRIVED { Hindrance::Waits(Awaited::Node, text) } else { text.into() }
            })?;
            let content = Bytes::copy_from_slice(data.as_slice());
            known.insert(*version, content.clone());
            files.push(ConfigFile { content, ..file.clone() });
        }
        Ok(files)
    }

    async fn find(&self, of: SecretVersion) -> Result<Option<Data>, String> {
        let unwritten = self.unwritten().get(&of).cloned();
        let sealed = match unwritten {
            Some(sealed) => Some(sealed),
            None => {
                let table = self.0.table.clone();
                let read = self.0.work.run(move || table.get(of)).await;
                read.map_err(|error| error.to_string())?
            }
        };
        let open = |sealed: Vec<u8>| self.0.key.open(&context(of), &sealed);
        let opened = sealed.map(open).transpose().map_err(|error| error.to_string())?;
        Ok(opened.map(|data| data.to_vec().into()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::path::Path;

    use swarm_model::id::ObjectId;
    use swarm_model::meta::Version;
    use swarm_state::store::Store;

    const SECRET: &[u8] = b"swordfish-4711";

    fn of(id: u128, version: u64) -> SecretVersion {
        (ObjectId::from_raw(id), Version(version))
    }

    fn content((secret, version): SecretVersion) -> SecretContent {
        SecretContent { secret, version, data: SECRET.to_vec().into() }
    }

    fn open(dir: &Path, key: &NodeKey) -> Secrets {
        let table = Store::open(dir).expect("a store").agent_tasks.secrets();
        Secrets::new(table, key, Blocking::Inline)
    }

    /// Whether a file below `dir` contains the secret in plain text.
    fn shows(dir: &Path) -> bool {
        std::fs::read_dir(dir).expect("readable").flatten().any(|entry| match entry.path() {
            path if path.is_dir() => shows(&path),
            path => {
                let bytes = std::fs::read(path).unwrap_or_default();
                bytes.windows(SECRET.len()).any(|part| part == SECRET)
            }
        })
    }

    #[test(paused)]
    async fn stored_secrets_are_encrypted_for_this_node_until_they_are_removed() {
        let dir = tempfile::tempdir().expect("temp dir");
        let key = NodeKey::generate().expect("randomness");
        let secrets = open(dir.path(), &key);
        secrets.take(vec![content(of(1, 5)), content(of(1, 6)), content(of(2, 7))], vec![]).await;
        drop(secrets);
        assert!(!shows(dir.path()));

        let secrets = open(dir.path(), &key);
        assert_eq!(secrets.read(of(1, 5)).await.expect("kept").as_slice(), SECRET);
        secrets.take(Vec::new(), vec![of(1, 5)]).await;
        let missing = secrets.read(of(1, 5)).await.expect_err("forgotten");
        assert!(missing.contains("has not reached"), "{missing}");
        secrets.retain(&[of(2, 7)].into()).await;
        assert_eq!(secrets.0.table.versions(), [of(2, 7)]);
        drop(secrets);

        let other = open(dir.path(), &NodeKey::generate().expect("randomness"));
        let error = other.read(of(2, 7)).await.expect_err("the table belongs to another node");
        assert!(error.contains("another key"), "{error}");
    }

    #[test(paused)]
    async fn a_task_waits_for_a_secret_that_has_not_arrived() {
        let dir = tempfile::tempdir().expect("temp dir");
        let secrets = open(dir.path(), &NodeKey::generate().expect("randomness"));
        let late = async {
            tokio::time::sleep(PATIENCE / 2).await;
            secrets.take(vec![content(of(1, 5))], Vec::new()).await;
        };
        let (read, ()) = tokio::join!(secrets.read(of(1, 5)), late);
        assert_eq!(read.expect("the secret has arrived").as_slice(), SECRET);
    }
}
