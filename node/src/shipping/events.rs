//! Copies the cluster's events into the leader's journal, from which they are shipped like any log.
//!
//! No cursor is replicated. A new leader repeats the events of its predecessor's last seconds instead.

use std::collections::VecDeque;
use std::fs;
use std::time::Duration;

use serde_json::json;
use swarm_model::event::{Event, Subject};
use swarm_model::log_sink::LogKind;
use swarm_model::meta::Revision;
use swarm_runtime::logs::Spool;
use swarm_shipping::journal;
use tokio::time::{Instant, sleep};

use crate::worker::Worker;

/// The file in the spool with the last revision that needs no copy. It is not synced: its loss repeats events.
const FILE: &str = "events-revision";
/// A leader that is heard this long after an event has copied it.
const OVERLAP: Duration = Duration::from_secs(5);
/// The leader copies the events of this time together.
const BATCH: Duration = Duration::from_millis(100);

/// Runs until the node shuts down.
pub(super) async fn copy(worker: &Worker) {
    let path = Spool::of(worker.logs.dirs().0).dir.join(FILE);
    let stored = path.clone();
    let stored = worker.work.run(|| fs::read_to_string(stored).ok()?.parse().ok()).await;
    let mut views = worker.consensus.views();
    let sinks = views.peek().log_sinks.clone();
    let first = sinks
        .values()
        .filter(|it| it.settings.selector.has(LogKind::Events))
        .map(|it| it.meta.version.0 - 1)
        .min();
    let (mut done, mut recent) = (Revision(first.max(stored).unwrap_or_default()), VecDeque::new());
    // A recovery can take the replica back to an earlier revision.
    let mut is_checked = false;
    while !is_checked || views.wait_for(|it| it.revision > done).await.is_ok() {
        let is_leader = worker.leadership.borrow().is_some();
        sleep(if is_leader { BATCH } else { OVERLAP / 5 }).await;
        let (newest, before, mut text) = (views.peek().revision, done, String::new());
        if is_leader && journal::is_open() {
            (done, is_checked) = (done.min(newest), true);
            let events = worker.consensus.events(Some(done)).or_else(|gone| {
                text = json!({"Type": "gap", "After": done, "Revision": gone.oldest}).to_string()
                    + "\n";
                worker.consensus.events(None)
            });
            text.extend(
                events.iter().flatten().filter(|it| it.revision <= newest).map(|it| line(it)),
            );
            done = newest;
            recent.clear();
        } else if let Some(silence) = worker.consensus.leader_silent().filter(|_| !is_leader) {
            if recent.back().is_none_or(|(_, last)| *last != newest) {
                recent.push_back((Instant::now(), newest));
            }
            while let Some((_, old)) = recent.pop_front_if(|it| it.0.elapsed() > OVERLAP + silence)
            {
                (done, is_checked) = (old, true);
            }
        }
        if done != before {
            let path = path.clone();
            let store = move || {
                journal::write(LogKind::Events, text.as_bytes());
                fs::write(path, done.to_string()).ok();
            };
            worker.work.run(store).await;
        }
    }
}

fn line(event: &Event) -> String {
    let id = match event.subject {
        Subject::Cluster => event.name.clone(),
        Subject::Node(id) => id.to_string(),
        Subject::Service(id) => id.to_string(),
        Subject::Task { task, .. } => task.to_string(),
        Subject::Object(_, id) => id.to_string(),
        Subject::Token(id) => id.to_string(),
    };
    let line = json!({
        "Revision": event.revision,
        "Time": event.at,
        "Type": event.subject.kind().to_string(),
        "Action": event.action,
        "ID": id,
        "Name": event.name,
        "Namespace": event.place.as_ref().map(|it| &it.namespace),
        "Attributes": event.attributes,
    });
    format!("{line}\n")
}
