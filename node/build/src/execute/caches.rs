//! The directories of `RUN --mount=type=cache`, and the locks on them.
//!
//! Directories are named by digest, so a cache id cannot point to another path. Only whole cache directories are
//! mounted. A subpath would be unsafe, because another container could replace one of its components with a
//! symlink.

use std::collections::BTreeMap;
use std::fs;
use std::path::PathBuf;
use std::sync::{Condvar, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, SystemTime};

use swarm_runtime::remove_tree;
use tokio_util::sync::CancellationToken;

use crate::error::Error;

/// How often a step checks for cancellation while it waits for a cache.
const CANCEL_POLL: Duration = Duration::from_millis(100);
/// The user count that marks a cache as exclusively locked.
const LOCKED: usize = usize::MAX;

/// Maps the name of each cache to whether it needs an exclusive lock.
pub(super) type CacheRequest = BTreeMap<String, bool>;

/// All caches of a node.
#[derive(Debug)]
pub(crate) struct Caches {
    /// Contains one directory per cache, whose mtime is the time of the last use.
    pub(super) dir: PathBuf,
    users: Mutex<BTreeMap<String, usize>>,
    released: Condvar,
}

/// Holds the locks on some caches until it is dropped.
#[derive(Debug)]
pub(super) struct CacheGuard<'a>(&'a Caches, CacheRequest);

impl Caches {
    pub(crate) fn new(dir: PathBuf) -> Self {
        Self { dir, users: Mutex::default(), released: Condvar::new() }
    }

    fn users(&self) -> MutexGuard<'_, BTreeMap<String, usize>> {
        self.users.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Acquires all `wanted` caches at once, so steps cannot deadlock. Blocks until they are available.
    pub(super) fn acquire(
        &self,
        wanted: CacheRequest,
        cancel: &CancellationToken,
    ) -> Result<CacheGuard<'_>, Error> {
        let mut users = self.users();
        while wanted
            .iter()
            .any(|(name, locks)| users.get(name).is_some_and(|it| *locks || *it == LOCKED))
        {
            if cancel.is_cancelled() {
                return Err(Error::Cancelled);
            }
            users = self
                .released
                .wait_timeout(users, CANCEL_POLL)
                .unwrap_or_else(PoisonError::into_inner)
                .0;
        }
        for (name, locks) in &wanted {
            *users.entry(name.clone()).or_default() += if *locks { LOCKED } else { 1 };
        }
        Ok(CacheGuard(self, wanted))
    }

    /// Removes the caches that are not in use. If `before` is given, caches that were used since that time are
    /// kept.
    ///
    /// Returns whether there were any.
    pub(crate) fn prune(&self, before: Option<SystemTime>) -> bool {
        let mut has_pruned = false;
        // The token is already cancelled, so `acquire` does not wait for a cache that is in use.
        let cancelled = CancellationToken::new();
        cancelled.cancel();
        for entry in fs::read_dir(&self.dir).into_iter().flatten().flatten() {
            let wanted =
                CacheRequest::from([(entry.file_name().to_string_lossy().into_owned(), true)]);
            let used = entry.metadata().and_then(|data| data.modified());
            if before.is_none_or(|before| used.is_ok_and(|used| used < before))
                && let Ok(_held) = self.acquire(wanted, &cancelled)
            {
                has_pruned = true;
                if let Err(error) = remove_tree(&entry.path()) {
                    tracing::warn!(path = %entry.path().display(), %error, "cannot remove a build cache");
                }
            }
        }
        has_pruned
    }
}

impl Drop for CacheGuard<'_> {
    fn drop(&mut self) {
        let mut users = self.0.users();
        for name in self.1.keys() {
            match users.get_mut(name) {
                Some(count) if (2..LOCKED).contains(count) => *count -= 1,
                Some(_) | None => drop(users.remove(name)),
            }
        }
        self.0.released.notify_all();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_locked_cache_has_one_user_and_a_used_one_is_not_pruned() {
        let home = tempfile::tempdir().unwrap();
        fs::create_dir(home.path().join("a")).unwrap();
        let (caches, cancelled) = (Caches::new(home.path().to_owned()), CancellationToken::new());
        cancelled.cancel();
        let acquire =
            |locks| caches.acquire(CacheRequest::from([("a".to_owned(), locks)]), &cancelled);
        let (one, two) = (acquire(false).unwrap(), acquire(false).unwrap());
        drop(one);
        caches.prune(None);
        assert!(acquire(true).is_err() && home.path().join("a").exists());
        drop(two);
        let locked = acquire(true).unwrap();
        assert!(acquire(false).is_err());
        drop(locked);
        caches.prune(Some(SystemTime::UNIX_EPOCH));
        assert!(home.path().join("a").exists());
        caches.prune(None);
        assert!(!home.path().join("a").exists());
    }
}
