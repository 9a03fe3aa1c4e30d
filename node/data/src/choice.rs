//! Chooses which data a restore replaces, and by which snapshots or backups. This module only reads the state.

use std::collections::BTreeMap;
use std::time::Duration;

use swarm_model::epoch::Epoch;
use swarm_model::id::{NodeId, ObjectId};
use swarm_model::units::Timestamp;
use swarm_model::view::View;

use crate::history::History;
use crate::holders::{holds, host, is_up, namespace, slots, title};
use crate::point::{RestorePoint, RestorePoints};
use crate::{data_set, slot_directories};

/// A backup that is further in the future was dated by a wrong clock, and may be of any age.
pub const SKEW_MAX: Duration = Duration::from_secs(600);

/// The kind of the point that a move leaves on the old node.
pub const BEFORE_MOVE: &str = "before move";

/// Why a restore of the newest copies is refused. A restore of each volume by itself would not help.
pub const SPLIT_RUN: &str =
    "one task writes to these volumes, but their newest copies show different instants";

/// What a user asks for. Without any field: the lost data, or else the only data, as they were last saved.
#[derive(Debug, Clone, Default)]
pub struct Wish {
    /// The latest acceptable instant.
    pub at: Option<Timestamp>,
    /// The name of a snapshot or a backup.
    pub name: Option<String>,
    /// The slot whose data are replaced.
    pub slot: Option<u32>,
    /// The node whose data are replaced.
    pub from: Option<NodeId>,
    /// The node that gets the data.
    pub to: Option<NodeId>,
    /// The epoch from whose backup the cluster was restored.
    pub epoch: Option<Epoch>,
    /// Whether the old data are deleted to make room.
    pub discards_old: bool,
}

/// A volume, its only slot to restore, and the source.
pub type Part = (ObjectId, Option<u32>, RestorePoint);

/// The parts to restore, by the node that has or had the old data.
///
/// # Errors
/// The reason, for users.
pub fn choose(
    view: &View,
    volumes: &[(ObjectId, RestorePoints)],
    wish: &Wish,
    now: Timestamp,
) -> Result<BTreeMap<Option<NodeId>, Vec<Part>>, String> {
    let mut all = BTreeMap::<_, Vec<Part>>::new();
    for (id, found) in volumes {
        let named = |why: String| format!("cannot restore {}: {why}", title(view, *id));
        let points = match &wish.name {
            Some(name) => of_named_run(volumes, &found.points, name),
            None => of_complete_runs(volumes, &found.points),
        };
        let is_named = wish.name.is_some() && !points.is_empty();
        let doubt = found.warnings.first().filter(|_| !is_named);
        if found.points.is_empty() {
            return Err(named(doubt.map_or("it has no snapshot or backup", |it| it).to_owned()));
        } else if let Some(why) = doubt {
            return Err(named(format!("{why}; choose one of the readable copies with --from")));
        }
        for from in holders(view, *id, wish).map_err(named)? {
            for (slot, slots) in divisions(view, *id, from, wish) {
                let history = History { view, volume: *id, from, slots: &slots, wish };
                let point = match wish.name {
                    Some(_) => history.named(&points),
                    None => history.newest(&points, now),
                };
                all.entry(from).or_default().push((*id, slot, point.map_err(named)?));
            }
        }
    }
    Ok(all)
}

/// The one copy of the volume `id` that is restored into a new volume.
///
/// # Errors
/// The reason, for users.
pub fn choose_one(
    view: &View,
    id: ObjectId,
    found: RestorePoints,
    wish: &Wish,
    now: Timestamp,
) -> Result<RestorePoint, String> {
    let is_named =
        |it: &&RestorePoint| wish.name.as_ref() == Some(&it.name) && it.is_readable_on(wish.to);
    let mut points = Vec::from_iter(found.points.iter().filter(is_named).cloned());
    if points.is_empty() {
        let parts = choose(view, &[(id, found)], wish, now)?.into_values().flatten();
        points.extend(parts.map(|(_, _, point)| point));
        points.dedup();
    }
    let only = points.pop().filter(|_| points.is_empty());
    only.ok_or_else(|| "several copies fit: choose one with --from and --node".to_owned())
}

/// The copies with `name`, or else the backups of the same run as another volume's backup with that name.
fn of_named_run<'a>(
    volumes: &[(ObjectId, RestorePoints)],
    points: &'a [RestorePoint],
    name: &str,
) -> Vec<&'a RestorePoint> {
    let own = Vec::from_iter(points.iter().filter(|it| it.name == name));
    let mut listed = volumes.iter().flat_map(|(_, found)| &found.points);
    match listed.find(|it| it.name == name && own.is_empty()) {
        Some(other) => {
            points.iter().filter(|it| (it.time, &it.host) == (other.time, &other.host)).collect()
        }
        None => own,
    }
}

/// The copies whose run has also saved the other `volumes` that belong to it. A snapshot needs the same volumes
/// as the last backup.
fn of_complete_runs<'a>(
    volumes: &[(ObjectId, RestorePoints)],
    points: &'a [RestorePoint],
) -> Vec<&'a RestorePoint> {
    let last_backup = points.iter().filter(|it| !it.is_snapshot()).max_by_key(|it| it.position);
    let is_complete = |point: &&RestorePoint| {
        let with = &last_backup.filter(|_| point.is_snapshot()).unwrap_or(point).with;
        let mut others = volumes.iter().filter(|(id, _)| with.contains(id));
        others.all(|(_, found)| found.points.iter().any(|it| it.time == point.time))
    };
    points.iter().filter(is_complete).collect()
}

