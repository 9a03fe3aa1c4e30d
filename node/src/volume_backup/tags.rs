//! The tags of a backup, which say what it has and which cluster has made it.

use swarm_model::backup::{BackupMode, BackupPlan};
use swarm_model::epoch::Epoch;
use swarm_model::view::View;

const LIVE: &str = "live";

/// What the tags say. A backup that restic has made has none.
#[derive(Debug, Default)]
pub(crate) struct Tags {
    pub(crate) slots: Vec<u32>,
    /// Whether the files could change while they were read.
    pub(crate) is_live: bool,
    /// Tells a cluster from its restored copies, which have the same ids.
    pub(crate) epoch: Option<Epoch>,
    /// See [`BackupPlan::since`].
    pub(crate) since_ms: u64,
}

impl Tags {
    pub(super) fn write(view: &View, plan: &BackupPlan, slots: &[u32]) -> Vec<String> {
        let mut all = Vec::from_iter(slots.iter().map(|it| format!("slot={it}")));
        all.extend((plan.policy.mode == BackupMode::Live).then(|| LIVE.to_owned()));
        all.extend(epoch(view).map(|it| format!("epoch={}.{}", it.number, it.mark)));
        all.push(format!("since={}", plan.since.as_millis()));
        all
    }

    pub(crate) fn read(tags: &[String]) -> Self {
        let mut found = Self::default();
        for tag in tags {
            match tag.split_once('=') {
                Some(("slot", number)) => found.slots.extend(number.parse::<u32>()),
                Some(("since", ms)) => found.since_ms = ms.parse().unwrap_or(0),
                Some(("epoch", text)) => {
                    found.epoch = text.split_once('.').and_then(|(number, mark)| {
                        Some(Epoch { number: number.parse().ok()?, mark: mark.parse().ok()? })
                    });
                }
                _ => found.is_live |= tag == LIVE,
            }
        }
        found
    }
}

pub(crate) fn epoch(view: &View) -> Option<Epoch> {
    view.cluster.as_ref().map(|it| it.epoch)
}
