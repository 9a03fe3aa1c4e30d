//! Answers GET requests. One object is read from the view, and a list is sent piece by piece from a feed.

use std::ops::Bound;
use std::sync::Arc;

use futures::{FutureExt as _, stream};
use http::StatusCode;
use serde_json::{Value, json};
use swarm_native::Reading;

use crate::cache::Subscription;
use crate::call::Call;
use crate::excerpt::Excerpt;
use crate::feed::Feed;
use crate::filter::Filter;
use crate::item::Item;
use crate::output::{Output, Versioned};
use crate::page::{self, Page};
use crate::reply::{self, Error, Reply};
use crate::resource::Target;
use crate::snapshot::Snapshot;
use crate::{custom, show, tenant_storage, watch};

/// About the size of the pieces of a list.
const PIECE_BYTES: usize = 60 << 10;

/// Answers a GET request.
///
/// # Errors
/// When the object does not exist, or a parameter is invalid.
pub(crate) async fn answer(call: Call, target: Target) -> Result<Reply, Error> {
    let (filter, output) = (Filter::of(&call, &target)?, Output::of(&call, &target.resource)?);
    page::check_options(&|name| call.get(name), call.is("watch"))?;
    let version = page::version(call.get("resourceVersion"))?;
    let reading = call.node.read_cluster().await?.migrated();
    if call.is("watch") && !call.is("sendInitialEvents") || version <= reading.view().revision.0 {
        return match (call.is("watch"), target.name.is_empty()) {
            (true, _) => watch::start(&call, &target, version, filter, output).boxed().await,
            (false, true) => list(&call, &target, &reading, &filter, output).boxed().await,
            (false, false) => get(&call, &target, &reading, output).boxed().await,
        };
    }
    let message = format!(
        "Timeout: Too large resource version: {version}, current: {}",
        reading.view().revision.0
    );
    let cause =
        json!({"reason": "ResourceVersionTooLarge", "message": "Too large resource version"});
    let details = json!({"causes": [cause], "retryAfterSeconds": 1});
    Err(Error { details, ..Error::new(StatusCode::GATEWAY_TIMEOUT, message) })
}

/// The objects that a request for a collection selects, in their stored version and without the values of Secrets.
///
/// # Errors
/// When a selector is invalid.
pub(crate) async fn objects(call: &Call, target: &Target) -> Result<Vec<Value>, Error> {
    let (filter, reading) = (Filter::of(call, target)?, call.node.read_cluster().await?.migrated());
    let found = candidates(call, target, &reading, &filter, &Page::default()).boxed().await?;
    let (_, items) = found.ok_or_else(|| Error::internal("the node is catching up: try again"))?;
    Ok(items.iter().filter(|it| filter.allows_item(it)).map(|it| it.value(it.version)).collect())
}

async fn get(
    call: &Call,
    target: &Target,
    reading: &Reading,
    mut output: Output,
) -> Result<Reply, Error> {
    let (view, key) = (reading.view(), target.key());
    let item = match view.resources.get(&key).filter(|_| show::is_as_stored(&key.kind)) {
        Some(resource) => Item::of_stored(view, resource),
        None => show::find(&Snapshot::new(reading, &Excerpt::about(view, &key)), target)
            .and_then(|it| Item::of(view, &key.kind, it)),
    };
    let mut found = [Arc::new(item.ok_or_else(|| target.not_found())?)];
    tenant_storage::add(&call.node, view, &key.kind, &mut found).await;
    let [item] = found;
    let version = item.version;
    let object = output.objects(&[(item, version)]).await?.pop().unwrap_or_default();
    let shown = match (target.part.as_str(), target.resource.custom()) {
        ("scale", Some(version)) => custom::scale(version, &object)?,
        ("scale", None) => show::scale(&object),
        _ => output.single(object),
    };
    Ok(reply::warned(reply::ok(&shown), output.warning.as_slice()))
}

