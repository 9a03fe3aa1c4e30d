//! `/v1/events`: streams events from a position in the history, then new ones as they happen.
//!
//! Whenever the view changes, the stream continues from the last event that it sent, so no event is missed. If the
//! history no longer has the next event, the stream ends with an error line that has the code `gone`. A client
//! whose filter matches few events can ask for periodic position markers. The client can then resume from the last
//! marker, instead of from an old event that the history may have dropped.
//!
//! A revision may have several events. The cursor of an event is its revision and its number within that revision.
//! A stream that resumes from a cursor gets every later event exactly once. A stream that resumes from a revision
//! gets the events of later revisions.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use axum::response::Response;
use futures::{Stream, stream};
use http::{HeaderName, HeaderValue};
use swarm_gate::{Pass, Views};
use swarm_model::event::{Action, Event, Subject};
use swarm_model::id::ServiceId;
use swarm_model::meta::Revision;
use swarm_model::outcome::Kind;
use swarm_model::units::Timestamp;
use swarm_model::view::View;
use swarm_state::feed::Gone;
use tokio::time::{Instant, sleep_until};

use crate::errors::ApiError;
use crate::serving::answer::Lines;
use crate::serving::call::Call;
use crate::serving::filters::Filters;
use crate::serving::request::Params;
use crate::serving::resolve;
use crate::state::Api;
use crate::types::{EventEntry, EventLine};

/// The filter keys. `name` and `id` match by prefix. The keys `service` and `node` also match the events of the
/// tasks of that service or node.
const FILTERS: &[&str] = &["action", "event", "id", "name", "node", "service", "type"];

/// The header with the time of the oldest stored event. It is set if the client asked for older events that are no
/// longer stored.
const EVENTS_FROM: HeaderName = HeaderName::from_static("swarm-events-from");
/// Interval between two position markers.
const POSITION_PAUSE: Duration = Duration::from_secs(1);

/// A position in the history.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Point {
    /// After the events of a revision.
    Revision(Revision),
    /// After one event.
    Event(Cursor),
    /// At a time.
    Time(Timestamp),
}

/// The position of one event: its revision, and its number within that revision, counted from 1.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Cursor(Revision, u64);

impl Cursor {
    /// The position after all events of `revision`.
    fn behind(revision: Revision) -> Self {
        Self(revision, u64::MAX)
    }

    /// Parses `REVISION.NUMBER`.
    fn parse(text: &str) -> Option<Self> {
        let (revision, number) = text.split_once('.')?;
        Some(Self(Revision(revision.parse().ok()?), number.parse().ok()?))
    }
}

impl std::fmt::Display for Cursor {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}.{}", self.0, self.1)
    }
}

/// Numbers `events`, which must begin with the first event of a revision.
fn numbered(events: Vec<Arc<Event>>) -> impl Iterator<Item = (Cursor, Arc<Event>)> {
    let mut last = Cursor(Revision(0), 0);
    events.into_iter().map(move |event| {
        let number = if event.revision == last.0 { last.1 + 1 } else { 1 };
        last = Cursor(event.revision, number);
        (last, event)
    })
}

pub(crate) fn point(params: &Params, key: &str) -> Result<Option<Point>, ApiError> {
    let Some(text) = params.text(key) else { return Ok(None) };
    if let Ok(revision) = text.parse() {
        return Ok(Some(Point::Revision(Revision(revision))));
    }
    if let Some(cursor) = Cursor::parse(text) {
        return Ok(Some(Point::Event(cursor)));
    }
    Timestamp::parse_rfc3339(text).map(|time| Some(Point::Time(time))).map_err(|error| {
        let message =
            format!("parameter {key}: \"{text}\" is neither a revision nor a cursor, and {error}");
        ApiError::invalid(message)
    })
}

/// Streams events as JSON lines until the client disconnects, `until` is reached, or the daemon ends.
#[cfg_attr(test, utoipa::path(get, path = "/v1/events", tag = "events",
    params(("since" = Option<String>, Query,
            description = "a Cursor, a revision or a time; default: now. The stream starts after that event or \
                revision, or at that time. If the events since that time are no longer all stored, the \
                header `Swarm-Events-From` gives the time of the oldest stored event"),
        ("until" = Option<String>, Query,
            description = "last Cursor, revision or time; default: no end"),
        ("filters" = Option<String>, Query,
            description = "keys: action, event, id, name, node, service, type"),
        ("positions" = Option<bool>, Query,
            description = "also send the position of the stream, at most once a second"),
        ("stale" = Option<bool>, Query)),
    responses((status = 200, description = "one event per line; after an error, the last line is an ErrorBody",
            body = EventLine, content_type = "application/x-ndjson"))))]