/// The parts of the data on `from`: the slot that a part is limited to, and the slots that its copy must have.
fn divisions(
    view: &View,
    id: ObjectId,
    from: Option<NodeId>,
    wish: &Wish,
) -> Vec<(Option<u32>, Vec<u32>)> {
    let all = || from.map(|it| slots(view, id, it)).unwrap_or_default();
    let own = wish.slot.map_or_else(all, |slot| vec![slot]);
    if from.is_some_and(|it| !slot_directories::on(view, id, it).is_empty()) {
        return own.into_iter().map(|slot| (Some(slot), vec![slot])).collect();
    }
    vec![(wish.slot.filter(|_| from.is_none()), own)]
}

/// Why the files that one task writes may not fit together after the restore of `parts` from `from`.
pub fn mismatch(view: &View, from: NodeId, parts: &[Part]) -> Option<String> {
    parts.iter().find_map(|(id, slot, point)| {
        let fits = |other: ObjectId| {
            parts.iter().any(|(volume, other_slot, other_point)| {
                *volume == other
                    && slot.zip(*other_slot).is_none_or(|(one, other)| one == other)
                    && other_point.time == point.time
            })
        };
        let mut others = data_set::written_with(view, *id).into_iter();
        let other = others.find(|it| holds(view, *it, from) && !fits(*it))?;
        Some(format!(
            "the tasks of {} also write to {}, which is not restored to the same instant",
            title(view, *id),
            title(view, other)
        ))
    })
}

/// A part that shows another instant than a volume which `from` saves in the same run. Copies without a position
/// are of a version that saved each volume alone.
fn split_run<'a>(view: &View, from: NodeId, parts: &'a [Part]) -> Option<&'a Part> {
    let placed = || parts.iter().filter(|(.., point)| point.position.is_some());
    placed().find(|(id, slot, point)| {
        let group = data_set::scheduled_with(view, *id, from);
        placed().any(|(other, other_slot, other_point)| {
            other != id
                && group.contains(other)
                && slot.zip(*other_slot).is_none_or(|(one, other)| one == other)
                && other_point.time != point.time
        })
    })
}

/// The warnings for a restore of `parts` by hand.
///
/// # Errors
/// If it would part the volumes of one run, and the user has chosen no copy.
pub fn review(
    view: &View,
    volumes: &[(ObjectId, RestorePoints)],
    (from, parts): (Option<NodeId>, &[Part]),
    wish: &Wish,
) -> Result<Vec<String>, String> {
    let torn = from.and_then(|node| mismatch(view, node, parts));
    if wish.name.is_some() || wish.at.is_some() {
        return Ok(Vec::from_iter(torn));
    }
    let omits = |(id, _, point): &Part| {
        let mut others =
            data_set::written_with(view, *id).into_iter().filter(|it| point.with.contains(it));
        others.any(|other| {
            view.objects.contains_key(&other) && volumes.iter().all(|(it, _)| *it != other)
        })
    };
    if let Some(why) = torn.as_ref().filter(|_| parts.iter().any(omits)) {
        return Err(format!("{why}: name all volumes, or choose a copy with --from"));
    }
    if let Some((id, ..)) = from.and_then(|node| split_run(view, node, parts)) {
        let swarm = namespace(view, *id).map(|it| it.command()).unwrap_or_default();
        let names = data_set::restored_with(view, *id);
        return Err(format!(
            "{SPLIT_RUN}: `{swarm} volume restore {names} --at TIME` accepts that, and --from takes one run"
        ));
    }
    let hints = volumes.iter().filter_map(|(id, found)| {
        let (.., chosen) = parts.iter().find(|(volume, ..)| volume == id)?;
        alternative(&found.points, chosen)
    });
    Ok(torn.into_iter().chain(hints).collect())
}

/// Names a copy that the user may want instead of `chosen`, and that is restored only by its name.
fn alternative(points: &[RestorePoint], chosen: &RestorePoint) -> Option<String> {
    let others = points.iter().filter(|it| it.by_name_only && it.name != chosen.name);
    let fits =
        |it: &&RestorePoint| !it.is_snapshot() || it.kind == BEFORE_MOVE && it.time > chosen.time;
    let best = others.filter(fits).max_by_key(|it| it.time)?;
    let why =
        if best.is_snapshot() { "is newer" } else { "is of an earlier volume with this name" };
    Some(format!("this restores {}, while {} {why}: --from chooses it", chosen.name, best.name))
}

fn holders(view: &View, id: ObjectId, wish: &Wish) -> Result<Vec<Option<NodeId>>, String> {
    let mut nodes = Vec::from_iter(
        view.volume_data.get(&id).into_iter().flat_map(|it| it.nodes.keys().copied()),
    );
    if wish.from.is_some() || nodes.is_empty() {
        return Ok(vec![wish.from]);
    }
    if let Some(slot) = wish.slot {
        nodes.retain(|it| slots(view, id, *it).contains(&slot));
    }
    let lost =
        Vec::from_iter(nodes.iter().filter(|it| !view.nodes.contains_key(*it)).map(|it| Some(*it)));
    let down = Vec::from_iter(nodes.iter().filter(|it| !is_up(view, **it)).map(|it| Some(*it)));
    match (&nodes[..], wish.to) {
        _ if !lost.is_empty() => Ok(lost),
        ([], _) => Ok(vec![None]),
        ([one], None) if !is_up(view, *one) => Err(format!(
            "its node {} is down, and may have newer data: wait for it, or choose another node with --node",
            host(view, *one)
        )),
        ([one], _) => Ok(vec![Some(*one)]),
        (_, Some(to)) if nodes.contains(&to) && nodes.iter().all(|it| is_up(view, *it)) => {
            Ok(vec![Some(to)])
        }
        (_, Some(_)) if down.len() == 1 => Ok(down),
        _ => {
            Err("several nodes have different data of it: choose with --slot or --node".to_owned())
        }
    }
}
