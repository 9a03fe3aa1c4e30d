//! Settings that delete, and that a version before 0.10.0 has stored and ignored. Such a setting stays without an
//! effect until its value changes, so that an upgrade deletes nothing. A link of the record notes this.

use serde_json::Value;
use swarm_model::resource::ResourceSpec;

use crate::links;

/// Whether claims go with their StatefulSet.
pub const WHEN_DELETED: &str = "/spec/persistentVolumeClaimRetentionPolicy/whenDeleted";
/// Whether claims go with the surplus pods of their StatefulSet.
pub const WHEN_SCALED: &str = "/spec/persistentVolumeClaimRetentionPolicy/whenScaled";
/// The owners of any object.
pub const OWNERS: &str = "/metadata/ownerReferences";
/// The time to live in a Job, and in a CronJob.
pub const TTL: [&str; 2] =
    ["/spec/ttlSecondsAfterFinished", "/spec/jobTemplate/spec/ttlSecondsAfterFinished"];
const LINK: &str = "ignores ";

/// Whether the record's setting at this JSON pointer has no effect.
pub fn ignores(record: &ResourceSpec, setting: &str) -> bool {
    links::is_former(record) || record.links.iter().any(|it| it.strip_prefix(LINK) == Some(setting))
}

/// The settings that stay without an effect if the body `new` replaces `old`.
pub fn kept(old: &ResourceSpec, new: &Value) -> Vec<&'static str> {
    let mut all = vec![WHEN_DELETED, WHEN_SCALED, OWNERS, TTL[0], TTL[1]];
    all.retain(|it| ignores(old, it) && new.pointer(it).is_some_and(|it| it != "Retain"));
    if !all.is_empty() {
        let before: Value = serde_json::from_str(&old.body).unwrap_or_default();
        all.retain(|it| before.pointer(it) == new.pointer(it));
    }
    all
}

/// Gives `record`, whose body is `new`, the links for [`kept`].
pub fn pass_on(old: &ResourceSpec, new: &Value, record: &mut ResourceSpec) {
    record.links.retain(|it| !it.starts_with(LINK));
    record.links.extend(kept(old, new).into_iter().map(|it| [LINK, it].concat()));
}

/// The warning about a setting without an effect.
pub fn warning(setting: &str) -> String {
    let field = setting.trim_start_matches('/').replace('/', ".");
    format!(
        "{field}: has no effect, as before version 0.10.0: to enforce it, remove it and set it again"
    )
}
