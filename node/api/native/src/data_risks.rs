//! Finds the data that have no backup, the failovers that cannot happen, and the writes that have left a service.

use std::collections::BTreeSet;

use swarm_data::copies::{Copies, SnapshotKind};
use swarm_data::data_set::{DataSet, fails_over};
use swarm_data::holders::{host, is_in_transfer, is_lost};
use swarm_data::lease::promised_fence;
use swarm_data::volume_users;
use swarm_model::id::NodeId;
use swarm_model::kind::Kind;
use swarm_model::object::Object;
use swarm_model::view::View;
use swarm_node::data::lost_data;

use crate::types::{Risk, RiskKind};

/// How many names a message has.
const NAMES_MAX: usize = 5;

pub(super) fn all(view: &View) -> Vec<Risk> {
    let mut risks = Vec::new();
    for volume in view.objects_of(Kind::Volume) {
        let mut nodes = view.volume_data.get(&volume.id).into_iter().flat_map(|it| it.nodes.keys());
        let stranded = nodes.find_map(|node| stranded(view, volume, *node));
        let messages = diverged(view, volume).into_iter().chain(stranded);
        risks.extend(messages.map(|message| risk(volume.spec.name().as_str(), message)));
    }
    risks.extend(without_backup(view));
    risks
}

fn risk(subject: &str, message: String) -> Risk {
    Risk { kind: RiskKind::UnkeptData, subject: subject.to_owned(), message }
}

fn diverged(view: &View, volume: &Object) -> Vec<String> {
    let (name, swarm, mut messages) =
        (volume.spec.name(), volume.spec.namespace().command(), Vec::new());
    for (node, copies) in
        Copies::all(view, volume.id).into_iter().filter(|(it, _)| view.nodes.contains_key(it))
    {
        for (snapshot, _) in
            copies.snapshots.iter().filter(|(_, kind)| *kind == SnapshotKind::Diverged)
        {
            messages.push(format!(
                "snapshot {snapshot} on {} may have writes that volume {name} lacks: look at them with `{swarm} \
                 volume restore {name} --from {snapshot} --into NEW`, and then run `{swarm} volume snapshot \
                 --rm {snapshot} {name}`",
                host(view, node)
            ));
        }
    }
    messages
}

/// What keeps a volume with backups on `node` if that is lost.
fn stranded(view: &View, volume: &Object, node: NodeId) -> Option<String> {
    let (id, name) = (volume.id, volume.spec.name());
    view.nodes.get(&node).and(view.backups.get(&id))?;
    let (set, place) = (DataSet::of(view, id, node), host(view, node));
    if is_lost(view, node) {
        let is_restorable =
            set.folder().is_none() && set.volumes.iter().all(|it| view.backups.contains_key(it));
        if is_restorable && set.volumes.first() == Some(&id) && !is_in_transfer(view, id) {
            return Some(format!(
                "volume {name} is on {place}, which is down: start that node, or turn it off and return to the \
                 last backup with `{}`",
                set.restore_command()
            ));
        }
    }
    let why = match set.failover_obstacle() {
        _ if !fails_over(view, id) => return None,
        Some(why) => format!("{why}: remove the cause, or use --on-node-loss wait"),
        None if promised_fence(view, id, node).is_some() => return None,
        None => format!("{place} has not confirmed the policy: start and upgrade all nodes"),
    };
    Some(format!("volume {name} cannot fail over, as {why}"))
}

fn without_backup(view: &View) -> Vec<Risk> {
    let volumes = view.objects_of(Kind::Volume).filter(|it| {
        view.volume_data.contains_key(&it.id)
            && view.backups.get(&it.id).is_none_or(|plan| plan.is_read_only)
            && volume_users::services(view, it.id).next().is_some()
    });
    let volumes = volumes.map(|it| match it.spec.namespace() {
        namespace if namespace.is_default() => format!("volume {}", it.spec.name()),
        namespace => format!("volume {} (-n {namespace})", it.spec.name()),
    });
    // The record of a folder has no object.
    let of_folders = view.volume_data.iter().filter(|(id, _)| !view.objects.contains_key(*id));
    let nodes = BTreeSet::from_iter(of_folders.flat_map(|(_, data)| data.nodes.keys().copied()));
    let folders = nodes.into_iter().flat_map(|node| lost_data::folders_on(view, node));
    let kinds = [
        (
            BTreeSet::from_iter(volumes),
            "set a target with `swarm volume update VOLUME --backup-to TARGET`",
        ),
        (BTreeSet::from_iter(folders), "use a volume, or save the files with another program"),
    ];
    let used = kinds.into_iter().filter(|(names, _)| !names.is_empty());
    used.map(|(names, remedy)| {
        let mut shown = Vec::from_iter(names.iter().take(NAMES_MAX).cloned());
        shown.extend(
            (names.len() > NAMES_MAX).then(|| format!("and {} more", names.len() - NAMES_MAX)),
        );
        risk("backups", format!("there is no backup of {}: {remedy}", shown.join(", ")))
    })
    .collect()
}
