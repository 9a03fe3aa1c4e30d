//! Finds the copy that a restore takes for one part of a volume. "Newest" follows the descent of the data.

use swarm_model::id::{NodeId, ObjectId};
use swarm_model::transfer::{Transfer, TransferStep};
use swarm_model::units::Timestamp;
use swarm_model::view::View;

use crate::choice::{SKEW_MAX, Wish};
use crate::copies::{Ancestor, Copies, Position};
use crate::holders::{holds, host, slots, transfers_of};
use crate::origin::Origin;
use crate::point::{LIVE_BACKUP, RestorePoint};
use crate::repositories::repository;
use crate::tags;

const ADVICE: &str = "see `swarm volume backups`, and choose one with --from";
const LATEST: Position = Position { epoch: u64::MAX, revision: u64::MAX, run_ms: u64::MAX };

/// The data that a restore replaces.
#[derive(Clone, Copy)]
pub(crate) struct History<'a> {
    pub(crate) view: &'a View,
    pub(crate) volume: ObjectId,
    /// The node that has or had them.
    pub(crate) from: Option<NodeId>,
    /// Their slots; empty if they have none.
    pub(crate) slots: &'a [u32],
    pub(crate) wish: &'a Wish,
}

impl History<'_> {
    /// The one of `points`, which all have the wanted name or run, that suits best.
    pub(crate) fn named(self, points: &[&RestorePoint]) -> Result<RestorePoint, String> {
        let readable = points.iter().copied().filter(|it| it.is_readable_on(self.wish.to));
        readable.max_by_key(|it| (self.shows(it), it.time)).cloned().ok_or_else(|| self.absence())
    }

    /// The newest of `points`, unless the data may have a newer copy.
    pub(crate) fn newest(
        self,
        points: &[&RestorePoint],
        now: Timestamp,
    ) -> Result<RestorePoint, String> {
        let Self { wish, from, .. } = self;
        let ancestor = self.ancestor().filter(|_| wish.at.is_none());
        let is_recorded = |it: &RestorePoint| {
            ancestor.as_ref().is_some_and(|(node, ancestor)| {
                ancestor.copy == it.origin().to_string() && it.is_readable_on(Some(*node))
            })
        };
        let run = ancestor.as_ref().and_then(|(_, it)| self.run_of(it));
        let is_ancestor = |it: &RestorePoint| {
            is_recorded(it)
                || run.as_ref().is_some_and(|(path, position)| {
                    it.repository == *path && it.position == Some(*position)
                })
        };
        let known = self.known_repositories();
        let fits = |it: &&RestorePoint| {
            it.is_readable_on(wish.to.or(from))
                && wish.at.is_none_or(|at| it.time <= at)
                && (is_ancestor(it)
                    || !it.by_name_only && self.shows(it) && self.is_own(it, &known))
        };
        let fitting = Vec::from_iter(points.iter().copied().filter(fits));

        // An earlier version gives its copies no position, so only their times can place them.
        let placed = fitting.iter().filter(|it| it.position.is_some()).map(|it| it.time);
        let last_placed = placed.chain(ancestor.as_ref().map(|(_, it)| it.time)).max();
        let position = |it: &RestorePoint| match it.position {
            _ if wish.at.is_some() => Some(LATEST),
            _ if is_ancestor(it) => ancestor.as_ref().map(|(_, it)| it.position),
            None => (Some(it.time) > last_placed).then_some(LATEST),
            own => own,
        };
        let rank = |it: &RestorePoint| (position(it), it.time);
        let (passed, open): (Vec<&RestorePoint>, Vec<_>) =
            fitting.into_iter().partition(|it| !is_ancestor(it) && self.is_diverged(it));
        let best = open
            .into_iter()
            .max_by_key(|it| (rank(it), !it.is_in_bucket(), is_recorded(it)))
            .ok_or_else(|| self.absence())?;

        let is_rival = |it: &&RestorePoint| {
            !it.is_snapshot() && it.repository == best.repository && rank(it) > rank(best)
        };
        let missed = ancestor.as_ref().filter(|(_, it)| position(best) < Some(it.position));
        let why = if let Some((node, missed)) = missed {
            format!(
                "{} is outdated, and the copy that has the data of {} as of {} is not available",
                best.name,
                host(self.view, *node),
                missed.time
            )
        } else if position(best) == Some(LATEST) && best.time.since(now) > SKEW_MAX {
            format!("{} is dated {}, which is in the future", best.name, best.time)
        } else if passed.iter().any(is_rival) {
            let RestorePoint { host, name, .. } = best;
            format!("node {host} has made backups after {name}, perhaps while it was cut off")
        } else {
            return Ok(best.clone());
        };
        Err(format!("{why}: {ADVICE}"))
    }

    /// The last recorded copy from which the data descend, and the node that has recorded it.
    fn ancestor(self) -> Option<(NodeId, Ancestor)> {
        let has_backups = self.view.backups.contains_key(&self.volume);
        Copies::all(self.view, self.volume)
            .into_iter()
            .flat_map(|(node, copies)| copies.ancestors.into_iter().map(move |it| (node, it)))
            .filter(|(_, it)| has_backups || it.is_restored)
            .filter(|(node, it)| self.concerns(&it.slots, |other| other == *node))
            .max_by_key(|(_, it)| it.position)
    }

    /// The repository and position of a restored backup, if its writer's record still names it. The backup of the
    /// same run at the other target has them too, under another name.
    fn run_of(self, restored: &Ancestor) -> Option<(String, Position)> {
        let path = Origin::parse(&restored.copy).filter(|_| restored.is_restored)?.repository;
        let mut records = Copies::all(self.view, self.volume).into_iter();
        let (_, copies) =
            records.find(|(node, _)| repository(self.view, self.volume, *node) == path)?;
        let made =
            copies.ancestors.iter().find(|it| !it.is_restored && it.copy == restored.copy)?;
        Some((path.to_owned(), made.position))
    }

    fn holders(self) -> Vec<NodeId> {
        let data = self.view.volume_data.get(&self.volume);
        data.into_iter().flat_map(|it| it.nodes.keys().copied()).collect()
    }

    /// Whether a copy of the slots `saved` has these data, and not those of another node.
    fn concerns(self, saved: &[u32], is_by: impl Fn(NodeId) -> bool) -> bool {
        let (is_own, holders) = (self.from.is_some_and(&is_by), self.holders());
        if self.slots.is_empty() || saved.is_empty() {
            return is_own || holders.len() <= 1;
        }
        // Services that are apart use one slot number on several nodes.
        let is_elsewhere = |slot| {
            holders.iter().any(|it| is_by(*it) && slots(self.view, self.volume, *it).contains(slot))
        };
        self.slots.iter().any(|slot| saved.contains(slot) && (is_own || !is_elsewhere(slot)))
    }

    fn shows(self, point: &RestorePoint) -> bool {
        self.concerns(&point.slots, |node| self.is_made_by(point, node))
    }

    fn known_repositories(self) -> Vec<String> {
        let Self { view, volume, .. } = self;
        let members = view.nodes.keys().chain(view.removed_nodes.iter()).copied();
        members.chain(self.holders()).map(|node| repository(view, volume, node)).collect()
    }

    /// An unknown writer of another epoch belongs to a restored copy of this cluster.
    fn is_own(self, point: &RestorePoint, known: &[String]) -> bool {
        let epochs = [tags::epoch(self.view), self.wish.epoch];
        point.is_snapshot()
            || known.contains(&point.repository)
            || point.epoch.is_some() && epochs.contains(&point.epoch)
    }

    fn is_made_by(self, point: &RestorePoint, node: NodeId) -> bool {
        match point.is_snapshot() {
            true => point.found_on == node,
            false => point.repository == repository(self.view, self.volume, node),
        }
    }

    /// A node that is cut off goes on with its backups after its volume was restored elsewhere.
    fn is_diverged(self, point: &RestorePoint) -> bool {
        let Self { view, volume, .. } = self;
        let mut reports = view.backups.get(&volume).into_iter().flat_map(|it| &it.reports);
        reports.any(|(node, last)| {
            !holds(view, volume, *node)
                && self.is_made_by(point, *node)
                && Some(point.time) > last.good_at
                && !self.is_outrun(point, *node)
        })
    }

    /// Whether a move has taken the data from `node` after `point`, and so before its report. A copy gets
    /// a position only while its node has the live data.
    fn is_outrun(self, point: &RestorePoint, node: NodeId) -> bool {
        let follows = |it: &Transfer| {
            let has_switched = matches!(it.step, TransferStep::Switched { .. });
            has_switched && it.is_move() && it.from == Some(node) && it.since >= point.time
        };
        // A live backup goes on reading, and misses the directory of a slot that moves by itself.
        let may_tear = |it: &Transfer| {
            let mut parts = it.parts.iter().filter(|part| part.volume == self.volume);
            point.kind == LIVE_BACKUP && parts.any(|part| !part.slots.is_empty())
        };
        point.position.is_some()
            && transfers_of(self.view, self.volume).any(|it| follows(it) && !may_tear(it))
    }

    fn absence(self) -> String {
        let which = match (&self.wish.name, self.wish.at) {
            (Some(name), _) => format!("with the name {name}"),
            (None, Some(at)) => format!("of {at} or earlier"),
            (None, None) => "of these data".to_owned(),
        };
        format!("there is no snapshot or backup {which}: {ADVICE}")
    }
}
