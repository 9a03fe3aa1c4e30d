//! Finds the data that have no backup, and those on a node that is down.

use std::collections::BTreeSet;

use swarm_control::backups::standing;
use swarm_data::data_set::DataSet;
use swarm_data::holders::{self, host, is_in_transfer, is_lost, is_up};
use swarm_data::{defaults, folders, mirrors, volume_users};
use swarm_model::id::{NodeId, ObjectId};
use swarm_model::kind::Kind;
use swarm_model::mirror::CopySet;
use swarm_model::view::View;

use crate::types::{Risk, RiskKind};

/// How many names a message has.
const NAMES_MAX: usize = 5;

pub(crate) fn all(view: &View) -> Vec<Risk> {
    let mut risks = Vec::new();
    for id in view.backups.keys() {
        let mut nodes = view.volume_data.get(id).into_iter().flat_map(|it| it.nodes.keys());
        risks.extend(
            nodes
                .find_map(|node| stranded(view, *id, *node))
                .map(|it| risk(holders::name(view, *id), it)),
        );
    }
    risks.extend(without_backup(view));
    risks
}

fn risk(subject: &str, message: String) -> Risk {
    Risk { kind: RiskKind::UnkeptData, subject: subject.to_owned(), message }
}

/// What keeps a volume with backups on `node` if that is lost.
fn stranded(view: &View, id: ObjectId, node: NodeId) -> Option<String> {
    let title = holders::title(view, id);
    view.nodes.get(&node).and(holders::namespace(view, id))?;
    // A backup would give up writes that another copy has.
    let has_writes =
        |it: &&CopySet| it.secondaries().any(|own| it.is_current(own) && is_up(view, own));
    if view.copy_set(id).filter(has_writes).is_some() {
        return Some(format!(
            "{title}: {}",
            mirrors::problem(view, id).filter(|_| is_lost(view, node))?
        ));
    }
    let (set, place) = (DataSet::of(view, id, node), host(view, node));
    let can_return = is_lost(view, node)
        && set.is_protected()
        && set.volumes.first() == Some(&id)
        && !is_in_transfer(view, id);
    can_return.then(|| {
        format!(
            "{title} is on {place}, which is down: start that node, or turn it off and return to the \
             last backup with `{}`",
            set.restore_command()
        )
    })
}

/// The name of a volume or folder, with the option for its namespace.
fn placed_title(view: &View, id: ObjectId) -> String {
    let title = holders::title(view, id);
    match holders::namespace(view, id).filter(|it| !it.is_default()) {
        Some(namespace) => format!("{title} (-n {namespace})"),
        None => title.to_string(),
    }
}

fn without_backup(view: &View) -> Vec<Risk> {
    let is_unsaved = |id| view.backups.get(&id).is_none_or(|plan| plan.is_read_only);
    let volumes = view.objects_of(Kind::Volume).filter(|it| {
        view.volume_data.contains_key(&it.id)
            && is_unsaved(it.id)
            && !defaults::rule(view, it.id, None).is_off
            && volume_users::services(view, it.id).next().is_some()
    });
    let volumes = volumes.map(|it| placed_title(view, it.id));
    let folders = folders::all(view)
        .into_iter()
        .filter(|(id, it)| is_unsaved(*id) && !defaults::rule(view, *id, Some(it)).is_off);
    let (plain, others): (Vec<_>, Vec<_>) =
        folders.map(|(_, it)| it).partition(folders::can_be_saved);
    let [plain, others] =
        [plain, others].map(|all| all.into_iter().map(|it| format!("folder {}", it.path)));
    let unrecorded = folders::unrecorded(view)
        .into_iter()
        .map(|(spec, path)| format!("folder {path} of service {}", spec.name));
    let failing = view.backups.iter().filter(|(id, plan)| {
        let found = standing(view, **id, plan);
        holders::namespace(view, **id).is_some() && found.good_at.is_none() && found.error.is_some()
    });
    let failing = failing.map(|(id, _)| placed_title(view, *id));
    let kinds = [
        (BTreeSet::from_iter(failing), "the target has failed so far, and the alerts say why"),
        (
            BTreeSet::from_iter(volumes.chain(plain)),
            "set a target with `swarm volume update --all --backup-to TARGET`, or with a name instead of --all",
        ),
        (BTreeSet::from_iter(others), "use a volume, or a path without a template"),
        (
            BTreeSet::from_iter(unrecorded),
            "use a volume, or save the files with another tool and turn off the service's backups",
        ),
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
