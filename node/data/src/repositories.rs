//! The paths of repositories in a target.

use swarm_model::backup::{BackupSubject, CLUSTER};
use swarm_model::id::{NodeId, ObjectId};
use swarm_model::view::View;

/// The directory with the repositories of a plan. A later volume with the same name finds them, too.
pub fn parent(view: &View, id: ObjectId) -> String {
    parent_of(
        view,
        id,
        view.backups.get(&id).map_or(&BackupSubject::Object, |it| &it.policy.subject),
    )
}

/// Like [`parent`], for a plan that may not exist yet. A default has no repositories.
pub fn parent_of(view: &View, id: ObjectId, subject: &BackupSubject) -> String {
    match (subject, view.objects.get(&id)) {
        (BackupSubject::Object, Some(volume)) => {
            format!("volumes/{}/{}", volume.spec.namespace(), volume.spec.name())
        }
        (BackupSubject::Object, None) => "cluster".to_owned(),
        (BackupSubject::Folder(folder), _) => {
            let letters = folder
                .path
                .chars()
                .skip(1)
                .take(100)
                .map(|it| if it.is_ascii_alphanumeric() { it } else { '-' });
            let hash = swarm_model::fnv::hash128(folder.path.bytes()) & u128::from(u32::MAX);
            format!("folders/{}/{}-{hash:08x}", folder.namespace, String::from_iter(letters))
        }
        (BackupSubject::Default { namespace, .. }, _) => {
            format!("*/{}/*", namespace.as_ref().map_or("*", |it| it.as_str()))
        }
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
