//! Targets as users write them, and the paths of repositories in a target.

use std::path::Path;
use std::sync::Arc;

use swarm_model::backup::{BackupKeys, BackupTarget, CLUSTER};
use swarm_model::id::{NodeId, ObjectId};
use swarm_model::node::Role;
use swarm_model::view::View;
use swarm_repository::{Backend, Control, Directory, S3, S3Settings};

/// Parses a directory or a bucket.
///
/// # Errors
/// The message says how to write a target.
pub fn parse(
    text: &str,
    endpoint: Option<&str>,
    region: Option<&str>,
) -> Result<BackupTarget, String> {
    let is_plain = text.len() <= 1024
        && !text.contains(char::is_control)
        && text.split('/').all(|it| it != "..");
    let path = text.trim_end_matches('/');
    match path.strip_prefix("s3://").map(|it| it.split_once('/').unwrap_or((it, ""))) {
        Some((bucket, prefix))
            if is_plain && !bucket.is_empty() && !bucket.contains([':', '@']) =>
        {
            Ok(BackupTarget::S3 {
                bucket: bucket.to_owned(),
                prefix: prefix.trim_start_matches('/').to_owned(),
                endpoint: endpoint.unwrap_or_default().trim_end_matches('/').to_owned(),
                region: region.unwrap_or("us-east-1").to_owned(),
            })
        }
        None if is_plain && path.starts_with('/') => Ok(BackupTarget::Directory(path.to_owned())),
        _ => {
            Err("the target must be a node, the absolute path of a directory, or s3://BUCKET/PATH"
                .to_owned())
        }
    }
}

/// A target as users write it.
pub fn text(view: &View, target: &BackupTarget) -> String {
    match target {
        BackupTarget::Node(id) => host(view, *id),
        BackupTarget::Directory(path) => path.clone(),
        BackupTarget::S3 { bucket, prefix, .. } => format!("s3://{bucket}/{prefix}"),
    }
}

/// Why `node` is not removed without force, if it is a target.
pub fn loses_backups(view: &View, node: NodeId) -> Option<String> {
    let (id, _plan) =
        view.backups.iter().find(|it| it.1.policy.target == BackupTarget::Node(node))?;
    let what = view
        .objects
        .get(id)
        .map_or("the cluster".to_owned(), |it| format!("volume {}", it.spec.name()));
    Some(format!(
        "stores the backups of {what}: set another target with --backup-to, or discard them with --force"
    ))
}

pub(super) fn host(view: &View, node: NodeId) -> String {
    view.nodes.get(&node).map_or_else(|| node.short(), |it| it.description.hostname.clone())
}

/// The backend of a directory or a bucket. This sends nothing yet, but needs tokio's context.
///
/// # Errors
/// For a node, or for invalid settings.
pub fn outside(
    target: &BackupTarget,
    keys: &BackupKeys,
    control: &Control,
) -> Result<Arc<dyn Backend>, String> {
    match target.clone() {
        BackupTarget::Node(_) => Err("only members reach the backups on a node".to_owned()),
        BackupTarget::Directory(path) => Ok(Arc::new(Directory::new(Path::new(&path)))),
        BackupTarget::S3 { bucket, prefix, endpoint, region } => {
            let BackupKeys { access_key, secret_key, .. } = keys.clone();
            let settings = S3Settings { endpoint, region, bucket, prefix, access_key, secret_key };
            let s3 = S3::new(settings, tokio::runtime::Handle::current(), control.clone());
            Ok(Arc::new(s3.map_err(|it| it.to_string())?))
        }
    }
}

/// The directory with the repositories of a plan. A later volume with the same name finds them, too.
pub(crate) fn parent(view: &View, id: ObjectId) -> String {
    match view.objects.get(&id) {
        Some(volume) => format!("volumes/{}/{}", volume.spec.namespace(), volume.spec.name()),
        None => "cluster".to_owned(),
    }
}

/// The beginning of the paths of the plan's own repositories.
pub(crate) fn stem(view: &View, id: ObjectId) -> String {
    let cluster = view.cluster.as_ref().filter(|_| id == CLUSTER);
    format!("{}/{}-", parent(view, id), cluster.map_or_else(|| id.short(), |it| it.id.short()))
}

/// The repository that only `node` writes to.
pub(super) fn repository(view: &View, id: ObjectId, node: NodeId) -> String {
    stem(view, id) + &node.short()
}

/// Whether `node` has data of the volume.
pub(super) fn holds(view: &View, id: ObjectId, node: NodeId) -> bool {
    view.volume_data.get(&id).is_some_and(|it| it.nodes.contains_key(&node))
}

/// Like [`holds`], but a worker's own report does not make it one more holder: the leader must have placed a task
/// or a slot there.
pub(super) fn is_entrusted(view: &View, id: ObjectId, node: NodeId) -> bool {
    let Some(data) = view.volume_data.get(&id) else { return false };
    let is_manager = view.nodes.get(&node).is_some_and(|it| it.spec.role == Role::Manager);
    let mut tasks = crate::volume_users::services(view, id).flat_map(|it| view.tasks_of(it.id));
    let has_task = tasks.any(|it| it.node == Some(node));
    data.nodes
        .get(&node)
        .is_some_and(|slots| !slots.is_empty() || data.nodes.len() == 1 || is_manager || has_task)
}

/// The slots that have data of the volume on `node`.
pub(super) fn slots(view: &View, id: ObjectId, node: NodeId) -> Vec<u32> {
    let numbers = view.volume_data.get(&id).and_then(|it| it.nodes.get(&node));
    numbers.into_iter().flatten().copied().map(swarm_model::volume_apart::slot_of).collect()
}
