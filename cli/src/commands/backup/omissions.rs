//! The warnings about what a backup lacks.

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
