//! Keeps the images that services may need. Other images are removed when they are old or the disk is nearly full.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use swarm_distribution::NodeImages;
use swarm_distribution::needed::needed_by_all;
use swarm_file::RESERVE_BYTES;
use swarm_images::{Digest, Error};
use tokio::time::sleep;

use super::scrub;
use crate::core::Core;
use crate::disk;

/// Pause between two rounds. Each round makes new layers durable.
const PAUSE: Duration = Duration::from_secs(30);
/// Number of rounds between two removals of unused images.
const ROUNDS: u32 = 10;
/// Below this much free space, a collection removes all unused images.
const LOW: u64 = 2 * RESERVE_BYTES;

/// Whether the free space has become low, or has halved, since the last collection left `before` bytes. A disk
/// that stays low causes no further work.
fn has_fallen(before: u64, now: u64) -> bool {
    now < if before < LOW { before / 2 } else { LOW }
}

/// Runs until the daemon exits.
pub(super) async fn run(core: Arc<Core>, images: NodeImages) {
    let cancel = core.tasks.token();
    for store in images.all() {
        store.builder().recover().await;
    }
    let (mut scrubbed, mut left) = (BTreeSet::new(), LOW);
    for round in (0..ROUNDS).cycle() {
        if cancel.run_until_cancelled(sleep(PAUSE)).await.is_none() {
            return;
        }
        let view = core.consensus.view();
        images.delete_retired(&view).await;
        let is_due = round == 0 || has_fallen(left, disk::free_bytes(&core.data_dir));
        let mut needed = is_due.then(|| needed_by_all(&view, &images));
        for store in images.all() {
            if let Some(retired) = store.retirement().filter(|_| scrubbed.insert(store.tenant())) {
                let scrub = Box::pin(scrub::run(core.clone(), store.clone()));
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
        if is_due {
            left = disk::free_bytes(&core.data_dir);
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_disk_that_fills_is_cleaned_at_once_but_a_low_one_is_left_alone() {
        assert!(has_fallen(8 * LOW, LOW - 1) && has_fallen(LOW / 2, LOW / 5));
        assert!(!has_fallen(8 * LOW, LOW) && !has_fallen(LOW / 2, LOW / 3) && !has_fallen(0, 0));
    }
}
