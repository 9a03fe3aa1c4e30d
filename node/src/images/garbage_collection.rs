//! Keeps the images that services may need. Other images are removed when they are old or the disk is nearly full.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use swarm_images::{Digest, Error, Reference};
use swarm_model::view::View;
use tokio::time::sleep;

use super::NodeImages;
use crate::core::Core;

/// Pause between two rounds. Each round makes new layers durable.
const PAUSE: Duration = Duration::from_secs(30);
/// Number of rounds between two removals of unused images.
const ROUNDS: u32 = 10;

/// Runs until the daemon exits.
pub(super) async fn run(core: Arc<Core>, images: NodeImages) {
    let cancel = core.tasks.token();
    images.builder().recover().await;
    for round in (0..ROUNDS).cycle() {
        if cancel.run_until_cancelled(sleep(PAUSE)).await.is_none() {
            return;
        }
        if round > 0 {
            let store = images.here().clone();
            if let Err(error) = core.work.run(move || store.settle().map_err(Box::new)).await {
                tracing::warn!(%error, "cannot make new images durable yet");
            }
            continue;
        }
        let (needed, images) = (needed(&core.consensus.view()), images.clone());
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
}

/// The images of all services, including the images that a rollback could restore.
pub fn needed(view: &View) -> BTreeSet<Digest> {
    let now = view.services.values().flat_map(|service| {
        [&service.spec].into_iter().chain(&service.previous_spec).map(AsRef::as_ref)
    });
    let before = view.histories.values().flat_map(|history| history.records());
    let before = before.map(|record| &*record.spec);
    let names = now.chain(before).flat_map(|spec| spec.task_template.runtime.images());
    names.filter_map(|name| name.parse::<Reference>().ok()?.digest()).collect()
}
