//! Watches: responses that stream the changes to the objects of one kind. The changes come from a *feed*, which
//! holds these objects and their recent changes for all watches. A watch keeps only its position in the feed and
//! its unsent changes.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt as _;
use http::StatusCode;
use serde_json::{Value, json};
use tokio::time::{Instant, sleep, timeout_at};

use crate::cache::Shared;
use crate::call::Call;
use crate::feed::{Change, Feed, Item};
use crate::filter::Filter;
use crate::node::Node;
use crate::reply::{self, Error, PIECE_BYTES, Reply};
use crate::resource::Resource;
use crate::show;
use crate::snapshot::Snapshot;

/// After a change, a watch waits this long for further changes, so that the feed is updated less often.
const DEBOUNCE: Duration = Duration::from_millis(50);
/// The time between two bookmarks.
const BOOKMARK_INTERVAL: Duration = Duration::from_secs(60);

/// The state of a running watch.
struct Watch {
    node: Node,
    feed: Arc<Shared<Feed>>,
    resource: Resource,
    filter: Filter,
    wants_table: bool,
    wants_bookmarks: bool,
    /// The changes up to this revision were sent, or are in `pending`.
    revision: u64,
    pending: VecDeque<Change>,
    /// A line to send after `pending`.
    last: Option<Value>,
    next_bookmark: Instant,
    deadline: Instant,
    is_over: bool,
}

/// Answers a request with the parameter `watch`. `feed` must be up to date.
///
/// # Errors
/// When `resourceVersion` is not a number.
pub(crate) fn start(
    call: &Call,
    resource: Resource,
    filter: Filter,
    feed: Arc<Shared<Feed>>,
) -> Result<Reply, Error> {
    let since: u64 = match call.get("resourceVersion") {
        "" => 0,
        text => text
            .parse()
            .map_err(|_invalid| Error::bad(format!("{text:?} is not a resourceVersion")))?,
    };
    let (revision, items) = {
        let feed = feed.lock();
        (feed.revision(), feed.items())
    };
    let seconds: u32 =
        call.get("timeoutSeconds").parse().ok().filter(|it| *it > 0).unwrap_or(u32::MAX);
    let mut watch = Watch {
        node: call.node.clone(),
        feed,
        resource,
        filter,
        wants_table: call.wants_table,
        wants_bookmarks: call.is("allowWatchBookmarks"),
        revision,
        pending: VecDeque::new(),
        last: None,
        next_bookmark: Instant::now() + BOOKMARK_INTERVAL,
        deadline: Instant::now() + Duration::from_secs(seconds.into()),
        is_over: false,
    };
    // If a client watches a single object and has its current version, the client has missed nothing, however old
    // that version is.
    let is_known = |it: &Arc<Item>| it.version == since && watch.allows(it);
    if call.is("sendInitialEvents") || since == 0 && call.get("sendInitialEvents").is_empty() {
        watch.pending = items.iter().cloned().map(Change::initial).collect();
    } else if since > 0 && !(watch.filter.has_one_name() && items.iter().any(is_known)) {
        watch.revision = since;
        watch.catch_up();
    }
    if call.is("sendInitialEvents") {
        let mut end = watch.bookmark();
        end["object"]["metadata"]["annotations"] = json!({"k8s.io/initial-events-end": "true"});
        watch.last = Some(end);
    }
    let pieces = futures::stream::unfold(watch, |mut watch| {
        async move { Some((watch.next().await?, watch)) }.boxed()
    });
    Ok(reply::stream("application/json", pieces))
}

impl Watch {
    /// The next lines; `None` ends the watch.
    async fn next(&mut self) -> Option<String> {
        loop {
            let mut lines = String::new();
            while lines.len() < PIECE_BYTES
                && let Some(change) = self.pending.pop_front()
            {
                lines.extend(self.line(&change));
            }
            if self.pending.is_empty() {
                self.pending = VecDeque::new();
                lines.extend(self.last.take().map(|it| format!("{it}\n")));
            }
            if !lines.is_empty() {
                return Some(lines);
            }
            if self.is_over {
                return None;
            }
            self.wait().await?;
        }
    }

    /// Waits for changes, or until a bookmark is due; `None` when the daemon shuts down.
    async fn wait(&mut self) -> Option<()> {
        let until = self.next_bookmark.min(self.deadline);
        if let Ok(is_newer) = timeout_at(until, Snapshot::wait(&self.node, self.revision)).await {
            is_newer.then_some(())?;
            sleep(DEBOUNCE).await;
            // Another watch may have advanced the feed meanwhile.
            if self.feed.lock().revision() <= self.revision {
                let snapshot = Snapshot::local(&self.node).await;
                self.feed.lock().advance(&snapshot, self.resource.kind);
            }
            self.catch_up();
        }
        let now = Instant::now();
        if now >= until && !self.is_over {
            self.last = self.wants_bookmarks.then(|| self.bookmark());
            (self.next_bookmark, self.is_over) = (now + BOOKMARK_INTERVAL, now >= self.deadline);
        }
        Some(())
    }

    /// Takes the new changes from the feed. If the feed no longer has these changes, the client has to list again.
    fn catch_up(&mut self) {
        let (feed, since) = (self.feed.lock(), self.revision);
        if let Some(changes) = feed.since(since) {
            self.pending.extend(changes.cloned());
        } else {
            let message = format!("too old resource version: {since} ({})", feed.revision());
            let status = Error::new(StatusCode::GONE, message).status();
            (self.last, self.is_over) = (Some(json!({"type": "ERROR", "object": status})), true);
        }
        self.revision = feed.revision();
    }

    fn allows(&self, item: &Item) -> bool {
        self.filter.allows_named(&item.namespace, &item.name, || item.value())
    }

    /// The line for a change. An object that leaves the selection counts as deleted.
    fn line(&self, change: &Change) -> Option<String> {
        let [old, new] =
            [&change.old, &change.new].map(|it| it.as_ref().filter(|it| self.allows(it)));
        let (kind, item) = match (old, new) {
            (None, new) => ("ADDED", new?),
            (Some(_), Some(new)) => ("MODIFIED", new),
            (Some(old), None) => ("DELETED", old),
        };
        let shown = || self.node.shown(self.resource.kind, item.value_at(change.version));
        let object = if self.wants_table {
            let metadata = json!({"resourceVersion": change.version.to_string()});
            show::table(self.resource.kind, vec![shown()], metadata).to_string()
        } else if item.version == change.version && !self.node.may_hide() {
            item.json.to_string()
        } else {
            shown().to_string()
        };
        Some(format!("{{\"type\":\"{kind}\",\"object\":{object}}}\n"))
    }

    fn bookmark(&self) -> Value {
        let Resource { kind, version, .. } = self.resource;
        let metadata = json!({"resourceVersion": self.revision.to_string()});
        let object = match self.wants_table {
            true => show::table(kind, Vec::new(), metadata),
            false => json!({"kind": kind, "apiVersion": version, "metadata": metadata}),
        };
        json!({"type": "BOOKMARK", "object": object})
    }
}
