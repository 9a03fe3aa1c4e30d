//! What a site stores in its own log. It suffices to finish or undo a release after a reboot, without the hub.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use swarm_model::epoch::Encounter;
use swarm_model::labels::Labels;
use swarm_model::units::Timestamp;

use crate::error::Error;
use crate::records::ReleaseKind;
use crate::spec::FleetId;
use crate::summary::Stage;
use crate::target::{Order, Target};

/// The durable state of a site's agent.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct AgentState {
    /// The newest target.
    pub target: Target,
    /// How the target came.
    pub source: Source,
    /// The hold that is in effect.
    pub hold: Option<Hold>,
    /// The fleets that the site has ever started. A removed fleet keeps its number here.
    pub fleets: BTreeMap<FleetId, Installed>,
    /// The hub's holds that have vanished without an order, as after its restore.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub lost_holds: BTreeSet<FleetId>,
}

/// How a target reaches a site.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Source {
    /// Over the link.
    #[default]
    Link,
    /// As files.
    Bundle,
}

/// Stops updates and corrections.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Hold {
    /// The end by the site's clock.
    pub until: Timestamp,
    /// The length, which ends the hold even if the clock is set back.
    pub span_ms: u64,
}

/// A release with the values that the site fills in.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct Applied {
    /// The release and the shares.
    pub order: Order,
    /// The site's labels.
    pub labels: Labels,
}

/// One fleet on a site.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct Installed {
    /// The last order that the site has started.
    pub attempt: Applied,
    /// How far the attempt is: `Applying`, `Soaking`, `Done`, `Restoring` or `Failed`.
    pub stage: Stage,
    /// Whether the attempt came over the link, and must therefore leave it intact.
    pub needs_link: bool,
    /// How often the agent has started anew during the attempt.
    pub restarts: u32,
    /// The last release that passed its soak.
    pub running: Option<Applied>,
    /// The release before that.
    pub previous: Option<Order>,
    /// The highest number that the site has started. It accepts no lower one.
    pub floor: u64,
    /// The mark of that release.
    pub floor_mark: u32,
    /// Why that release has failed.
    pub failure: Option<String>,
    /// Whether the fleet has taken over local objects, which stay after a failed first release.
    pub adopted: bool,
    /// The lowest number that has ever failed here.
    pub first_failure: Option<u64>,
    /// The running release with its former labels, until it is healthy with the new ones.
    pub fallback: Option<Applied>,
    /// The labels with which the running release has failed, and why.
    pub rejected: Option<(Labels, String)>,
    /// Whether the attempt has replaced one that was still on trial, or being undone.
    pub follows_trial: bool,
    /// The newest files that have been healthy: see [`Order::origin`].
    pub reached: u64,
}

impl Installed {
    /// The release that the site's objects should match now.
    pub fn current(&self) -> Option<&Applied> {
        let is_tried = self.is_trying() && self.attempt.order.kind != ReleaseKind::Removal;
        if is_tried { Some(&self.attempt) } else { self.running.as_ref() }
    }

    pub(super) fn rejects(&self, labels: &Labels) -> bool {
        self.rejected.as_ref().is_some_and(|it| it.0 == *labels)
    }

    pub(super) fn is_trying(&self) -> bool {
        matches!(self.stage, Stage::Applying | Stage::Soaking)
    }

    /// Whether the site may have objects of the fleet.
    pub(super) fn has_objects(&self) -> bool {
        self.running.is_some()
            || self.is_trying()
            || self.stage == Stage::Restoring
            || (self.adopted && self.stage == Stage::Failed)
    }
}

impl AgentState {
    /// The record's key.
    pub const KEY: &str = "agent";

    /// Checks that a target is no replay. Numbers decide, never clocks.
    ///
    /// # Errors
    /// The site has a newer target.
    pub fn check(&self, target: &Target, source: Source) -> Result<(), Error> {
        let (own, new) = (self.target.serial, target.serial);
        let is_old = match own.epoch.meet(new.epoch) {
            Encounter::Same => new.revision < own.revision,
            Encounter::Newer | Encounter::Rival => false,
            // A hub that was restored from an old backup can have a lower epoch. A link is no recording.
            Encounter::Older => source == Source::Bundle,
        };
        if is_old {
            return Err(Error::Conflict(format!(
                "this site already has a newer target from its hub ({}.{}, not {}.{})",
                own.epoch, own.revision, new.epoch, new.revision
            )));
        }
        Ok(())
    }

    /// Takes a target that has passed [`Self::check`].
    pub(super) fn follow(&mut self, target: Target, source: Source) {
        self.lost_holds.append(&mut self.target.holds);
        self.lost_holds.retain(|id| {
            let runs = self.fleets.get(id).is_some_and(Installed::has_objects);
            runs && !target.holds.contains(id) && !target.fleets.contains_key(id)
        });
        (self.target, self.source) = (target, source);
    }

    /// Notes about what a restored hub has lost.
    pub fn losses(&self) -> impl Iterator<Item = String> {
        let holds = self.lost_holds.iter().map(|id| format!("{}{id}", crate::summary::LOST_HOLD));
        self.lost_labels().into_iter().chain(holds)
    }

    /// A note if a fleet that gets no orders runs with labels that the hub does not have.
    fn lost_labels(&self) -> Option<String> {
        let idle = self.fleets.iter().filter(|(id, _)| !self.target.fleets.contains_key(id));
        let labels = idle.flat_map(|(_, it)| &it.running).flat_map(|it| &it.labels);
        let lost = labels.filter(|(key, value)| self.target.labels.get(*key) != Some(value));
        let lost = BTreeSet::from_iter(lost.map(|(key, value)| format!("{key}={value}")));
        (!lost.is_empty())
            .then(|| format!("{}{}", crate::summary::LOST_LABELS, Vec::from_iter(lost).join(",")))
    }

    /// The releases whose content and images the site must keep.
    pub fn needed(&self) -> impl Iterator<Item = (&FleetId, &Order)> {
        let installed = self.fleets.iter().flat_map(|(id, fleet)| {
            let attempt = (fleet.stage != Stage::Failed).then_some(&fleet.attempt.order);
            let orders =
                [attempt, fleet.running.as_ref().map(|it| &it.order), fleet.previous.as_ref()];
            orders.into_iter().flatten().map(move |order| (id, order))
        });
        self.target
            .fleets
            .iter()
            .chain(installed)
            .filter(|(_, order)| order.kind != ReleaseKind::Removal)
    }
}
