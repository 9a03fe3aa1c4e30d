//! Keeps the sealed keys of plans beyond their end, because their backups stay at the targets.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use swarm_model::backup::{BackupPlan, BackupPolicy};
use swarm_model::config::Data;
use swarm_model::id::ObjectId;
use swarm_model::record::{self, COPIES, RecordChange, RecordEdit};
use swarm_model::units::Timestamp;
use swarm_model::view::View;

use crate::{repositories, targets};

/// The keys of a present or former plan.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeptKeys {
    /// The id of the plan, to which `sealed` is bound.
    pub id: ObjectId,
    /// The directory with its repositories.
    pub directory: String,
    /// Its targets, as users write them.
    pub targets: String,
    /// When they were set.
    pub since: Timestamp,
    /// See [`BackupPlan::sealed`].
    pub sealed: Data,
}

impl KeptKeys {
    fn of(view: &View, id: ObjectId, plan: &BackupPlan) -> Self {
        let (directory, targets) =
            (repositories::parent(view, id), targets::texts(view, &plan.policy));
        Self { id, directory, targets, since: plan.since, sealed: plan.sealed.clone() }
    }

    /// Whether the plan was a default.
    pub fn is_default(&self) -> bool {
        self.directory.starts_with('*')
    }

    /// Whether the plan had one of the targets of `policy`.
    pub fn shares_target(&self, view: &View, policy: &BackupPolicy) -> bool {
        policy
            .targets()
            .any(|target| self.targets.split(", ").any(|it| it == targets::text(view, target)))
    }

    fn key(&self) -> String {
        format!("{}{}/{}", prefix(), self.id, self.since.as_millis())
    }
}

fn prefix() -> String {
    format!("{COPIES}passwords/")
}

/// The edits that keep the keys of the present plans. Those of derived plans follow from their default's.
pub fn edits(view: &View) -> impl Iterator<Item = RecordEdit> {
    view.backups.iter().filter(|(_, it)| it.policy.inherited.is_none()).filter_map(|(id, plan)| {
        let kept = KeptKeys::of(view, *id, plan);
        let expected = view.records.get(kept.key().as_str()).map(|it| it.version);
        let value =
            (expected < Some(plan.version)).then(|| serde_json::to_vec(&kept))?.ok()?.into();
        Some(RecordEdit {
            key: kept.key(),
            expected,
            change: RecordChange::Put { value, sealed: None },
        })
    })
}

/// The keys of all present and former plans.
pub fn all(view: &View) -> Vec<KeptKeys> {
    let present = view.backups.iter().map(|(id, plan)| KeptKeys::of(view, *id, plan));
    let all = kept(view, "")
        .into_iter()
        .chain(present)
        .map(|it: KeptKeys| ((it.directory.clone(), it.since, it.id), it));
    BTreeMap::from_iter(all).into_values().collect()
}

/// The keys with which the plan `id` has last written to a target of `policy`.
pub fn in_use(view: &View, id: ObjectId, policy: &BackupPolicy) -> Option<Data> {
    if let Some(plan) = view.backups.get(&id).filter(|it| it.policy.shares_target(policy)) {
        return Some(plan.sealed.clone());
    }
    let former =
        kept(view, &format!("{id}/")).into_iter().filter(|it| it.shares_target(view, policy));
    former.max_by_key(|it| it.since).map(|it| it.sealed)
}

fn kept(view: &View, below: &str) -> Vec<KeptKeys> {
    let prefix = prefix() + below;
    record::with_prefix(&view.records, &prefix)
        .filter_map(|(_, it)| serde_json::from_slice(it.value.as_slice()).ok())
        .collect()
}
