//! Chooses which data a restore replaces, and by which snapshots or backups. This module only reads the state.

use std::collections::BTreeMap;
use std::time::Duration;

use swarm_model::command::Op;
use swarm_model::epoch::Epoch;
use swarm_model::id::{NodeId, ObjectId};
use swarm_model::node::Reachability;
use swarm_model::units::Timestamp;
use swarm_model::view::View;

use super::messages::{RestorePoint, RestorePoints};
use super::tags;
use super::target::{holds, host, repository, slots};
use crate::slot_directories;
use crate::transfers::plan_restore;

/// A backup that is further in the future was dated by a wrong clock, and may be of any age.
pub(crate) const SKEW_MAX: Duration = Duration::from_secs(600);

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
}

/// A volume, its only slot to restore, and the source.
pub type Part = (ObjectId, Option<u32>, RestorePoint);

/// Whether `node` is a member that is not down.
pub fn is_up(view: &View, node: NodeId) -> bool {
    view.nodes.get(&node).is_some_and(|it| it.status.reachability != Reachability::Down)
}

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
        let name = view.objects.get(id).map(|it| it.spec.name().as_str()).unwrap_or_default();
        let named = |why: String| format!("cannot restore volume {name}: {why}");
        let is_named = found.points.iter().any(|it| wish.name.as_ref() == Some(&it.name));
        if let Some(why) = found.warnings.first().filter(|_| !is_named) {
            let advice = if found.points.is_empty() {
                ""
            } else {
                "; choose one of the readable copies with --from"
            };
            return Err(named(format!("{why}{advice}")));
        }
        for from in holders(view, *id, wish).map_err(named)? {
            all.entry(from)
                .or_default()
                .extend(parts(view, *id, from, &found.points, wish, now).map_err(named)?);
        }
    }
    Ok(all)
}

/// The command that begins one restore.
///
/// # Errors
/// When no node can take the data.
pub fn command(
    view: &View,
    id: ObjectId,
    (from, parts): (Option<NodeId>, &[Part]),
    to: Option<NodeId>,
    now: Timestamp,
) -> Result<Op, String> {
    let local = parts.iter().find(|it| it.2.repository.is_empty()).map(|it| it.2.found_on);
    let origins =
        parts.iter().map(|(id, slot, it)| (*id, *slot, format!("{}/{}", it.repository, it.name)));
    plan_restore(view, id, from, to.or(local), origins.collect(), now)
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
        _ => Err("several nodes have different data of it: choose with --slot".to_owned()),
    }
}

fn parts(
    view: &View,
    id: ObjectId,
    from: Option<NodeId>,
    points: &[RestorePoint],
    wish: &Wish,
    now: Timestamp,
) -> Result<Vec<Part>, String> {
    let is_by = |it: &RestorePoint, node| is_made_by(view, id, it, node);
    let nodes = Vec::from_iter(
        view.volume_data.get(&id).into_iter().flat_map(|it| it.nodes.keys().copied()),
    );
    // An unknown writer of another epoch belongs to a restored copy of this cluster.
    let epochs = [tags::epoch(view), wish.epoch];
    let writers = view.nodes.keys().chain(view.removed_nodes.iter()).chain(nodes.iter());
    let known = Vec::from_iter(writers.map(|node| repository(view, id, *node)));
    let is_known = |it: &RestorePoint| {
        it.repository.is_empty()
            || known.contains(&it.repository)
            || it.epoch.is_some() && epochs.contains(&it.epoch)
    };
    let newest = |wanted: &[u32]| {
        let is_own = |it: &RestorePoint| from.is_some_and(|node| is_by(it, node));
        let has_slot = |it: &RestorePoint| match wanted.is_empty() || it.slots.is_empty() {
            true => is_own(it) || nodes.len() <= 1,
            // Services that are apart use one slot number on several nodes.
            false => wanted.iter().any(|slot| {
                it.slots.contains(slot)
                    && (is_own(it)
                        || !nodes
                            .iter()
                            .any(|node| is_by(it, *node) && slots(view, id, *node).contains(slot)))
            }),
        };
        let is_on = |it: &RestorePoint, node: Option<NodeId>| {
            !it.repository.is_empty() || node.is_none_or(|node| node == it.found_on)
        };
        let fits = |it: &&RestorePoint| match &wish.name {
            Some(name) => it.name == *name && is_on(it, wish.to),
            None => {
                !it.by_name_only
                    && has_slot(it)
                    && is_known(it)
                    && is_on(it, wish.to.or(from))
                    && wish.at.is_none_or(|at| it.time <= at)
            }
        };
        let (passed, open): (Vec<&RestorePoint>, Vec<&RestorePoint>) = points
            .iter()
            .filter(fits)
            .partition(|it| wish.name.is_none() && is_diverged(view, id, it));
        let best = open.into_iter().max_by_key(|it| (has_slot(it), it.time));
        let best = best.ok_or_else(|| absence(points, wish))?;
        doubt(best, &passed, now)
            .filter(|_| wish.name.is_none())
            .map_or_else(|| Ok(best.clone()), Err)
    };
    let mut own = from.map(|it| slots(view, id, it)).unwrap_or_default();
    let is_divided = from.is_some_and(|it| !slot_directories::on(view, id, it).is_empty());
    if let Some(slot) = wish.slot {
        own = vec![slot];
    }
    if !is_divided {
        return Ok(vec![(id, wish.slot.filter(|_| from.is_none()), newest(&own)?)]);
    }
    own.into_iter().map(|slot| Ok((id, Some(slot), newest(&[slot])?))).collect()
}

