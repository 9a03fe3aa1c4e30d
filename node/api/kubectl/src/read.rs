//! Reads: one object, lists, and watches.

use std::collections::BTreeMap;
use std::time::Duration;

use futures::stream::BoxStream;
use futures::{FutureExt as _, StreamExt as _};
use serde_json::{Value, json};
use tokio::time::{sleep, timeout};

use crate::call::Call;
use crate::filter::Filter;
use crate::node::{Node, lines};
use crate::reply::{self, Error, Reply};
use crate::resource::{Resource, Target};
use crate::show;
use crate::snapshot::Snapshot;

/// A watch reads the state at most this often.
const DEBOUNCE: Duration = Duration::from_millis(100);
/// A watch also polls at this interval, because a change of a task's readiness causes no event.
const POLL_INTERVAL: Duration = Duration::from_secs(2);

/// Answers a GET request.
///
/// # Errors
/// When the object does not exist, or the node refuses.
pub(crate) async fn answer(call: Call, target: Target) -> Result<Reply, Error> {
    let (filter, resource) = (Filter::of(&call, &target)?, target.resource);
    let snapshot = Snapshot::read(&call.node).await?;
    let mut items = show::objects(&snapshot, resource.kind);
    items.retain(|it| filter.allows(it));
    if call.is("watch") {
        return watch(&call, resource, filter, snapshot.revision, items).await;
    }
    if !target.name.is_empty() && items.is_empty() {
        return Err(target.not_found());
    }
    let metadata = json!({"resourceVersion": snapshot.revision.to_string()});
    Ok(reply::ok(&match items.first() {
        Some(object) if target.part == "scale" => show::scale(object),
        _ if call.wants_table => show::table(resource.kind, items, metadata),
        Some(object) if !target.name.is_empty() => object.clone(),
        _ => {
            let kind = format!("{}List", resource.kind);
            json!({"kind": kind, "apiVersion": resource.version, "metadata": metadata, "items": items})
        }
    }))
}

/// The state of a running watch.
struct Watch {
    node: Node,
    kind: &'static str,
    filter: Filter,
    wants_table: bool,
    /// The objects as the client knows them, by uid.
    known: BTreeMap<String, Value>,
    events: BoxStream<'static, ()>,
}

fn by_uid(items: Vec<Value>) -> BTreeMap<String, Value> {
    items.into_iter().map(|it| (it["metadata"]["uid"].to_string(), it)).collect()
}

async fn watch(
    call: &Call,
    resource: Resource,
    filter: Filter,
    revision: u64,
    items: Vec<Value>,
) -> Result<Reply, Error> {
    let events = call.node.open(&format!("/v1/events?since={revision}")).await?;
    let events = lines(events.into_body()).map(drop).boxed().fuse().boxed();
    let (node, kind, wants_table) = (call.node.clone(), resource.kind, call.wants_table);
    let watch = Watch { node, kind, filter, wants_table, known: by_uid(items), events };
    let since: u64 = call.get("resourceVersion").parse().unwrap_or_default();
    let is_whole = since == 0 || call.is("sendInitialEvents");
    let version = |it: &Value| it["metadata"]["resourceVersion"].as_str()?.parse::<u64>().ok();
    let newer = watch.known.values().filter(|it| is_whole || version(it) > Some(since));
    let mut first: String =
        newer.map(|it| watch.line(if is_whole { "ADDED" } else { "MODIFIED" }, it)).collect();
    if call.is("sendInitialEvents") {
        let metadata = json!({
            "resourceVersion": revision.to_string(),
            "annotations": {"k8s.io/initial-events-end": "true"},
        });
        let object = json!({"kind": kind, "apiVersion": resource.version, "metadata": metadata});
        first += &format!("{}\n", json!({"type": "BOOKMARK", "object": object}));
    }
    let later = futures::stream::unfold(watch, |mut watch| {
        async move { Some((watch.next().await?, watch)) }.boxed()
    });
    let end =
        sleep(Duration::from_secs(call.get("timeoutSeconds").parse().unwrap_or(u32::MAX).into()));
    let all =
        futures::stream::iter([first]).chain(later).filter(|it| std::future::ready(!it.is_empty()));
    Ok(reply::stream("application/json", all.take_until(end)))
}

impl Watch {
    fn line(&self, change: &str, object: &Value) -> String {
        let metadata = json!({"resourceVersion": object["metadata"]["resourceVersion"]});
        let table =
            self.wants_table.then(|| show::table(self.kind, vec![object.clone()], metadata));
        format!("{}\n", json!({"type": change, "object": table.as_ref().unwrap_or(object)}))
    }

    /// The lines for the next changes; `None` ends the watch, and the client begins another one.
    async fn next(&mut self) -> Option<String> {
        timeout(POLL_INTERVAL, self.events.next()).await.unwrap_or(Some(()))?;
        sleep(DEBOUNCE).await;
        while let Some(Some(())) = self.events.next().now_or_never() {}
        let mut items = show::objects(&Snapshot::read(&self.node).await.ok()?, self.kind);
        items.retain(|it| self.filter.allows(it));
        let before = std::mem::replace(&mut self.known, by_uid(items));
        let gone = before.iter().filter(|(uid, _)| !self.known.contains_key(*uid));
        let mut lines: String = gone.map(|(_, it)| self.line("DELETED", it)).collect();
        for (uid, object) in &self.known {
            match before.get(uid) {
                None => lines += &self.line("ADDED", object),
                Some(old) if old != object => lines += &self.line("MODIFIED", object),
                Some(_) => {}
            }
        }
        Some(lines)
    }
}
