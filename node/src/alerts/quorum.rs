//! The alert about a lost quorum. It cannot be replicated, so its sender keeps it in a file.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use swarm_alerts::Policy;
use swarm_file::memory::memory_dir;
use swarm_gate::alerts::quorum::{SILENCE, problem};
use swarm_model::alert::{Alert, AlertMessage, AlertRule, Alerts};
use swarm_model::id::ObjectId;
use swarm_model::node::Role;
use swarm_model::units::Timestamp;
use swarm_model::view::View;
use tokio::sync::watch;

use crate::config;
use crate::core::Core;

/// After a power cut, the first manager that has started waits this many times as long for the others.
const AT_START: u32 = 5;
const FILE: &str = "quorum-alert.json";

/// The newest message about the quorum, and who has heard of the outage. There is no queue: a message that is no
/// longer true is not sent.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct Notice {
    message: Option<Arc<AlertMessage>>,
    /// The channels that wait for the end, each with the number of the last message that it has got.
    heard: BTreeMap<ObjectId, u64>,
}

fn is_end(message: &AlertMessage) -> bool {
    message.alerts.iter().all(|it| it.ended_at.is_some())
}

impl Notice {
    pub(super) fn replace(&mut self, message: AlertMessage) {
        let number = self.message.as_ref().map_or(0, |it| it.number) + 1;
        self.message = Some(Arc::new(AlertMessage { number, ..message }));
    }

    /// The message that `channel` has to get now.
    pub(super) fn due(&self, channel: ObjectId, has_quorum: bool) -> Option<Arc<AlertMessage>> {
        let heard = self.heard.get(&channel);
        self.message.clone().filter(|it| match is_end(it) {
            true => heard.is_some(),
            false => !has_quorum && heard != Some(&it.number),
        })
    }

    pub(super) fn delivered(&mut self, channel: ObjectId, message: &AlertMessage) {
        if is_end(message) {
            self.heard.remove(&channel);
        } else {
            self.heard.insert(channel, message.number);
        }
    }

    /// Returns whether there was a channel that `table` no longer has.
    pub(super) fn forget_removed(&mut self, table: &Alerts) -> bool {
        let before = self.heard.len();
        self.heard.retain(|id, _| table.channels.iter().any(|it| it.id == *id));
        self.heard.len() < before
    }
}

/// The notice of the previous daemon. A damaged file only costs the message about the end.
pub(super) async fn load(core: &Core) -> Notice {
    let dir = core.data_dir.clone();
    let read = |dir: &Path| config::load(&dir.join(FILE)).ok().flatten();
    core.work.run(move || read(&memory_dir(&dir)).or_else(|| read(&dir)).unwrap_or_default()).await
}

/// Stores the notice in the data directory `dir`, or in memory if its disk is the trouble. Blocks.
fn store(dir: &Path, notice: &Notice) {
    let memory = memory_dir(dir);
    let (own, spare) = (dir.join(FILE), memory.join(FILE));
    if notice.heard.is_empty() {
        std::fs::remove_file(own).ok();
    } else if config::save(&own, notice).is_err() {
        std::fs::create_dir_all(memory).ok();
        if let Err(error) = config::save(&spare, notice) {
            tracing::warn!(%error, "cannot store the alert about the quorum");
        }
        return;
    }
    std::fs::remove_file(spare).ok();
}

/// Keeps the notice in a file while a channel waits for the end.
pub(super) async fn keep(core: &Core, notice: &watch::Sender<Notice>) {
    let mut changes = notice.subscribe();
    while changes.changed().await.is_ok() {
        let (notice, dir) = (changes.borrow_and_update().clone(), core.data_dir.clone());
        core.work.run(move || store(&dir, &notice)).await;
    }
}

/// Whether this node is in contact with a leader that has a majority. A node that cannot write is not.
pub(super) fn exists(core: &Core) -> bool {
    core.standing.fence.is_none() && core.silence().is_some_and(|it| it <= core.stretch(SILENCE))
}

