//! Keeps the images that services use and that no registry has on several nodes.
//!
//! Each node reports which of these images it holds, and copies one when its turn has come ([`copy_order`]). A
//! round runs only after a service has got a new image, or after a change of the nodes, the holders or this node's
//! images.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use imbl::OrdMap;
use swarm_distribution::{NodeImages, needed};
use swarm_images::{Digest, Login, Reference};
use swarm_model::backoff::Backoff;
use swarm_model::command::Op;
use swarm_model::event::Subject;
use swarm_model::id::{NodeId, ServiceId};
use swarm_model::image_copies::{
    ImageCopies, LoadedImage, key, keys_of, loaded_images, names_of, split_key,
};
use swarm_model::service::Service;
use swarm_model::view::View;
use swarm_net::task;
use swarm_raft::{News, pacing};
use swarm_state::readers::{SETTLED, all_read};
use tokio::sync::broadcast::error::RecvError;
use tokio::time::{Instant, sleep, sleep_until};

use super::copy_order;
use crate::core::Core;
use crate::data::volumes::propose_own;
use crate::network::changed;

/// Pause before a round, so that one round covers a burst of changes.
const DEBOUNCE: Duration = Duration::from_millis(200);
/// The first and the longest pause after a round that has failed.
const RETRY: (Duration, Duration) = (Duration::from_secs(2), Duration::from_secs(600));

/// What a node remembers between two rounds.
#[derive(Default)]
struct Keeper {
    /// The keys of the services' images in the last round; `None` before the first round.
    used: Option<BTreeSet<String>>,
    /// The services of that round.
    services: OrdMap<ServiceId, Arc<Service>>,
    /// The holders in the last round.
    copies: Arc<ImageCopies>,
    /// Since when each image has lacked a copy that this node could make.
    lacking: BTreeMap<String, Instant>,
    /// From when on this node may make the cluster's first report; `None` while a member cannot read reports.
    may_report: Option<Instant>,
}

/// Runs until the daemon exits.
pub(super) async fn run(core: Arc<Core>, images: NodeImages) {
    core.tasks.token().run_until_cancelled(Box::pin(keep(&core, &images))).await;
}

async fn keep(core: &Core, images: &NodeImages) {
    let (mut news, mut keeper, mut retry) =
        (core.consensus.news(), Keeper::default(), Backoff::new(RETRY, core.id.raw()));
    loop {
        let due = match keeper.round(core, images).await {
            Ok(due) => {
                retry.reset();
                due
            }
            Err(error) => {
                tracing::warn!(error, "cannot keep a copy of an image yet");
                Some(Instant::now() + retry.pause())
            }
        };
        // In a rollout, each node's report is a reason for a round on all nodes.
        task::rest(pacing::pause(&core.consensus.view()) * 4).await;
        loop {
            let heard = tokio::select! {
                biased;
                heard = news.recv() => heard,
                () = images.here().added() => break,
                () = sleep_until(due.unwrap_or_else(Instant::now)), if due.is_some() => break,
            };
            match heard {
                Ok(news) if !keeper.hear(core, images, &news) => {}
                Ok(_) | Err(RecvError::Lagged(_)) => break,
                Err(RecvError::Closed) => return,
            }
        }
        sleep(DEBOUNCE).await;
    }
}

impl Keeper {
    /// Whether `news` needs a round. Looks only at the objects that have changed.
    fn hear(&self, core: &Core, images: &NodeImages, news: &News) -> bool {
        let News::Applied { events, .. } = news else { return true };
        let view = core.consensus.view();
        let is_relevant = |subject: Subject| {
            if matches!(subject, Subject::Cluster) {
                return images.has_retired(&view);
            }
            if matches!(subject, Subject::Node(_)) {
                // The nodes decide who may report, and who makes the next copy.
                return self.may_report.is_none() || !view.image_copies.is_empty();
            }
            let Subject::Service(id) = subject else { return false };
            view.services.get(&id).is_some_and(|service| self.has_new_image(&view, service))
        };
        !Arc::ptr_eq(&view.image_copies, &self.copies)
            || events.iter().any(|it| is_relevant(it.subject))
    }

    fn has_new_image(&self, view: &View, service: &Service) -> bool {
        self.used
            .as_ref()
            .is_some_and(|used| keys_of(view, service).any(|(_name, key)| !used.contains(&key)))
    }

