//! Verifies the files of unpacked layers while the node runs, and replaces damaged layers.
//!
//! One pass over a set of layers is called a scrub. Layers are read at a throttled rate. All layers are read once
//! a day, and a container's layers are also read soon after the container starts. The layers of a failed container
//! are read immediately and without throttling, because a damaged file may have caused the failure. If a layer is
//! replaced, the container uses the new layer from its next start.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use swarm_distribution::NodeImages;
use swarm_distribution::suspect_layers::Layers;
use swarm_images::{Damage, Scrub, Scrubbed};
use tokio::time::{Instant, sleep_until};

use super::schedule::{Reach, Schedule};
use crate::core::Core;

/// Number of bytes that are read between two pauses. With [`PAUSE`], this amounts to a tenth of the speed of a
/// slow flash card.
const PART: u64 = 2 << 20;
const PAUSE: Duration = Duration::from_secs(1);

/// Runs until the daemon exits.
pub(super) async fn run(core: Arc<Core>, images: NodeImages) {
    let cancel = core.tasks.token();
    let mut schedule = Schedule::new(Instant::now());
    // The scrubs in progress, as a stack. The top scrub is active. When it finishes, the scrub below it resumes.
    let mut begun: Vec<(Scrub, Reach)> = Vec::new();
    let mut rested = Instant::now();
    loop {
        let due = if begun.is_empty() { schedule.due() } else { Some(rested) };
        tokio::select! {
            () = cancel.cancelled() => return,
            () = images.suspects().changed.notified() => {
                let Layers { failed, started } = images.suspects().take();
                schedule.start(started, Instant::now());
                let failed = schedule.suspicious(failed, Instant::now());
                let failed_scrub = || Scrub::of(failed.iter().map(PathBuf::as_path));
                let mut scrub = (!failed.is_empty()).then(failed_scrub);
                while let Some(rest) = scrub {
                    scrub = step(&core, &images, rest).await;
                }
                schedule.end(Reach::Only(failed), Instant::now());
            }
            () = sleep_until(due.unwrap_or(rested)), if due.is_some() => {
                if let Some(reach) = schedule.next(Instant::now()) {
                    match begin(&core, &images, &reach).await {
                        Some(scrub) => begun.push((scrub, reach)),
                        None => schedule.end(reach, Instant::now()),
                    }
                }
                if let Some((scrub, reach)) = begun.pop() {
                    match step(&core, &images, scrub).await {
                        Some(rest) => begun.push((rest, reach)),
                        None => schedule.end(reach, Instant::now()),
                    }
                }
                rested = Instant::now() + PAUSE;
            }
        }
    }
}

/// Begins a scrub of the layers that `reach` selects.
async fn begin(core: &Core, images: &NodeImages, reach: &Reach) -> Option<Scrub> {
    if let Reach::Only(layers) = reach {
        return Some(Scrub::of(layers.iter().map(PathBuf::as_path)));
    }
    let here = images.here().clone();
    match core.work.run(move || Scrub::all(&here).map_err(Box::new)).await {
        Ok(scrub) => Some(scrub),
        Err(error) => {
            tracing::warn!(%error, "cannot verify the layers of images");
            None
        }
    }
}

/// Verifies the next part, and replaces its layer if the part is damaged. Returns the scrub if it is not complete.
async fn step(core: &Core, images: &NodeImages, mut scrub: Scrub) -> Option<Scrub> {
    let here = images.here().clone();
    let read = core.work.run(move || (scrub.step(&here, PART), scrub));
    match read.await {
        (Scrubbed::All, _scrub) => None,
        (Scrubbed::Part, scrub) => Some(scrub),
        (Scrubbed::Damaged(damage), scrub) => {
            renew(images, &damage).await;
            Some(scrub)
        }
    }
}

async fn renew(images: &NodeImages, damage: &Damage) {
    let Damage { path, why, image, .. } = damage;
    let (path, image) = (path.display(), image.as_ref().map(ToString::to_string));
    tracing::error!(%path, why, image, "a file of an image is damaged");
    let how = match &damage.image {
        Some(name) => images.pull(name).await,
        None => swarm_images::Pull::default(),
    };
    match Box::pin(images.here().renew(damage, &how)).await {
        Ok(()) => tracing::warn!(
            %path,
            "the layer of the damaged file was replaced; running tasks keep the damaged file \
             until they are restarted: swarm service update --force"
        ),
        Err(error) => tracing::error!(
            %path,
            %error,
            "the damaged file stays in use: pull or load the image again"
        ),
    }
}
