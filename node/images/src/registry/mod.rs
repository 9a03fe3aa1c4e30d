//! Registries: pulling and pushing images with the OCI distribution protocol.

mod address;
mod challenge;
mod credentials;
mod download;
mod exchange;
mod fetch;
mod helper;
mod known_manifests;
#[cfg(test)]
mod login_tests;
mod mirrors;
mod proxy;
mod push;
mod refusal;
mod route;
mod session;
mod tls;
#[cfg(test)]
mod tls_tests;

use std::fmt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use tokio::sync::OnceCell;
use tokio_rustls::TlsConnector;

use address::Address;
pub use credentials::{Credentials, Login};
pub(crate) use exchange::Body;
pub(crate) use known_manifests::KnownManifests;
pub use mirrors::Mirrors;
pub use proxy::Proxies;
pub(crate) use session::Session;

use crate::{Error, Reference};

/// Settings for connections to registries.
#[derive(Debug, Clone)]
pub struct RegistrySettings {
    /// Mirrors, and the registries that are used without TLS. A registry on a loopback address is used without TLS
    /// even if it is not listed here.
    pub mirrors: Mirrors,
    /// Files with certificate authorities (PEM) that are trusted in addition to the machine's own.
    pub authorities: Vec<PathBuf>,
    /// The `config.json` in which `docker login` stores logins.
    pub docker_config: Option<PathBuf>,
    /// HTTP proxies.
    pub proxies: Proxies,
    /// Maximum time without data from a registry.
    pub patience: Duration,
}

impl Default for RegistrySettings {
    fn default() -> Self {
        Self {
            mirrors: Mirrors::default(),
            authorities: Vec::new(),
            docker_config: None,
            proxies: Proxies::default(),
            patience: Duration::from_secs(30),
        }
    }
}

/// Connections to all registries.
pub(crate) struct Registries {
    settings: RegistrySettings,
    tls: OnceCell<TlsConnector>,
}

impl fmt::Debug for Registries {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(&self.settings, f)
    }
}

impl Registries {
    pub(crate) fn new(settings: RegistrySettings) -> Self {
        Self { settings, tls: OnceCell::new() }
    }

    async fn tls(&self) -> Result<TlsConnector, Error> {
        let added = || self.settings.authorities.clone();
        let read = || async {
            let (added, first) = (added(), added().into_iter().next().unwrap_or_default());
            let read = tokio::task::spawn_blocking(move || tls::connector(&added)).await;
            let read = read.unwrap_or_else(|ended| Err(std::io::Error::other(ended)));
            read.map_err(Error::io("read the certificate authorities in", &first))
        };
        self.tls.get_or_try_init(read).await.cloned()
    }

    /// The servers to ask for `image`, mirrors first.
    pub(crate) async fn places(
        &self,
        image: &Reference,
        login: &Login,
    ) -> Result<Vec<Session>, Error> {
        let (mut places, own) = (Vec::new(), self.place(image.registry())?);
        let mirrors = self.settings.mirrors.of(image.registry());
        let mirrors = mirrors
            .map_err(|why| Error::Registry { registry: image.registry().to_owned(), why })?;
        for place in mirrors.into_iter().filter(|place| *place != own) {
            // A login that the caller has given is sent only to the registry itself, not to its mirrors.
            let of_mirror = if *login == Login::Nobody { Login::Nobody } else { Login::Stored };
            let login = self.login(&place.authority(), of_mirror).await;
            places.push(self.session(Some(image), place, login, "pull").await?);
        }
        places.push(self.origin(image, login.clone(), "pull").await?);
        Ok(places)
    }

    /// A session with the registry of `image` itself, not with a mirror. `actions` names the access to request,
    /// such as `pull`.
    pub(crate) async fn origin(
        &self,
        image: &Reference,
        login: Login,
        actions: &'static str,
    ) -> Result<Session, Error> {
        let registry = image.registry();
        let place = self.place(registry)?;
        let login = self.login(registry, login).await;
        self.session(Some(image), place, login, actions).await
    }

    /// A session about one image, or about the registry as a whole.
    async fn session(
        &self,
        image: Option<&Reference>,
        place: Address,
        credentials: Option<Credentials>,
        actions: &'static str,
    ) -> Result<Session, Error> {
        Ok(Session {
            registry: place.authority(),
            place,
            image: image.map_or_else(|| "its images".to_owned(), Reference::familiar),
            repository: image.map(|image| image.repository().to_owned()),
            actions,
            credentials,
            mirrors: self.settings.mirrors.clone(),
            proxies: self.settings.proxies.clone(),
            tls: self.tls().await?,
            patience: self.settings.patience,
            authorization: std::sync::Mutex::default(),
        })
    }

    /// Whether `registry` accepts a login. A registry that needs no login accepts every login.
    pub(crate) async fn check(&self, registry: &str, login: Credentials) -> Result<(), Error> {
        let place = self.place(registry)?;
        self.session(None, place, Some(login), "pull").await?.check().await
    }

    fn place(&self, registry: &str) -> Result<Address, Error> {
        let place = Address::of_registry(registry, self.settings.mirrors.is_plain(registry));
        place.ok_or_else(|| Error::Registry {
            registry: registry.to_owned(),
            why: "it is not a valid address".to_owned(),
        })
    }

    async fn login(&self, registry: &str, login: Login) -> Option<Credentials> {
        match login {
            Login::Stored => self.kept_login(registry).await,
            Login::Given(login) => Some(login),
            Login::Nobody => None,
        }
    }

    /// The login that `docker login` has stored. The file is read each time, so a new login is effective at once.
    async fn kept_login(&self, registry: &str) -> Option<Credentials> {
        let path = self.settings.docker_config.as_ref()?;
        // Docker's credential helpers may have their own files in the home directory.
        let home = path.parent().and_then(Path::parent).unwrap_or(Path::new("/"));
        let kept = Credentials::of_docker(path, home, registry, self.settings.patience).await;
        match kept {
            Ok(login) => login,
            Err(why) => {
                tracing::warn!(path = %path.display(), why, "cannot use the logins of `docker login`");
                None
            }
        }
    }
}
