//! Extends the filter `ancestor` to derived images. An image does not name its base, but begins with the layers
//! and the history of that base.

use std::collections::BTreeSet;

use swarm_native::types::{ContainerEntry, ImageStep};

use super::summary;
use crate::filters::Filters;
use crate::images;
use crate::node::Node;

/// The parts of an image that derived images inherit.
struct Lineage {
    id: String,
    layers: Vec<String>,
    steps: Vec<ImageStep>,
}

impl Lineage {
    async fn of(node: &Node, name: &str) -> Option<Self> {
        let found = images::find(node, name).await.ok()?;
        let steps = node.ask().image_history(name).await.ok()?;
        Some(Self { id: found.image.id, layers: found.layers, steps })
    }

    fn extends(&self, base: &Self) -> bool {
        let is_same = |(own, other): (&ImageStep, &ImageStep)| {
            // The step of an import has no date, and shows that of the whole image.
            own.created_by == other.created_by
                && (own.created_at == other.created_at || own.created_by.is_empty())
        };
        self.layers.starts_with(&base.layers)
            && self.steps.len() > base.steps.len()
            && self.steps.iter().zip(&base.steps).all(is_same)
    }
}

/// Adds the id of each image of `containers` that is a named ancestor, or is derived from one.
pub(super) async fn add_descendants(
    node: &Node,
    filters: &mut Filters,
    containers: &[ContainerEntry],
) {
    let mut bases = Vec::new();
    for name in filters.clone().take("ancestor") {
        bases.extend(Lineage::of(node, &name).await);
    }
    if bases.is_empty() {
        return;
    }
    let used: BTreeSet<_> = containers.iter().map(|it| summary::image(it).1).collect();
    for id in used {
        let Some(image) = Lineage::of(node, &id).await else { continue };
        if bases.iter().any(|base| image.id == base.id || image.extends(base)) {
            filters.add("ancestor", &image.id);
        }
    }
}
