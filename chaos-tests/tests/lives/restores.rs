//! Lists the backups at the targets, and begins the restore that the product chooses.

use swarm_control::transfers::plan_restore;
use swarm_data::choice::{Part, Wish, choose, mismatch};
use swarm_data::point::RestorePoints;
use swarm_data::targets;
use swarm_model::id::ObjectId;

use super::feature::Feature;
use super::world::{LEADER, Mistake, World};

impl World {
    /// Models `volume_backup::points::at_targets`.
    fn list(&self, id: ObjectId) -> RestorePoints {
        let plan = &self.view.backups[&id];
        let (mut all, mut is_one_whole) = (RestorePoints::default(), false);
        for target in plan.policy.targets() {
            let (points, warnings) = (all.points.len(), all.warnings.len());
            for place in targets::for_reading(&self.view, target) {
                if self.reaches(LEADER, &place) {
                    let there =
                        self.backups.iter().filter(|it| it.volume == id && it.place == place);
                    all.points.extend(there.map(|it| it.point.clone()));
                } else if targets::is_known(plan, &place) {
                    all.warnings.push(format!("{} is silent", targets::text(&self.view, &place)));
                }
            }
            is_one_whole |= all.points.len() > points && all.warnings.len() == warnings;
        }
        if is_one_whole {
            all.warnings.clear();
        }
        all
    }

    /// Like a failover, the user does not go on after a warning that the volumes may not fit together.
    pub(super) fn restore(
        &mut self,
        volumes: &[ObjectId],
        mut wish: Wish,
        cause: Feature,
    ) -> Result<(), String> {
        let (view, now) = (self.view.clone(), self.now());
        let found = Vec::from_iter(volumes.iter().map(|id| (*id, self.list(*id))));
        if self.mistake == Some(Mistake::NewestByClock) && wish.name.is_none() {
            let points = found.iter().flat_map(|(_, it)| &it.points);
            wish.name = points.max_by_key(|it| it.time).map(|it| it.name.clone());
        }
        let is_single = self.mistake == Some(Mistake::VolumesChosenSingly);
        let (mut from, mut parts) = (None, Vec::<Part>::new());
        for group in found.chunks(if is_single { 1 } else { found.len() }) {
            for (node, chosen) in choose(&view, group, &wish, now)? {
                from = node;
                parts.extend(chosen);
            }
        }
        if let Some(why) = from.filter(|_| !is_single).and_then(|it| mismatch(&view, it, &parts)) {
            return Err(why);
        }

        let id = ObjectId::draw(&mut self.chance);
        self.apply(plan_restore(&view, id, (from, parts.as_slice()), &wish, now)?)?;
        self.causes.insert(id, cause);
        for (_, _, point) in &parts {
            self.note(LEADER, &format!("{cause:?} takes {}", point.name));
            if cause != Feature::RestoreByName {
                let backup = self.backups.iter().find(|it| it.point.name == point.name);
                self.ledger.check_choice(backup.expect("it was listed").rows);
            }
        }
        Ok(())
    }
}
