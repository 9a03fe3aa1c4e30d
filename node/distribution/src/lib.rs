//! The container images of this node and of the cluster. Each node can copy images from the other nodes, so only
//! one node has to download an image.
//!
//! `swarm-images` has the store, the registries and all checks; this crate makes other nodes available as
//! sources.
//!
//! A *loaded* image did not come from a registry. For example, a user has loaded it from a file.

#![expect(clippy::result_large_err, reason = "one copy for each request to a registry")]

#[cfg(test)]
#[macro_use]
extern crate swarm_testing;
#[cfg(test)]
use swarm_testing::main;

mod backup;
mod build;
mod build_sandbox;
mod conflicts;
pub mod connection;
mod declared_volumes;
mod holds;
pub mod image_provider;
mod lookup;
pub mod messages;
mod mirrors;
pub mod needed;
mod only_copies;
mod peer;
pub mod platforms;
mod provider;
pub mod pull_policy;
pub mod suspect_layers;
mod tasks;
mod tenancy;
mod tenants;
mod workers;

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, OnceLock, Weak};
use std::time::Duration;

use futures::future::join_all;
use swarm_build::Builder;
use swarm_images::{
    Credentials, Digest, Error, Images, Login, Pull, Reference, Revisions, Settings, Source,
};
use swarm_model::feature::{Feature, base_name};
use swarm_model::id::NodeId;
use swarm_model::image_copies;
use swarm_model::meta::{Revision, Version};
use swarm_model::node::Role;
use swarm_model::runtime::RuntimeSpec;
use swarm_model::task_state::ObservedState;
use swarm_model::tenant::Tenant;
use swarm_model::view::View;
use swarm_net::clock::SystemClock;
use swarm_net::late::Late;
use swarm_web::Proxies;
use tokio::sync::Notify;

use self::connection::{Cluster, Connection};
use self::messages::Named;
use self::suspect_layers::SuspectLayers;
use self::tasks::RunDirs;
use self::tenancy::Tenancy;

pub use holds::{Hold, Holds, nowhere};
pub use tenants::build_dirs;

/// The folder for images in a data directory.
pub const DIR: &str = "images";
/// The folder for running builds and their cache mounts.
pub const BUILDS: &str = "builds";
/// How long a registry may take for the signatures of an image, where no client has a deadline.
pub const SIGNATURE_PATIENCE: Duration = Duration::from_secs(40);

/// The image that a service runs under some name.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Running {
    /// The image.
    pub digest: Digest,
    /// The version of the service that got the image.
    pub since: Version,
}

/// The images of the cluster or of one tenant, as this node has them. Clones of this handle share the images.
#[derive(Debug, Clone)]
pub struct NodeImages(Arc<Inner>);

#[derive(Debug)]
struct Inner {
    images: Images,
    builder: Builder,
    site: Site,
    /// `None` for the cluster's images.
    tenancy: Option<Arc<Tenancy>>,
    /// The open stores of tenants. Only the cluster's images have any.
    tenants: Mutex<BTreeMap<Tenant, NodeImages>>,
    suspects: SuspectLayers,
    /// The `VOLUME` directories of the images in the last report, by name. A name with a digest never changes.
    declared: Mutex<BTreeMap<String, BTreeSet<String>>>,
}

/// What all stores of a node have in common.
#[derive(Debug, Clone)]
struct Site {
    data_dir: PathBuf,
    /// Why the disk cannot be written, if so.
    read_only: Option<String>,
    cluster: Connection,
    added: Arc<Notify>,
    holds: Arc<OnceLock<Holds>>,
}

impl Revisions for Site {
    fn newest(&self) -> Revision {
        self.cluster.get().and_then(Weak::upgrade).map(|it| it.view().revision).unwrap_or_default()
    }
}

