//! The routes of this machine and of the other nodes, which the subnets of networks should not overlap with.
//!
//! A node asks for routes with [`Method::NodeStatus`] and the body [`QUESTION`]. Older versions ignore the body.
//! Their answers lack the heading, so their routes count as unknown.

use std::fs::File;
use std::io::Read as _;
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::join_all;
use swarm_control::subnets::{Route, Routes};
use swarm_model::id::NodeId;
use swarm_model::network::POOL;
use swarm_model::ordering::OrderBy as _;
use swarm_model::subnet::Subnet;
use swarm_net::rpc::{Method, Refusal};

use crate::core::Core;
use crate::worker::Worker;

/// The body of a request for routes, and the heading of the answer. Each further line of the answer is a route.
pub(crate) const QUESTION: &str = "routes\n";
/// Time limit for a node's answer.
const DEADLINE: Duration = Duration::from_secs(1);
/// The name prefix of the interfaces that belong to container networks.
const OWN: &str = "swarm-";
/// Routes with a shorter prefix count as default routes. VPNs replace the default route with two /1 routes.
const PREFIX_MIN: u8 = 8;
/// Maximum number of routes in an answer.
const ROUTES_MAX: usize = 512;
/// How much of the kernel's table is read: about 32,000 routes.
const TABLE_BYTES_MAX: u64 = 4 << 20;

/// The routes in the main table of this machine, without default routes and routes to containers. Blocking.
pub(crate) fn here() -> Vec<Route> {
    let mut table = Vec::new();
    // A table that cannot be read counts as empty.
    File::open("/proc/net/route")
        .and_then(|file| file.take(TABLE_BYTES_MAX).read_to_end(&mut table))
        .ok();
    read(&String::from_utf8_lossy(&table))
}

/// The routes in `/proc/net/route`, without default routes and routes to containers.
pub(crate) fn read(text: &str) -> Vec<Route> {
    let address =
        |word: &str| Some(Ipv4Addr::from(u32::from_str_radix(word, 16).ok()?.to_ne_bytes()));
    let route = |line: &str| {
        let words: Vec<&str> = line.split_whitespace().collect();
        let [interface, to, _gateway, _flags, _uses, _count, _metric, mask, ..] = words[..] else {
            return None;
        };
        let prefix = u8::try_from(u32::from(address(mask)?).count_ones()).ok()?;
        let to = Subnet::around(address(to)?, prefix);
        let is_other = prefix >= PREFIX_MIN && !interface.starts_with(OWN);
        is_other.then(|| Route { to, interface: interface.to_owned() })
    };
    text.lines().skip(1).filter_map(route).collect()
}

async fn own(worker: &Worker) -> Vec<Route> {
    // A simulated node has no images. It must not depend on the routes of the machine that runs the simulation.
    if worker.images.is_none() {
        return Vec::new();
    }
    worker.work.run(here).await
}

/// Answers [`QUESTION`].
///
/// # Errors
/// Never: the result has the type that all handlers of calls have.
pub(crate) async fn serve(worker: Arc<Worker>) -> Result<Bytes, Refusal> {
    Ok(encode(own(&worker).await))
}

/// Asks all reachable nodes concurrently. A node that does not answer is left out.
pub(crate) async fn of_all(worker: &Worker) -> Routes {
    let others: Vec<NodeId> = worker.heard().into_iter().filter(|id| *id != worker.id).collect();
    let answers = join_all(others.into_iter().map(|id| ask(worker, id))).await;
    let mut all: Routes = answers.into_iter().flatten().collect();
    let routes = own(worker).await;
    all.insert(worker.id, routes);
    all
}

async fn ask(core: &Core, node: NodeId) -> Option<(NodeId, Vec<Route>)> {
    let question = Bytes::from_static(QUESTION.as_bytes());
    let answer = core.transport.call(node, Method::NodeStatus, question, DEADLINE).await.ok()?;
    Some((node, decode(&answer)?))
}

/// If there are too many routes, those in the pool and the wide ones are kept.
fn encode(mut routes: Vec<Route>) -> Bytes {
    routes.order_by_key(|route| (!route.to.overlaps(POOL), route.to.prefix()));
    let line = |route: &Route| format!("{} {}\n", route.to, route.interface);
    let lines: String = routes.iter().take(ROUTES_MAX).map(line).collect();
    Bytes::from(format!("{QUESTION}{lines}"))
}

fn decode(answer: &[u8]) -> Option<Vec<Route>> {
    let lines = std::str::from_utf8(answer).ok()?.strip_prefix(QUESTION)?.lines();
    let route = |line: &str| {
        let (to, interface) = line.split_once(' ')?;
        Some(Route { to: to.parse().ok()?, interface: interface.to_owned() })
    };
    Some(lines.take(ROUTES_MAX).filter_map(route).collect())
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    #[test]
    fn a_long_table_is_cut_but_keeps_the_routes_in_the_pool() {
        let route = |to: &str| Route { to: to.parse().unwrap(), interface: "vpn0".to_owned() };
        let mut routes = vec![route("192.168.0.0/16"); ROUTES_MAX];
        routes.push(route("10.128.0.7/32"));
        let sent = decode(&encode(routes)).unwrap();
        assert_eq!((sent.len(), &sent[0]), (ROUTES_MAX, &route("10.128.0.7/32")));
    }

    #[test]
    fn the_answer_of_an_older_leader_has_no_routes() {
        let lag = BTreeMap::from([(NodeId::from_raw(1), 7_u64)]);
        assert_eq!(decode(&swarm_net::frame::encode(&lag)), None);
    }
}
