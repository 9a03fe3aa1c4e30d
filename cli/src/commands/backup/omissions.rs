//! The warnings about what a backup lacks.

use std::collections::BTreeSet;

use swarm_fleet::Hub;
use swarm_model::view::View;
use swarm_node::backup::omissions::Omissions;

use crate::output::warning;

/// Names the volumes and images in `missing`, each kind in a warning that begins with `subject`. `advice` says
/// what to do about the volumes, and `verb` is the `swarm image` command for the images.
pub(super) fn warn_of(missing: &Omissions, subject: &str, advice: &str, verb: &str) {
    if !missing.volumes.is_empty() {
        warning(&format!(
            "{subject} the data of the volumes {}: {advice}",
            missing.volumes.join(", ")
        ));
    }
    if !missing.images.is_empty() {
        let images = missing.images.join(", ");
        warning(&format!(
            "{subject} the images {images}, which are in no registry: {verb} them with `swarm image {verb}`"
        ));
    }
}

/// Names the images that a hub's fleets offer to sites. The records do not say which of them a registry has.
pub(super) fn warn_of_fleets(view: &View, subject: &str, verb: &str) {
    let (mut hub, mut images) = (Hub::default(), BTreeSet::new());
    hub.advance(view);
    for (id, fleet) in hub.fleets() {
        let numbers = [Some(fleet.release), fleet.completed, fleet.previous].into_iter().flatten();
        let pinned = numbers.filter_map(|it| hub.release(id, it)).flat_map(|it| &it.images);
        images.extend(pinned.filter_map(|it| it.split('@').next()));
    }
    if !images.is_empty() {
        warning(&format!(
            "{subject} the images of fleets ({}): {verb} those that are in no registry with `swarm image {verb}`",
            Vec::from_iter(images).join(", ")
        ));
    }
}
