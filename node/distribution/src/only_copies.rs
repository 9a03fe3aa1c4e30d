//! Finds the images that would be lost with this node: no registry and no other node has them.

use std::collections::BTreeSet;
use std::time::Duration;

use futures::future::join_all;
use swarm_images::{Digest, Reference};
use swarm_model::id::NodeId;
use swarm_model::image_copies::{key, loaded_images};
use swarm_model::task_state::ObservedState;
use swarm_model::view::View;
use swarm_net::views::Views;
use tokio::time::timeout;

use crate::{NodeImages, familiar, peer};

/// How long to wait for the copies that other nodes are making.
const PATIENCE: Duration = Duration::from_secs(5);

impl NodeImages {
    /// The names of the images that only this node has, of those that have a tag or that services run.
    pub async fn only_here(&self, mut views: Views) -> Vec<String> {
        let Some(cluster) = self.cluster() else { return Vec::new() };
        let (own, store) = (cluster.id(), self.here().clone());
        let tagged = move || -> Vec<(Reference, Digest)> {
            let loaded = store.list().into_iter().filter_map(|image| {
                let tag = image.tags.into_iter().find(|tag| store.is_loaded(tag, image.digest))?;
                Some((tag, image.digest))
            });
            loaded.collect()
        };
        let tagged = tokio::task::spawn_blocking(tagged).await.unwrap_or_default();
        let uncopied = |view: &View| -> BTreeSet<String> {
            let only = loaded_images(view)
                .into_iter()
                .filter(|image| image.tenant == self.tenant() && image.is_only_on(view, own));
            only.map(|image| familiar(image.name)).collect()
        };
        drop(timeout(PATIENCE, views.wait_for(|view| uncopied(view).is_empty())).await);
        let view = views.peek();
        let mut names = uncopied(&view);
        for (tag, digest) in tagged {
            if is_known_elsewhere(&view, &key(self.tenant(), &digest.to_string()), own) {
                continue;
            }
            let mut asked = Vec::new();
            for node in cluster.heard() {
                asked.push(peer::find(cluster.transport(), node, self.tenant(), &tag));
            }
            if !join_all(asked).await.into_iter().flatten().any(|named| named.digest == digest) {
                names.insert(tag.familiar());
            }
        }
        names.into_iter().collect()
    }
}

/// Whether the state shows that a member other than `own` has the image with this key.
fn is_known_elsewhere(view: &View, key: &str, own: NodeId) -> bool {
    let is_other =
        |node: &NodeId| *node != own && view.nodes.get(node).is_some_and(|it| !it.is_metered());
    if let Some(holders) = view.image_copies.get(key) {
        return holders.iter().any(is_other);
    }
    // Nodes report no copies while a member runs an older version.
    view.tasks.values().any(|task| {
        task.status.state == ObservedState::Running
            && task.node.as_ref().is_some_and(is_other)
            && task.template.runtime.images().any(|image| image.ends_with(key))
    })
}
