//! The copies of mirrored volumes. One command changes the primary, the home of the data, and their users.

use std::collections::BTreeSet;
use std::sync::Arc;

use swarm_model::event::{Action, Subject};
use swarm_model::feature::Feature;
use swarm_model::id::{NodeId, ObjectId};
use swarm_model::kind::Kind;
use swarm_model::mirror::record::{Change as Shift, Proposal, Record, Stamp, Standing};
use swarm_model::mirror::{
    Arrangement, CopyHolder, CopyReport, CopySet, Mirror, MirrorEdit, MirrorStep, PRIMARY,
    SetVersion,
};
use swarm_model::object::{Declaration as _, Object};
use swarm_model::outcome::{Outcome, Rejection};
use swarm_model::spec_error::SpecError;
use swarm_model::task::Task;
use swarm_model::units::Bytes;
use swarm_model::volume::VolumeSpec;

use super::{Change, DONE};

/// The most characters of a reported problem, and the most bytes of a key.
const REPORT_MAX: (usize, usize) = (500, 128);

impl Change<'_> {
    pub(super) fn edit_mirrors(&mut self, edit: &MirrorEdit) -> Outcome {
        let _is_applied = match edit {
            MirrorEdit::Step(node, volume, step) => self.take_step(*node, *volume, step),
            MirrorEdit::Promote(node, volumes) => self.promote(*node, volumes),
            MirrorEdit::Arrange(volume, base, wish) => self.arrange(*volume, *base, *wish),
            MirrorEdit::Force(node, volumes) => return self.force(*node, volumes),
        };
        DONE
    }

    /// Changes the entry of a volume, and drops it once nothing is left of its copies.
    fn with_mirror(&mut self, volume: ObjectId, change: impl FnOnce(&mut Mirror)) -> Option<()> {
        change(Arc::make_mut(self.view.mirrors.get_mut(&volume)?));
        if !self.view.is_mirrored(volume) && self.view.mirrors[&volume].spare.is_empty() {
            self.view.mirrors.remove(&volume);
        }
        Some(())
    }

    /// Follows the spec of a new or changed object.
    pub(super) fn follow_mirror_spec(&mut self, object: &Object) {
        let Some(spec) = VolumeSpec::of(&object.spec).and_then(|it| it.mirror) else { return };
        if spec.is_on() {
            self.view.mirrors.entry(object.id).or_default();
        }
        self.with_mirror(object.id, |mirror| {
            if mirror.spec != spec && mirror.set.is_none() {
                mirror.reports.clear();
            }
            mirror.spec = spec;
        });
    }

    /// Refuses copies for data that differ between nodes, and a size below the present one.
    pub(super) fn check_mirror_spec(
        &self,
        id: ObjectId,
        new: &VolumeSpec,
    ) -> Result<(), SpecError> {
        let Some(spec) = new.mirror.filter(|it| it.is_on()) else { return Ok(()) };
        let size = self.view.copy_set(id).map_or(0, |it| it.record.size());
        // A task that is about to start has no record of its data yet.
        let users = self.view.tasks_with(Feature::Uses(id)).filter(|it| it.holds_node());
        let users = users.filter(|_| !self.view.is_mirrored(id)).filter_map(|it| it.node);
        let holders =
            self.view.volume_data.get(&id).into_iter().flat_map(|it| it.nodes.keys().copied());
        let reason = if BTreeSet::from_iter(holders.chain(users)).len() > 1 {
            "the volume has different data on several nodes: move them to one node, or remove all but one"
                .to_owned()
        } else if Record::new(spec.size.0).size() < size {
            format!(
                "the volume has {}, and cannot shrink: convert it with --copies 1 first",
                Bytes(size)
            )
        } else {
            return Ok(());
        };
        Err(SpecError::new("Mirror", reason))
    }

    fn take_step(&mut self, node: NodeId, volume: ObjectId, step: &MirrorStep) -> Option<()> {
        let mirror = self.view.mirrors.get(&volume)?.clone();
        let is_primary = self.view.primary_of(volume) == Some(node);
        let own_set = |id| mirror.set.as_ref().filter(|it| it.id == id && is_primary);
        match step {
            MirrorStep::Begin(id, size) => {
                let mut open = self.view.transfers.values().filter(|it| it.occupies(node));
                let is_moving = open.any(|it| it.parts.iter().any(|part| part.volume == volume));
                let is_alone = self.view.volume_data.get(&volume)?.nodes.len() == 1;
                let is_due = is_primary
                    && is_alone
                    && mirror.set.is_none()
                    && !is_moving
                    && size.0 < 1 << 60;
                let set = is_due.then(|| CopySet::first(*id, node, *size))?;
                self.with_mirror(volume, |it| {
                    (it.set, it.heir, it.deposed) = (Some(set), None, None)
                })?;
                self.announce_primary(volume, node);
                Some(())
            }
            MirrorStep::Change(id, proposal) => {
                let (Shift::Drop(_) | Shift::Enlist(_) | Shift::Admit(_) | Shift::Raise(_)) =
                    proposal.change
                else {
                    return None;
                };
                let record = own_set(*id)?.record.changed(*proposal).ok()?;
                self.put_record(volume, record)?;
                // A copy that seemed to be lost may have come back.
                self.set_filled(volume, node, true)
            }
            MirrorStep::End(id) => {
                own_set(*id)?;
                self.end_copies(volume, |it| it != node)
            }
            MirrorStep::Release => self.with_mirror(volume, |it| _ = it.spare.remove(&node)),
            MirrorStep::Lose(id) => {
                mirror.set.as_ref().filter(|it| it.id == *id)?;
                self.set_filled(volume, node, false)
            }
            MirrorStep::Report(report) => {
                let is_holder =
                    mirror.set.as_ref().is_some_and(|it| it.holders.contains_key(&node));
                let is_valid = (is_primary || is_holder) && report.key.len() <= REPORT_MAX.1;
                let problem = report.problem.chars().take(REPORT_MAX.0).collect();
                let report = is_valid.then(|| CopyReport { problem, ..report.clone() })?;
                self.with_mirror(volume, |it| drop(it.reports.insert(node, report)))
            }
        }
    }

    fn set_filled(&mut self, volume: ObjectId, node: NodeId, was_filled: bool) -> Option<()> {
        let set = Arc::make_mut(self.view.mirrors.get_mut(&volume)?).set.as_mut()?;
        set.holders.get_mut(&node).map(|it| it.was_filled = was_filled)
    }

    fn put_record(&mut self, volume: ObjectId, record: Record) -> Option<()> {
        let set = Arc::make_mut(self.view.mirrors.get_mut(&volume)?).set.as_mut()?;
        set.holders.retain(|_, it| record.standing(it.copy).is_some());
        for holder in set.holders.values_mut() {
            let is_current = |it: &Record| it.standing(holder.copy) == Some(Standing::Current);
            holder.was_filled |= is_current(&record) && !is_current(&set.record);
        }
        set.record = record;
        Some(())
    }

    fn set_at(&self, volume: ObjectId, base: SetVersion) -> Option<&CopySet> {
        self.view.copy_set(volume).filter(|it| it.version() == base)
    }

    fn arrange(&mut self, volume: ObjectId, base: SetVersion, wish: Arrangement) -> Option<()> {
        let set = self.set_at(volume, base)?;
        let is_free = |node| {
            self.view.nodes.contains_key(&node)
                && !set.holders.contains_key(&node)
                && !self.view.mirrors[&volume].spare.contains_key(&node)
        };
        let change = match wish {
            Arrangement::Add(node) => is_free(node).then_some(Shift::Add)?,
            Arrangement::Remove(node) => Shift::Remove(set.holders.get(&node)?.copy),
            Arrangement::Grow(size) => Shift::Grow(size.0),
        };
        let record = set.record.changed(Proposal { epoch: base.epoch, change }).ok()?;
        let newest = record.secondaries().map(|(copy, _)| copy).max();
        self.put_record(volume, record)?;

        let is_member = |node| self.view.nodes.contains_key(&node);
        match wish {
            Arrangement::Add(node) => {
                let holder = CopyHolder { copy: newest?, was_filled: false };
                self.with_mirror(volume, |mirror| {
                    mirror.set.iter_mut().for_each(|it| _ = it.holders.insert(node, holder));
                })
            }
            Arrangement::Remove(node) => {
                let spare = is_member(node).then_some((node, base.set));
                self.with_mirror(volume, |mirror| {
                    mirror.reports.remove(&node);
                    mirror.spare.extend(spare);
                })
            }
            Arrangement::Grow(_) => Some(()),
        }
    }

    fn promote(&mut self, node: NodeId, volumes: &[(ObjectId, SetVersion, Stamp)]) -> Option<()> {
        let next = volumes.iter().map(|(volume, base, stamp)| {
            let set = self.set_at(*volume, *base)?;
            let change = Shift::Promote(set.holders.get(&node)?.copy, *stamp);
            Some((*volume, set.record.changed(Proposal { epoch: base.epoch, change }).ok()?))
        });
        for (volume, record) in next.collect::<Option<Vec<_>>>()? {
            self.put_record(volume, record);
            self.set_filled(volume, node, true);
            self.rehome(volume, node);
        }
        Some(())
    }

    /// Makes the current copy of `node` the primary, after the users have stopped.
    pub(super) fn switch_primary(&mut self, volume: ObjectId, node: NodeId) -> Option<()> {
        let CopySet { record, holders, .. } = self.view.copy_set(volume)?;
        // The old primary has checked the copy's stamp when it opened their session.
        let change = Shift::Switch(holders.get(&node)?.copy, record.floor());
        let record = record.changed(Proposal { epoch: record.epoch(), change }).ok()?;
        self.put_record(volume, record)
    }

    fn force(&mut self, node: NodeId, volumes: &[(ObjectId, SetVersion)]) -> Outcome {
        let deposed = volumes.iter().map(|(volume, base)| {
            let set =
                self.set_at(*volume, *base).filter(|_| self.view.nodes.contains_key(&node))?;
            set.holders.get(&node)?.was_filled.then(|| (*volume, set.primary()))
        });
        let Some(deposed) = deposed.collect::<Option<Vec<_>>>() else {
            let error =
                SpecError::new("Node", "the copies have changed meanwhile: see `swarm volume ls`");
            return Err(Rejection::Invalid { kind: Kind::Volume, error });
        };
        deposed
            .into_iter()
            .for_each(|(volume, primary)| self.bequeath(volume, node, Some(primary)));
        DONE
    }

    fn bequeath(&mut self, volume: ObjectId, heir: NodeId, deposed: Option<NodeId>) {
        self.with_mirror(volume, |it| {
            (it.set, it.reports) = Default::default();
            (it.heir, it.deposed) = (Some(heir), deposed);
        });
        self.rehome(volume, heir);
    }

    /// After a recovery, copies may have stored records that the state lacks. So one copy begins a new set, and
    /// the others are set aside. A backup may be older than any number of failovers, so it chooses no copy.
    pub(super) fn recover_mirrors(&mut self, is_from_backup: bool) {
        for (volume, mirror) in self.view.mirrors.clone() {
            self.with_mirror(volume, |it| it.spare.clear());
            if is_from_backup {
                self.end_copies(volume, |_| false);
                continue;
            }
            let stays = |node| self.view.nodes.contains_key(&node);
            if let Some(heir) = mirror.set.as_ref().and_then(|it| it.heir(stays)) {
                self.bequeath(volume, heir, None);
            }
        }
    }

    /// Ends the set of a volume whose data are replaced, deleted or given up.
    pub(super) fn end_copies(
        &mut self,
        volume: ObjectId,
        is_spare: impl Fn(NodeId) -> bool,
    ) -> Option<()> {
        let holders = self.view.copy_set(volume).into_iter().flat_map(|set| {
            let members = set.holders.keys().filter(|it| self.view.nodes.contains_key(*it));
            members.filter(|it| is_spare(**it)).map(|node| (*node, set.id))
        });
        let spare = Vec::from_iter(holders);
        self.with_mirror(volume, |it| {
            (it.set, it.heir, it.deposed, it.reports) = Default::default();
            it.spare.extend(spare);
        })
    }

    /// Lets each node with a copy of a removed volume delete it like other data.
    pub(super) fn remove_mirror(&mut self, volume: ObjectId) {
        let Some(mirror) = self.view.mirrors.remove(&volume) else { return };
        let holders = mirror.set.iter().flat_map(|it| it.holders.keys());
        for node in holders.chain(mirror.spare.keys()) {
            if self.view.nodes.contains_key(node) {
                let data = Arc::make_mut(self.view.volume_data.entry(volume).or_default());
                data.nodes.entry(*node).or_default();
            }
        }
    }

    /// Forgets the spare copies of a removed node. The leader removes its other copies.
    pub(super) fn forget_spare_copies(&mut self, node: NodeId) {
        for (volume, _) in self.view.mirrors.clone() {
            self.with_mirror(volume, |it| _ = it.spare.remove(&node));
        }
    }

    /// Gives all slots of a volume to `node`, and gives up their tasks on the former primary.
    fn rehome(&mut self, volume: ObjectId, node: NodeId) {
        let data = Arc::make_mut(self.view.volume_data.entry(volume).or_default());
        let former = std::mem::take(&mut data.nodes);
        data.nodes.insert(node, former.values().flatten().copied().collect());

        let tasks = former.keys().filter(|it| **it != node).flat_map(|it| self.view.tasks_on(*it));
        let uses = |task: &&Arc<Task>| {
            task.mounted().runtime.program().volumes().any(|it| it.volume == Some(volume))
        };
        for task in Vec::from_iter(tasks.filter(uses).cloned()) {
            self.orphan(Task::clone(&task), "its volume has failed over to another node");
        }
        self.announce_primary(volume, node);
    }

    fn announce_primary(&mut self, volume: ObjectId, node: NodeId) {
        let Some(object) = self.view.objects.get(&volume).cloned() else { return };
        let (subject, more) =
            (Subject::Object(Kind::Volume, volume), [(PRIMARY, node.to_string())]);
        self.emit(subject, Action::Update, object.spec.name().as_str(), &more);
    }
}