pub(crate) async fn stream(
    api: &Call,
    filters: Option<&str>,
    since: Option<Point>,
    until: Option<Point>,
    positions: bool,
) -> Result<Events, ApiError> {
    let read = api.read().await?;
    let filter = EventFilter::new(filters, &read.view, api)?;
    let (after, from) = match since {
        None => (Some(Cursor::behind(read.view.revision)), None),
        Some(Point::Revision(revision)) => (Some(Cursor::behind(revision)), None),
        Some(Point::Event(cursor)) => (Some(cursor), None),
        Some(Point::Time(time)) => (None, Some(time)),
    };
    // The history returns only whole revisions. For a cursor within a revision, read that whole revision. `Watch`
    // then skips the events that the client already has.
    let whole = after.map(|Cursor(revision, number)| match number {
        u64::MAX => revision,
        _ => Revision(revision.0.saturating_sub(1)),
    });
    // Read the history before the stream starts, so that missing events cause an error response instead of an
    // empty stream.
    let (first, kept_from) = match from {
        Some(time) => since_time(&api.backend, time).map_err(gone)?,
        None => (api.backend.events(whole).map_err(gone)?, None),
    };
    let watch = Watch {
        views: api.backend.views(),
        backend: api.backend.clone(),
        after: first.last().map(|event| event.revision).or(whole).unwrap_or(read.view.revision),
        ready: numbered(first).collect(),
        had: after,
        from,
        until,
        filter,
        positions,
        told: None,
        over: false,
    };
    Ok(Events { lines: api.lines(watch.lines()), kept_from })
}

/// The stored events. If some events after `time` are no longer stored, this also returns the time of the oldest
/// stored event.
fn since_time(
    backend: &Pass,
    time: Timestamp,
) -> Result<(Vec<Arc<Event>>, Option<Timestamp>), Gone> {
    if let Ok(all) = backend.events(Some(Revision(0))) {
        return Ok((all, None));
    }
    let kept = backend.events(None)?;
    let oldest = kept.first().map_or_else(|| backend.now(), |event| event.at);
    Ok((kept, Some(oldest).filter(|oldest| *oldest > time)))
}

fn gone(gone: Gone) -> ApiError {
    ApiError::gone(format!("{gone}; read the lists again, then continue from their Swarm-Revision"))
}

/// One client's position in the history.
struct Watch {
    backend: Arc<Pass>,
    views: Views,
    /// Everything up to this revision was read from the history.
    after: Revision,
    /// Events that were read but not sent yet.
    ready: VecDeque<(Cursor, Arc<Event>)>,
    /// The client already has all events up to this cursor.
    had: Option<Cursor>,
    from: Option<Timestamp>,
    until: Option<Point>,
    filter: EventFilter,
    /// Whether the client wants position markers.
    positions: bool,
    /// The last position that was sent, and the time when it was sent.
    told: Option<(Revision, Instant)>,
    over: bool,
}

impl Watch {
    fn lines(self) -> impl Stream<Item = Result<EventLine, ApiError>> {
        stream::unfold(self, |mut watch| async move {
            let next = watch.next().await?;
            Some((next, watch))
        })
    }

    async fn next(&mut self) -> Option<Result<EventLine, ApiError>> {
        loop {
            while let Some((cursor, event)) = self.ready.pop_front() {
                if self.is_beyond(cursor, &event) {
                    return None;
                }
                let new = self.had.is_none_or(|had| cursor > had);
                let late_enough = self.from.is_none_or(|from| event.at >= from);
                if new && late_enough && self.filter.admits(&event) {
                    return Some(Ok(EventLine::Event(entry(cursor, &event))));
                }
            }
            if self.over {
                return None;
            }
            let now = Instant::now();
            if self.position_due(now).is_some_and(|due| due <= now) {
                self.told = Some((self.after, now));
                return Some(Ok(EventLine::Position { position: self.after }));
            }
            if let Err(error) = self.refill().await {
                self.over = true;
                return Some(Err(gone(error)));
            }
        }
    }

