//! Publishes a port at any free number of a range, as in `-p 9000-9002:80`.
//!
//! The template has one number of the range. A start replaces that number if it is in use.

use std::collections::{BTreeMap, BTreeSet};
use std::io::ErrorKind;
use std::net::{Ipv4Addr, TcpListener, UdpSocket};
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use swarm_model::port::{HostPort, Port, Protocol};
use swarm_model::runtime::RuntimeSpec;
use swarm_model::task_template::TaskTemplate;
use swarm_runtime::standalone_options::StandaloneOptions;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::host::PORT_BINDINGS;
use super::request::Binding;
use crate::node::Node;

/// Lets one container with a range start at a time, so that two containers never choose the same number.
struct Starts(Arc<Semaphore>);

impl Default for Starts {
    fn default() -> Self {
        Self(Arc::new(Semaphore::new(1)))
    }
}

/// Parses `FIRST-LAST`.
pub(super) fn parse(text: &str) -> Option<RangeInclusive<u16>> {
    let (first, last) = text.split_once('-')?;
    Some(first.parse().ok().filter(|first| *first > 0)?..=last.parse().ok()?)
}

/// The ports that have a range, each as its position in the template.
fn ranges(template: &TaskTemplate) -> Vec<(usize, RangeInclusive<u16>)> {
    let sent = template.standalone().and_then(|it| it.annotations.get(PORT_BINDINGS));
    let sent: BTreeMap<String, Vec<Binding>> =
        sent.and_then(|text| serde_json::from_str(text).ok()).unwrap_or_default();
    let range = |(at, port): (usize, &Port)| {
        let bindings = sent.get(&format!("{}/{}", port.target, port.protocol))?;
        let is_fixed = bindings.iter().any(|it| it.host_port.parse() == Ok(port.published));
        let mut ranges = bindings.iter().filter_map(|it| parse(&it.host_port));
        Some((at, ranges.find(|it| !is_fixed && it.contains(&port.published))?))
    };
    template.ports.iter().enumerate().filter_map(range).collect()
}

/// Whether a port of `template` has a range.
pub(super) fn has_range(template: &TaskTemplate) -> bool {
    !ranges(template).is_empty()
}

/// Waits until no other container with a range is starting; `None` if another start hangs. Its task has its port
/// by then.
pub(super) async fn turn(node: &Node) -> Option<OwnedSemaphorePermit> {
    const PATIENCE: Duration = Duration::from_secs(30);
    let permit = node.0.backend().shared::<Starts>().0.clone().acquire_owned();
    tokio::time::timeout(PATIENCE, permit).await.ok()?.ok()
}

/// Moves each port that is in use to a free number of its range. A port with a full range stays, so that the
/// start reports the conflict.
pub(super) async fn choose(node: &Node, template: &mut TaskTemplate) {
    let ranges = ranges(template);
    if ranges.is_empty() {
        return;
    }
    let Ok(mut options) = StandaloneOptions::read(template.standalone()) else { return };
    let reading = node.reading().await;
    let tasks = reading.view().tasks_on(node.id()).filter(|task| task.holds_node());
    let held: BTreeSet<_> = tasks.flat_map(|task| task.ports()).map(Port::host).collect();
    let is_free = |port: &Port| !held.contains(&port.host()) && !is_bound(port.host());
    for (at, range) in ranges {
        let old = template.ports[at];
        let others = range.map(|published| Port { published, ..old });
        let others = others.filter(|it| template.ports.iter().all(|own| own.host() != it.host()));
        let new = std::iter::once(old).chain(others).find(is_free).unwrap_or(old);
        template.ports[at] = new;
        options.bound.iter_mut().filter(|it| it.0 == old).for_each(|it| it.0 = new);
    }
    if let RuntimeSpec::Container(container) = &mut template.runtime {
        options.write(container.standalone.get_or_insert_default());
    }
}

/// Whether a program of this machine has the port.
fn is_bound(port: HostPort) -> bool {
    let address = (Ipv4Addr::UNSPECIFIED, port.number);
    let bound = match port.protocol {
        Protocol::Tcp => TcpListener::bind(address).map(drop),
        Protocol::Udp => UdpSocket::bind(address).map(drop),
    };
    bound.is_err_and(|error| error.kind() == ErrorKind::AddrInUse)
}
