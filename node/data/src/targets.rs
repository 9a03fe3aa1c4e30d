//! The places behind the targets of a policy. "Another node" stands for a different member at different times.

use swarm_model::backup::{
    BackupPlan, BackupPolicy, BackupReport, BackupTarget, CLUSTER, PLACES_MAX,
};
use swarm_model::id::{NodeId, ObjectId};
use swarm_model::node::Node;
use swarm_model::view::View;

use crate::holders::{holds, host, is_up};

/// How users write [`BackupTarget::AnotherNode`].
pub const ANOTHER_NODE: &str = "another-node";

/// A target as users write it.
pub fn text(view: &View, target: &BackupTarget) -> String {
    match target {
        BackupTarget::Node(id) => host(view, *id),
        BackupTarget::AnotherNode => ANOTHER_NODE.to_owned(),
        BackupTarget::Directory(path) => path.clone(),
        BackupTarget::S3 { bucket, prefix, .. } => format!("s3://{bucket}/{prefix}"),
    }
}

/// All targets of a policy, for messages.
pub fn texts(view: &View, policy: &BackupPolicy) -> String {
    Vec::from_iter(policy.targets().map(|it| text(view, it))).join(", ")
}

fn stores(view: &View) -> impl Iterator<Item = &Node> {
    view.nodes.values().filter(|it| !it.is_witness() && is_up(view, it.id)).map(AsRef::as_ref)
}

/// The targets to which `own` sends each backup. If the policy names the only other node, that is "another node".
pub fn of_run<'a>(view: &View, policy: &'a BackupPolicy, own: NodeId) -> Vec<&'a BackupTarget> {
    let mut others = view.nodes.values().filter(|it| !it.is_witness() && it.id != own);
    let only = others.next().filter(|_| others.next().is_none());
    let is_named =
        only.is_some_and(|node| policy.targets().any(|it| *it == BackupTarget::Node(node.id)));
    policy.targets().filter(|it| !is_named || **it != BackupTarget::AnotherNode).collect()
}

/// Where the node `own` stores its next backup for `target`. It returns to the nodes that it has used before,
/// which need only the changes.
///
/// # Errors
/// If there is no such place, for users.
pub fn for_writing(
    view: &View,
    policy: &BackupPolicy,
    target: &BackupTarget,
    (own, report): (NodeId, &BackupReport),
) -> Result<BackupTarget, String> {
    if *target != BackupTarget::AnotherNode {
        return Ok(target.clone());
    }
    let others = stores(view).filter(|node| {
        node.id != own && policy.targets().all(|it| *it != BackupTarget::Node(node.id))
    });
    let best = others.min_by_key(|node| {
        let used = report.places.iter().position(|it| *it == BackupTarget::Node(node.id));
        // The nodes form a ring, so that the backups are spread.
        (
            node.is_metered(),
            !node.takes_tasks(),
            used.unwrap_or(usize::MAX),
            node.id.raw().wrapping_sub(own.raw()),
        )
    });
    best.map(|it| BackupTarget::Node(it.id))
        .ok_or_else(|| "no other node is up that could store the backup".to_owned())
}

/// The places that may have backups for `target`.
pub fn for_reading(view: &View, target: &BackupTarget) -> Vec<BackupTarget> {
    if *target == BackupTarget::AnotherNode {
        return stores(view).map(|it| BackupTarget::Node(it.id)).collect();
    }
    vec![target.clone()]
}

/// Whether the policy names `place`, or a node has reported backups there.
pub fn is_known(plan: &BackupPlan, place: &BackupTarget) -> bool {
    plan.policy
        .targets()
        .chain(plan.reports.values().flat_map(|it| &it.places))
        .any(|it| it == place)
}

/// Whether the policy names `node`, or `node` has the latest backup of some present data of the plan `id`.
pub fn relies_on(view: &View, id: ObjectId, plan: &BackupPlan, node: NodeId) -> bool {
    let reports =
        plan.reports.iter().filter(|(writer, _)| id == CLUSTER || holds(view, id, **writer));
    let latest = reports
        .filter_map(|(_, it)| it.places.iter().find(|it| matches!(it, BackupTarget::Node(_))));
    plan.policy.targets().chain(latest).any(|it| *it == BackupTarget::Node(node))
}

/// Whether all backups go to the same place. The reports then name no places, which older members cannot read.
pub fn is_fixed(policy: &BackupPolicy) -> bool {
    policy.second_target.is_none() && policy.target != BackupTarget::AnotherNode
}

/// Whether the node of `report` has stored a backup at `place`.
pub fn has_used(policy: &BackupPolicy, report: &BackupReport, place: &BackupTarget) -> bool {
    if is_fixed(policy) { report.good_at.is_some() } else { report.places.contains(place) }
}

/// Notes a good backup at `place`.
pub fn note(policy: &BackupPolicy, report: &mut BackupReport, place: &BackupTarget) {
    if !is_fixed(policy) {
        report.places.retain(|it| it != place);
        report.places.insert(0, place.clone());
        report.places.truncate(PLACES_MAX);
    }
}
