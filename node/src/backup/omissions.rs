//! What a backup lacks: the data of volumes, and the images that no registry has.

use serde::Serialize;
use swarm_distribution::familiar;
use swarm_model::id::NodeId;
use swarm_model::image_copies::loaded_images;
use swarm_model::kind::Kind;
use swarm_model::node::Role;
use swarm_model::view::View;

/// The volumes and images that services need, and that a backup of the state does not contain.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "PascalCase")]
pub struct Omissions {
    /// The volumes that have data.
    pub volumes: Vec<String>,
    /// The images in no registry that services run.
    pub images: Vec<String>,
}

impl Omissions {
    /// Everything that a backup of `view` lacks.
    pub fn of(view: &View) -> Self {
        let volumes =
            view.objects_of(Kind::Volume).filter(|it| view.volume_data.contains_key(&it.id));
        Self {
            volumes: volumes.map(|it| it.spec.name().to_string()).collect(),
            images: loaded_images(view).iter().map(|image| familiar(image.name)).collect(),
        }
    }

    /// The volumes on the `lost` nodes that have no scheduled backups.
    pub fn unsaved(view: &View, lost: &std::collections::BTreeSet<NodeId>) -> Self {
        let volumes = view.objects_of(Kind::Volume).filter(|it| {
            let data = view.volume_data.get(&it.id).filter(|_| !view.backups.contains_key(&it.id));
            data.is_some_and(|data| data.nodes.keys().any(|it| lost.contains(it)))
        });
        Self { volumes: volumes.map(|it| it.spec.name().to_string()).collect(), images: Vec::new() }
    }

    /// The part that a restore of `view` loses, because the restore keeps only the workers.
    pub fn lost_by_restore(view: &View) -> Self {
        let stays =
            |node: &NodeId| view.nodes.get(node).is_some_and(|it| it.spec.role == Role::Worker);
        let volumes = view.objects_of(Kind::Volume).filter(|it| {
            view.volume_data.get(&it.id).is_some_and(|data| !data.nodes.keys().all(stays))
        });
        let images =
            loaded_images(view).into_iter().filter(|image| !image.holders.iter().any(stays));
        Self {
            volumes: volumes.map(|it| it.spec.name().to_string()).collect(),
            images: images.map(|image| familiar(image.name)).collect(),
        }
    }
}