fn is_made_by(view: &View, id: ObjectId, point: &RestorePoint, node: NodeId) -> bool {
    match point.repository.as_str() {
        "" => point.found_on == node,
        path => path == repository(view, id, node),
    }
}

/// A node that is cut off goes on with its backups after its volume was restored elsewhere.
fn is_diverged(view: &View, id: ObjectId, point: &RestorePoint) -> bool {
    let mut reports = view.backups.get(&id).into_iter().flat_map(|it| &it.reports);
    reports.any(|(node, last)| {
        !holds(view, id, *node)
            && is_made_by(view, id, point, *node)
            && Some(point.time) > last.good_at
    })
}

/// Why `best` may not have the newest data. A restore may have used one of the backups that were `passed` over.
fn doubt(best: &RestorePoint, passed: &[&RestorePoint], now: Timestamp) -> Option<String> {
    let why = if best.time.since(now) > SKEW_MAX {
        format!("{} is dated {}, which is in the future", best.name, best.time)
    } else if passed.iter().any(|it| !it.repository.is_empty() && it.repository == best.repository)
    {
        format!(
            "node {} has made backups after {}, perhaps while it was cut off",
            best.host, best.name
        )
    } else {
        return None;
    };
    Some(format!("{why}: see `swarm volume backups`, and choose one with --from"))
}

fn absence(points: &[RestorePoint], wish: &Wish) -> String {
    let which = match (&wish.name, wish.at) {
        _ if points.is_empty() => return "it has no snapshot or backup".to_owned(),
        (Some(name), _) => format!("with the name {name}"),
        (None, Some(at)) => format!("of {at} or earlier"),
        (None, None) => "of these data".to_owned(),
    };
    format!(
        "there is no snapshot or backup {which}: see `swarm volume backups`, and choose one with --from"
    )
}

#[cfg(test)]
pub(super) mod tests {
    use swarm_model::backup::{BackupPlan, BackupPolicy, BackupReport, BackupTarget};
    use swarm_model::meta::Version;
    use swarm_model::object::Object;
    use swarm_model::volume::VolumeSpec;
    use swarm_model::volume_data::VolumeData;

    use super::*;

    pub(crate) const VOLUME: ObjectId = ObjectId::from_raw(7);

    pub(crate) fn node(number: u128) -> NodeId {
        NodeId::from_raw(number << 120 | number)
    }

    pub(crate) fn minute(number: u64) -> Timestamp {
        Timestamp::from_millis(number * 60_000)
    }

