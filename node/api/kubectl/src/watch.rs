//! Watches: responses that stream the changes of a feed. A watch is only a position in its feed, and advances when
//! its client reads. A slow client therefore delays nobody, and gets 410 once the feed has dropped its position.

use std::collections::VecDeque;
use std::ops::Bound::{Excluded, Included, Unbounded};
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt as _;
use http::StatusCode;
use serde_json::{Value, json};
use tokio::time::{Instant, timeout_at};

use crate::cache::{Entry, Subscription};
use crate::call::Call;
use crate::feed::Change;
use crate::filter::Filter;
use crate::output::{Output, Versioned};
use crate::reply::{self, Error, PIECE_BYTES, Reply};
use crate::resource::Target;

/// The time between two bookmarks.
const BOOKMARK_INTERVAL: Duration = Duration::from_secs(60);
/// The most changes and bytes that a watch takes from its feed at once. They stay in memory while the client does
/// not read, even if the feed drops them.
const BATCH: usize = 256;
const BATCH_BYTES: usize = 128 << 10;

/// The state of a running watch.
struct Watch {
    feed: Subscription,
    filter: Filter,
    output: Output,
    wants_bookmarks: bool,
    /// The changes up to this revision were sent, or are in `pending`.
    revision: u64,
    /// The same for this many changes of the next revision.
    taken: usize,
    /// The key after which the objects of `revision` are still to be listed.
    listed: Option<Arc<str>>,
    pending: VecDeque<Change>,
    /// The version of the last event.
    sent: u64,
    /// The metadata of a bookmark to send after `pending`.
    bookmark: Option<Value>,
    next_bookmark: Instant,
    deadline: Instant,
    is_over: bool,
}

/// Answers a request with the parameter `watch` and the `resourceVersion` `since`.
///
/// # Errors
/// When `timeoutSeconds` is not a number.
pub(crate) async fn start(
    call: &Call,
    target: &Target,
    since: u64,
    filter: Filter,
    output: Output,
) -> Result<Reply, Error> {
    let seconds =
        crate::page::count("timeoutSeconds", call.get("timeoutSeconds"))?.unwrap_or(u32::MAX);
    let since = Some(since).filter(|it| *it > 0 && !call.is("sendInitialEvents"));
    let feed = Subscription::open(&call.node, target, since).await?;
    let lists = call.is("sendInitialEvents") || call.get("sendInitialEvents").is_empty();
    let revision = feed.read(|entry, view| {
        let now = view.revision.0;
        Some(since.map_or(now, |since| resumption(entry, &filter, since, now)))
    });
    let revision = revision.unwrap_or_default();
    let wants_bookmarks = call.is("allowWatchBookmarks");
    let end = || json!({"annotations": {"k8s.io/initial-events-end": "true"}});
    let watch = Watch {
        feed,
        filter,
        output,
        wants_bookmarks,
        revision,
        taken: 0,
        listed: (lists && since.is_none()).then(Arc::default),
        pending: VecDeque::new(),
        sent: revision,
        bookmark: (call.is("sendInitialEvents") && wants_bookmarks).then(end),
        next_bookmark: Instant::now() + BOOKMARK_INTERVAL,
        deadline: Instant::now() + Duration::from_secs(seconds.into()),
        is_over: false,
    };
    let next = |watch: Option<Box<Watch>>| async {
        let mut watch = watch?;
        match watch.next().await {
            Ok(lines) => Some((lines?, Some(watch))),
            Err(error) => Some((line("ERROR", &error.status()), None)),
        }
    };
    Ok(reply::stream("application/json", futures::stream::unfold(Some(Box::new(watch)), next)))
}

/// The revision after which a client that has seen the version `since` needs the changes.
fn resumption(entry: &Entry, filter: &Filter, since: u64, now: u64) -> u64 {
    // A client that has the current version of its only object has missed nothing, however old that version is.
    if filter.only_key().and_then(|it| entry.feed.get(it)).is_some_and(|it| it.version == since) {
        return now;
    }
    // The events of one revision share their version, and a connection can break between them.
    let changes =
        entry.feed.since(since - 1).into_iter().flatten().take_while(|it| it.revision == since);
    let may_lack_some =
        !entry.is_border(since) && changes.filter_map(|it| event(filter, it)).nth(1).is_some();
    since - u64::from(may_lack_some)
}

/// The event for a change. An object that enters or leaves the selection counts as added or deleted.
fn event(filter: &Filter, change: &Change) -> Option<(&'static str, Versioned)> {
    let (what, item) = match [&change.old, &change.new]
        .map(|it| it.as_ref().filter(|it| filter.allows_item(it)))
    {
        [None, new] => ("ADDED", new?),
        [Some(_), Some(new)] => ("MODIFIED", new),
        [Some(old), None] => ("DELETED", old),
    };
    Some((what, (item.clone(), change.revision)))
}

