//! Watches of sites and fleets. Their status is not in the log, so no revision orders their changes: a watch
//! compares the objects with those that it has sent, and the version of a list is a digest.

use std::collections::BTreeMap;
use std::time::Duration;

use futures::{FutureExt as _, StreamExt as _, stream};
use http::StatusCode;
use serde_json::{Value, json};
use swarm_model::fnv;
use swarm_native::HubKind;
use tokio::time::{Instant, sleep};

use crate::call::Call;
use crate::filter::Filter;
use crate::node::Node;
use crate::output::Output;
use crate::reply::{self, Error, Reply};
use crate::resource::Target;

/// The shortest pause between comparisons. A watch of many objects works for at most a twentieth of the time.
const PAUSE: Duration = Duration::from_secs(1);
/// The bits of each half of a version.
const HALF: u32 = 31;

/// The objects that a request selects.
pub(crate) struct Source {
    pub(crate) node: Node,
    pub(crate) kind: HubKind,
    pub(crate) filter: Filter,
    pub(crate) target: Target,
}

impl Source {
    pub(crate) async fn objects(&self) -> Result<Vec<Value>, Error> {
        let mut all =
            self.kind.read(&self.node.0, &self.target.namespace, &self.target.name).await?;
        all.retain(|it| self.filter.allows(it));
        Ok(all)
    }
}

fn uid(object: &Value) -> String {
    object["metadata"]["uid"].to_string()
}

/// The upper half stands for which objects exist, and the lower half for their content.
pub(crate) fn version(objects: &[Value]) -> u64 {
    let digest = |text: fn(&Value) -> String| {
        fnv::hash64(objects.iter().flat_map(|it| text(it).into_bytes())) >> (64 - HALF)
    };
    (digest(uid) << HALF) | digest(Value::to_string)
}

struct Watch {
    source: Source,
    output: Output,
    /// The objects that the client has, as JSON by UID.
    sent: BTreeMap<String, String>,
    pause: Duration,
}

pub(crate) fn start(call: &Call, source: Source, output: Output, objects: Vec<Value>) -> Reply {
    let (since, now) = (call.get("resourceVersion").parse().unwrap_or(0_u64), version(&objects));
    let mut watch = Watch { source, output, sent: BTreeMap::new(), pause: PAUSE };
    if since != 0 && !call.is("sendInitialEvents") {
        if since >> HALF != now >> HALF {
            let status =
                Error::new(StatusCode::GONE, format!("too old resource version: {since}")).status();
            return reply::stream("application/json", stream::iter([event("ERROR", &status)]));
        }
        let known =
            |it: &Value| (uid(it), if since == now { it.to_string() } else { String::new() });
        watch.sent = objects.iter().map(known).collect();
    }
    let mut first = watch.events(objects);
    if call.is("sendInitialEvents") {
        let end = json!({"k8s.io/initial-events-end": "true"});
        let metadata = json!({"resourceVersion": now.to_string(), "annotations": end});
        first += &event("BOOKMARK", &watch.output.bookmark(metadata));
    }
    let seconds: u32 =
        call.get("timeoutSeconds").parse().ok().filter(|it| *it > 0).unwrap_or(u32::MAX);
    let rest =
        stream::unfold(watch, |mut watch| async { Some((watch.next().await?, watch)) }.boxed());
    let rest = rest.take_until(sleep(Duration::from_secs(seconds.into())));
    reply::stream("application/json", stream::iter([first]).chain(rest))
}

fn event(what: &str, object: &Value) -> String {
    format!("{}\n", json!({"type": what, "object": object}))
}

impl Watch {
    async fn next(&mut self) -> Option<String> {
        loop {
            sleep(self.pause).await;
            let began = Instant::now();
            let lines = self.events(self.source.objects().await.ok()?);
            self.pause = PAUSE.max(20 * began.elapsed());
            if !lines.is_empty() {
                return Some(lines);
            }
        }
    }

    fn events(&mut self, objects: Vec<Value>) -> String {
        let (mut before, mut changes) = (std::mem::take(&mut self.sent), Vec::new());
        for object in objects {
            let (uid, text) = (uid(&object), object.to_string());
            match before.remove(&uid) {
                None => changes.push(("ADDED", object)),
                Some(old) if old != text => changes.push(("MODIFIED", object)),
                Some(_) => {}
            }
            self.sent.insert(uid, text);
        }
        let gone =
            before.values().map(|it| ("DELETED", serde_json::from_str(it).unwrap_or_default()));
        gone.chain(changes).map(|(what, object)| event(what, &self.output.single(object))).collect()
    }
}