    /// Three members, and a volume with these nodes and slots. Node 3 gets its backups each hour.
    pub(crate) fn view(holders: &[(u128, u32)]) -> View {
        let mut view = View::default();
        for id in [1, 2, 3].map(node) {
            let mut member = swarm_model::fuzz::sample::node(id, swarm_model::node::Role::Worker);
            member.status.reachability = Reachability::Ready;
            let spec = VolumeSpec::new("data".parse().unwrap(), BTreeMap::new()).into();
            view.put_object(Object { id: VOLUME, meta: member.meta, spec });
            view.nodes.insert(id, member.into());
        }
        let nodes = holders.iter().map(|(id, slot)| (node(*id), [*slot].into())).collect();
        view.volume_data.insert(VOLUME, VolumeData { nodes, ..VolumeData::default() }.into());
        let (keep, mode, pre, quota_bytes, rate_bytes, restore_after_ms, since) =
            Default::default();
        let (target, schedule, time_zone) =
            (BackupTarget::Node(node(3)), "0 * * * *".parse().unwrap(), "UTC".to_owned());
        let policy = BackupPolicy {
            target,
            schedule,
            time_zone,
            keep,
            mode,
            pre,
            quota_bytes,
            rate_bytes,
            restore_after_ms,
        };
        let reports =
            [(node(1), BackupReport { good_at: Some(minute(10)), ..BackupReport::default() })]
                .into();
        view.backups.insert(
            VOLUME,
            BackupPlan {
                version: Version(1),
                since,
                policy,
                sealed: Vec::new().into(),
                reports,
                is_read_only: false,
            }
            .into(),
        );
        view
    }

    #[test]
    fn a_restore_takes_the_newest_backup_of_the_same_data() {
        let check = |holders: &[(u128, u32)], wish: Wish| {
            let view = view(holders);
            let points = [
                (1, 1, 10),
                (2, 1, 20),
                (1, 1, 30),
                (9, 2, 40),
                (8, 1, 50),
                (7, 1, 60),
                (3, 3, 99),
            ]
            .map(|(writer, slot, time)| RestorePoint {
                name: format!("b{time}"),
                time: minute(time),
                slots: vec![slot],
                epoch: Some(if writer == 7 { Epoch::FIRST.next(7) } else { Epoch::FIRST }),
                repository: repository(&view, VOLUME, node(writer)),
                ..RestorePoint::default()
            });
            let found = RestorePoints { points: points.into(), warnings: Vec::new() };
            let chosen = choose(&view, &[(VOLUME, found)], &wish, minute(70));
            chosen.map_or_else(
                |why| why,
                |it| it.into_values().flatten().map(|it| it.2.name).collect(),
            )
        };
        let at = |time| Wish { at: Some(minute(time)), ..Wish::default() };
        assert_eq!(check(&[(1, 1)], Wish::default()), "b30");
        assert_eq!(check(&[(1, 1)], at(29)), "b20");
        assert!(check(&[(1, 1)], at(9)).contains("or earlier"));
        assert_eq!(check(&[(2, 1)], Wish::default()), "b20", "node 1 was cut off");
        assert_eq!(
            check(&[(2, 1)], Wish { name: Some("b30".to_owned()), ..Wish::default() }),
            "b30"
        );
        assert_eq!(check(&[(1, 1), (9, 2)], Wish::default()), "b40", "only the lost data");
        assert!(check(&[(1, 1), (2, 2)], Wish::default()).contains("--slot"));
        assert!(check(&[(3, 3)], Wish::default()).contains("in the future"));
        let lost = |epoch| Wish { from: Some(node(6)), epoch, ..Wish::default() };
        assert_eq!(check(&[(6, 1)], lost(None)), "b20");
        assert_eq!(check(&[(6, 1)], lost(Some(Epoch::FIRST))), "b50", "b60 is of a drill");
    }

    #[test]
    fn unreported_backups_of_the_last_writer_are_not_passed_over_silently() {
        let view = view(&[(2, 1)]);
        let points = [10, 30].map(|time| RestorePoint {
            time: minute(time),
            repository: repository(&view, VOLUME, node(1)),
            ..RestorePoint::default()
        });
        let chosen = parts(&view, VOLUME, Some(node(2)), &points, &Wish::default(), minute(70));
        assert!(chosen.unwrap_err().contains("cut off"));
    }
}