    /// When the next position marker is due. No marker is due until all events that were read have been sent.
    fn position_due(&self, now: Instant) -> Option<Instant> {
        // A stream that starts in the future sends no positions before its start.
        let is_early = self.from.is_some_and(|from| from > self.backend.now());
        // Send no positions while this node is behind the client, because they would be older than the client's
        // own position.
        let is_behind = self.had.is_some_and(|had| Cursor::behind(self.after) < had);
        match self.told {
            _ if is_behind || is_early || !self.positions => None,
            None => Some(now),
            Some((told, at)) => (told < self.after).then(|| at + POSITION_PAUSE),
        }
    }

    fn is_beyond(&self, cursor: Cursor, event: &Event) -> bool {
        match self.until {
            None => false,
            Some(Point::Revision(last)) => event.revision > last,
            Some(Point::Event(last)) => cursor > last,
            Some(Point::Time(end)) => event.at > end,
        }
    }

    /// Reads new events, or waits until there may be some.
    async fn refill(&mut self) -> Result<(), Gone> {
        // Even if the stream ends now, the code below still reads the events up to this point.
        let revision = self.views.newest().revision;
        let wait = match self.until {
            None => None,
            Some(Point::Revision(last) | Point::Event(Cursor(last, _))) => {
                self.over = revision >= last;
                None
            }
            Some(Point::Time(end)) => {
                let left = end.since(self.backend.now());
                self.over = left.is_zero();
                Some(Instant::now() + left)
            }
        };
        let events = self.backend.events(Some(self.after))?;
        // The events of a view are in the history before the view is published.
        let taken = events.last().map_or(revision, |newest| newest.revision.max(revision));
        if taken > self.after {
            self.after = taken;
            self.ready = numbered(events).collect();
        } else if !self.over {
            let end = wait.into_iter().chain(self.position_due(Instant::now())).min();
            self.over = !self.changed(end).await;
        }
        Ok(())
    }

    /// Waits for a newer view, or until `end`. Returns `false` if the daemon is shutting down.
    async fn changed(&mut self, end: Option<Instant>) -> bool {
        let changed = self.views.changed();
        match end {
            None => changed.await.is_ok(),
            Some(end) => tokio::select! {
                changed = changed => changed.is_ok(),
                () = sleep_until(end) => true,
            },
        }
    }
}

fn entry(cursor: Cursor, event: &Event) -> EventEntry {
    let mut attributes = event.attributes.clone();
    if let Subject::Task { service, node, .. } = event.subject {
        attributes.insert("service".to_owned(), service.to_string());
        if let Some(node) = node {
            attributes.insert("node".to_owned(), node.to_string());
        }
    }
    EventEntry {
        revision: event.revision,
        cursor: cursor.to_string(),
        time: event.at,
        kind: event.subject.kind().to_string(),
        action: action_word(event.action).to_owned(),
        id: id_of(event),
        name: event.name.clone(),
        attributes,
    }
}

fn id_of(event: &Event) -> String {
    match event.subject {
        Subject::Cluster => event.name.clone(),
        Subject::Node(id) => id.to_string(),
        Subject::Service(id) => id.to_string(),
        Subject::Task { task, .. } => task.to_string(),
        Subject::Object(_, id) => id.to_string(),
        Subject::Token(id) => id.to_string(),
    }
}

fn action_word(action: Action) -> &'static str {
    match action {
        Action::Create => "create",
        Action::Update => "update",
        Action::Remove => "remove",
    }
}

/// The filter of a client.
#[derive(Debug)]
struct EventFilter {
    filters: Filters,
    /// The node ids for each node name. Several nodes may have the same name.
    node_ids: BTreeMap<String, Vec<String>>,
    /// Maps each value of the `service` filter to the services that match it, including removed services. Several
    /// services may have had the same name.
    services: BTreeMap<String, BTreeSet<ServiceId>>,
}

impl EventFilter {
    fn new(filters: Option<&str>, view: &View, api: &Api) -> Result<Self, ApiError> {
        let filters = Filters::parse(filters, FILTERS)?;
        let actions = [Action::Create, Action::Update, Action::Remove].map(action_word);
        filters.only("type", &Kind::ALL.map(|kind| kind.to_string()))?;
        for key in ["action", "event"] {
            filters.only(key, &actions)?;
        }
        let this = api.backend.node_id();
        let node_ids = filters.values("node").iter().filter_map(|reference| {
            // A reference that matches no node is not an error, because a node with this id may join later.
            let nodes = resolve::nodes(view, reference, this).ok()?;
            Some((reference.clone(), nodes.iter().map(ToString::to_string).collect()))
        });
        let kept = match filters.values("service") {
            [] => Vec::new(),
            _ => api.backend.events(None).map_err(gone)?,
        };
        let services = filters.values("service").iter();
        let services =
            services.map(|wanted| (wanted.clone(), services_called(view, &kept, wanted)));
        let services = services.collect();
        Ok(Self { node_ids: node_ids.collect(), services, filters })
    }

