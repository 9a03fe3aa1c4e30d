//! Measurements of any node's machine: both ends of [`Method::Checkup`].
//!
//! The messages are JSON, so nodes of different versions may know different fields.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use swarm_model::id::{NodeId, ObjectId};
use swarm_net::rpc::{Method, Refusal, RefusalCode};
use swarm_network::control::PeerStatus;
use tokio::sync::Semaphore;

use crate::config::NodeConfig;
use crate::core::Core;
use crate::doctor::{self, Finding, Inputs, peer_clocks};
use crate::recovery::epoch;

/// Deadline of a call to another node.
const DEADLINE: Duration = Duration::from_secs(15);
/// A leader that has been silent for this long has no quorum.
const SILENCE: Duration = Duration::from_secs(5);

/// What a node measures.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub enum Question {
    /// The checks of `swarm doctor`.
    Doctor,
    /// The paths to the other nodes.
    Paths,
    /// The sizes of these volumes.
    Volumes(Vec<ObjectId>),
}

/// The result. Only the field for the question has entries.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Checkup {
    /// The findings of `swarm doctor`.
    pub findings: Vec<Finding>,
    /// The paths to the other nodes.
    pub paths: BTreeMap<NodeId, PeerStatus>,
    /// The bytes of each volume that has a directory on the node.
    pub volumes: Vec<(ObjectId, u64)>,
}

/// Asks `node`, which may be this node.
pub(crate) async fn ask(
    core: &Arc<Core>,
    node: NodeId,
    question: Question,
) -> Result<Checkup, String> {
    if node == core.id {
        return measure(core, question).await;
    }
    if !core.heard().contains(&node) {
        return Err("it does not answer".to_owned());
    }
    let body = serde_json::to_vec(&question).map_err(|error| error.to_string())?;
    let answer = core.transport.call(node, Method::Checkup, body.into(), DEADLINE).await;
    let answer = answer.map_err(|error| super::reason(error).to_string())?;
    serde_json::from_slice(&answer).map_err(|error| error.to_string())
}

/// Answers [`Method::Checkup`].
pub(crate) async fn serve(core: &Arc<Core>, body: &[u8]) -> Result<Bytes, Refusal> {
    let question = serde_json::from_slice(body)
        .map_err(|error| Refusal::new(RefusalCode::Malformed, error.to_string()))?;
    let found = measure(core, question).await;
    let text = found.and_then(|it| serde_json::to_vec(&it).map_err(|error| error.to_string()));
    text.map(Bytes::from).map_err(|why| Refusal::new(RefusalCode::Unavailable, why))
}

async fn measure(core: &Arc<Core>, question: Question) -> Result<Checkup, String> {
    static WALKS: Semaphore = Semaphore::const_new(2);
    let mut found = Checkup::default();
    match question {
        Question::Doctor => found.findings = findings(core).await,
        Question::Paths => found.paths = crate::network::paths(core).await?,
        Question::Volumes(ids) => {
            let (turn, volumes) = (WALKS.acquire().await, core.volumes.clone());
            let walk = move || {
                let _turn = turn;
                let wanted = volumes.directories().into_iter().filter(|it| ids.contains(&it.0));
                wanted.map(|(id, path)| (id, crate::disk::tree::bytes_in(&path))).collect()
            };
            found.volumes = core.work.run(walk).await;
        }
    }
    Ok(found)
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
