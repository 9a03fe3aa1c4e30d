//! One client's stream of events: merges the cluster's events with the node's journal, and filters them.

use std::collections::{BTreeMap, VecDeque};
use std::ops::RangeInclusive;
use std::time::Duration;

use bytes::Bytes;
use futures::stream::{self, BoxStream};
use futures::{StreamExt as _, future};
use swarm_model::clock::Clock as _;
use swarm_model::units::Timestamp;
use swarm_native::types::{ContainerState, EventEntry, EventLine};
use swarm_native::{BodyError, Point};
use swarm_net::clock::SystemClock;
use tokio::sync::watch;
use tokio::task::unconstrained;

use super::journal::{self, Log, Record};
use super::{Attributes, Event, Removals};
use crate::call::Call;
use crate::containers::{self, summary};
use crate::error::Error;
use crate::filters::Filters;
use crate::logs::time_parameter;
use crate::node::Node;
use crate::reply::{self, Reply};

const FILTERS: [&str; 12] = [
    "config",
    "container",
    "event",
    "image",
    "label",
    "network",
    "node",
    "scope",
    "secret",
    "service",
    "type",
    "volume",
];
/// Maximum number of containers whose labels one stream remembers.
const LABEL_CACHE_MAX: usize = 4096;
/// How long Compose gets to read the last output of a restarted container.
const LAST_OUTPUT: Duration = Duration::from_millis(500);

/// One stream of events.
struct Feed {
    node: Node,
    filters: Filters,
    /// Labels by container id. They are cached because events need them after the container is removed.
    labels: BTreeMap<String, Attributes>,
    removals: Removals,
    /// The cluster's events; `None` after their end.
    native: Option<BoxStream<'static, EventEntry>>,
    journal: watch::Receiver<Log>,
    /// The number of records that were read from the journal.
    read: usize,
    /// The times of the records that the client wants.
    period: RangeInclusive<Timestamp>,
    /// The records that wait for earlier events of the cluster.
    waiting: Vec<Record>,
    /// The next events, in their final order.
    ready: VecDeque<(Event, Timestamp)>,
}

impl Feed {
    async fn next(&mut self) -> Option<Bytes> {
        loop {
            while let Some((event, at)) = self.ready.pop_front() {
                if self.filters.all(&|key, value| event.matches(key, value)) {
                    wait_for_output(&self.node, &event, at).await;
                    return Some(format!("{}\n", event.to_docker(at.as_millis())).into());
                }
            }
            self.read_journal();
            // The native stream reads from memory. If it is not ready, no event precedes the waiting records.
            let native = unconstrained(self.native.as_mut()?.next());
            tokio::select! {
                biased;
                entry = native => match entry {
                    Some(entry) => self.merge(&entry).await,
                    None => {
                        self.native = None;
                        self.release(|_record| true);
                    }
                },
                () = future::ready(()), if !self.waiting.is_empty() => self.release(|_record| true),
                Ok(()) = self.journal.changed() => {}
            }
        }
    }

    fn read_journal(&mut self) {
        let log = self.journal.borrow_and_update();
        self.waiting.extend(
            log.unread(self.read)
                .filter(|it| self.period.contains(&it.at) && it.is_visible(&self.node))
                .cloned(),
        );
        self.read = log.written;
    }

    fn release(&mut self, is_due: impl Fn(&Record) -> bool) {
        self.ready.extend(self.waiting.extract_if(.., |it| is_due(it)).map(|it| (it.event, it.at)));
    }

    /// Queues the events of `entry`, and the records that belong before and between them.
    async fn merge(&mut self, entry: &EventEntry) {
        for mut event in self.removals.events(entry, &self.node.id().to_string()) {
            if event.kind == "container" {
                self.label(&mut event).await;
            }
            let exited = (event.action == "die").then(|| event.id.clone());
            if let Some(id) = &exited {
                journal::of(&self.node).send_modify(|log| log.exited(id, entry.revision));
            }
            self.read_journal();
            self.release(|it| it.after < entry.revision && !it.follows_exit);
            self.ready.push_back((event, entry.time));
            self.release(|it| it.after < entry.revision && exited.as_ref() == Some(&it.event.id));
        }
    }

    async fn label(&mut self, event: &mut Event) {
        let labels = match self.labels.remove(&event.id) {
            Some(known) => known,
            None => containers::find(&self.node, &event.id)
                .await
                .map(|it| summary::labels(&it))
                .unwrap_or_default(),
        };
        if let Some(name) =
            labels.get("com.docker.swarm.task.name").filter(|it| it.ends_with(&event.id))
        {
            // Native events shorten the slot of a global service.
            event.attributes.insert("name".to_owned(), name.clone());
        }
        if let Some(name) = event.attributes.get_mut("name") {
            *name = swarm_model::standalone::unscoped(name).to_owned();
        }
        event.attributes =
            labels.clone().into_iter().chain(std::mem::take(&mut event.attributes)).collect();
        if event.action != "destroy" && self.labels.len() < LABEL_CACHE_MAX {
            self.labels.insert(event.id.clone(), labels);
        }
    }
}

/// Delays the last `die` of a restarted container of Compose. After a restart, `compose up` opens the log when it
/// gets `start`, and cancels that request at the last `die`. The cluster may report both in one revision. The
/// delay counts from the time of the event, so several delays do not add up.
async fn wait_for_output(node: &Node, event: &Event, at: Timestamp) {
    let left = LAST_OUTPUT.saturating_sub(SystemClock.now().since(at));
    let is_compose = event.attributes.contains_key("com.docker.compose.project");
    if event.action != "die" || !is_compose || left.is_zero() {
        return;
    }
    let found = containers::find(node, &event.id).await;
    if found.is_ok_and(|it| it.restarts > 0 && !it.state.is_active()) {
        tokio::time::sleep(left).await;
    }
}

/// Streams events.
pub(crate) async fn stream(call: &Call) -> Result<Reply, Error> {
    let (node, filters) = (call.node.clone(), Filters::of(&call.query)?);
    filters.allow(&FILTERS)?;
    let [since, until] = ["since", "until"].map(|name| time_parameter(&call.query, name));
    // `since=0` means all events.
    let all = call.query.text("since").map(|_zero| Timestamp::default());
    let (since, until) = (since?.or(all), until?);
    let journal = journal::of(&node).subscribe();
    let read = if since.is_none() { journal.borrow().written } else { 0 };
    let events =
        node.ask().events(None, since.map(Point::Time), until.map(Point::Time), false).await?;
    let entries = events.lines.0.filter_map(|line| {
        std::future::ready(match line {
            Ok(EventLine::Event(entry)) => Some(entry),
            Ok(EventLine::Position { .. }) | Err(_) => None,
        })
    });
    let known = node.ask().containers().await?;
    let running = known.iter().filter(|it| it.state == ContainerState::Running);
    let running = running.map(|it| it.id.clone()).collect();

    let feed = Feed {
        node,
        filters,
        labels: known.iter().map(|entry| (entry.id.clone(), summary::labels(entry))).collect(),
        removals: Removals { running, ..Removals::default() },
        native: Some(entries.boxed()),
        journal,
        read,
        period: since.unwrap_or_default()..=until.unwrap_or(Timestamp::from_millis(u64::MAX)),
        waiting: Vec::new(),
        ready: VecDeque::new(),
    };
    let events = stream::unfold(feed, |mut feed| async move {
        let line = Box::pin(feed.next()).await?;
        Some((Ok::<_, BodyError>(line), feed))
    });
    Ok(reply::stream("application/json", events))
}
