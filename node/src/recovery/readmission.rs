//! How a node rejoins consensus after a start. A node that is confirmed as the newest incarnation simply
//! continues. A node without a trusted replica asks the leader to remove it from the consensus group, and records
//! a vote for that leader in the leader's term. The node then receives records as a learner, and may vote again
//! once it has all the records that it had before.
//!
//! Until it is confirmed or readmitted, the node neither votes nor responds to calls of the consensus group. A
//! node without a trusted replica is *in quarantine* until it may vote again. Its tasks keep running. If the other
//! nodes have no majority, the node waits. docs/design/recovery.md has the protocol and its proof.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::stream::{FuturesUnordered, StreamExt};
use serde::{Deserialize, Serialize};
use swarm_model::id::{Incarnation, NodeId};
use swarm_net::frame;
use swarm_net::gossip::StatusKey;
use swarm_net::rpc::{Method, Refusal, RefusalCode};
use swarm_net::transport::{CallError, Peer};
use swarm_raft::{Error, Readmission};
use tokio::sync::oneshot;

use crate::config::Peers;
use crate::core::Core;
use crate::leadership::ReadmissionRequest;
use crate::recovery::part::Recovery;
use crate::recovery::quarantine::{self, Quarantine};
use crate::recovery::{incarnation, start_count};

/// Time limit for one request for readmission. It is long because the leader changes the consensus group twice per
/// request.
const ATTEMPT: Duration = Duration::from_secs(15);
/// Pause before a request for readmission is repeated.
const RETRY: Duration = Duration::from_millis(250);
/// After this much silence a leader counts as gone.
const GONE: Duration = Duration::from_secs(3);
/// How long a starting node waits for a majority of the voters to confirm it, counted from the first answer. When
/// this time has passed, the node asks for readmission.
const STRANDED: Duration = Duration::from_secs(10);
/// Interval at which a node that waits for readmission looks for more nodes to ask.
const LOOK_AROUND: Duration = Duration::from_secs(3);
/// Maximum length of a reason that is published by gossip, in characters.
const REASON_MAX: usize = 400;

/// The request to the leader.
#[derive(Debug, Serialize, Deserialize)]
struct Ask {
    incarnation: Incarnation,
    reason: String,
}

/// The leader's answer.
#[derive(Debug, Serialize, Deserialize)]
struct Grant {
    /// The proof that the node was removed from the group.
    grounds: Readmission,
    /// Each node numbers its starts. This is the highest start number that the leader knows for the node, not
    /// counting the current start.
    boot: u64,
}

/// Rejoins consensus as soon as that is safe.
pub(crate) async fn run(core: Arc<Core>, quarantine: Option<Quarantine>, peers: Peers) {
    let cancel = core.tasks.token();
    tokio::select! {
        () = cancel.cancelled() => {}
        begun = begin(&core, quarantine, &peers) => if let Err(error) = begun {
            tracing::error!(error, "this node's replica cannot take part in consensus");
        },
    }
}

async fn begin(core: &Core, quarantine: Option<Quarantine>, peers: &Peers) -> Result<(), String> {
    let grounds = match &quarantine {
        Some(quarantine) => {
            announce(core, &quarantine.reason);
            // A node without records knows no voters, so it has nobody to ask whether its data directory is an old
            // copy.
            let fed = !core.consensus.status_now().voters.is_empty();
            match quarantine.grounds().filter(|_| fed) {
                Some(grounds) => hello(core, peers, Some(grounds)).await,
                None => Some(come_back(core, &quarantine.reason, peers, true).await),
            }
        }
        None => hello(core, peers, None).await,
    };
    if let Some(grounds) = grounds {
        let why =
            format!("it is catching up, and will vote again when it has record {}", grounds.record);
        core.standing.quarantine.send_replace(Some(why));
        core.consensus.catch_up(grounds).await.map_err(|error| error.to_string())?;
        tracing::warn!(record = grounds.record.0, "this node has recovered all its records");
    }
    // Remove the marker file of the quarantine even if the node started without quarantine. A readmission may have
    // been granted and stored in the marker just before the voters answered.
    let dir = core.data_dir.clone();
    let lifted = core.work.run(move || quarantine::lift(&dir)).await;
    lifted.map_err(|error| error.to_string())?;
    core.gossip.retract(StatusKey::Quarantine);
    core.standing.quarantine.send_replace(None);
    core.consensus.gate().open();
    Ok(())
}

fn announce(core: &Core, reason: &str) {
    let told: String = reason.chars().take(REASON_MAX).collect();
    if let Err(error) = core.gossip.publish(StatusKey::Quarantine, Bytes::from(told.into_bytes())) {
        tracing::debug!(%error, "cannot publish the quarantine by gossip");
    }
}