fn settings(site: &Site, tenancy: Option<&Arc<Tenancy>>) -> Settings {
    let mut settings = Settings::default();
    settings.registries.mirrors = mirrors::of(site.cluster.clone());
    // `docker login` stores logins in the home directory. systemd does not set `HOME` for services that run as
    // root, so root needs a default.
    let of_root = || rustix::process::geteuid().is_root().then(|| PathBuf::from("/root"));
    let home = std::env::var_os("HOME").map(PathBuf::from).or_else(of_root);
    settings.registries.docker_config = home.map(|home| home.join(".docker/config.json"));
    settings.registries.proxies = Proxies::from_env();
    settings.emulators = Some(PathBuf::from("/proc/sys/fs/binfmt_misc"));
    settings.clock = Some(Arc::new(SystemClock));
    settings.revisions = Some(Arc::new(site.clone()));
    settings.tasks = Some(Arc::new(RunDirs::of(&site.data_dir, tenancy.map(|it| it.tenant))));
    settings.added = site.added.clone();
    if let Some(tenancy) = tenancy {
        settings.registries.docker_config = None;
        settings.registries.fence = Some(tenancy.clone());
        settings.budget = Some(tenancy.clone());
    }
    settings
}

impl NodeImages {
    /// Opens the images in a data directory; creates the folder if necessary.
    ///
    /// # Errors
    /// When the disk fails.
    pub fn open(data_dir: &Path) -> Result<Self, Box<Error>> {
        Self::open_all(data_dir, None)
    }

    /// Opens the images without writing to the disk. Containers can start from existing images. Other operations
    /// are refused with the reason `why`.
    ///
    /// # Errors
    /// When the disk fails, or has no images yet.
    pub fn open_read_only(data_dir: &Path, why: String) -> Result<Self, Box<Error>> {
        Self::open_all(data_dir, Some(why))
    }

    fn open_all(data_dir: &Path, read_only: Option<String>) -> Result<Self, Box<Error>> {
        let site = Site {
            data_dir: data_dir.to_owned(),
            read_only,
            cluster: Late::new(),
            added: Arc::default(),
            holds: Arc::default(),
        };
        let images = Self::open_at(site, None)?;
        for tenant in tenants::stored(data_dir) {
            if let Err(error) = images.of_tenant(Some(tenant)) {
                tracing::error!(tenant = tenant.0, error, "the images of a tenant cannot be used");
            }
        }
        Ok(images)
    }

    fn open_at(site: Site, tenant: Option<Tenant>) -> Result<Self, Box<Error>> {
        let home =
            tenant.map_or_else(|| site.data_dir.clone(), |it| tenants::dir_of(&site.data_dir, it));
        let tenancy =
            tenant.map(|it| Arc::new(Tenancy::new(it, home.clone(), site.cluster.clone())));
        let (dir, settings) = (home.join(DIR), settings(&site, tenancy.as_ref()));
        let images = match site.read_only.clone() {
            Some(why) => Images::open_read_only(&dir, settings, why)?,
            None => Images::open(&dir, settings)?,
        };
        let builder =
            Builder::new(home.join(BUILDS), &site.data_dir, images.clone(), Arc::new(SystemClock));
        Ok(Self(Arc::new(Inner {
            images,
            builder,
            site,
            tenancy,
            tenants: Mutex::default(),
            suspects: SuspectLayers::default(),
            declared: Mutex::default(),
        })))
    }

    /// Connects this node's images with the images of the other nodes. Returns true for the first call; later
    /// calls have no effect.
    pub fn connect(&self, cluster: Weak<dyn Cluster>) -> bool {
        self.0.site.cluster.set(cluster)
    }

    /// Makes all stores of this node keep what `holds` finds. Only the first call has an effect.
    pub fn hold(&self, holds: Holds) {
        self.0.site.holds.get_or_init(|| holds);
    }

    fn holds(&self, view: &View) -> Vec<Hold> {
        self.0.site.holds.get().map(|read| read(view)).unwrap_or_default()
    }

    /// The images on this node.
    pub fn here(&self) -> &Images {
        &self.0.images
    }

    /// The builds on this node.
    pub fn builder(&self) -> &Builder {
        &self.0.builder
    }