    /// Reports this node's copies, and makes the copies that are due. Returns when the next round is due.
    async fn round(&mut self, core: &Core, images: &NodeImages) -> Result<Option<Instant>, String> {
        let (view, now) = (core.consensus.view(), Instant::now());
        images.delete_retired(&view).await;
        let before = std::mem::replace(&mut self.services, view.services.clone());
        let differing = Vec::from_iter(
            changed(&before, &view.services).filter_map(|it| view.services.get(it.0)),
        );
        if differing.iter().any(|service| self.has_new_image(&view, service)) {
            // A deployment shows that a user relies on the new version, so there is no upgrade to wait for.
            self.may_report = Some(now);
        }
        let used = self.used.get_or_insert_default();
        used.extend(differing.iter().flat_map(|it| keys_of(&view, it)).map(|(_name, key)| key));
        used.retain(|key| names_of(&view, key).next().is_some());
        let used = used.clone();
        self.copies = view.image_copies.clone();
        let (store, seen) = (images.clone(), view.clone());
        let digests = core.work.run(move || held(&store, &seen, &used)).await;
        let is_reported = digests.iter().eq(reported(&view, core.id));
        let report = Op::ReportImages { node: core.id, digests: digests.into_iter().collect() };
        if !all_read(&view, core.id, &report) {
            self.may_report = None;
            return Ok(None);
        }
        let may_report = *self.may_report.get_or_insert(now + SETTLED);
        if !is_reported {
            if view.image_copies.is_empty() && now < may_report {
                return Ok(Some(may_report));
            }
            propose_own(core, report, None).await?;
        }
        let (before, mut next, mut failure) = (std::mem::take(&mut self.lacking), None, None);
        for image in loaded_images(&view) {
            let Some(delay) = copy_order::delay(&view, &image, core.id) else { continue };
            let key = key(image.tenant, image.digest);
            let since = before.get(&key).copied().unwrap_or(now);
            self.lacking.insert(key, since);
            if since + delay > now {
                next = next.into_iter().chain([since + delay]).min();
            } else if let Err(error) = copy(core, images, &image).await {
                failure = Some(format!("{}: {error}", image.name));
            }
        }
        failure.map_or(Ok(next), Err)
    }
}

/// The keys of the images that the state lists for `node`, in ascending order.
fn reported(view: &View, node: NodeId) -> impl Iterator<Item = &String> {
    let own = view.image_copies.iter().filter(move |(_, holders)| holders.contains(&node));
    own.map(|(digest, _)| digest)
}

/// The keys of the complete images that are in no registry, and that services use or have used.
fn held(images: &NodeImages, view: &View, used: &BTreeSet<String>) -> BTreeSet<String> {
    let find = |key: &str| {
        let (tenant, digest) = split_key(key);
        images.existing(tenant).zip(digest.parse::<Digest>().ok())
    };
    let is_here =
        |key: &&String| find(key).is_some_and(|(store, digest)| store.here().is_complete(digest));
    let unreported = used.iter().filter(|it| !view.image_copies.contains_key(*it)).filter(is_here);
    let used = unreported.flat_map(|key| names_of(view, key).map(|name| (name, key.clone())));
    let is_loaded = |(name, key): &(&str, String)| {
        let found = name.parse::<Reference>().ok().zip(find(key));
        found.is_some_and(|(name, (store, digest))| store.here().is_loaded(&name, digest))
    };
    let loaded = used.collect::<BTreeSet<_>>().into_iter().filter(is_loaded);
    view.image_copies
        .keys()
        .filter(is_here)
        .cloned()
        .chain(loaded.map(|(_name, key)| key))
        .collect()
}

/// Copies an image from other nodes, and protects it from garbage collection.
async fn copy(core: &Core, images: &NodeImages, image: &LoadedImage<'_>) -> Result<(), String> {
    let LoadedImage { name, digest, tenant, .. } = *image;
    let images = images.of_tenant(tenant)?;
    let name = format!("{name}@{digest}").parse::<Reference>().map_err(|it| it.to_string())?;
    let how = images.pull_as(&name, Login::Nobody);
    let _leased = Box::pin(images.here().pull(&name, &how)).await.map_err(|it| it.to_string())?;
    let (store, needed) = (images.here().clone(), needed::needed(&core.consensus.view(), &images));
    core.work.run(move || store.pin(&needed).map_err(|it| it.to_string())).await?;
    tracing::info!(image = %name, "this node keeps a copy of an image that is in no registry");
    Ok(())
}
