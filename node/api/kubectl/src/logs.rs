//! The output of a pod's container.

use futures::StreamExt as _;
use swarm_model::clock::Clock as _;
use swarm_model::units::Timestamp;
use swarm_node::api::types::LogEntry;
use swarm_node::clock::SystemClock;

use crate::call::Call;
use crate::node::{lines, parse};
use crate::reply::{self, Error, Reply};
use crate::resource::Target;
use crate::show::Pod;
use crate::snapshot::Snapshot;

/// Streams the lines of one container. A task has one log, in which the lines of sidecars are marked.
///
/// # Errors
/// When the pod or the container does not exist.
pub(crate) async fn of_pod(call: &Call, target: &Target) -> Result<Reply, Error> {
    let snapshot = Snapshot::read(&call.node).await?;
    let is_meant =
        |it: &Pod<'_>| it.name == target.name && it.record.namespace() == target.namespace;
    let pod = Pod::all(&snapshot).into_iter().find(is_meant).ok_or_else(|| target.not_found())?;
    let task = match call.is("previous") {
        true => pod
            .earlier
            .first()
            .copied()
            .ok_or_else(|| Error::bad("the pod has no previous container"))?,
        false => pod.task,
    };
    let companions =
        task.task.template.runtime.container().into_iter().flat_map(|it| &it.companions);
    let sidecars = companions.filter(|it| !it.runs_first).map(|it| format!("[{}] ", it.name));
    let marks: Vec<String> = sidecars.collect();
    let own = Some(format!("[{}] ", call.get("container"))).filter(|it| marks.contains(it));
    let number = |name| call.get(name).parse::<u64>().ok();
    let ago = |seconds: u64| {
        Timestamp::from_millis(
            SystemClock.now().as_millis().saturating_sub(seconds.saturating_mul(1000)),
        )
    };
    let since =
        number("sinceSeconds").map(ago).or(Timestamp::parse_rfc3339(call.get("sinceTime")).ok());
    let mut path = format!("/v1/tasks/{}/logs?follow={}", task.task.id, call.is("follow"));
    path.extend(since.map(|since| format!("&since={since}")));
    path.extend(number("tailLines").map(|tail| format!("&tail={tail}")));
    let has_times = call.is("timestamps");
    let shown = move |entry: LogEntry| {
        if let Some(error) = entry.error {
            return Some(format!("[swarm] {error}\n"));
        }
        let line = match &own {
            Some(mark) => entry.line.strip_prefix(mark)?,
            None => {
                Some(&*entry.line).filter(|line| !marks.iter().any(|it| line.starts_with(it)))?
            }
        };
        Some(if has_times { format!("{} {line}\n", entry.at) } else { format!("{line}\n") })
    };
    let entries = lines(call.node.open(&path).await?.into_body());
    let text =
        entries.filter_map(move |line| std::future::ready(parse(&line).ok().and_then(&shown)));
    Ok(reply::stream("text/plain", text))
}