    /// The layers that should be verified soon.
    pub fn suspects(&self) -> &SuspectLayers {
        &self.0.suspects
    }

    fn cluster(&self) -> Option<Arc<dyn Cluster>> {
        self.0.site.cluster.get().and_then(Weak::upgrade)
    }

    /// The login that the owner of these images has for the registry of `image`.
    pub async fn login(&self, image: &Reference) -> Option<Credentials> {
        self.cluster()?.login(self.tenant(), image).await
    }

    /// The settings for pulling `image`: other nodes are asked first.
    pub async fn pull(&self, image: &Reference) -> Pull {
        let login = self.login(image).await;
        self.pull_as(image, login.into())
    }

    /// The settings for pulling `image` with `login`.
    pub fn pull_as(&self, image: &Reference, login: Login) -> Pull {
        let Some(cluster) = self.cluster() else { return Pull { login, ..Pull::default() } };
        let view = cluster.view();
        let key = image.digest().map(|it| image_copies::key(self.tenant(), &it.to_string()));
        let holders = key.and_then(|key| view.image_copies.get(&key));
        let arch = |node: NodeId| view.nodes.get(&node).map(|it| &it.description.arch);
        // Users load images on managers, which may not have reported it yet.
        let is_manager =
            |node| view.nodes.get(&node).is_some_and(|it| it.spec.role == Role::Manager);
        let users = users(&view, self.tenant(), image);
        let source = |node: NodeId| -> Arc<dyn Source> {
            let states = users.get(&node).map_or(&[][..], Vec::as_slice);
            let is_user = !states.is_empty() && arch(node) == arch(cluster.id());
            let known = peer::Known {
                is_user,
                is_pulling: is_user && states.iter().any(|it| *it < ObservedState::Ready),
                is_holder: states.contains(&ObservedState::Running)
                    || holders.map_or_else(|| is_manager(node), |all| all.contains(&node)),
                nodes: view.nodes.len(),
            };
            Arc::new(peer::Peer::new(cluster.transport().clone(), node, self.tenant(), known))
        };
        let is_it = |it: &Hold| it.tenant == self.tenant() && image.digest() == Some(it.digest);
        let is_from_hub = self.holds(&view).iter().any(|it| it.is_from_hub && is_it(it));
        let why = "the image comes from the hub, and no reachable node of this site has it yet";
        Pull {
            upstream: is_from_hub.then(|| nowhere(why)),
            sources: cluster.heard().into_iter().map(source).collect(),
            own_name: cluster.id().to_string(),
            is_metered: view.nodes.is_metered(cluster.id()),
            login,
            ..Pull::default()
        }
    }

    /// Pulls the image `name` to this node. If the registry does not provide the image, looks for a loaded image
    /// with that name on a manager, and copies it. With `is_fresh`, the call fails instead of falling back to an
    /// image that was loaded on this node.
    ///
    /// # Errors
    /// The registry's error, if no manager has such an image.
    pub async fn fetch(
        &self,
        name: &Reference,
        how: &Pull,
        is_fresh: bool,
    ) -> Result<Digest, Error> {
        let error = match self.here().pull(name, how).await {
            Ok(pulled) => {
                self.gather_signatures(name, pulled.digest, how).await;
                return Ok(pulled.digest);
            }
            Err(error) => error,
        };
        if is_fresh && Named::find(self.here(), name).is_some_and(|named| !named.is_pulled) {
            return Err(error);
        }
        let known = if name.digest().is_none() { self.known(name).await } else { None };
        // Only a loaded image is copied: an image from a registry may be outdated.
        let Some(Named { digest, is_pulled: false }) = known else { return Err(error) };
        tracing::info!(image = %name, %error, "copying the image that was loaded on a node");
        let pinned = name.pinned(digest);
        let pulled = self.here().pull(&pinned, how).await?;
        let (here, name) = (self.here().clone(), name.clone());
        let tag = move || here.tag_copy(&pinned, &name).map_err(Box::new);
        // The blocking task fails to finish only while the daemon shuts down.
        let tagged = tokio::task::spawn_blocking(tag).await.unwrap_or(Ok(()));
        tagged.map(|()| pulled.digest).map_err(|error| *error)
    }

