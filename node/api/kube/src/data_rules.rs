//! The annotations that say which mounts are scratch, and how data are backed up.

use std::collections::BTreeMap;

use swarm_manifest::backup_rule;
use swarm_model::backup::BackupRuleSpec;
use swarm_model::failover::{ALL_DATA, FailoverSpec};

use crate::claim_template;
use crate::cursor::Cursor;
use crate::names::Names as _;
use crate::object_index::ObjectIndex;

/// Precedes the name of a setting.
const BACKUP: &str = "swarm/backup-";

/// The rule of a workload, a claim or a claim template.
fn read(object: &Cursor<'_>) -> Result<Option<BackupRuleSpec>, String> {
    let all = object.for_reading().get("metadata.annotations").fields().into_iter();
    let own = all.filter_map(|(key, value)| {
        Some((key.strip_prefix(BACKUP)?.to_owned(), value.str().to_owned()))
    });
    let own = BTreeMap::from_iter(own);
    // The right to change a claim is no right to run commands in its pods.
    if own.contains_key("pre") && object.key().kind == "PersistentVolumeClaim" {
        return Err("pre: set it on the workload".to_owned());
    }
    backup_rule::parse(own)
}

/// Like [`read`], but refuses invalid annotations.
pub(crate) fn checked(object: &Cursor<'_>) -> Option<BackupRuleSpec> {
    read(object)
        .map_err(|why| object.get("metadata.annotations").refuse(format!("{BACKUP}{why}")))
        .ok()?
}

/// Adds the settings of the workload at `root` and of its claims. `pods` is the spec of its pods.
pub(crate) fn declare(
    world: &ObjectIndex<'_>,
    root: &Cursor<'_>,
    pods: &Cursor<'_>,
    failover: &mut FailoverSpec,
) {
    let scratch = root.get("metadata.annotations.swarm/scratch").str().split(',').map(str::trim);
    failover.scratch = scratch.filter(|it| !it.is_empty()).map(str::to_owned).collect();
    failover.backups.extend(checked(root).map(|rule| (ALL_DATA.to_owned(), rule)));

    for template in root.get("spec.volumeClaimTemplates").items() {
        let Some(rule) = checked(&template) else { continue };
        let own = root.key().part(world.view, template.get("metadata.name").str());
        let adopted = world
            .get(&claim_template::first_claim(&template))
            .map(|it| it.key().native(world.view));
        failover
            .backups
            .extend(adopted.into_iter().chain([own]).map(|name| (name.to_string(), rule.clone())));
    }
    for volume in pods.get("volumes").items() {
        let name = volume.get("persistentVolumeClaim.claimName");
        let Some(claim) = world.find("PersistentVolumeClaim", &name, true) else { continue };
        let rule = read(&claim).ok().flatten();
        failover
            .backups
            .extend(rule.map(|rule| (claim.key().native(world.view).to_string(), rule)));
    }
}
