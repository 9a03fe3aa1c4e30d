//! The rules for mirrored volumes: which nodes can have copies, and when a copy can take over.

use swarm_model::id::{NodeId, ObjectId};
use swarm_model::mirror::record::Standing;
use swarm_model::mirror::{CopySet, MirrorSpec};
use swarm_model::namespace::Namespace;
use swarm_model::node::{NO_MIRRORS_LABEL, Node, ROOTLESS_LABEL, Role};
use swarm_model::service::{Service, ServiceMode};
use swarm_model::view::View;

use crate::data_set::DataSet;
use crate::holders::{host, is_up, name, namespace};
use crate::volume_users;

/// With fewer voters, the loss of one ends the quorum that a failover needs.
const VOTERS_MIN: usize = 3;

/// Why `node` cannot have copies of the volumes of `namespace`. The text follows the node's name.
pub fn unfit(view: &View, namespace: &Namespace, node: &Node) -> Option<String> {
    let labels = &node.description.labels;
    if node.is_witness() {
        Some("is a witness".to_owned())
    } else if node.is_metered() {
        Some("has a metered link".to_owned())
    } else if labels.contains_key(ROOTLESS_LABEL) {
        Some("runs without root".to_owned())
    } else if let Some(what) = labels.get(NO_MIRRORS_LABEL) {
        Some(format!("lacks {what}, and restart its daemon"))
    } else {
        let barrier = view.namespaces.fence(namespace).check(node).err();
        barrier.map(|_| "is closed to the namespace".to_owned())
    }
}

/// Checks that the cluster can keep the promise of `spec`. With `names_nodes`, the reason has their names.
///
/// # Errors
/// What the cluster lacks, for users.
pub fn check_cluster(
    view: &View,
    namespace: &Namespace,
    spec: MirrorSpec,
    names_nodes: bool,
) -> Result<(), String> {
    let boxes = Vec::from_iter(view.nodes.values().filter(|it| !it.is_witness()));
    let reasons = Vec::from_iter(boxes.iter().filter_map(|node| {
        Some(format!("; {} {}", node.description.hostname, unfit(view, namespace, node)?))
    }));
    let (able, copies) = (boxes.len() - reasons.len(), spec.copies);
    if able < usize::from(copies) {
        let shown = reasons.into_iter().take(if names_nodes { 5 } else { 0 });
        let shown = String::from_iter(shown);
        return Err(format!(
            "{copies} copies need as many nodes, and only {able} can have one{shown}"
        ));
    }
    if voters(view) < VOTERS_MIN {
        return Err(NO_WITNESS.to_owned());
    }
    Ok(())
}

const NO_WITNESS: &str = "a failover needs three voters: promote more nodes, or add a witness with \
    `swarm join-token witness`";

fn voters(view: &View) -> usize {
    view.nodes.values().filter(|it| it.spec.role != Role::Worker).count()
}

/// The volumes that fail over together with `volume`, if `node` can take them and their users now.
///
/// # Errors
/// Why it cannot, for users.
pub fn succession(view: &View, volume: ObjectId, node: NodeId) -> Result<Vec<ObjectId>, String> {
    let primary = view.copy_set(volume).ok_or("it has no copies yet")?.primary();
    let (set, place) = (DataSet::of(view, volume, primary), host(view, node));
    if let Some(folder) = set.folder() {
        return Err(format!("its tasks also need {folder}, which has no copies"));
    }
    for id in &set.volumes {
        let subject =
            if *id == volume { "it".to_owned() } else { format!("volume {}", name(view, *id)) };
        match view.copy_set(*id) {
            None => return Err(format!("its tasks also need {subject}, which has no copies")),
            Some(it) if it.is_current(node) => {}
            Some(_) => return Err(format!("{subject} has no current copy on {place}")),
        }
    }

    let heir = view.nodes.get(&node).filter(|it| it.takes_tasks());
    let heir = heir.ok_or_else(|| format!("{place} accepts no tasks"))?;
    let users = set.volumes.iter().flat_map(|id| volume_users::services(view, *id));
    let (fixed, followers): (Vec<_>, Vec<_>) = users.partition(|it| is_fixed(it));
    if let Some(only) = fixed.first().filter(|_| followers.is_empty()) {
        return Err(format!("only {} uses it, which cannot change its node", only.spec.name));
    }
    match followers.iter().find(|it| !allows(it, heir)) {
        Some(user) => Err(format!("the constraints of {} exclude {place}", user.spec.name)),
        None => Ok(set.volumes),
    }
}

/// Whether `node` is up, and has reported no problem with its copy of `volume`.
pub fn works_on(view: &View, volume: ObjectId, node: NodeId) -> bool {
    is_up(view, node) && view.mirrors.get(&volume).is_none_or(|it| !it.has_failed(node))
}

/// Whether some secondary can take over `volume` and its users.
pub fn has_successor(view: &View, volume: ObjectId) -> bool {
    let mut nodes = view.copy_set(volume).into_iter().flat_map(CopySet::secondaries);
    nodes.any(|node| succession(view, volume, node).is_ok())
}

fn is_fixed(service: &Service) -> bool {
    service.template.standalone().is_some()
        || matches!(service.spec.mode, ServiceMode::Global {} | ServiceMode::GlobalJob {})
}

/// Whether the constraints of `service` allow `node`.
pub fn allows(service: &Service, node: &Node) -> bool {
    service.template.placement.constraints.iter().all(|it| it.allows(node))
}

