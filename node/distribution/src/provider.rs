//! Provides images for the agent's containers.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use futures::FutureExt;
use futures::future::BoxFuture;
use swarm_file::blocking::Blocking;
use swarm_images::{Credentials, Digest, Error, Images, Login, Pull, Reference, Root};
use swarm_model::clock::Clock as _;
use swarm_model::image_copies;
use swarm_model::inputs::PullPolicy;
use swarm_model::lifecycle::PULLS;
use swarm_model::node::Reachability;
use swarm_model::tenant::{Tenant, TrustRules};
use swarm_net::clock::SystemClock;
use swarm_net::task::rest;
use swarm_runtime::Access;
use swarm_runtime::hindrance::{Awaited, Hindrance};
use tokio::time::Instant;

use crate::image_provider::{Image, ImageProvider, Progress, Trust};
use crate::{NodeImages, Running, SIGNATURE_PATIENCE, not_provided, nowhere};

/// Minimum time between two progress messages of a download.
const PROGRESS_PAUSE: Duration = Duration::from_millis(500);
/// A replica lags by at most this many pauses, unless its node is overloaded.
const LAG_PAUSES: usize = 8;
/// How long a task waits for a node that has its image, and may be restarting.
const HOLDER_PATIENCE: Duration = Duration::from_secs(60);
/// Pause between two searches for that node.
const HOLDER_PAUSE: Duration = Duration::from_secs(1);

impl NodeImages {
    async fn pull_by(&self, name: &Reference, policy: PullPolicy, logins: &[String]) -> Pull {
        let login =
            logins.iter().find_map(|it| Credentials::in_docker(it, name.registry()).ok()?);
        let mut how = match login {
            Some(login) => self.pull_as(name, Login::Given(login)),
            None => self.pull(name).await,
        };
        if policy == PullPolicy::Never {
            how.upstream = Some(nowhere("no node has the image, and its pull policy is Never"));
        }
        how
    }

    /// The name with the digest that `policy` asks for. If the registry fails, an image at hand will do.
    async fn current(&self, name: Reference, policy: PullPolicy, logins: &[String]) -> Reference {
        let Some(tag) = name.tagged() else { return name };
        if policy == PullPolicy::Always && self.pull_as(&name, Login::Nobody).upstream.is_none() {
            let how = self.pull_by(&tag, policy, logins).await;
            let running = name.digest().map(|digest| Running { digest, since: Default::default() });
            if let Ok((digest, _warning)) = Box::pin(self.resolve(&tag, &how, running)).await {
                return tag.pinned(digest);
            }
        }
        if name.digest().is_some() {
            return name;
        }
        self.at_hand(&tag).await.map_or(name, |it| tag.pinned(it))
    }

    /// The image that the cluster has under `name`, without a question to its registry.
    pub async fn at_hand(&self, name: &Reference) -> Option<Digest> {
        self.known(name).await.map(|it| it.digest).or_else(|| self.in_services(name))
    }

    /// Verifies the signature before any layer is fetched. Returns the name with the verified digest.
    async fn trusted(
        &self,
        name: Reference,
        rules: &TrustRules,
        policy: PullPolicy,
        logins: &[String],
    ) -> Result<Reference, Hindrance> {
        if rules.is_empty() {
            return Ok(name);
        }
        let digest = match name.digest().or_else(|| self.here().find(&name).ok()) {
            Some(digest) => digest,
            None => {
                let how = self.pull_by(&name, policy, logins).await;
                let resolved = self.resolve(&name, &how, None).boxed().await;
                resolved.map_err(|it| hindrance(&it, not_provided(&name, &it)))?.0
            }
        };
        let how = self.wait_for_turn(&name).then(|()| self.pull_by(&name, policy, logins)).boxed();
        let verdict = self.here().verify(rules, (&name, digest), how, SIGNATURE_PATIENCE).await;
        // The task starts once the image is signed, or its key is trusted.
        verdict.map_err(|why| Hindrance::Waits(Awaited::Image, why.to_string()))?;
        Ok(name.pinned(digest))
    }

    /// In a large cluster, waits until the nodes before this one have begun to pull `name`.
    async fn wait_for_turn(&self, name: &Reference) {
        let Some(cluster) = self.cluster() else { return };
        // The replica learns of a rollout later than the agent, and of the other tasks with this node's own.
        let pause = cluster.pause();
        for _ in 0..LAG_PAUSES {
            rest(pause).await;
            if crate::users(&cluster.view(), self.tenant(), name).contains_key(&cluster.id()) {
                break;
            }
        }
        rest(self.pull_as(name, Login::Nobody).turn()).await;
    }