/// The first of `changes` that a watch may hold; at least one.
fn batch(changes: impl Iterator<Item = Change>) -> VecDeque<Change> {
    let (mut batch, mut bytes) = (VecDeque::new(), 0);
    for change in changes.take(BATCH) {
        bytes += change.old.iter().chain(&change.new).map(|it| it.bytes()).sum::<usize>();
        if bytes > BATCH_BYTES && !batch.is_empty() {
            break;
        }
        batch.push_back(change);
    }
    batch
}

fn line(what: &str, object: &Value) -> String {
    format!("{{\"type\":\"{what}\",\"object\":{object}}}\n")
}

impl Watch {
    /// The next lines; `None` ends the watch.
    async fn next(&mut self) -> Result<Option<String>, Error> {
        loop {
            if !self.pending.is_empty() {
                match self.lines().await? {
                    lines if lines.is_empty() => tokio::task::coop::consume_budget().await,
                    lines => return Ok(Some(lines)),
                }
            } else if let Some(after) = self.listed.take() {
                self.list(&after)?;
            } else if let Some(mut metadata) = self.bookmark.take() {
                self.mark_border(self.revision);
                metadata["resourceVersion"] = self.revision.to_string().into();
                return Ok(Some(line("BOOKMARK", &self.output.bookmark(metadata))));
            } else if self.is_over {
                self.mark_border(self.sent);
                return Ok(None);
            } else {
                self.advance().await?;
            }
        }
    }

    fn mark_border(&self, revision: u64) {
        self.feed.read(|entry, _| {
            entry.mark_border(revision);
            Some(())
        });
    }

    async fn lines(&mut self) -> Result<String, Error> {
        let (mut types, mut items, mut bytes) = (Vec::new(), Vec::new(), 0);
        while bytes < PIECE_BYTES
            && let Some(change) = self.pending.pop_front()
        {
            let Some((what, item)) = event(&self.filter, &change) else { continue };
            (bytes, self.sent) = (bytes + item.0.bytes() + 160, item.1);
            types.push(what);
            items.push(item);
        }
        let mut lines = String::with_capacity(bytes);
        if self.output.is_verbatim(&items) {
            for (what, (item, version)) in types.into_iter().zip(items) {
                lines.extend([r#"{"type":""#, what, r#"","object":"#]);
                item.write(version, &mut lines);
                lines += "}\n";
            }
        } else {
            let objects = self.output.objects(&items).boxed().await?;
            lines.extend(
                types
                    .into_iter()
                    .zip(objects)
                    .map(|(what, it)| line(what, &self.output.single(it))),
            );
        }
        Ok(lines)
    }

    fn expired(&self) -> Error {
        Error::new(StatusCode::GONE, format!("too old resource version: {}", self.revision))
    }

    /// Takes the next objects that existed at the start of the watch.
    fn list(&mut self, after: &str) -> Result<(), Error> {
        let only = self.filter.only_key();
        let keys = only.map_or((Excluded(after), Unbounded), |it| (Included(it), Included(it)));
        let items = self.feed.read(|it, _| it.feed.first_items_at(self.revision, keys, BATCH));
        let added = items.ok_or_else(|| self.expired())?.into_iter();
        self.pending =
            batch(added.map(|it| Change { old: None, revision: it.version, new: Some(it) }));
        let last = self.pending.back().filter(|_| only.is_none());
        self.listed = last.and_then(|it| Some(it.new.as_ref()?.key.clone()));
        Ok(())
    }

    /// Takes changes of the next revision from the feed, or waits for one.
    async fn advance(&mut self) -> Result<(), Error> {
        let (since, taken) = (self.revision, self.taken);
        let next = self.feed.read(|entry, view| {
            let rest = || Some(entry.feed.since(since)?.skip(taken));
            let first = rest().filter(|_| since <= view.revision.0)?.next();
            let revision = first.map_or(view.revision.0, |it| it.revision);
            let changes = batch(rest()?.take_while(|it| it.revision == revision).cloned());
            let is_whole = rest()?.nth(changes.len()).is_none_or(|it| it.revision > revision);
            let is_redefined = changes.is_empty() && !self.output.resource.is_current(view);
            Some((is_whole.then_some(revision), changes, is_redefined))
        });
        let revision;
        (revision, self.pending, self.is_over) = next.ok_or_else(|| self.expired())?;
        // Neither a bookmark nor the end may come between the events of a revision.
        let Some(revision) = revision else {
            self.taken += self.pending.len();
            return Ok(());
        };
        (self.revision, self.taken) = (revision, 0);
        let (now, until) = (Instant::now(), self.next_bookmark.min(self.deadline));
        if now >= until {
            self.bookmark = self.wants_bookmarks.then(|| json!({}));
            self.next_bookmark = now + BOOKMARK_INTERVAL;
            self.is_over |= now >= self.deadline;
        } else if self.pending.is_empty() && !self.is_over {
            // After a shutdown or a gap, the client resumes from its version, perhaps on another node.
            self.is_over = !timeout_at(until, self.feed.changed()).await.unwrap_or(true);
        }
        Ok(())
    }
}
