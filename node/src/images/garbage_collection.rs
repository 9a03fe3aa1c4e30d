//! Keeps the images that services may need. Other images are removed when they are old or the disk is nearly full.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use swarm_images::{Digest, Error, Reference};
use swarm_model::tenant::Tenant;
use swarm_model::view::View;
use tokio::time::sleep;

use super::{NodeImages, scrub};
use crate::core::Core;

/// Pause between two rounds. Each round makes new layers durable.
const PAUSE: Duration = Duration::from_secs(30);
/// Number of rounds between two removals of unused images.
const ROUNDS: u32 = 10;

/// Runs until the daemon exits.
pub(super) async fn run(core: Arc<Core>, images: NodeImages) {
    let cancel = core.tasks.token();
    for store in images.all() {
        store.builder().recover().await;
    }
    let mut scrubbed = BTreeSet::new();
    for round in (0..ROUNDS).cycle() {
        if cancel.run_until_cancelled(sleep(PAUSE)).await.is_none() {
            return;
        }
        let view = core.consensus.view();
        images.delete_retired(&view).await;
        let mut needed = (round == 0).then(|| needed_by_all(&view, &images));
        for store in images.all() {
            if let Some(tenancy) = store.0.tenancy.as_ref().filter(|it| scrubbed.insert(it.tenant))
            {
                let (retired, scrub) =
                    (tenancy.retired.clone(), Box::pin(scrub::run(core.clone(), store.clone())));
                core.tasks.spawn("image scrub", async move {
                    retired.run_until_cancelled(scrub).await;
                });
            }
            if let Some(needed) = &mut needed {
                collect(&core, needed.remove(&store.tenant()).unwrap_or_default(), store).await;
            } else if let Err(error) =
                core.work.run(move || store.here().settle().map_err(Box::new)).await
            {
                tracing::warn!(%error, "cannot make new images durable yet");
            }
        }
    }
}

async fn collect(core: &Core, needed: BTreeSet<Digest>, images: NodeImages) {
    let now = SystemTime::UNIX_EPOCH + Duration::from_millis(core.clock.now().as_millis());
    let collect = move || -> Result<_, Box<Error>> {
        images.builder().collect(now);
        images.here().pin(&needed)?;
        Ok(images.here().collect(now)?)
    };
    match core.work.run(collect).await {
        Ok(freed) if freed.count > 0 => {
            tracing::info!(count = freed.count, bytes = freed.bytes, "unused images removed");
        }
        Ok(_nothing) => {}
        Err(error) => tracing::warn!(%error, "cannot remove unused images"),
    }
}

impl NodeImages {
    /// Protects all that `view` needs in this store now, rather than at the next collection. Blocks on the disk.
    ///
    /// # Errors
    /// When the disk fails.
    pub fn protect(&self, view: &View) -> Result<(), String> {
        self.here().pin(&needed(view, self)).map_err(|error| error.to_string())
    }
}

/// The images in one store that services or fleets use, or that a rollback could restore.
pub(crate) fn needed(view: &View, images: &NodeImages) -> BTreeSet<Digest> {
    needed_by_all(view, images).remove(&images.tenant()).unwrap_or_default()
}

fn needed_by_all(view: &View, images: &NodeImages) -> BTreeMap<Option<Tenant>, BTreeSet<Digest>> {
    let now = view.services.values().flat_map(|service| {
        [&service.spec].into_iter().chain(&service.previous_spec).map(AsRef::as_ref)
    });
    let before = view.histories.values().flat_map(|history| history.records());
    let mut all = BTreeMap::<_, BTreeSet<_>>::new();
    for spec in now.chain(before.map(|record| &*record.spec)) {
        let names = spec.images();
        let digests = names.filter_map(|name| name.parse::<Reference>().ok()?.digest());
        all.entry(view.namespaces.tenant(&spec.namespace)).or_default().extend(digests);
    }
    for task in view.tasks.values().filter(|it| it.holds_node()) {
        let names = task.amendment.iter().flat_map(|it| it.images.values());
        for digest in names.filter_map(|name| name.parse::<Reference>().ok()?.digest()) {
            all.entry(super::tenant_of(view, task)).or_default().insert(digest);
        }
    }
    for hold in images.holds(view) {
        all.entry(hold.tenant).or_default().insert(hold.digest);
    }
    all
}
