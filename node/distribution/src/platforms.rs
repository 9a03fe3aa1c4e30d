//! Finds out which CPU architectures cannot run an image, so that tasks with that image are not placed on nodes
//! with those architectures.

use std::time::Duration;

use futures::future::join_all;
use swarm_control::{Lacks, Platforms};
use swarm_images::{Reference, machines_without};
use swarm_model::feature::{Feature, base_name};
use swarm_model::service::Service;
use swarm_model::view::View;
use tokio::time::timeout;

use crate::NodeImages;

/// Time limit for looking up one image. The tasks that use the image wait for the result.
const PATIENCE: Duration = Duration::from_secs(8);
/// The time limit for an image that tasks already use. The wait may delay their failover, and nodes have it.
const PATIENCE_IN_USE: Duration = Duration::from_secs(1);

/// Whether the nodes have different architectures. With a single architecture, an image runs either on all nodes
/// or on none.
pub fn is_mixed(view: &View) -> bool {
    let mut machines =
        view.nodes.values().filter(|node| !node.is_witness()).map(|node| &node.description.arch);
    let first = machines.next();
    machines.any(|other| Some(other) != first)
}

/// Whether a task with `image` was placed on a node.
fn is_in_use(view: &View, image: &str) -> bool {
    let mut tasks = view.tasks_with(Feature::Image(base_name(image))).filter(|it| it.holds_node());
    tasks.any(|task| task.template.runtime.images().any(|used| used == image))
}

impl NodeImages {
    /// The architectures that cannot run `image`. The image is given as a name with a digest. Returns `None` if
    /// the lookup failed or timed out.
    pub async fn lacks(&self, image: &str) -> Option<Lacks<String>> {
        let name: Reference = image.parse().ok()?;
        let is_used = self.cluster().is_some_and(|cluster| is_in_use(&cluster.view(), image));
        let patience = if is_used { PATIENCE_IN_USE } else { PATIENCE };
        let ask = async {
            let how = self.pull(&name).await;
            self.here().platforms(&name, &how).await
        };
        let error = match timeout(patience, ask).await {
            Ok(Ok(offered)) => return Some(machines_without(&offered)),
            Ok(Err(error)) => error.to_string(),
            Err(late) => late.to_string(),
        };
        tracing::debug!(image, error, "the platforms of an image are not known");
        None
    }

    /// The architectures that cannot run the images of `service`.
    pub async fn platforms_of(&self, view: &View, service: &Service) -> Platforms {
        let mut platforms = Platforms::default();
        if is_mixed(view) {
            let ask = async |image: &String| Some((image.clone(), self.lacks(image).await?));
            let found = join_all(service.template.runtime.images().map(ask)).await;
            found.into_iter().flatten().for_each(|(image, lacks)| platforms.insert(image, lacks));
        }
        platforms
    }
}