    /// Whether the filter matches `event`. If the event is about a new service whose name is in the filter, the
    /// filter also remembers that service.
    fn admits(&mut self, event: &Event) -> bool {
        if let Subject::Service(id) = event.subject
            && let Some(ids) = self.services.get_mut(&event.name)
        {
            ids.insert(id);
        }
        let (filters, action) = (&self.filters, action_word(event.action));
        filters.any("type", |word| word == event.subject.kind().to_string())
            && filters.any("action", |word| word == action)
            && filters.any("event", |word| word == action)
            && filters.prefix("name", &event.name)
            && (filters.values("id").is_empty() || filters.prefix("id", &id_of(event)))
            && filters.any("service", |wanted| {
                let ids = self.services.get(wanted);
                service_of(event).is_some_and(|id| ids.is_some_and(|ids| ids.contains(&id)))
            })
            && filters.any("node", |wanted| match self.node_ids.get(wanted) {
                Some(ids) => ids.iter().any(|id| is_of_node(event, id)),
                None => is_of_node(event, wanted),
            })
    }
}

/// The services that have or had the name `reference`. If there are none, returns the services whose ids begin
/// with `reference`.
fn services_called(view: &View, kept: &[Arc<Event>], reference: &str) -> BTreeSet<ServiceId> {
    let here = view.services.values().map(|service| (service.id, service.spec.name.as_str()));
    let gone = kept.iter().filter_map(|event| {
        let Subject::Service(id) = event.subject else { return None };
        Some((id, event.name.as_str()))
    });
    let all: BTreeSet<_> = here.chain(gone).collect();
    let named = all.iter().filter(|(_, name)| *name == reference);
    let named: BTreeSet<_> = named.map(|(id, _)| *id).collect();
    if !named.is_empty() {
        return named;
    }
    let ids = all.iter().map(|(id, _)| *id);
    ids.filter(|id| id.to_string().starts_with(reference)).collect()
}

/// The service that an event is about. For the event of a task, this is the task's service.
fn service_of(event: &Event) -> Option<ServiceId> {
    match event.subject {
        Subject::Service(service) | Subject::Task { service, .. } => Some(service),
        Subject::Cluster | Subject::Node(_) | Subject::Object(..) | Subject::Token(_) => None,
    }
}

fn is_of_node(event: &Event, wanted: &str) -> bool {
    match event.subject {
        Subject::Node(id) => id.to_string() == wanted || event.name == wanted,
        Subject::Task { node, .. } => node.is_some_and(|node| node.to_string() == wanted),
        Subject::Cluster | Subject::Service(_) | Subject::Object(..) | Subject::Token(_) => false,
    }
}

/// A stream of events.
#[derive(Debug)]
pub struct Events {
    /// The events.
    pub lines: Lines<EventLine>,
    /// The start of the history, if that is later than the requested start.
    kept_from: Option<Timestamp>,
}

impl Events {
    pub(crate) fn respond(self) -> Response {
        let mut response = self.lines.respond();
        let kept_from =
            self.kept_from.and_then(|time| HeaderValue::try_from(time.to_string()).ok());
        response.headers_mut().extend(kept_from.map(|time| (EVENTS_FROM, time)));
        response
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn events_are_numbered_within_their_revision() {
        let event = |revision| {
            Arc::new(Event {
                place: None,
                revision: Revision(revision),
                at: Timestamp::default(),
                subject: Subject::Cluster,
                action: Action::Update,
                name: String::new(),
                attributes: BTreeMap::new(),
            })
        };
        let cursors: Vec<_> = numbered([3, 3, 5, 6, 6, 6].map(event).to_vec())
            .map(|(cursor, _)| cursor.to_string())
            .collect();
        assert_eq!(cursors, ["3.1", "3.2", "5.1", "6.1", "6.2", "6.3"]);
        assert_eq!(Cursor::parse("6.2"), Some(Cursor(Revision(6), 2)));
        assert_eq!(Cursor::parse("6"), None);
        assert_eq!(Cursor::parse("2026-01-31T12:00:00.5Z"), None);
    }
}
