//! Recovery and backup on a running node. This module reports what a recovery would do, accepts a user's order to
//! recover, and exports the state.
//!
//! Before a recovery, the caller checks that there is no quorum. [`crate::recovery::recover`] performs the
//! recovery itself.

use std::collections::BTreeSet;
use std::sync::PoisonError;
use std::time::Duration;

use swarm_gate::backend::{ProposeError, RecoveryReport};
use swarm_model::id::NodeId;
use swarm_model::meta::Revision;
use swarm_model::units;
use swarm_net::gossip::{Liveness, StatusKey};

use crate::backup::{self, Facts};
use crate::core::Core;
use crate::keys::NO_KEY;
use crate::membership::authority;
use crate::recovery::part::Recovery;
use crate::recovery::quarantine;
use crate::recovery::recover::Survivor;
use crate::recovery::request::RecoveryRequest;

/// Time allowed for sending the response to the user before the node restarts.
const ANSWER_TIME: Duration = Duration::from_millis(200);

fn unfit(reason: impl Into<String>) -> ProposeError {
    ProposeError::Forbidden { reason: reason.into() }
}

/// Whether this node can be used for a recovery. A node in quarantine cannot be used, because its replica is not
/// trusted. This function reads the quarantine marker on disk. It ignores the quarantine reason that the node
/// publishes in gossip, because a healthy node also publishes a reason while it waits for a lost majority.
async fn fit(core: &Core) -> Result<(), ProposeError> {
    if let Some(reason) = &core.standing.fence {
        return Err(unfit(reason));
    }
    let dir = core.data_dir.clone();
    let marker = core.work.run(move || quarantine::read(&dir)).await;
    let marker = marker.map_err(|error| ProposeError::Unavailable { reason: error.to_string() })?;
    if let Some(quarantine) = marker {
        let reason = quarantine.reason;
        return Err(unfit(format!("this node's replica cannot be trusted: {reason}")));
    }
    if core.keys.keys().is_none() {
        return Err(unfit("this node has no CA key: run the command on a manager"));
    }
    Ok(())
}

/// Reports the state of this node, and what would happen if the node continued as the only voter.
pub(crate) async fn report(core: &Core) -> Result<RecoveryReport, ProposeError> {
    fit(core).await?;
    let view = core.consensus.view();
    let status = core.consensus.status_now();
    let heard = heard(core);
    let survivor = Survivor {
        view: &view,
        me: core.id,
        term: status.term,
        last: status.last_log.max(Revision(view.revision.0)),
        committed: view.revision,
        voters: &status.voters,
        heard: &heard,
        silent_ms: core.silence().map(units::millis),
        newest: None,
    };
    Ok(survivor.report())
}

/// The nodes that gossip can reach.
fn heard(core: &Core) -> BTreeSet<NodeId> {
    let members = core.gossip.members();
    let members = members.borrow();
    let alive = members.iter().filter(|(_, info)| info.liveness == Liveness::Alive);
    alive.map(|(id, _)| *id).collect()
}

/// The number of voters that can contribute to a majority: this node, and the voters in `heard`. The caller passes
/// the reachable nodes that are not in quarantine as `heard`.
fn able(me: NodeId, voters: &BTreeSet<NodeId>, heard: &BTreeSet<NodeId>) -> usize {
    voters.iter().filter(|id| **id == me || heard.contains(id)).count()
}

/// Restarts the node as the only voter. `lost` are the members to remove, as listed in the report that the user
/// saw.
pub(crate) async fn order(recovery: &Recovery, lost: BTreeSet<NodeId>) -> Result<(), ProposeError> {
    let now: BTreeSet<_> =
        report(recovery).await?.lost.iter().map(|member| member.node_id).collect();
    let mut heard = heard(recovery);
    heard.retain(|id| !recovery.gossip.status(*id).contains_key(&StatusKey::Quarantine));
    let voters = recovery.consensus.status_now().voters;
    let able = able(recovery.id, &voters, &heard);
    if able > voters.len() / 2 {
        let reason = format!(
            "{able} of {} voters are reachable, which is a majority: wait until they elect a leader. If they \
             never do, stop this node's daemon and run `swarm init --force-new-cluster`, which does not need \
             the other nodes",
            voters.len()
        );
        return Err(ProposeError::Unavailable { reason });
    }
    if now != lost {
        let reason = "the reachable managers have changed since the report: check the new report, then decide";
        return Err(ProposeError::Unavailable { reason: reason.to_owned() });
    }
    let draw = u64::try_from(recovery.draw() >> 64).unwrap_or_default();
    let order = RecoveryRequest { lost, at: recovery.clock.now(), draw };
    *recovery.order.lock().unwrap_or_else(PoisonError::into_inner) = Some(order);
    let restart = recovery.standing.restart.clone();
    recovery.tasks.spawn("recovery", async move {
        tokio::time::sleep(ANSWER_TIME).await;
        restart.cancel();
    });
    Ok(())
}

/// Creates a backup with everything that is needed to restore the cluster. `stale` means that this node's replica
/// may lack the latest changes.
pub(crate) async fn backup(core: &Core, stale: bool) -> Result<Vec<u8>, ProposeError> {
    fit(core).await?;
    let unavailable = |error: &dyn std::fmt::Display| ProposeError::Unavailable {
        reason: format!("the state cannot be exported: {error}"),
    };
    let (machine, at) = core.consensus.export().await.map_err(|error| unavailable(&error))?;
    // The CA may have been replaced while this manager was offline.
    if let Err(error) = authority::keep_key(core).await {
        tracing::warn!(error, "the backup has the key of a former CA");
    }
    let keys = core.keys.keys().ok_or_else(|| unfit("this node has no CA key"))?;
    if let Some(cluster) = &machine.view().cluster
        && keys.valid_ca(cluster).is_none()
    {
        return Err(ProposeError::Unavailable { reason: NO_KEY.to_owned() });
    }
    let facts = Facts { node: core.id, at: core.clock.now(), stale };
    let made = core.work.run(move || backup::make(&machine, at, &keys, &facts)).await;
    made.map_err(|error| unavailable(&error))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn majority_that_is_heard_is_counted_with_this_node() {
        let ids = |raw: &[u128]| raw.iter().copied().map(NodeId::from_raw).collect();
        let able = |heard: &[u128]| able(NodeId::from_raw(1), &ids(&[1, 2, 3]), &ids(heard));
        assert_eq!(able(&[]), 1);
        // A node that is not a voter does not count.
        assert_eq!(able(&[4, 5]), 1);
        assert_eq!(able(&[1, 2]), 2);
    }
}
