//! Remembers when the programs of a service have ended. The view keeps only the last few ends.

use std::collections::BTreeMap;
use std::time::Duration;

use swarm_model::id::TaskId;
use swarm_model::meta::Version;
use swarm_model::slot::Slot;
use swarm_model::task::{ExitStatus, Task};
use swarm_model::task_state::ObservedState;
use swarm_model::units::Timestamp;

use crate::slot::{ended_at, last_exit};

/// The period in which restarts are counted.
const WINDOW: Duration = Duration::from_secs(600);
/// The period in which crashes are counted.
const LONG_WINDOW: Duration = Duration::from_secs(4 * 3600);
/// Crashes within this time count once, such as those of a program that waits for its database.
const BURST: Duration = Duration::from_secs(120);

/// The ends of one service, by slot and template.
#[derive(Debug, Default)]
pub(crate) struct Ends {
    /// The recent ends, by task and restart in place.
    pub(crate) recent: BTreeMap<(Slot, Version), BTreeMap<(TaskId, u32), Timestamp>>,
    /// The first crash of each burst, oldest first.
    crashes: BTreeMap<(Slot, Version), Vec<Timestamp>>,
    /// Crashes up to this time belong to another problem.
    explained_until: Timestamp,
}

/// When the program of `task` last failed. An end without a result was a reboot, and memory has its own rule.
pub(crate) fn crashed_at(task: &Task) -> Option<Timestamp> {
    let exit = last_exit(task).filter(|it| *it != ExitStatus::default() && !it.oom_killed)?;
    ended_at(task).filter(|_| exit.shell_code() != 0 || task.status.state == ObservedState::Failed)
}

impl Ends {
    pub(crate) fn is_empty(&self) -> bool {
        self.recent.is_empty() && self.crashes.is_empty()
    }

    /// Adds the ends that `tasks` show, and forgets the old ones.
    pub(crate) fn note(&mut self, tasks: &[&Task], now: Timestamp) {
        for task in tasks {
            let Some(at) = ended_at(task) else { continue };
            let key = (task.slot, task.template_version);
            let run = (task.id, task.status.restarts.map_or(0, |it| it.count));
            self.recent.entry(key).or_default().insert(run, at);
            if crashed_at(task).is_some() && at > self.explained_until && task.slot.run().is_none()
            {
                let own = self.crashes.entry(key).or_default();
                if own.iter().all(|it| it.since(at).max(at.since(*it)) >= BURST) {
                    own.insert(own.partition_point(|it| *it < at), at);
                }
            }
        }
        self.recent.retain(|_, own| {
            own.retain(|_, at| now.since(*at) < WINDOW);
            !own.is_empty()
        });
        self.crashes.retain(|_, own| {
            own.retain(|at| now.since(*at) < LONG_WINDOW);
            !own.is_empty()
        });
    }

    /// The highest number of crashes that a slot has had with `template`.
    pub(crate) fn crashes(&self, template: Version) -> usize {
        let own = self.crashes.iter().filter(|((_, version), _)| *version == template);
        own.map(|(_, times)| times.len()).max().unwrap_or_default()
    }

    /// Keeps the crashes up to `now` from counting.
    pub(crate) fn explain(&mut self, now: Timestamp) {
        self.crashes.clear();
        self.explained_until = now;
    }
}
