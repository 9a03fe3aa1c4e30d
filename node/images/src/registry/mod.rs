//! Registries: pulling and pushing images with the OCI distribution protocol.

mod authorize;
mod caller;
mod challenge;
mod client;
mod credentials;
mod download;
mod fetch;
mod helper;
mod known_manifests;
#[cfg(test)]
mod login_tests;
mod logins;
mod mirrors;
mod pauses;
#[cfg(test)]
mod profile_tests;
mod push;
mod referrers;
mod refusal;
mod session;
#[cfg(test)]
mod tls_tests;
mod tokens;

use std::fmt;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use swarm_web::address::Address;
use swarm_web::proxy::Proxies;
use swarm_web::tls;
use tokio::sync::OnceCell;

use self::client::Client;
use self::logins::Logins;
use self::mirrors::Endpoint;
use crate::{Error, Reference};

pub use credentials::{Credentials, Login};
pub(crate) use known_manifests::KnownManifests;
pub use mirrors::Mirrors;
#[cfg(any(test, feature = "testing"))]
pub(crate) use referrers::next_query;
pub use session::OnRetry;
pub(crate) use session::{Retries, Session};
pub use swarm_web::fence::Fence;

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
    /// Limits the addresses of registries, token servers, redirects and downloads. Mirrors are exempt.
    pub fence: Option<Arc<dyn Fence>>,
}

impl Default for RegistrySettings {
    fn default() -> Self {
        Self {
            mirrors: Mirrors::default(),
            authorities: Vec::new(),
            docker_config: None,
            proxies: Proxies::default(),
            patience: Duration::from_secs(30),
            fence: None,
        }
    }
}

/// Connections to all registries.
pub(crate) struct Registries {
    settings: RegistrySettings,
    client: OnceCell<Arc<Client>>,
}

impl fmt::Debug for Registries {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(&self.settings, f)
    }
}

impl Registries {
    pub(crate) fn new(settings: RegistrySettings) -> Self {
        Self { settings, client: OnceCell::new() }
    }

    /// The client. It is created for the first request, because the certificate authorities take memory.
    async fn client(&self) -> Result<Arc<Client>, Error> {
        let create = || async {
            let RegistrySettings { mirrors, authorities, proxies, patience, fence, .. } =
                self.settings.clone();
            let first = authorities.first().cloned().unwrap_or_default();
            let read = tokio::task::spawn_blocking(move || tls::connector(&authorities)).await;
            let read = read.unwrap_or_else(|ended| Err(std::io::Error::other(ended)));
            let tls = read.map_err(Error::io("read the certificate authorities in", &first))?;
            let (pool, tokens, pauses) = Default::default();
            Ok::<_, Error>(Arc::new(Client {
                mirrors,
                proxies,
                tls,
                patience,
                pool,
                tokens,
                pauses,
                fence,
            }))
        };
        self.client.get_or_try_init(create).await.cloned()
    }

    /// Closes the connections that no request has used for a while.
    pub(crate) fn close_idle(&self) {
        if let Some(client) = self.client.get() {
            client.pool.close_old();
        }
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
            let name = place.server.authority();
            places
                .push(self.session(Some(image), (name.as_str(), place), of_mirror, "pull").await?);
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
        self.session(Some(image), (registry, self.place(registry)?), login, actions).await
    }

    /// A session about one image, or about the registry as a whole. `registry` is the name under which users know
    /// `place`.
    async fn session(
        &self,
        image: Option<&Reference>,
        (registry, place): (&str, Endpoint),
        login: Login,
        actions: &'static str,
    ) -> Result<Session, Error> {
        let (root, config) = (place.root(), self.settings.docker_config.clone());
        let mirrors = self.settings.mirrors.of(image.map_or(registry, Reference::registry));
        Ok(Session {
            is_mirror: mirrors.is_ok_and(|all| all.contains(&place)),
            client: self.client().await?,
            place: place.server,
            path: image.map_or(root.clone(), |image| format!("{root}/{}", image.repository())),
            registry: registry.to_owned(),
            image: image.map_or_else(|| "its images".to_owned(), Reference::familiar),
            repository: image.map(|image| image.repository().to_owned()),
            actions,
            logins: Logins::new(login, registry, config, self.settings.patience),
            retries: Retries::TRANSFER,
            on_retry: None,
        })
    }

    /// Whether `registry` accepts a login. A registry that needs no login accepts every login.
    pub(crate) async fn check(&self, registry: &str, login: Credentials) -> Result<(), Error> {
        let place = (registry, self.place(registry)?);
        self.session(None, place, Login::Given(login), "pull").await?.check().await
    }

    fn place(&self, registry: &str) -> Result<Endpoint, Error> {
        let place = Address::of_registry(registry, self.settings.mirrors.is_plain(registry));
        place.map(Endpoint::at).ok_or_else(|| Error::Registry {
            registry: registry.to_owned(),
            why: "it is not a valid address".to_owned(),
        })
    }
}