/// What a node remembers about its quorum.
#[derive(Default)]
pub(super) struct Outage {
    has_had_quorum: bool,
    /// Whether there is a quorum, and since which uptime and time.
    state: Option<(bool, Duration, Timestamp)>,
    /// The firing alert, and the uptime of its last message.
    told: Option<(Alert, Duration)>,
}

impl Outage {
    /// Continues the outage that a previous daemon has announced.
    pub(super) fn after(notice: &Notice) -> Self {
        let alert =
            notice.message.iter().flat_map(|it| &it.alerts).find(|it| it.ended_at.is_none());
        Self { told: alert.map(|it| (it.clone(), Duration::ZERO)), ..Self::default() }
    }

    /// The message that this node has to send now.
    pub(super) fn check(
        &mut self,
        core: &Core,
        view: &View,
        has_quorum: bool,
        uptime: Duration,
    ) -> Option<AlertMessage> {
        let (policy, now) = (Policy(&view.alerts), core.clock.now());
        self.has_had_quorum |= has_quorum;
        self.state.take_if(|it| it.0 != has_quorum);
        let (_, changed, since) = *self.state.get_or_insert((has_quorum, uptime, now));
        let alert = if has_quorum {
            let (alert, _) = self.told.take_if(|_| uptime - changed >= policy.resolve())?;
            Alert { ended_at: Some(since), ..alert }
        } else {
            let delay = policy.rule(AlertRule::NoQuorum, None).delay;
            let is_due = match &self.told {
                Some((_, at)) => uptime - *at >= policy.repeat(),
                None => uptime - changed >= delay * if self.has_had_quorum { 1 } else { AT_START },
            };
            let heard = core.heard();
            let managers = view.nodes.values().filter(|it| it.spec.role == Role::Manager);
            let sender = managers.map(|it| it.id).find(|id| *id == core.id || heard.contains(id));
            let mut problem = problem(view, core.id, &core.consensus.status_now().voters, &heard)?;
            if let Some(why) = &core.standing.fence {
                problem = swarm_alerts::cluster::unwritable(&core.description.hostname, why);
            }
            if !is_due || sender != Some(core.id) || policy.silenced_until(&problem, now).is_some()
            {
                return None;
            }
            let alert = Alert {
                problem,
                since: self.told.as_ref().map_or(since, |it| it.0.since),
                ended_at: None,
                changed_at: None,
                told_at: Some(now),
                first_rule: None,
            };
            self.told.insert((alert, uptime)).0.clone()
        };
        Some(AlertMessage {
            number: 0,
            at: now,
            alerts: vec![alert],
            truncated: 0,
            is_digest: false,
            tenant: None,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn message(ended_at: Option<Timestamp>) -> AlertMessage {
        let (problem, at) = (swarm_alerts::no_quorum("a", 3, &[]), Timestamp::default());
        let alert = Alert {
            problem,
            since: at,
            ended_at,
            changed_at: None,
            told_at: None,
            first_rule: None,
        };
        let alerts = vec![alert];
        AlertMessage { number: 0, at, alerts, truncated: 0, is_digest: false, tenant: None }
    }

    #[test]
    fn only_who_has_heard_of_an_outage_hears_of_its_end_also_after_a_restart() {
        let ([near, far], mut notice) = ([1, 2].map(ObjectId::from_raw), Notice::default());
        notice.replace(message(None));
        let firing = notice.due(near, false).expect("is due");
        notice.delivered(near, &firing);
        assert!(notice.due(near, false).is_none() && notice.due(far, false).is_some());
        assert!(notice.due(far, true).is_none(), "the outage is over");

        let stored = serde_json::to_string(&notice).expect("is encoded");
        let mut notice: Notice = serde_json::from_str(&stored).expect("is decoded");
        assert!(Outage::after(&notice).told.is_some());
        notice.replace(message(Some(Timestamp::default())));
        assert!(notice.due(far, true).is_none());
        let end = notice.due(near, true).expect("is due");
        notice.delivered(near, &end);
        assert!(notice.due(near, true).is_none() && notice.heard.is_empty());
    }
}
