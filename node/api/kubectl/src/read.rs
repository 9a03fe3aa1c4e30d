//! Answers GET requests. One object is read from the view, and a list is sent piece by piece from a feed.

use std::ops::Bound;
use std::sync::Arc;

use futures::{FutureExt as _, stream};
use http::StatusCode;
use serde_json::{Value, json};
use swarm_native::{Reading, Weight};

use crate::cache::Subscription;
use crate::call::Call;
use crate::excerpt::Excerpt;
use crate::feed::Feed;
use crate::filter::Filter;
use crate::item::Item;
use crate::list::{List, Position};
use crate::output::Output;
use crate::page::{self, Page};
use crate::reply::{self, Error, Reply};
use crate::resource::Target;
use crate::snapshot::Snapshot;
use crate::{custom, show, tenant_quota, tenant_storage, watch};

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
            (false, true) => list(&call, &target, &reading, filter, output).boxed().await,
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
    let found = found.ok_or_else(|| Error::internal("the node is catching up: try again"))?;
    Ok(found
        .items
        .iter()
        .filter(|it| filter.allows_item(it))
        .map(|it| it.value(it.version))
        .collect())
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

/// The items that the filter of a list still has to judge.
struct Candidates {
    revision: u64,
    items: Vec<Arc<Item>>,
    /// The shared feed, if the items come from it.
    feed: Option<Subscription>,
}

/// `None` if the revision of `page` is too old.
async fn candidates(
    call: &Call,
    target: &Target,
    reading: &Reading,
    filter: &Filter,
    page: &Page,
) -> Result<Option<Candidates>, Error> {
    let keys = match filter.only_key().filter(|_| page.after.is_empty()) {
        Some(key) => (Bound::Included(key), Bound::Included(key)),
        None => (Bound::Excluded(&*page.after), Bound::Unbounded),
    };
    let revision = reading.view().revision.0;
    // Without a quorum, the reading has what gossip says about the nodes, and no revision records that.
    if reading.is_stale() && page.revision.is_none_or(|it| it == revision) {
        let feed = Feed::new(reading, target.resource.kind(), &target.namespace).await;
        return Ok(feed.items_at(revision, keys).map(|items| Candidates {
            revision,
            items,
            feed: None,
        }));
    }
    let feed = Subscription::open(&call.node, target, page.revision).await?;
    let found = feed.read(|entry, view| {
        let revision =
            Some(page.revision.unwrap_or(view.revision.0)).filter(|it| *it <= view.revision.0)?;
        entry.mark_border(revision);
        Some((revision, entry.feed.items_at(revision, keys)?))
    });
    Ok(found.map(|(revision, items)| Candidates { revision, items, feed: Some(feed) }))
}

async fn list(
    call: &Call,
    target: &Target,
    reading: &Reading,
    filter: Filter,
    mut output: Output,
) -> Result<Reply, Error> {
    let page = Page::of(&|name| call.get(name))?;
    let found = candidates(call, target, reading, &filter, &page).await?;
    let Some(Candidates { revision, items: mut all, feed }) = found else {
        return Ok(reply::json(StatusCode::GONE, &page.expired()));
    };
    tenant_storage::add(&call.node, reading.view(), target.resource.kind(), &mut all).await;
    let (count, mut selected) = (all.len(), all.into_iter().filter(|it| filter.allows_item(it)));
    let items = Vec::from_iter(selected.by_ref().take(page.limit.unwrap_or(usize::MAX)));
    let mut metadata = json!({"resourceVersion": revision.to_string()});
    if let Some((last, _next)) = items.last().zip(selected.next()) {
        metadata["continue"] = Page::token(Some(revision), &last.key).into();
        if filter.is_empty() {
            metadata["remainingItemCount"] = (count - items.len()).into();
        }
    } else if target.resource.custom().is_some() && !output.is_table {
        metadata["continue"] = "".into();
    }
    let mut start = output.head(metadata).to_string();
    start.pop();
    start += if output.is_table { r#","rows":["# } else { r#","items":["# };

    // A failure has to be known before the status is sent, and the shared feed lacks the figures of quotas.
    let is_whole =
        items.iter().any(|it| output.may_fail(it)) || target.resource.kind() == tenant_quota::KIND;
    let text = items.iter().map(|it| it.bytes()).sum();
    let mut list = List::new(output, start, items);
    let Some(feed) = feed.filter(|_| !is_whole) else {
        call.node.0.reserve(Weight { text, ..Weight::default() }).await?;
        let mut whole = String::new();
        while let Some(piece) = list.next().await? {
            whole += &piece;
        }
        return Ok(reply::warned(
            reply::document(StatusCode::OK, whole),
            list.warning().as_slice(),
        ));
    };
    list.release(Position { feed, filter, revision });
    let warning = list.warning();
    let next = |mut list: List| async { Ok(list.next().await?.map(|it| (it, list))) }.boxed();
    let reply = reply::breakable("application/json", stream::try_unfold(list, next));
    Ok(reply::warned(reply, warning.as_slice()))
}
