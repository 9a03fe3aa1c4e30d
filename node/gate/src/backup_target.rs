//! Targets as users write them.

use std::path::Path;
use std::sync::Arc;

use swarm_model::backup::{BackupKeys, BackupTarget};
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