    /// The name of another node that has reported a copy of a loaded image, and has not been down for long.
    fn expected_holder(&self, digest: Digest) -> Option<String> {
        let cluster = self.cluster()?;
        let view = cluster.view();
        let ids = view.image_copies.get(&image_copies::key(self.tenant(), &digest.to_string()))?;
        let mut holders = ids.iter().filter_map(|id| view.nodes.get(id));
        let holder = holders.find(|it| {
            let is_lost = it.status.reachability == Reachability::Down
                && SystemClock.now().since(it.status.since) > HOLDER_PATIENCE;
            it.id != cluster.id() && !it.is_metered() && !is_lost
        });
        holder.map(|it| it.description.hostname.clone())
    }

    /// Searches the nodes for an image, and waits for a holder that does not answer. Returns whether a source in
    /// `how` has the image.
    async fn find_holder(&self, name: &Reference, how: &mut Pull, progress: &Progress) -> bool {
        let Some(digest) = name.digest() else { return false };
        let (end, mut is_told) = (Instant::now() + HOLDER_PATIENCE, false);
        loop {
            how.sources = self.pull_as(name, Login::Nobody).sources;
            if how.find_holders(digest).await {
                return true;
            }
            let holder = self.expected_holder(digest).filter(|_| Instant::now() < end);
            let Some(holder) = holder else { return false };
            if !std::mem::replace(&mut is_told, true) {
                progress(format!("{PULLS}{}: waiting for {holder}, which has it", short(name)));
            }
            rest(HOLDER_PAUSE).await;
        }
    }

    async fn get(
        &self,
        name: Reference,
        policy: PullPolicy,
        logins: &[String],
        progress: Progress,
    ) -> Result<Image, Hindrance> {
        if let Ok(digest) = self.here().find(&name)
            && let Ok(image) = unpacked(self.here(), &name, digest).await
        {
            self.suspects().start(&image.layers);
            return Ok(image);
        }
        progress(format!("{PULLS}{}", short(&name)));
        self.wait_for_turn(&name).await;
        let _permit = self.transfer_permit().await;
        let mut how = self.pull_by(&name, policy, logins).await;
        how.is_for_task = true;
        let said = Arc::new(Downloads::new(&name, progress.clone()));
        let failures = said.clone();
        how.progress = Some(Arc::new(move |it| said.note(it)));
        how.on_retry = Some(Arc::new(move |error| failures.note_retry(error)));
        let mut pulled = self.here().pull(&name, &how).await;
        // The attempts to reach the registry take a while. A node with the image may be back by now.
        let may_have_missed = |error: &Error| {
            let has_holder = || name.digest().and_then(|it| self.expected_holder(it)).is_some();
            matches!(error, Error::Unreachable { .. })
                || !error.is_unwritable() && (how.has_many_sources() || has_holder())
        };
        if pulled.as_ref().is_err_and(may_have_missed)
            && self.find_holder(&name, &mut how, &progress).boxed().await
        {
            pulled = self.here().pull(&name, &how).await;
        }
        let pulled = pulled.map_err(|error| match error {
            Error::Login { .. } if !logins.is_empty() => format!(
                "the registry accepts no login of the task's secrets for {}",
                name.familiar()
            )
            .into(),
            _ => hindrance(&error, not_provided(&name, &error)),
        })?;
        unpacked(self.here(), &name, pulled.digest).await
    }
}

/// Tasks get their images through [`ImageProvider::for_namespace`]. Only files may be read without rules.
impl ImageProvider for NodeImages {
    fn provide(
        &self,
        image: String,
        progress: Progress,
    ) -> BoxFuture<'static, Result<Image, Hindrance>> {
        OfNamespace(self.clone(), None, Arc::new(TrustRules::new)).provide(image, progress)
    }

    fn find(&self, image: String) -> BoxFuture<'static, Result<Image, String>> {
        let images = self.here().clone();
        async move {
            let name: Reference = image.parse().map_err(|error: Error| error.to_string())?;
            let digest = images.find(&name).map_err(|error| error.to_string())?;
            unpacked(&images, &name, digest).await.map_err(|why| why.to_string())
        }
        .boxed()
    }

    fn suspect(&self, layers: Vec<PathBuf>) {
        self.suspects().fail(layers);
    }

    fn for_namespace(
        &self,
        tenant: Option<Tenant>,
        trust: Trust,
    ) -> Option<Arc<dyn ImageProvider>> {
        Some(Arc::new(OfNamespace(self.clone(), tenant, trust)))
    }
}

/// The images for the tasks of one namespace.
#[derive(Clone)]
struct OfNamespace(NodeImages, Option<Tenant>, Trust);

impl std::fmt::Debug for OfNamespace {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("OfNamespace").field(&self.1).finish()
    }
}

impl OfNamespace {
    /// Opens the store of a tenant at each use, so that a task can wait for a full disk.
    async fn store(&self) -> Result<NodeImages, Hindrance> {
        // Check first that the daemon's user can run containers, so that an image is not downloaded only to fail
        // during unpacking.
        swarm_runtime::check_user()?;
        let (all, tenant) = (self.0.clone(), self.1);
        if tenant.is_none() {
            return Ok(all);
        }
        let images = Blocking::Threads.run(move || all.of_tenant(tenant)).await;
        images.map_err(|why| Hindrance::Waits(Awaited::Image, why))
    }

