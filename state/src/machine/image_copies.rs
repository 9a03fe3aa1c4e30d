//! Records which nodes hold the images that are in no registry.

use std::sync::Arc;

use swarm_model::id::NodeId;
use swarm_model::image_copies::{ImageCopies, names_of};
use swarm_model::outcome::Done;

use super::Change;

impl Change<'_> {
    /// Replaces the earlier report of `node`. An image without holders is forgotten unless a service runs it.
    pub(super) fn report_images(&mut self, node: NodeId, digests: &[String]) -> Done {
        let view = &*self.view;
        let mut copies = ImageCopies::clone(&view.image_copies);
        for holders in copies.values_mut() {
            holders.retain(|holder| *holder != node && view.nodes.contains_key(holder));
        }
        let is_used = |key: &str| names_of(view, key).next().is_some();
        // Only services add entries, so a node cannot make the state grow.
        let is_known =
            |digest: &&String| is_used(digest.as_str()) || view.image_copies.contains_key(*digest);
        if view.nodes.contains_key(&node) {
            for digest in digests.iter().filter(is_known) {
                copies.entry(digest.clone()).or_default().insert(node);
            }
        }
        copies.retain(|digest, holders| !holders.is_empty() || is_used(digest.as_str()));
        self.view.image_copies = Arc::new(copies);
        Done::Nothing
    }
}