/// The revision of a list, and the items that the filter still has to judge; `None` if the revision is too old.
async fn candidates(
    call: &Call,
    target: &Target,
    reading: &Reading,
    filter: &Filter,
    page: &Page,
) -> Result<Option<(u64, Vec<Arc<Item>>)>, Error> {
    let keys = match filter.only_key().filter(|_| page.after.is_empty()) {
        Some(key) => (Bound::Included(key), Bound::Included(key)),
        None => (Bound::Excluded(&*page.after), Bound::Unbounded),
    };
    let revision = reading.view().revision.0;
    // Without a quorum, the reading has what gossip says about the nodes, and no revision records that.
    if reading.is_stale() && page.revision.is_none_or(|it| it == revision) {
        let feed = Feed::new(reading, target.resource.kind(), &target.namespace).await;
        return Ok(feed.items_at(revision, keys).map(|it| (revision, it)));
    }
    Ok(Subscription::open(&call.node, target, page.revision).await?.read(|entry, view| {
        let revision =
            Some(page.revision.unwrap_or(view.revision.0)).filter(|it| *it <= view.revision.0)?;
        entry.mark_border(revision);
        Some((revision, entry.feed.items_at(revision, keys)?))
    }))
}

async fn list(
    call: &Call,
    target: &Target,
    reading: &Reading,
    filter: &Filter,
    mut output: Output,
) -> Result<Reply, Error> {
    let page = Page::of(&|name| call.get(name))?;
    let Some((revision, mut all)) = candidates(call, target, reading, filter, &page).await? else {
        return Ok(reply::json(StatusCode::GONE, &page.expired()));
    };
    tenant_storage::add(&call.node, reading.view(), target.resource.kind(), &mut all).await;
    let (count, mut selected) = (all.len(), all.into_iter().filter(|it| filter.allows_item(it)));
    let first = selected.by_ref().take(page.limit.unwrap_or(usize::MAX));
    let items: Vec<Versioned> =
        first.map(|it| (it.version, it)).map(|(version, it)| (it, version)).collect();
    let mut metadata = json!({"resourceVersion": revision.to_string()});
    if let Some((last, _next)) = items.last().zip(selected.next()) {
        metadata["continue"] = Page::token(Some(revision), &last.0.key).into();
        if filter.is_empty() {
            metadata["remainingItemCount"] = (count - items.len()).into();
        }
    } else if target.resource.custom().is_some() && !output.is_table {
        metadata["continue"] = "".into();
    }
    let mut start = output.head(metadata).to_string();
    start.pop();
    start += if output.is_table { r#","rows":["# } else { r#","items":["# };
    let may_fail = items.iter().any(|it| output.may_fail(&it.0));
    let mut list = List { output, start: Some(start), items: items.into_iter() };
    // A failure has to be known before the status is sent.
    let mut whole = String::new();
    while may_fail && let Some(piece) = list.next().await? {
        whole += &piece;
    }
    let warning = list.output.warning.take();
    let next = |mut list: List| async { Some((list.next().await.ok()??, list)) }.boxed();
    let reply = match may_fail {
        true => reply::document(StatusCode::OK, whole),
        false => reply::stream("application/json", stream::unfold(list, next)),
    };
    Ok(reply::warned(reply, warning.as_slice()))
}

/// The unsent part of a list.
struct List {
    output: Output,
    /// What comes before the next item; `None` after the end.
    start: Option<String>,
    items: std::vec::IntoIter<Versioned>,
}

impl List {
    async fn next(&mut self) -> Result<Option<String>, Error> {
        let Some(mut piece) = self.start.take() else { return Ok(None) };
        let (mut items, mut bytes) = (Vec::new(), 0);
        while bytes < PIECE_BYTES
            && let Some(next) = self.items.next()
        {
            bytes += next.0.bytes() + 128;
            items.push(next);
        }
        piece.reserve(bytes);
        if self.output.is_verbatim(&items) {
            for (item, version) in &items {
                item.write(*version, &mut piece);
                piece.push(',');
            }
        } else {
            for object in self.output.objects(&items).await? {
                piece +=
                    &serde_json::to_string(&self.output.entry(object)).map_err(Error::internal)?;
                piece.push(',');
            }
            tokio::task::yield_now().await;
        }
        if self.items.as_slice().is_empty() {
            piece.truncate(piece.trim_end_matches(',').len());
            piece += "]}";
        } else {
            self.start = Some(String::new());
        }
        Ok(Some(piece))
    }
}
