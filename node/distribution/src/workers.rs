//! Finds images that were loaded on workers, to explain why a lookup has failed.
//!
//! No name is resolved to such an image, because a worker must not decide what other nodes run.

use futures::future::join_all;
use swarm_images::Reference;
use swarm_model::id::NodeId;
use swarm_model::node::Role;

use crate::messages::Named;
use crate::{NodeImages, peer};

/// Maximum number of workers that are asked.
const ASKED_MAX: usize = 100;

impl NodeImages {
    /// A hint if an image was loaded as `name` on another node that is a worker.
    pub async fn on_worker(&self, name: &Reference) -> Option<String> {
        let cluster = self.cluster()?;
        let view = cluster.view();
        let worker = |id: NodeId| {
            let node = view.nodes.get(&id).filter(|node| node.spec.role == Role::Worker)?;
            Some((id, node.description.hostname.clone()))
        };
        let (ids, hosts): (Vec<NodeId>, Vec<String>) =
            cluster.heard().into_iter().filter_map(worker).take(ASKED_MAX).unzip();
        let asked =
            ids.into_iter().map(|node| peer::find(cluster.transport(), node, self.tenant(), name));
        let answers = join_all(asked).await;
        hosts.iter().zip(answers).find_map(|(host, named)| hint(name, host, named?))
    }
}

/// The hint for the image `named` on the worker `host`; `None` if that image was pulled.
fn hint(name: &Reference, host: &str, named: Named) -> Option<String> {
    let pinned = name.pinned(named.digest).familiar();
    (!named.is_pulled).then(|| {
        format!(
            "the worker {host} has an image with this name, but names are not looked up on workers: \
             load the image on a manager, or use {pinned} if you trust that worker"
        )
    })
}

#[cfg(test)]
mod tests {
    use swarm_images::Digest;

    use super::*;

    #[test]
    fn an_image_that_was_loaded_on_a_worker_is_offered_by_digest() {
        let (name, digest) = ("app:1".parse::<Reference>().unwrap(), Digest::of(b"app"));
        let told = hint(&name, "w1", Named { is_pulled: false, digest }).unwrap();
        assert!(
            told.contains("worker w1") && told.contains(&format!("use app:1@{digest}")),
            "{told}"
        );
        assert_eq!(hint(&name, "w1", Named { is_pulled: true, digest }), None);
    }
}
