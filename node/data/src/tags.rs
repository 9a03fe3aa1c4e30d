//! The tags of a backup, which say what it has and which cluster has made it.

use swarm_model::epoch::Epoch;
use swarm_model::id::ObjectId;
use swarm_model::view::View;

use crate::copies::Position;

const LIVE: &str = "live";

/// What the tags say. A backup that restic has made has none.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Tags {
    /// The slots whose data it has.
    pub slots: Vec<u32>,
    /// Whether the files could change while they were read.
    pub is_live: bool,
    /// Tells a cluster from its restored copies, which have the same ids.
    pub epoch: Option<Epoch>,
    /// See [`BackupPlan::since`](swarm_model::backup::BackupPlan::since).
    pub since_ms: u64,
    /// Its place in the history of the data.
    pub position: Option<Position>,
    /// The other volumes of its run.
    pub with: Vec<ObjectId>,
}

impl Tags {
    /// The tags as words.
    pub fn write(&self) -> Vec<String> {
        let mut all = Vec::from_iter(self.slots.iter().map(|it| format!("slot={it}")));
        all.extend(self.is_live.then(|| LIVE.to_owned()));
        all.extend(self.epoch.map(|it| format!("epoch={}.{}", it.number, it.mark)));
        all.push(format!("since={}", self.since_ms));
        all.extend(
            self.position.map(|it| format!("position={}.{}.{}", it.epoch, it.revision, it.run_ms)),
        );
        all.extend(self.with.iter().map(|it| format!("with={it}")));
        all
    }

    /// Ignores unknown and invalid words.
    pub fn read(tags: &[String]) -> Self {
        let mut found = Self::default();
        for tag in tags {
            match tag.split_once('=') {
                Some(("slot", number)) => found.slots.extend(number.parse::<u32>()),
                Some(("since", ms)) => found.since_ms = ms.parse().unwrap_or(0),
                Some(("epoch", text)) => {
                    found.epoch = numbers(text).map(|[number, mark]| Epoch { number, mark });
                }
                Some(("position", text)) => {
                    found.position = numbers(text).map(|[epoch, revision, run_ms]| Position {
                        epoch,
                        revision,
                        run_ms,
                    });
                }
                Some(("with", id)) => found.with.extend(id.parse::<ObjectId>()),
                _ => found.is_live |= tag == LIVE,
            }
        }
        found
    }
}

fn numbers<const COUNT: usize>(text: &str) -> Option<[u64; COUNT]> {
    text.split('.').map(|it| it.parse().ok()).collect::<Option<Vec<u64>>>()?.try_into().ok()
}

/// The present epoch of the cluster.
pub fn epoch(view: &View) -> Option<Epoch> {
    view.cluster.as_ref().map(|it| it.epoch)
}
