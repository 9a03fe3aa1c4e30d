//! Settings that delete, evict, grant or expose, and that an earlier version has stored and ignored. Such a
//! setting has no effect until it is set anew, so that an upgrade does none of this. The record's links note that.

use serde_json::Value;
use swarm_model::access::Grantee;
use swarm_model::resource::ResourceSpec;

use crate::links;
use crate::pod::tolerations::DOWN;

/// Whether claims go with their StatefulSet.
pub const WHEN_DELETED: &str = "/spec/persistentVolumeClaimRetentionPolicy/whenDeleted";
/// Whether claims go with the surplus pods of their StatefulSet.
pub const WHEN_SCALED: &str = "/spec/persistentVolumeClaimRetentionPolicy/whenScaled";
/// The owners of any object.
pub const OWNERS: &str = "/metadata/ownerReferences";
/// The time to live in a Job, and in a CronJob.
pub const TTL: [&str; 2] =
    ["/spec/ttlSecondsAfterFinished", "/spec/jobTemplate/spec/ttlSecondsAfterFinished"];
/// The time limits among the tolerations of a Pod, a CronJob, and any other workload.
pub const TOLERATIONS: [&str; 3] = [
    "/spec/tolerations",
    "/spec/jobTemplate/spec/template/spec/tolerations",
    "/spec/template/spec/tolerations",
];
/// The cluster's own groups among the subjects of a binding.
pub const GROUPS: &str = "/subjects";

/// The rules of an Ingress.
pub const ROUTES: &str = "/spec";

/// These have an effect in a record of version 0.10.0 or later, unless it has the link [`IGNORES`].
const SINCE_0_10: [&str; 4] = [WHEN_DELETED, OWNERS, TTL[0], TTL[1]];
/// These have an effect only with the link [`ENFORCES`].
const SINCE_0_11: [&str; 6] =
    [ROUTES, WHEN_SCALED, GROUPS, TOLERATIONS[0], TOLERATIONS[1], TOLERATIONS[2]];
const IGNORES: &str = "ignores ";
const ENFORCES: &str = "enforces ";

/// Whether the record's setting at this JSON pointer has no effect.
pub fn ignores(record: &ResourceSpec, setting: &str) -> bool {
    let has = |link: &str| record.links.iter().any(|it| it.strip_prefix(link) == Some(setting));
    if SINCE_0_11.contains(&setting) {
        !has(ENFORCES)
    } else {
        links::is_former(record) || has(IGNORES)
    }
}

/// The values of a setting that ask for an effect.
fn values<'a>(kind: &str, body: &'a Value, setting: &str) -> Vec<&'a Value> {
    // The fields of a custom resource mean nothing to the cluster.
    let Some(found) = body.pointer(setting).filter(|_| !kind.contains('.')) else {
        return Vec::new();
    };
    let items = found.as_array().into_iter().flatten();
    let is_own_group = |it: &&Value| {
        let group = it["name"].as_str().and_then(Grantee::group);
        it["kind"] == "Group" && group.is_some_and(|it| !matches!(it, Grantee::Group(_)))
    };
    match setting {
        ROUTES => Vec::from_iter((kind == "Ingress").then_some(found)),
        OWNERS => items.map(|it| &it["uid"]).collect(),
        GROUPS => items.filter(is_own_group).map(|it| &it["name"]).collect(),
        _ if TOLERATIONS.contains(&setting) => items
            .filter(|it| DOWN.iter().all(|key| it["key"] != *key))
            .map(|it| &it["tolerationSeconds"])
            .filter(|it| it.as_i64().is_some_and(|it| it != 0))
            .collect(),
        _ if found.is_null() || found == "Retain" => Vec::new(),
        _ => vec![found],
    }
}

/// The settings that stay without an effect if the body `new` replaces `old`: those that keep any ignored value.
pub fn kept(old: &ResourceSpec, new: &Value) -> Vec<&'static str> {
    let (kind, mut all) = (&old.key.kind, [&SINCE_0_10[..], &SINCE_0_11[..]].concat());
    all.retain(|it| ignores(old, it) && !values(kind, new, it).is_empty());
    if !all.is_empty() {
        let before: Value = serde_json::from_str(&old.body).unwrap_or_default();
        all.retain(|setting| {
            let ignored = values(kind, &before, setting);
            values(kind, new, setting).iter().any(|it| ignored.contains(it))
        });
    }
    all
}

/// Gives `record`, whose body is `new`, the links that [`ignores`] reads.
pub fn pass_on(old: Option<&ResourceSpec>, new: &Value, record: &mut ResourceSpec) {
    let kept = old.map(|it| kept(it, new)).unwrap_or_default();
    record.links.retain(|it| !it.starts_with(IGNORES) && !it.starts_with(ENFORCES));
    for setting in SINCE_0_10.into_iter().filter(|it| kept.contains(it)) {
        record.links.push([IGNORES, setting].concat());
    }
    for setting in SINCE_0_11.into_iter().filter(|it| !kept.contains(it)) {
        if !values(&record.key.kind, new, setting).is_empty() {
            record.links.push([ENFORCES, setting].concat());
        }
    }
}

/// The warning about a setting without an effect.
pub fn warning(setting: &str) -> String {
    if setting == ROUTES {
        return "spec: the cluster's proxy serves an Ingress from before version 0.13.0 only after a \
                change of its spec".to_owned();
    }
    let field = setting.trim_start_matches('/').replace('/', ".");
    let version = if SINCE_0_11.contains(&setting) { "0.11.0" } else { "0.10.0" };
    let part = match setting {
        GROUPS => "a group in `system:` ",
        _ if TOLERATIONS.contains(&setting) => "tolerationSeconds ",
        _ => "",
    };
    format!(
        "{field}: {part}has no effect, as before version {version}: to enforce it, remove it and set it again"
    )
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    /// Whether `setting` is ignored after each write. An earlier version makes the first one.
    fn ignored(setting: &str, values: &[Value]) -> Vec<bool> {
        let (mut record, mut all) = (ResourceSpec::default(), Vec::new());
        for value in values {
            let body =
                setting[1..].rsplit('/').fold(value.clone(), |inner, name| json!({name: inner}));
            let old = record.clone();
            record.body = body.to_string().into();
            if !all.is_empty() || SINCE_0_11.contains(&setting) {
                record.links = links::of_json(&record.key, &body).into_iter().collect();
            }
            if !all.is_empty() {
                pass_on(Some(&old), &body, &mut record);
            }
            all.push(ignores(&record, setting));
        }
        all
    }

    #[test]
    fn ignored_setting_survives_other_changes_until_it_is_set_anew() {
        let group = json!({"kind": "Group", "name": "system:authenticated"});
        let brief = json!({"key": "a", "tolerationSeconds": 5});
        for (setting, stored, edited) in [
            (WHEN_SCALED, json!("Delete"), json!("Delete")),
            (GROUPS, json!([group]), json!([{"kind": "User", "name": "a"}, group])),
            (TOLERATIONS[2], json!([brief]), json!([brief, {"key": "b"}])),
            (OWNERS, json!([{"uid": "gone"}, {"uid": "alive"}]), json!([{"uid": "gone"}])),
        ] {
            let all =
                ignored(setting, &[stored.clone(), edited.clone(), Value::Null, stored, edited]);
            assert_eq!([all[0], all[1], all[3], all[4]], [true, true, false, false], "{setting}");
        }
    }
}
