//! Turns a user's request into a change of autolock, after a check that the cluster can start by itself.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::join_all;
use swarm_gate::autolock::request::{AutolockRequest, ChangeError};
use swarm_gate::autolock::status;
use swarm_gate::backend::ProposeError;
use swarm_model::autolock::AutolockEdit;
use swarm_model::id::NodeId;
use swarm_net::frame;
use swarm_net::rpc::{Method, Refusal};

use super::grants::{is_manager, malformed};
use super::unlock_key::UnlockKey;
use super::{local, unread};
use crate::core::Core;
use crate::membership::sealing;
use crate::propose;

/// Time limit for a manager's trial of its TPM.
const PROBE: Duration = Duration::from_secs(8);

/// Makes the node check its slots, because a trial of this machine's TPM has failed.
pub(crate) static TPM_FAILED: tokio::sync::Notify = tokio::sync::Notify::const_new();

/// The edit for `request`. Marks a key that it draws as unread, if a power cut could make that key unobtainable.
pub(crate) async fn plan(
    core: &Core,
    request: &AutolockRequest,
) -> Result<AutolockEdit, ChangeError> {
    let barrier = propose::read_barrier(core).await;
    barrier.map_err(|it| ProposeError::Unavailable { reason: it.to_string() })?;
    let view = core.consensus.view();
    let conflict = |text: &str| Err(ChangeError::Conflict(text.to_owned()));
    if !view.all_run("0.12.0") {
        return conflict("autolock needs version 0.12.0 on all nodes: see `swarm upgrade`");
    }
    let state = view.autolock.clone().unwrap_or_default();
    let (methods, expected) = (request.wanted(state.methods)?, state.number);
    let given = request.unlock_key.as_deref().map(str::parse::<UnlockKey>).transpose();
    let given = given.map_err(ChangeError::Invalid)?;
    let Some(wanted) = methods else {
        if request.rotate || given.is_some() {
            return conflict(
                "autolock is off, so there is no unlock key: see `swarm update --autolock`",
            );
        }
        return Ok(AutolockEdit::Set { expected, methods, starters: BTreeSet::new(), key: None });
    };
    let (starters, reasons) = starters(core, wanted.tpm).await;
    let was_accepted = state.methods == methods && state.starters.is_empty();
    if starters.is_empty() && !(wanted.hub || request.attended || was_accepted) {
        return conflict(&format!(
            "after a power cut of all nodes, no manager would start until a person runs `swarm unlock`{reasons}. \
             Use a manager's tpm or the hub, or accept this with --attended"
        ));
    }
    let stranded = status::stranded_by(&view, wanted);
    if !stranded.is_empty() && !request.attended {
        return conflict(&format!(
            "these nodes have only a method that the change removes, so a power cut would leave them locked: {}. \
             Add the new method beside the old one first, or accept this with --attended",
            stranded.join(", ")
        ));
    }
    let new =
        given.or_else(|| (request.rotate || state.methods.is_none()).then(UnlockKey::generate));
    let mut key = None;
    if let Some(new) = new.filter(|it| Some(it.id()) != state.key()) {
        if state.keys.iter().any(|it| it.0 == new.id()) {
            return conflict("the cluster has used this unlock key before");
        }
        let sealed = sealing::seal(core, UnlockKey::secret(new.id()), new.bytes().to_vec().into());
        key = Some((new.id(), sealed.await?));
        let starts_alone = wanted.hub || wanted.peers && !starters.is_empty();
        if request.unlock_key.is_none()
            && !request.dry_run
            && !starts_alone
            && view.all_run("0.13.0")
        {
            unread::hold(core, new.id()).await?;
        }
    }
    Ok(AutolockEdit::Set { expected, methods, starters, key })
}

/// The managers whose TPM works with `pcrs`, and why the others' do not.
async fn starters(core: &Core, pcrs: Option<u32>) -> (BTreeSet<NodeId>, String) {
    let (view, mut found, mut reasons) = (core.consensus.view(), BTreeSet::new(), String::new());
    let Some(pcrs) = pcrs else { return (found, reasons) };
    let managers: Vec<_> = view.nodes.values().filter(|it| is_manager(&view, it.id)).collect();
    let probes: Vec<_> = managers.iter().map(|it| probe(core, it.id, pcrs)).collect();
    let results = join_all(probes).await;
    for (node, result) in managers.into_iter().zip(results) {
        match result {
            Ok(()) => found.extend([node.id]),
            Err(reason) => reasons += &format!("; {}: {reason}", node.description.hostname),
        }
    }
    (found, reasons)
}

async fn probe(core: &Core, node: NodeId, pcrs: u32) -> Result<(), String> {
    if node == core.id {
        let result = core.work.run(move || local::probe_tpm(pcrs)).await;
        return result.inspect_err(|_| TPM_FAILED.notify_one());
    }
    let answer = core.transport.call(node, Method::ProbeTpm, frame::encode(&pcrs), PROBE).await;
    let fault = frame::decode::<Option<String>>(&answer.map_err(|it| it.to_string())?);
    fault.map_err(|it| it.to_string())?.map_or(Ok(()), Err)
}

/// Answers [`Method::ProbeTpm`].
pub(crate) async fn serve_probe(core: Arc<Core>, body: Bytes) -> Result<Bytes, Refusal> {
    let pcrs = frame::decode(&body).map_err(malformed)?;
    Ok(frame::encode(&probe(&core, core.id, pcrs).await.err()))
}
