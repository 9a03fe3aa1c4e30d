//! Targets as users write them.

use std::path::Path;
use std::sync::Arc;

use swarm_data::holders::title;
use swarm_data::targets::relies_on;
use swarm_model::backup::{BackupKeys, BackupSubject, BackupTarget, CLUSTER};
use swarm_model::id::NodeId;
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

/// Why `node` is not removed without force, if it is a target.
pub fn loses_backups(view: &View, node: NodeId) -> Option<String> {
    let (&id, plan) = view.backups.iter().find(|(id, plan)| relies_on(view, **id, plan, node))?;
    let what = match plan.policy.subject {
        BackupSubject::Object if id == CLUSTER => "the cluster".to_owned(),
        BackupSubject::Object | BackupSubject::Folder(_) => title(view, id).to_string(),
        BackupSubject::Default { .. } => "a default policy".to_owned(),
    };
    if plan.policy.targets().all(|it| *it != BackupTarget::Node(node)) {
        return Some(format!(
            "stores the last backup of {what}: drain the node and make another backup, or discard it with --force"
        ));
    }
    Some(format!(
        "stores the backups of {what}: set another target with --backup-to, or discard them with --force"
    ))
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
        BackupTarget::Node(_) | BackupTarget::AnotherNode => {
            Err("only members reach the backups on a node".to_owned())
        }
        BackupTarget::Directory(path) => Ok(Arc::new(Directory::new(Path::new(&path)))),
        BackupTarget::S3 { bucket, prefix, endpoint, region } => {
            let BackupKeys { access_key, secret_key, .. } = keys.clone();
            let settings = S3Settings { endpoint, region, bucket, prefix, access_key, secret_key };
            let s3 = S3::new(settings, tokio::runtime::Handle::current(), control.clone());
            Ok(Arc::new(s3.map_err(|it| it.to_string())?))
        }
    }
}
