//! Draws a site and its steps from a seed. A plan also has a text form, with which a shrunk life is repeated.

use std::collections::BTreeSet;
use std::fmt;
use std::str::FromStr;

use anyhow::{Context as _, Result, ensure};
use swarm_chaos::sim::chance::Chance;

use super::feature::{Action as A, Property as P, Victim};

/// A site has one property of each group. The first is the simplest.
const GROUPS: [&[P]; 6] = [
    &[P::ThreeManagers, P::Witness, P::Workers],
    &[P::OneVolume, P::TwoVolumes, P::Folder, P::AbsoluteFolder],
    TARGETS,
    &[P::CommandLine, P::Compose, P::Manifest],
    &[P::Alone, P::Hub],
    &[P::Plain, P::Mirrored],
];
const TARGETS: &[P] = &[P::ToShare, P::ToNode, P::ToDisks, P::ToS3];
/// Number of attempts to draw a valid site.
const DRAWS: usize = 10_000;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Step {
    pub(super) action: A,
    pub(super) victim: Victim,
    /// Whether the next step follows at once. Otherwise, a command ends first, and a fault has time to act.
    pub(super) overlaps: bool,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Plan {
    pub(super) site: BTreeSet<P>,
    pub(super) steps: Vec<Step>,
}

impl Plan {
    /// Draws `length` steps. `without` has the names of properties and actions to leave out.
    pub(super) fn draw(seed: u64, length: usize, without: &[String]) -> Result<Self> {
        let is_allowed = |name: &str| !without.iter().any(|it| it == name);
        let mut chance = Chance::new(seed, "life");
        let mut plan = (0..DRAWS)
            .map(|_| Self { site: draw_site(&mut chance), steps: Vec::new() })
            .find(|plan| plan.check().is_ok() && plan.site.iter().all(|it| is_allowed(it.name())))
            .context("--without leaves no site")?;

        // Each life omits some actions, so that the others meet more often (Groce et al., "Swarm Testing", 2012).
        let mut actions = A::ALL.to_vec();
        actions.retain(|it| {
            *it == A::Heal || chance.percent(70) && is_allowed(it.name()) && plan.suits(*it)
        });
        for _ in 0..length {
            let weighted = actions.iter().flat_map(|it| vec![*it; plan.weight(*it)]);
            let action = chance.pick(&Vec::from_iter(weighted)).copied().unwrap_or(A::Heal);
            let is_any = action.has_victim() && chance.percent(50);
            let victim = chance.pick(Victim::ALL).copied().filter(|_| is_any);
            let overlaps = action != A::Heal && chance.percent(35);
            plan.steps.push(Step { action, victim: victim.unwrap_or(Victim::Holder), overlaps });
        }
        Ok(plan)
    }

    /// How likely `action` is as the next step. Faults must not pile up, or most commands would find no leader.
    fn weight(&self, action: A) -> usize {
        let recent = self.steps.iter().rev().map(|it| it.action).take_while(|it| *it != A::Heal);
        let faults = Vec::from_iter(recent.filter(|it| it.is_fault()));
        let silent = faults.iter().filter(|it| it.silences()).count();
        let is_busy = self.steps.last().is_some_and(|it| it.overlaps && !it.action.is_fault());
        match action {
            A::Heal => 12 * faults.len(),
            _ if silent > 1 || faults.contains(&A::Blackout) => 0,
            A::RestoreElsewhere | A::RemoveNode => 12 * silent,
            A::Check if faults.contains(&A::TargetOutage) => 20,
            A::Backup | A::Move => 6,
            A::Redeploy | A::Rollback if self.has(P::Hub) => 6,
            _ if action.is_fault() && is_busy => 6,
            _ => 2,
        }
    }

    pub(super) fn has(&self, property: P) -> bool {
        self.site.contains(&property)
    }

    /// Adds the simplest property of each group of which the site has none.
    pub(super) fn complete(&mut self) {
        for group in GROUPS {
            if !group.iter().any(|it| self.has(*it)) {
                self.site.insert(group[0]);
            }
        }
    }

    /// The names of the properties. Those of backups have no effect without a volume.
    pub(super) fn properties_in_use(&self) -> impl Iterator<Item = &'static str> {
        let is_of_backups = |it: &P| {
            TARGETS.contains(it)
                || matches!(it, P::Failover | P::BackupStop | P::Scheduled | P::SlowBackups)
                || matches!(it, P::DefaultPolicy | P::TwoTargets)
        };
        self.site
            .iter()
            .filter(move |it| !(self.has(P::AbsoluteFolder) && is_of_backups(it)))
            .map(|it| it.name())
    }

    /// Whether a refusal is the right result. Folders do not move.
    pub(super) fn forbids(&self, action: A) -> bool {
        matches!(action, A::Move | A::Drain) && (self.has(P::Folder) || self.has(P::AbsoluteFolder))
    }

    fn suits(&self, action: A) -> bool {
        let is_outside = self.has(P::ToShare) || self.has(P::ToS3);
        let has_volume = !self.has(P::AbsoluteFolder);
        match action {
            A::Rollback => self.has(P::Hub) || self.has(P::Compose),
            A::RestoreHub | A::HubOutage => self.has(P::Hub),
            A::RestoreSite => self.has(P::Hub) && is_outside,
            A::RotateKey => self.has(P::Autolock),
            A::Drill | A::TargetOutage => is_outside && has_volume,
            A::Backup | A::Check | A::Snapshot | A::Move => has_volume,
            A::Restore | A::RestoreEarlier | A::RestoreElsewhere => has_volume,
            _ => true,
        }
    }

    /// Fails if the site cannot be built, or cannot take a step.
    pub(super) fn check(&self) -> Result<()> {
        for group in GROUPS {
            let count = group.iter().filter(|it| self.has(**it)).count();
            ensure!(count == 1, "a site needs exactly one of: {}", list(group));
        }
        if self.has(P::Folder) || self.has(P::AbsoluteFolder) {
            ensure!(
                self.has(P::Compose) && !self.has(P::Tenant),
                "a folder needs compose, and no tenant"
            );
        }
        let is_local = [P::CommandLine, P::Folder, P::AbsoluteFolder, P::Tenant]
            .iter()
            .any(|it| self.has(*it));
        ensure!(!(self.has(P::Hub) && is_local), "a hub needs a file with volumes, and no tenant");
        let cannot_fail_over =
            [P::Workers, P::Folder, P::AbsoluteFolder].iter().any(|it| self.has(*it));
        ensure!(
            !(self.has(P::Mirrored) && cannot_fail_over),
            "copies need three voters, and no folder"
        );
        for step in &self.steps {
            ensure!(self.suits(step.action), "this site cannot take the step {step}");
        }
        Ok(())
    }
}

