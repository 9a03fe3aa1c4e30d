//! Which nodes hold the images that services use and that no registry has.
//!
//! The nodes report their copies. This module does not decide which node makes a copy.

use std::collections::BTreeMap;

use crate::id::NodeId;
use crate::service::Service;
pub use crate::view::ImageCopies;
use crate::view::View;

/// An image in no registry that services run.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LoadedImage<'a> {
    /// The name in the spec of a service, without the digest.
    pub name: &'a str,
    /// The digest.
    pub digest: &'a str,
    /// The members that have a complete copy.
    pub holders: Vec<NodeId>,
}

/// The names and digests of the images that `service` may need on any node. A standalone container never leaves
/// its node, so it has none.
pub fn images_of(service: &Service) -> impl Iterator<Item = (&str, &str)> {
    let can_move = !service.removing && service.template.standalone().is_none();
    let images = service.template.runtime.images().filter(move |_| can_move);
    images.filter_map(|image| image.rsplit_once('@'))
}

/// The images in no registry that services run now, ordered by digest.
pub fn loaded_images(view: &View) -> Vec<LoadedImage<'_>> {
    if view.image_copies.is_empty() {
        return Vec::new();
    }
    let used = view.services.values().flat_map(|service| images_of(service));
    let used: BTreeMap<&str, &str> = used.map(|(name, digest)| (digest, name)).collect();
    let loaded = used.into_iter().filter_map(|(digest, name)| {
        let holders = view.image_copies.get(digest)?.iter().copied();
        let holders = holders.filter(|node| view.nodes.contains_key(node)).collect();
        Some(LoadedImage { name, digest, holders })
    });
    loaded.collect()
}
