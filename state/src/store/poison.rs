//! Remembers a failed sync. After such a failure, the kernel may have dropped the dirty pages and may still report
//! success for the next sync. No later result can therefore be trusted ("fsyncgate", `PostgreSQL` 2018).
//!
//! All tables of a store share this state. After a failure in one table, no table is written any more, and the
//! node is notified at once.

use std::fmt;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, OnceLock, PoisonError};

use super::Error;

type Tell = Box<dyn FnOnce(String) + Send>;

/// Whether a sync of any table of a store has failed. Clones share this state.
#[derive(Clone, Default)]
pub struct DiskFault(Arc<Inner>);

#[derive(Default)]
struct Inner {
    first: OnceLock<(PathBuf, String)>,
    tell: Mutex<Vec<Tell>>,
}

impl fmt::Debug for DiskFault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("DiskFault").field(&self.0.first.get()).finish()
    }
}

impl DiskFault {
    /// Returns an error if a sync has failed before.
    ///
    /// # Errors
    /// [`Error::Poisoned`].
    pub fn check(&self) -> Result<(), Error> {
        match self.0.first.get() {
            None => Ok(()),
            Some((path, why)) => Err(Error::Poisoned { path: path.clone(), why: why.clone() }),
        }
    }

    /// Calls `tell` with the disk's error as soon as a sync fails, or at once if a sync has already failed.
    ///
    /// `tell` runs on the thread that synced and must not block.
    pub fn on_failure(&self, tell: impl FnOnce(String) + Send + 'static) {
        self.0.tell.lock().unwrap_or_else(PoisonError::into_inner).push(Box::new(tell));
        if self.check().is_err() {
            self.tell_all();
        }
    }

    fn tell_all(&self) {
        let waiting =
            std::mem::take(&mut *self.0.tell.lock().unwrap_or_else(PoisonError::into_inner));
        if let Err(error) = self.check() {
            for tell in waiting {
                tell(error.to_string());
            }
        }
    }

    /// Passes on the result of a sync, and remembers a failure.
    pub(crate) fn watch(&self, path: &Path, result: io::Result<()>) -> Result<(), Error> {
        if let Err(error) = result {
            tracing::error!(path = %path.display(), %error, "sync failed, the store is stopped");
            self.0.first.get_or_init(|| (path.to_owned(), error.to_string()));
            self.tell_all();
            return self.check();
        }
        Ok(())
    }
}