    /// Stores the signatures of an image that may be passed on to a cluster with other rules.
    pub async fn gather_signatures(&self, name: &Reference, digest: Digest, how: &Pull) {
        const WITHIN: Duration = Duration::from_secs(8);
        let key = image_copies::key(self.tenant(), &digest.to_string());
        let is_loaded = self.here().is_loaded(name, digest)
            || self.cluster().is_some_and(|it| it.view().image_copies.contains_key(&key))
            // Only Docker Hub's official images, which cosign does not sign, and local ones have such names.
            || name.is_bare();
        if is_loaded {
            self.here().copy_signatures(digest, how).await;
        } else if let Err(error) = self.here().fetch_signatures((name, digest), how, WITHIN).await {
            tracing::info!(image = %name, error, "signatures of an image may be missing");
        }
    }

    /// The image that a service of the same owner runs under this name.
    fn in_services(&self, name: &Reference) -> Option<Digest> {
        let view = self.cluster()?.view();
        let services = view.services_with(Feature::Image(base_name(&name.to_string())));
        let services =
            services.filter(|it| view.namespaces.tenant(&it.spec.namespace) == self.tenant());
        in_templates(services.map(|it| (it.template_version, &it.template.runtime)), name)
    }

    /// The image `name` on this node or on a manager. Loaded images take precedence.
    async fn known(&self, name: &Reference) -> Option<Named> {
        let here = Named::find(self.here(), name);
        let is_settled = here.is_some_and(|named| !named.is_pulled);
        let Some(cluster) = self.cluster().filter(|_| !is_settled) else { return here };
        let managers = managers(&cluster.view(), cluster.heard());
        let asked = managers
            .into_iter()
            .map(|node| peer::find(cluster.transport(), node, self.tenant(), name));
        let there = join_all(asked).await.into_iter().flatten();
        let loaded = there.clone().find(|named| !named.is_pulled);
        loaded.or(here).or_else(|| there.min())
    }
}

/// The short form of an image's name, for messages.
pub fn familiar(name: &str) -> String {
    name.parse::<Reference>().map_or_else(|_| name.to_owned(), |name| name.familiar())
}

/// Explains why an image is available neither from a node nor from the registry.
pub fn not_provided(image: &Reference, error: &Error) -> String {
    match error {
        Error::Unreachable { .. } => format!(
            "no node provides the image {}, and {error}, or load the image with `swarm image load`",
            image.familiar()
        ),
        other => other.to_string(),
    }
}

/// The managers among `nodes`. Only managers may resolve a name, because a worker must not decide what other nodes
/// run.
fn managers(view: &View, nodes: BTreeSet<NodeId>) -> Vec<NodeId> {
    let is_manager =
        |id: &NodeId| view.nodes.get(id).is_some_and(|node| node.spec.role == Role::Manager);
    nodes.into_iter().filter(is_manager).collect()
}

/// The digest of the image `name` in the newest of `templates`. Other nodes have copied the image by this digest,
/// so the image stays usable even if the manager that loaded it is lost.
fn in_templates<'a>(
    templates: impl Iterator<Item = (Version, &'a RuntimeSpec)>,
    name: &Reference,
) -> Option<Digest> {
    let used = |text: &String| {
        let used = text.parse::<Reference>().ok()?;
        used.digest().filter(|_| used.tagged().as_ref() == Some(name))
    };
    let found = templates.filter_map(|(version, runtime)| {
        runtime.images().find_map(used).map(|digest| (version, digest))
    });
    found.max().map(|(_, digest)| digest)
}

/// The tenant of a task.
pub fn tenant_of(view: &View, task: &swarm_model::task::Task) -> Option<Tenant> {
    view.namespaces.tenant(&view.services.get(&task.service)?.spec.namespace)
}