fn draw_site(chance: &mut Chance) -> BTreeSet<P> {
    let mut site = BTreeSet::from_iter(GROUPS.iter().filter_map(|it| chance.pick(it).copied()));
    let options = P::ALL.iter().filter(|it| !GROUPS.iter().any(|group| group.contains(it)));
    site.extend(options.filter(|_| chance.percent(40)));
    site
}

fn list(items: impl IntoIterator<Item: ToString>) -> String {
    Vec::from_iter(items.into_iter().map(|it| it.to_string())).join(",")
}

impl fmt::Display for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.action)?;
        if self.victim != Victim::Holder {
            write!(f, ":{}", self.victim)?;
        }
        f.write_str(if self.overlaps { "+" } else { "" })
    }
}

impl FromStr for Step {
    type Err = anyhow::Error;

    fn from_str(text: &str) -> Result<Self> {
        let name = text.strip_suffix('+').unwrap_or(text);
        let (action, victim) = name.split_once(':').unwrap_or((name, Victim::Holder.name()));
        Ok(Self { action: action.parse()?, victim: victim.parse()?, overlaps: name != text })
    }
}

impl fmt::Display for Plan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", list(&self.site), list(&self.steps))
    }
}

impl FromStr for Plan {
    type Err = anyhow::Error;

    fn from_str(text: &str) -> Result<Self> {
        let (site, steps) = text.split_once('/').context("a plan is PROPERTY,.../STEP,...")?;
        let mut plan = Self {
            site: site.split_terminator(',').map(str::parse).collect::<Result<_>>()?,
            steps: steps.split_terminator(',').map(str::parse).collect::<Result<_>>()?,
        };
        plan.complete();
        plan.check().map(|()| plan)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_drawn_plan_is_valid_and_can_be_read_from_its_text() {
        for seed in 0..100 {
            let plan = Plan::draw(seed, 30, &[]).unwrap();
            assert_eq!(plan.to_string().parse::<Plan>().unwrap(), plan);
            assert_eq!(Plan::draw(seed, 30, &[]).unwrap(), plan);
        }
    }

    #[test]
    fn all_features_are_drawn_except_the_excluded_ones() {
        let without = ["tenant", "drill"].map(String::from);
        let plans = Vec::from_iter((0..100).map(|seed| Plan::draw(seed, 30, &without).unwrap()));
        for property in P::ALL {
            assert_eq!(
                plans.iter().any(|it| it.has(*property)),
                *property != P::Tenant,
                "{property}"
            );
        }
        for action in A::ALL {
            let is_drawn = plans.iter().flat_map(|it| &it.steps).any(|it| it.action == *action);
            assert_eq!(is_drawn, *action != A::Drill, "{action}");
        }
    }

    #[test]
    fn an_impossible_plan_is_refused() {
        for text in ["", "witness,workers/", "folder/", "/rotate-key", "/fly", "/cut-link:all"] {
            assert!(text.parse::<Plan>().is_err(), "{text}");
        }
    }
}
