//! Finds image names that refer to different loaded images on different nodes.
//!
//! Nodes do not record when an image was loaded, so none of these images can be preferred as the newest.

use futures::future::join_all;
use swarm_images::{Digest, Reference};
use swarm_model::id::NodeId;

use crate::messages::Named;
use crate::{NodeImages, managers, peer};

impl NodeImages {
    /// A warning if the tag of `image` refers to different loaded images on this node and the managers. `image` is
    /// a name with a digest.
    pub async fn conflict(&self, image: &str) -> Option<String> {
        let image: Reference = image.parse().ok()?;
        let (name, used, cluster) = (image.tagged()?, image.digest()?, self.cluster()?);
        let view = cluster.view();
        let others = managers(&view, cluster.heard());
        if others.is_empty() {
            return None;
        }
        let asked = others
            .iter()
            .copied()
            .map(|node| peer::find(cluster.transport(), node, self.tenant(), &name));
        let there = join_all(asked).await;
        let here = (cluster.id(), Named::find(self.here(), &name));
        let loaded = |(node, named): (NodeId, Option<Named>)| {
            let digest = named.filter(|named| !named.is_pulled)?.digest;
            Some((view.nodes.get(&node)?.description.hostname.clone(), digest))
        };
        let all = others.into_iter().zip(there).chain([here]);
        warning(&name, used, all.filter_map(loaded).collect())
    }
}

/// Builds the warning, unless all images in `loaded` are the same. `loaded` has the host name of each node, with
/// the digest of the image that is loaded on that node. `used` is the digest that the service uses.
fn warning(name: &Reference, used: Digest, mut loaded: Vec<(String, Digest)>) -> Option<String> {
    let first = loaded.first()?.1;
    if loaded.iter().all(|(_, digest)| *digest == first) {
        return None;
    }
    loaded.sort();
    let short = |digest: &Digest| digest.hex()[..12].to_owned();
    let each: Vec<_> =
        loaded.iter().map(|(node, digest)| format!("{node} has {}", short(digest))).collect();
    let (name, each, used) = (name.familiar(), each.join(", "), short(&used));
    Some(format!(
        "different images were loaded as {name} ({each}), and the service uses {used}: load the \
         right one on all these nodes, or under a new tag, and set `--image` again"
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nodes_with_different_images_under_one_name_are_named() {
        let name: Reference = "site:1".parse().expect("a name");
        let (old, new) = (Digest::of(b"old"), Digest::of(b"new"));
        let check = |loaded: &[(&str, Digest)]| {
            let loaded = loaded.iter().map(|(node, digest)| ((*node).to_owned(), *digest));
            warning(&name, old, loaded.collect())
        };
        assert_eq!(check(&[]), None);
        assert_eq!(check(&[("a", new), ("b", new)]), None);
        let told = check(&[("b", old), ("a", new)]).expect("a warning");
        let (old, new) = (old.hex(), new.hex());
        let (old, new) = (&old[..12], &new[..12]);
        let expected = format!("site:1 (a has {new}, b has {old}), and the service uses {old}:");
        assert!(told.contains(&expected), "{told}");
    }
}
