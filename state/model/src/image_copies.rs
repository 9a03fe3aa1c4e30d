//! Which nodes hold the images that services use and that no registry has.
//!
//! The nodes report their copies. This module does not decide which node makes a copy.

use crate::feature::Feature;
use crate::id::NodeId;
use crate::service::Service;
use crate::tenant::Tenant;
pub use crate::view::ImageCopies;
use crate::view::View;

/// An image in no registry that services run.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LoadedImage<'a> {
    /// The name in the spec of a service, without the digest.
    pub name: &'a str,
    /// The digest.
    pub digest: &'a str,
    /// The tenant that owns the image; `None` for the cluster.
    pub tenant: Option<Tenant>,
    /// The members that have a complete copy.
    pub holders: Vec<NodeId>,
}

impl LoadedImage<'_> {
    /// Whether `node` has the image, and no other node could pass it on. Metered nodes serve no images.
    pub fn is_only_on(&self, view: &View, node: NodeId) -> bool {
        let mut others = self.holders.iter().filter(|id| **id != node);
        self.holders.contains(&node) && others.all(|id| view.nodes.is_metered(*id))
    }
}

/// The names and digests of the images that `service` may need on any node. A standalone container never leaves
/// its node, so it has none.
pub fn images_of(service: &Service) -> impl Iterator<Item = (&str, &str)> {
    let can_move = !service.removing && service.template.standalone().is_none();
    let images =
        service.template.runtime.images().chain(service.spec.task_metadata.images.values());
    images.filter(move |_| can_move).filter_map(|image| image.rsplit_once('@'))
}

/// The key of an image in [`ImageCopies`]. The copies of one tenant are of no use to another.
pub fn key(tenant: Option<Tenant>, digest: &str) -> String {
    tenant.map_or_else(|| digest.to_owned(), |it| format!("{}@{digest}", it.0))
}

/// The tenant and the digest in a [`key`].
pub fn split_key(key: &str) -> (Option<Tenant>, &str) {
    let split = key
        .split_once('@')
        .and_then(|(number, digest)| Some((Some(Tenant(number.parse().ok()?)), digest)));
    split.unwrap_or((None, key))
}

/// The names and keys of the images in [`images_of`].
pub fn keys_of<'a>(
    view: &View,
    service: &'a Service,
) -> impl Iterator<Item = (&'a str, String)> + use<'a> {
    let tenant = view.namespaces.tenant(&service.spec.namespace);
    images_of(service).map(move |(name, digest)| (name, key(tenant, digest)))
}

/// The names under which services use the image with this [`key`].
pub fn names_of<'a>(view: &'a View, key: &'a str) -> impl Iterator<Item = &'a str> {
    let services = view.services_with(Feature::Digest(split_key(key).1));
    services.flat_map(move |it| keys_of(view, it)).filter(move |it| it.1 == key).map(|it| it.0)
}

/// The images in no registry that services run now, ordered by key.
pub fn loaded_images(view: &View) -> Vec<LoadedImage<'_>> {
    let loaded = view.image_copies.iter().filter_map(|(key, holders)| {
        let name = names_of(view, key).last()?;
        let ((tenant, digest), holders) = (split_key(key), holders.iter().copied());
        let holders = holders.filter(|node| view.nodes.contains_key(node)).collect();
        Some(LoadedImage { name, digest, tenant, holders })
    });
    loaded.collect()
}