    /// Only pods have a `policy`.
    async fn get(
        &self,
        images: &NodeImages,
        image: &str,
        (policy, logins): (Option<PullPolicy>, &[String]),
        progress: Progress,
    ) -> Result<Image, Hindrance> {
        let mut name: Reference = image.parse().map_err(|error: Error| error.to_string())?;
        if let Some(policy) = policy {
            name = images.current(name, policy, logins).await;
        }
        let (policy, rules) = (policy.unwrap_or(PullPolicy::Missing), (self.2)());
        let name = images.trusted(name, &rules, policy, logins).boxed().await?;
        let image = images.get(name.clone(), policy, logins, progress).boxed().await?;
        // A download can take hours.
        let newest = (self.2)();
        if newest != rules {
            images.trusted(name.pinned(image.digest), &newest, policy, logins).boxed().await?;
        }
        Ok(image)
    }
}

impl ImageProvider for OfNamespace {
    fn provide_by(
        &self,
        image: String,
        policy: PullPolicy,
        logins: Vec<String>,
        progress: Progress,
    ) -> BoxFuture<'static, Result<Image, Hindrance>> {
        let own = self.clone();
        Box::pin(async move {
            let images = own.store().await?;
            let found = own.get(&images, &image, (Some(policy), logins.as_slice()), progress).await;
            found.map_err(|why| Hindrance::Waits(Awaited::Image, why.to_string()))
        })
    }

    fn provide(
        &self,
        image: String,
        progress: Progress,
    ) -> BoxFuture<'static, Result<Image, Hindrance>> {
        let own = self.clone();
        Box::pin(async move {
            let images = own.store().await?;
            own.get(&images, &image, (None, &[]), progress).await
        })
    }

    fn find(&self, image: String) -> BoxFuture<'static, Result<Image, String>> {
        let images = self.0.of_tenant(self.1);
        async move { images?.find(image).await }.boxed()
    }

    fn suspect(&self, layers: Vec<PathBuf>) {
        if let Some(images) = self.0.existing(self.1) {
            images.suspect(layers);
        }
    }
}

/// Whether a task waits after `error`, or is rejected. `why` is the text for users.
fn hindrance(error: &Error, why: String) -> Hindrance {
    match error {
        Error::Unreachable { .. }
        | Error::Busy { .. }
        | Error::Cut { .. }
        | Error::Upstream { .. } => Hindrance::Waits(Awaited::Image, why),
        // A client that waits for the service has to learn of a full disk, too.
        _ if error.is_unwritable() => Hindrance::Waits(Awaited::Image, why),
        _ => Hindrance::Rejects(why),
    }
}

async fn unpacked(images: &Images, name: &Reference, digest: Digest) -> Result<Image, Hindrance> {
    let (images, name) = (images.clone(), name.clone());
    let failed = |error: Error| hindrance(&error, error.to_string());
    let unpack = move || images.image_as(&name, digest).map_err(failed);
    let image = tokio::task::spawn_blocking(unpack).await.map_err(|error| error.to_string())??;
    let Root { mode, uid, gid } = image.root;
    Ok(Image {
        digest: image.digest,
        layers: image.layers,
        root: Access { mode, uid, gid },
        config: image.config,
        lease: Box::new(image.lease),
    })
}

/// The name for progress messages: without the digest, if there is a tag.
fn short(name: &Reference) -> String {
    name.tagged().as_ref().unwrap_or(name).familiar()
}

/// The progress of an image's layers, reported as one number.
struct Downloads {
    name: String,
    progress: Progress,
    state: Mutex<Layers>,
}

/// The progress of each layer.
#[derive(Default)]
struct Layers {
    /// Received and total number of bytes.
    bytes: BTreeMap<Digest, (u64, u64)>,
    told: Option<Instant>,
}

impl Downloads {
    fn new(name: &Reference, progress: Progress) -> Self {
        Self { name: short(name), progress, state: Mutex::default() }
    }

    fn note_retry(&self, error: &Error) {
        (self.progress)(format!("{PULLS}{}: trying again: {error}", self.name));
    }

    fn note(&self, it: swarm_images::Progress) {
        let mut state = self.state.lock().unwrap_or_else(PoisonError::into_inner);
        state.bytes.insert(it.digest, (it.done, it.size));
        if state.told.is_some_and(|at| at.elapsed() < PROGRESS_PAUSE) {
            return;
        }
        state.told = Some(Instant::now());
        let (done, size) =
            state.bytes.values().fold((0, 0), |(a, b), (done, size)| (a + done, b + size));
        drop(state);
        let mib = |bytes: u64| bytes.div_ceil(1 << 20);
        (self.progress)(format!("{PULLS}{}: {} of {} MiB", self.name, mib(done), mib(size)));
    }
}
