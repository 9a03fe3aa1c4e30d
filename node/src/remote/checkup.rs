//! Measurements of any node's machine: both ends of [`Method::Checkup`].

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use swarm_gate::kubeconfig::IssuedKubeconfig;
use swarm_gate::remote::checkup_messages::{Checkup, Question};
use swarm_gate::remote::finding::Finding;
use swarm_model::floating::FLOATING_MAX;
use swarm_model::id::{NodeId, ObjectId};
use swarm_model::node::Role;
use swarm_net::rpc::{Method, Refusal, RefusalCode};
use swarm_net::transport::Path;
use tokio::sync::{Mutex, Semaphore};
use tokio::time::Instant;

use crate::config::NodeConfig;
use crate::core::Core;
use crate::doctor::{self, Inputs, peer_clocks};
use crate::recovery::epoch;
use crate::worker::Worker;

/// Deadline of a call to another node.
const DEADLINE: Duration = Duration::from_secs(15);
/// For this time, a measurement that uses the disk is not repeated.
const FRESH: Duration = Duration::from_secs(20);
/// A leader that has been silent for this long has no quorum.
const SILENCE: Duration = Duration::from_secs(5);

/// Asks `node`, which may be this node.
pub(crate) async fn ask(
    worker: &Arc<Worker>,
    node: NodeId,
    question: Question,
) -> Result<Checkup, String> {
    if node == worker.id {
        return measure(worker, question).await;
    }
    if !worker.heard().contains(&node) {
        return Err("it does not answer".to_owned());
    }
    let body = serde_json::to_vec(&question).map_err(|error| error.to_string())?;
    let answer = worker.transport.call(node, Method::Checkup, body.into(), DEADLINE).await;
    let answer = answer.map_err(|error| super::reason(error).to_string())?;
    serde_json::from_slice(&answer).map_err(|error| error.to_string())
}

/// Answers [`Method::Checkup`].
pub(crate) async fn serve(
    worker: &Arc<Worker>,
    caller: Role,
    body: &[u8],
) -> Result<Bytes, Refusal> {
    let question = serde_json::from_slice(body)
        .map_err(|error| Refusal::new(RefusalCode::Malformed, error.to_string()))?;
    if matches!(question, Question::Probe(_)) && caller != Role::Manager {
        return Err(Refusal::new(
            RefusalCode::NotAllowed,
            "only managers may probe a LAN".to_owned(),
        ));
    }
    if matches!(question, Question::RouteRequests) && caller != Role::Manager {
        return Err(Refusal::new(
            RefusalCode::NotAllowed,
            "only managers may read the requests of other nodes",
        ));
    }
    let found = measure(worker, question).await;
    let text = found.and_then(|it| serde_json::to_vec(&it).map_err(|error| error.to_string()));
    text.map(Bytes::from).map_err(|why| Refusal::new(RefusalCode::Unavailable, why))
}

async fn measure(worker: &Arc<Worker>, question: Question) -> Result<Checkup, String> {
    static LATEST: Mutex<Option<(Instant, Vec<Finding>)>> = Mutex::const_new(None);
    let mut found = Checkup::default();
    match question {
        Question::Doctor => {
            let mut latest = LATEST.lock().await;
            let fresh = match latest.take().filter(|it| it.0.elapsed() < FRESH) {
                Some(known) => known,
                None => (Instant::now(), findings(worker).await),
            };
            found.findings.clone_from(&latest.insert(fresh).1);
        }
        Question::Paths => {
            found.paths = crate::network::paths(worker).await?;
            let detour = |node: &NodeId| match worker.transport.path(*node)? {
                Path::Direct(_) => None,
                Path::Tcp => Some((*node, None)),
                Path::Relay(relay) => Some((*node, Some(relay))),
            };
            found.detours = found.paths.keys().filter_map(detour).collect();
        }
        Question::Addresses => {
            found.addresses = crate::network::status(worker).await.unwrap_or_default().floating
        }
        Question::Probe(_) if !rustix::process::geteuid().is_root() => {}
        Question::Probe(range) => {
            static TURN: Semaphore = Semaphore::const_new(1);
            let (turn, all) =
                (TURN.acquire().await, Vec::from_iter(range.addresses().take(FLOATING_MAX)));
            let probe = move || {
                let _turn = turn;
                swarm_network::floating::probe(&all)
            };
            found.addresses = worker.work.run(probe).await.map_err(|error| error.to_string())?;
        }
        Question::Volumes(ids) => found.volumes = sizes(worker, ids).await,
        Question::Storage(tenants) => {
            let used = |name| worker.storage.usage(&name).map(|(_quota, bytes)| (name, bytes));
            found.storage = tenants.into_iter().filter_map(used).collect();
        }
        Question::Routes => found.routes = crate::ingress::report::state(worker).await,
        Question::RouteRequests => {
            found.route_requests = crate::ingress::report::requests(worker).await
        }
        Question::Kubeconfig => {
            let cluster = worker.consensus.view().cluster.as_ref().map(|it| it.id);
            let dir = worker.data_dir.clone();
            found.kubeconfig =
                worker.work.run(move || IssuedKubeconfig::read(&dir, cluster?)).await;
        }
    }
    Ok(found)
}

async fn sizes(worker: &Worker, ids: Vec<ObjectId>) -> Vec<(ObjectId, u64)> {
    /// Each size, with the end of its validity.
    static KNOWN: Mutex<BTreeMap<ObjectId, (u64, Instant)>> = Mutex::const_new(BTreeMap::new());
    let (mut known, volumes) = (KNOWN.lock().await, worker.volumes.clone());
    let walk = move || {
        known.retain(|_, it| Instant::now() < it.1);
        let wanted = volumes.directories().into_iter().filter(|it| ids.contains(&it.0));
        wanted
            .map(|(id, path)| {
                let began = Instant::now();
                // A large volume is walked for at most a twentieth of the time.
                let measure =
                    || (swarm_file::usage::bytes_in(&path), began + FRESH + 20 * began.elapsed());
                (id, known.entry(id).or_insert_with(measure).0)
            })
            .collect()
    };
    worker.work.run(walk).await
}

/// Runs the checks of `swarm doctor` on this machine. They write a file, so they run one at a time.
pub(crate) async fn findings(core: &Arc<Core>) -> Vec<Finding> {
    static TURN: Semaphore = Semaphore::const_new(1);
    let (voters, heard) = (core.consensus.status_now().voters, core.heard());
    let reached = voters.iter().filter(|id| **id == core.id || heard.contains(*id)).count();
    let (peers, turn) = (peer_clocks::ask(core).await, TURN.acquire().await);
    let inputs = Inputs {
        data_dir: core.data_dir.clone(),
        listen: core.addr(),
        is_running: true,
        lacks_quorum: core.silence().is_none_or(|it| it > core.stretch(SILENCE)),
        reaches_majority: reached * 2 > voters.len(),
        now: core.clock.now(),
        peers,
        impersonated: core.members.impersonated(),
        rival: epoch::rival(core),
    };
    let examine = move || {
        let _turn = turn;
        let listen = NodeConfig::load(&inputs.data_dir).map_or(inputs.listen, |it| it.listen);
        doctor::examine(&Inputs { listen, ..inputs })
    };
    core.work.run(examine).await
}