/// Confirms with the other members that this is the newest incarnation. If too many of the known voters are gone,
/// asks the leader for readmission instead, and keeps the current replica. Returns the readmission, if any. The
/// readmission names the record that the replica must have before this node may vote.
async fn hello(core: &Core, peers: &Peers, known: Option<Readmission>) -> Option<Readmission> {
    if incarnation::confirm(core, peers, Some(STRANDED)).await {
        return known;
    }
    let reason = "most of the last known voters do not answer";
    tokio::select! {
        _ = incarnation::confirm(core, peers, None) => known,
        grounds = come_back(core, reason, peers, false) => Some(grounds),
    }
}

/// Asks for readmission until it is granted. `emptied` tells whether this node's replica was replaced by an empty
/// one.
async fn come_back(core: &Core, reason: &str, peers: &Peers, emptied: bool) -> Readmission {
    let ask = frame::encode(&Ask { incarnation: core.incarnation, reason: reason.to_owned() });
    let (mut asked, mut requests) = (BTreeSet::new(), FuturesUnordered::new());
    loop {
        // Ask all nodes concurrently, so that a dead node does not delay the other requests.
        for peer in whom_to_ask(core, peers) {
            if asked.insert(peer) {
                requests.push(request(core, reason, peer, &ask));
            }
        }
        if asked.is_empty() {
            tell(core, reason, "this node knows no other node");
        }
        tokio::select! {
            Some((leader, grant)) = requests.next() => {
                match accept(core, reason, leader, grant, emptied).await {
                    Ok(grounds) => return grounds,
                    Err(why) => tell(core, reason, &why),
                }
                asked.remove(&leader);
                tokio::time::sleep(RETRY).await;
            }
            () = tokio::time::sleep(LOOK_AROUND) => {}
        }
    }
}

/// All nodes that may know the leader.
fn whom_to_ask(core: &Core, peers: &Peers) -> BTreeSet<NodeId> {
    let members = core.gossip.members();
    let mut all: BTreeSet<NodeId> = members.borrow().keys().copied().collect();
    all.extend(peers.keys());
    let view = core.consensus.view();
    all.retain(|id| *id != core.id && !view.nodes.is_metered(*id));
    all
}

/// Reports why this node is still in quarantine.
fn tell(core: &Core, reason: &str, why: &str) {
    let text = format!("{reason}; {why}");
    let changed = core.standing.quarantine.send_if_modified(|said| {
        let changed = said.as_ref() != Some(&text);
        *said = Some(text);
        changed
    });
    if changed {
        tracing::warn!(reason, why, "still in quarantine");
    }
}

/// Keeps asking `peer` until it is the leader and grants the request.
async fn request(core: &Core, reason: &str, peer: NodeId, ask: &Bytes) -> (NodeId, Grant) {
    loop {
        match core.transport.call(peer, Method::Readmit, ask.clone(), core.stretch(ATTEMPT)).await {
            // The grant decides this node's vote, and from which record on it votes again.
            Ok(_) if !core.consensus.believes(peer) => {
                tell(
                    core,
                    reason,
                    &format!("node {peer} claims to lead, but is known as a worker"),
                );
            }
            Ok(answer) => match frame::decode(&answer) {
                Ok(grant) => return (peer, grant),
                Err(error) => tell(core, reason, &error.to_string()),
            },
            // A redirect to another node needs no handling, because that node is being asked anyway.
            Err(CallError::Refused(refusal)) if !refusal.detail.is_empty() => {}
            Err(CallError::Refused(refusal)) => tell(core, reason, &refusal.message),
            Err(error) => tracing::debug!(%peer, %error, "a request for readmission failed"),
        }
        core.consensus.pause(RETRY).await;
    }
}

/// Durably records the vote that the grant requires.
async fn accept(
    core: &Core,
    reason: &str,
    leader: NodeId,
    grant: Grant,
    emptied: bool,
) -> Result<Readmission, String> {
    let Grant { grounds, boot } = grant;
    if start_count::counted(boot).is_some_and(|boot| boot >= core.incarnation.boot()) {
        // Other nodes have already seen this start number, so they could not distinguish this process from an
        // older incarnation. The next start gets a higher number.
        let dir = core.data_dir.clone();
        let passed = core.work.run(move || start_count::pass(&dir, boot)).await;
        passed.map_err(|error| error.to_string())?;
        if emptied {
            core.standing.restart.cancel();
        } else {
            quarantine::enter(core, "the data directory is an old copy").await;
        }
        std::future::pending::<()>().await;
    }
    match core.consensus.adopt_vote(leader, grounds.term).await {
        Err(Error::Unknown { .. }) if !emptied => {
            // This node has voted in a term that is newer than the leader's. Discarding the vote and the replica
            // is safe: the candidate of that term can no longer win, and the other nodes have all of this node's
            // records.
            quarantine::enter(core, "it has voted in a consensus group that no longer exists")
                .await;
            std::future::pending::<()>().await;
        }
        adopted => adopted.map_err(|error| error.to_string())?,
    }
    let (dir, text) = (core.data_dir.clone(), reason.to_owned());
    let noted = core.work.run(move || quarantine::grant(&dir, &text, grounds)).await;
    noted.map_err(|error| error.to_string())?;
    tracing::warn!(peer = %leader, term = grounds.term.0, "readmitted: this node receives records from the \
        leader");
    Ok(grounds)
}

