//! The logins that a session may use, in their order.

use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use tokio::sync::OnceCell;

use super::credentials::{Credentials, Login};

/// The logins of one session.
pub(super) struct Logins {
    given: Option<Credentials>,
    /// Whether the registry has refused the given login, and accepted the stored one.
    is_replaced: AtomicBool,
    /// The file of `docker login`, if the session may use it.
    config: Option<PathBuf>,
    registry: String,
    patience: Duration,
    /// Read when it is first needed, because a credential helper may take seconds. Each session reads it again,
    /// so a new login is effective at once.
    stored: OnceCell<Result<Option<Credentials>, String>>,
}

impl Logins {
    pub(super) fn new(
        login: Login,
        registry: &str,
        config: Option<PathBuf>,
        patience: Duration,
    ) -> Self {
        let (given, config) = match login {
            Login::Stored => (None, config),
            Login::Preferred(login) => (Some(login), config),
            Login::Given(login) => (Some(login), None),
            Login::Nobody => (None, None),
        };
        let (registry, is_replaced) = (registry.to_owned(), AtomicBool::new(false));
        Self { given, is_replaced, config, registry, patience, stored: OnceCell::new() }
    }

    /// The login for the next request.
    pub(super) async fn current(&self) -> Option<&Credentials> {
        match &self.given {
            Some(given) if !self.is_replaced.load(Ordering::Relaxed) => Some(given),
            Some(_) | None => self.stored().await,
        }
    }

    /// The login that `docker login` has stored.
    pub(super) async fn stored(&self) -> Option<&Credentials> {
        let path = self.config.as_ref()?;
        let read = || async move {
            // Docker's credential helpers may have their own files in the home directory.
            let home = path.parent().and_then(Path::parent).unwrap_or(Path::new("/"));
            let read = Credentials::of_docker(path, home, &self.registry, self.patience).await;
            read.map_err(|why| {
                tracing::warn!(path = %path.display(), why, "cannot use the logins of `docker login`");
                format!("the login in {} cannot be used: {why}", path.display())
            })
        };
        self.stored.get_or_init(read).await.as_ref().ok()?.as_ref()
    }

    /// Uses the stored login from now on.
    pub(super) fn replace(&self) {
        if !self.is_replaced.swap(true, Ordering::Relaxed) {
            let registry = &self.registry;
            tracing::info!(registry, "the registry refuses a login, but accepts this node's own");
        }
    }

    /// Why the stored login could not be read.
    pub(super) fn failure(&self) -> Option<&str> {
        self.stored.get()?.as_ref().err().map(String::as_str)
    }
}