/// Why a mirrored volume with data is not what its spec promises, and what helps.
pub fn problem(view: &View, volume: ObjectId) -> Option<String> {
    let (mirror, primary) = (view.mirrors.get(&volume)?, view.primary_of(volume)?);
    let mut reports = mirror.reports.iter().filter(|(node, _)| is_up(view, **node));
    let reported = reports.find_map(|(node, report)| match report.differences {
        _ if !report.problem.is_empty() => Some(format!("on {}, {}", host(view, *node), report.problem)),
        0 => None,
        blocks => Some(format!(
            "{blocks} blocks on {} differed from the primary, and were replaced: check both disks, and then \
             remove volumes/mirrors/{volume}/differences there",
            host(view, *node)
        )),
    });
    let Some(set) = mirror.set.as_ref().filter(|_| mirror.spec.is_on()) else {
        return reported.or_else(|| Some(without_copies(view, volume, primary)));
    };
    if !is_up(view, primary) {
        return Some(stranded(view, volume, set));
    }
    let missing = || {
        let current = set.holders.keys().filter(|it| set.is_current(**it)).count();
        (current < usize::from(mirror.spec.copies)).then(|| lacks_copy(view, set))
    };
    let no_heir = || {
        let why = succession(view, volume, set.secondaries().next()?).err()?;
        (!has_successor(view, volume)).then(|| format!("it cannot fail over, because {why}"))
    };
    let no_quorum = || (voters(view) < VOTERS_MIN).then(|| NO_WITNESS.to_owned());
    reported.or_else(missing).or_else(no_heir).or_else(no_quorum)
}

fn without_copies(view: &View, volume: ObjectId, primary: NodeId) -> String {
    let (place, name) = (host(view, primary), name(view, volume));
    let mut awaited = view.tasks_on(primary).filter_map(|it| volume_users::awaited_by(it));
    if view.nodes.contains_key(&primary) && !awaited.any(|it| it == name) {
        return format!("{place} is converting it");
    }
    let swarm = namespace(view, volume).map(Namespace::command).unwrap_or_default();
    format!(
        "no copy is known to be current: restore a backup, or the newest `diverged-…` snapshot in \
         `{swarm} volume backups {name}`"
    )
}

fn lacks_copy(view: &View, set: &CopySet) -> String {
    let Some(node) = set.secondaries().find(|it| !set.is_current(*it)) else {
        return "no further node can take a copy: add or activate one".to_owned();
    };
    let place = host(view, node);
    match set.standing(node) {
        _ if !is_up(view, node) => format!("the copy on {place} is behind: start that node"),
        Some(Standing::Joining) => format!("the copy on {place} is catching up"),
        Some(Standing::Behind | Standing::Current) | None => format!(
            "the copy on {place} is catching up, after a pause of up to 2 minutes if its link has failed \
             repeatedly; it needs the TCP port after the cluster's, usually 2378"
        ),
    }
}

/// Why the tasks of a volume wait for its lost primary.
fn stranded(view: &View, volume: ObjectId, set: &CopySet) -> String {
    let place = host(view, set.primary());
    let has_data = |node: &NodeId| is_up(view, *node) && set.holders[node].was_filled;
    let is_removed = !view.nodes.contains_key(&set.primary());
    let Some(node) = set.secondaries().filter(has_data).max_by_key(|it| set.is_current(*it)) else {
        if is_removed {
            return "its primary was removed, and no other copy is up: start one, or restore a backup".to_owned();
        }
        return format!(
            "its primary on {place} is down, and no other copy is up: start one of them"
        );
    };
    let Err(why) = succession(view, volume, node) else {
        return format!(
            "its primary on {place} is down: it fails over once that machine is silent"
        );
    };
    let swarm = namespace(view, volume).map(Namespace::command).unwrap_or_default();
    if set.is_current(node) && view.nodes.get(&node).is_some_and(|it| !it.takes_tasks()) {
        return format!("its primary on {place} is down, and {why}: make that node active");
    }
    let force = format!(
        "give up the writes that only it has with `{swarm} volume move --force --to {} {}`",
        host(view, node),
        name(view, volume)
    );
    if is_removed {
        return format!("its primary was removed, and {why}: {force}");
    }
    format!("its primary on {place} is down, and {why}: start {place}, or turn it off and {force}")
}

/// The volumes that a person forces to `node` together with `volume`.
///
/// # Errors
/// Why that is not needed or not possible, for users.
pub fn forced_with(view: &View, volume: ObjectId, node: NodeId) -> Result<Vec<ObjectId>, String> {
    let primary = view.copy_set(volume).ok_or("--force is for volumes with copies")?.primary();
    if works_on(view, volume, primary) {
        return Err(format!("its primary on {} works: leave out --force", host(view, primary)));
    }
    if !is_up(view, node) {
        return Err(format!("{} is down", host(view, node)));
    }
    let mut volumes = DataSet::of(view, volume, primary).volumes;
    volumes.retain(|it| view.copy_set(*it).is_some());
    let is_empty = |id: &&ObjectId| {
        !view.copy_set(**id).and_then(|it| it.holders.get(&node)).is_some_and(|it| it.was_filled)
    };
    match volumes.iter().find(is_empty) {
        Some(id) => Err(format!(
            "{} has never had a complete copy of volume {}",
            host(view, node),
            name(view, *id)
        )),
        None => Ok(volumes),
    }
}