/// The states of the tasks of `tenant` on each node that name `image`, with its digest or only with its tag.
fn users(
    view: &View,
    tenant: Option<Tenant>,
    image: &Reference,
) -> BTreeMap<NodeId, Vec<ObservedState>> {
    let tagged = image.tagged();
    let is_same = move |name: &str| {
        name.parse::<Reference>().is_ok_and(|it| it == *image || Some(&it) == tagged.as_ref())
    };
    let mut all = BTreeMap::<_, Vec<_>>::new();
    for task in view.tasks_with(Feature::Image(base_name(&image.to_string()))) {
        if let Some(node) = task.node
            && task.images().any(|it| is_same(it))
            && tenant_of(view, task) == tenant
        {
            all.entry(node).or_default().push(task.status.state);
        }
    }
    all
}

#[cfg(test)]
mod tests {
    use crate::*;
    use swarm_images::Platform;
    use swarm_model::container::ContainerSpec;
    use swarm_model::fuzz::sample;

    #[test]
    fn the_newest_template_with_an_image_knows_its_digest() {
        let digest = |digit: u64| format!("sha256:{}", digit.to_string().repeat(64));
        let templates = [(3, "app:1"), (7, "app:1"), (9, "app:2")].map(|(version, name)| {
            let image = format!("{name}@{}", digest(version));
            let container = ContainerSpec { image, ..ContainerSpec::default() };
            (Version(version), RuntimeSpec::Container(Box::new(container)))
        });
        let find = |name: &str| {
            let templates = templates.iter().map(|(version, runtime)| (*version, runtime));
            in_templates(templates, &name.parse().expect("a name")).map(|it| it.to_string())
        };
        assert_eq!(find("app:1"), Some(digest(7)));
        assert_eq!(find("app:3"), None);
    }

    #[test(paused)]
    async fn only_a_newer_tag_of_a_user_replaces_an_image_while_the_registry_fails() {
        // This registry never answers.
        let registry = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let host = registry.local_addr().unwrap();
        let name = |path: &str| format!("{host}/{path}").parse::<Reference>().unwrap();
        let dir = tempfile::tempdir().unwrap();
        let images = NodeImages::open(dir.path()).unwrap();
        let pulled = |path: &str| {
            let digest = Digest::of(path.as_bytes());
            images.here().keep_base(&name(path), digest, &Platform::here()).unwrap();
            digest
        };
        let (stable, how) = (name("app:stable"), Pull { login: Login::Nobody, ..Pull::default() });
        let resolve = async |running: Option<Running>| {
            let (digest, warning) = Box::pin(images.resolve(&stable, &how, running)).await.unwrap();
            (digest, warning.unwrap().contains("the service keeps"))
        };
        let runs = Digest::of(b"running");
        let since = |since: Version| Some(Running { digest: runs, since });
        // Without a cluster, a tag has the revision 0.
        let (long_ago, later) = (Version(0), Version(1));

        let left = pulled("app:stable");
        assert_eq!(resolve(since(long_ago)).await, (runs, true), "a pull left the tag");
        assert_eq!(resolve(None).await, (left, false), "a new service takes the copy");
        for source in ["app:2", "other:1"] {
            let tagged = pulled(source);
            images.here().tag(&name(source), &stable).unwrap();
            assert_eq!(resolve(since(long_ago)).await, (tagged, false), "{source} is newer");
            assert_eq!(resolve(since(later)).await, (runs, true), "{source} is older");
        }
        images.here().tag_copy(&name("app:2"), &stable).unwrap();
        assert_eq!(resolve(since(long_ago)).await, (runs, true), "a pull moved the tag");
    }

    #[test]
    fn only_managers_are_asked_to_resolve_image_names() {
        let mut view = View::default();
        let ids = [1, 2, 3].map(NodeId::from_raw);
        for (id, role) in ids.into_iter().zip([Role::Worker, Role::Manager]) {
            let node = sample::node(id, role);
            view.nodes.insert(id, Arc::new(node));
        }
        let asked = managers(&view, BTreeSet::from(ids));
        assert_eq!(asked, [ids[1]], "only managers that are members are asked");
    }
}