/// Answers [`Method::Readmit`]: removes the caller, and only the caller, from the group.
///
/// # Errors
/// When this node does not lead, the caller is not a member, or the other voters have no majority without the
/// caller. If another node is known to lead, the refusal's detail names that node.
pub(crate) async fn serve(
    recovery: Arc<Recovery>,
    from: Peer,
    body: Bytes,
) -> Result<Bytes, Refusal> {
    let ask: Ask = frame::decode(&body)
        .map_err(|error| Refusal::new(RefusalCode::Malformed, error.to_string()))?;
    let node = from.node_id;
    // Record only members, so that `peer_incarnations` cannot have more entries than the cluster has nodes.
    if recovery.consensus.view().nodes.contains_key(&node) {
        recovery.peer_incarnations.note_returning(node, ask.incarnation);
    }
    let Some(leadership) = recovery.leadership.borrow().clone() else {
        return Err(elsewhere(&recovery, node));
    };
    if !recovery.consensus.view().nodes.contains_key(&node) {
        let message = format!(
            "node {node} is no longer a member of the cluster, or was left out when the cluster was recovered: \
             export its volumes, run `swarm leave --force` on that node, which deletes them, then join again"
        );
        return Err(Refusal::new(RefusalCode::NotAllowed, message));
    }
    let known = incarnation::known(&recovery, node, ask.incarnation).map_or(0, Incarnation::boot);
    tracing::warn!(peer = %node, reason = ask.reason, "a node lost its replica and gets a new one");
    let (answer, answered) = oneshot::channel();
    let busy =
        || Refusal::new(RefusalCode::Busy, "the leader is changing the consensus group: try again");
    leadership
        .readmissions
        .try_send(ReadmissionRequest { node, answer })
        .map_err(|_full| busy())?;
    match answered.await {
        Ok(Ok(grounds)) => Ok(frame::encode(&Grant { grounds, boot: known })),
        Ok(Err(Error::NotLeader { .. })) | Err(_) => Err(elsewhere(&recovery, node)),
        Ok(Err(Error::NoQuorum { .. })) => Err(Refusal::new(
            RefusalCode::Unavailable,
            "the other voters have no majority without this node: bring another voter back, or run `swarm \
             recover`",
        )),
        Ok(Err(error)) => Err(Refusal::new(RefusalCode::Unavailable, error.to_string())),
    }
}

fn elsewhere(core: &Core, asker: NodeId) -> Refusal {
    // Consensus keeps reporting a lost leader until a new leader is elected, so also check that the leader was
    // heard recently.
    let heard = core.consensus.leader_silent().is_some_and(|silent| silent < core.stretch(GONE));
    match core.leader().filter(|leader| *leader != asker && *leader != core.id) {
        Some(leader) if heard => {
            Refusal::new(RefusalCode::NotLeader, format!("node {leader} leads"))
                .with_detail(frame::encode(&leader))
        }
        None if heard && core.leader() == Some(asker) => Refusal::new(
            RefusalCode::NotLeader,
            "an earlier process of this node is still the leader: this node rejoins when another node leads",
        ),
        Some(_) | None => Refusal::new(
            RefusalCode::NotLeader,
            "the other voters have no leader: this node rejoins when they elect one, or after `swarm recover`",
        ),
    }
}

#[cfg(any(test, feature = "testing"))]
pub(crate) mod fuzz {
    use swarm_model::fuzz::Target;
    use swarm_model::meta::{Revision, Term};
    use swarm_net::fuzz::message;

    use super::{Ask, Grant, Incarnation, Readmission, frame};

    /// The request of a node that lost its replica.
    pub(crate) const ASK: Target = Target::new("node.readmit", message::<Ask>, || {
        let reason = "the log is damaged".to_owned();
        vec![frame::encode(&Ask { incarnation: Incarnation::of_boot(7, 1), reason }).to_vec()]
    });
    /// The answer to a request for readmission.
    pub(crate) const GRANT: Target = Target::new("node.readmit-grant", message::<Grant>, || {
        let grounds = Readmission { term: Term(3), record: Revision(40) };
        vec![frame::encode(&Grant { grounds, boot: 6 }).to_vec()]
    });
}
