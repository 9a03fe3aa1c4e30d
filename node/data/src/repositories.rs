//! The paths of repositories in a target.

use swarm_model::backup::CLUSTER;
use swarm_model::id::{NodeId, ObjectId};
use swarm_model::view::View;

/// The directory with the repositories of a plan. A later volume with the same name finds them, too.
pub fn parent(view: &View, id: ObjectId) -> String {
    match view.objects.get(&id) {
        Some(volume) => format!("volumes/{}/{}", volume.spec.namespace(), volume.spec.name()),
        None => "cluster".to_owned(),
    }
}

/// The beginning of the paths of the plan's own repositories.
pub fn stem(view: &View, id: ObjectId) -> String {
    let cluster = view.cluster.as_ref().filter(|_| id == CLUSTER);
    format!("{}/{}-", parent(view, id), cluster.map_or_else(|| id.short(), |it| it.id.short()))
}

/// The repository that only `node` writes to.
pub fn repository(view: &View, id: ObjectId, node: NodeId) -> String {
    stem(view, id) + &node.short()
}
