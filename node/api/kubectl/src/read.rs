//! Reads: one object, or a list. A list is sent piece by piece from the feed of its kind.

use http::StatusCode;
use serde_json::json;

use crate::cache::Shared;
use crate::call::Call;
use crate::feed::Feed;
use crate::filter::Filter;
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
    let snapshot = Snapshot::read(&call.node).await?;
    if !target.name.is_empty() && !call.is("watch") {
        let object = show::find(&snapshot, &target).ok_or_else(|| target.not_found())?;
        let metadata = json!({"resourceVersion": object["metadata"]["resourceVersion"]});
        return Ok(reply::ok(&match target.part.as_str() {
            "scale" => show::scale(&object),
            _ if call.wants_table => show::table(resource.kind, vec![object], metadata),
            _ => object,
        }));
    }
    let feed = Shared::<Feed>::of(&call.node, resource.kind);
    feed.lock().advance(&snapshot, resource.kind);
    match call.is("watch") {
        true => watch::start(&call, resource, filter, feed),
        false => list(&call, resource, filter, &feed.lock()),
    }
}

fn list(call: &Call, resource: Resource, filter: Filter, feed: &Feed) -> Result<Reply, Error> {
    let (kind, wants_table, revision) =
        (resource.kind, call.wants_table, feed.revision().to_string());
    if call.get("resourceVersionMatch") == "Exact" && call.get("resourceVersion") != revision {
        return Err(Error::new(
            StatusCode::GONE,
            format!("only the present version {revision} can be listed"),
        ));
    }
    let metadata = json!({"resourceVersion": revision});
    let (head, field) = match wants_table {
        true => (show::table_head(kind, metadata), "rows"),
        false => (
            json!({"kind": format!("{kind}List"), "apiVersion": resource.version, "metadata": metadata}),
            "items",
        ),
    };
    let mut head = head.to_string();
    head.pop();
    let items = feed.items();
    let entries = (0..items.len()).filter_map(move |at| {
        let item = &items[at];
        filter.allows_named(&item.namespace, &item.name, || item.value()).then(|| match wants_table
        {
            true => show::table_row(kind, item.value()).to_string(),
            false => item.json.to_string(),
        })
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
