//! Answers GET requests for one object or for a list. A list is sent piece by piece from a feed, which caches the
//! objects of one kind as JSON text.

use http::StatusCode;
use serde_json::json;

use crate::cache::Shared;
use crate::call::Call;
use crate::feed::Feed;
use crate::filter::Filter;
use crate::page::Page;
use crate::reply::{self, Error, PIECE_BYTES, Reply};
use crate::resource::{Resource, Target};
use crate::snapshot::Snapshot;
use crate::{show, watch};

/// Answers a GET request.
///
/// # Errors
/// When the object does not exist, or a parameter is invalid.
pub(crate) async fn answer(call: Call, target: Target) -> Result<Reply, Error> {
    let (filter, resource) = (Filter::of(&call, &target)?, target.resource);

    if !target.name.is_empty() && !call.is("watch") {
        let (snapshot, _) = Snapshot::about(&call.node, &call.method, &target).await?;
        let object = show::find(&snapshot, &target).ok_or_else(|| target.not_found())?;
        let object = call.node.shown(resource.kind, object);
        let metadata = json!({"resourceVersion": object["metadata"]["resourceVersion"]});
        return Ok(reply::ok(&match target.part.as_str() {
            "scale" => show::scale(&object),
            _ if call.wants_table => show::table(resource.kind, vec![object], metadata),
            _ => object,
        }));
    }
    let snapshot = Snapshot::read(&call.node).await?;
    let feed = Shared::<Feed>::of(&call.node, resource.kind);
    feed.lock().advance(&snapshot, resource.kind);
    match call.is("watch") {
        true => watch::start(&call, resource, filter, feed),
        false => list(&call, resource, &filter, &feed),
    }
}

fn list(
    call: &Call,
    resource: Resource,
    filter: &Filter,
    feed: &Shared<Feed>,
) -> Result<Reply, Error> {
    let (kind, wants_table, page) = (resource.kind, call.wants_table, Page::of(|it| call.get(it))?);
    let (revision, items) = {
        let feed = feed.lock();
        let revision = page.revision.unwrap_or(feed.revision());
        (revision, feed.items_at(revision))
    };
    let items = items.ok_or_else(|| {
        let message = format!(
            "the resource version {revision} is too old, or unknown to this node: start a new list without \
             continue and resourceVersion"
        );
        Error::new(StatusCode::GONE, message)
    })?;
    let mut selected = items.into_iter().filter(|it| {
        page.is_ahead(it.key()) && filter.allows_named(&it.namespace, &it.name, || it.value())
    });
    let items: Vec<_> = selected.by_ref().take(page.limit).collect();
    let mut metadata = json!({"resourceVersion": revision.to_string()});
    if let Some((last, _next)) = items.last().zip(selected.next()) {
        metadata["continue"] = Page::token(revision, last.key()).into();
    }
    let (head, field) = match wants_table {
        true => (show::table_head(kind, metadata), "rows"),
        false => (
            json!({"kind": format!("{kind}List"), "apiVersion": resource.version, "metadata": metadata}),
            "items",
        ),
    };
    let mut head = head.to_string();
    head.pop();
    let node = call.node.clone();
    let entries = items.into_iter().map(move |item| match wants_table {
        true => show::table_row(kind, node.shown(kind, item.value())).to_string(),
        false if node.may_hide() => node.shown(kind, item.value()).to_string(),
        false => item.json.to_string(),
    });
    let entries = entries.enumerate().map(|(at, it)| if at == 0 { it } else { format!(",{it}") });
    let mut texts =
        [format!("{head},\"{field}\":[")].into_iter().chain(entries).chain(["]}".to_owned()]);
    let pieces = std::iter::from_fn(move || {
        let mut piece = texts.next()?;
        while piece.len() < PIECE_BYTES
            && let Some(text) = texts.next()
        {
            piece += &text;
        }
        Some(piece)
    });
    Ok(reply::stream("application/json", futures::stream::iter(pieces)))
}
