//! Checks from outside whether a cluster is running: sends its managers a join request with an invalid token.
//! Its workers show whether it was recovered after a backup.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::join_all;
use swarm_model::clock::Clock;
use swarm_model::node::{Availability, Role};
use swarm_model::ordering::IntoMap as _;
use swarm_model::view::View;
use swarm_net::frame;
use swarm_net::quic::{identify, probe_call};
use swarm_net::rpc::RefusalCode;

use crate::membership::join::JoinRequest;

/// Time limit for the managers' answers. It is long enough for a distant manager, because a running cluster
/// that is overlooked would be fenced.
const PATIENCE: Duration = Duration::from_secs(6);
/// Maximum number of workers that are asked for their epoch. Each takes a socket.
const WORKERS_MAX: usize = 128;
/// A worker that claims more recoveries since a backup is ignored, so that it cannot use up the epochs.
const RECOVERIES_MAX: u64 = 100;

/// The meaning of a manager's answer.
#[derive(Debug, PartialEq, Eq)]
enum Answer {
    /// The manager is the leader: it has checked the token, which only a leader does.
    Leads,
    /// Another node leads.
    Follows(SocketAddr),
    /// The manager has no leader, or did not respond.
    Nothing,
}

/// The leader of a cluster, if one of `managers` is the leader or names a leader. `known` lists the CAs (DER) that
/// may have signed the managers' certificates. The cluster may have replaced these CAs in the meantime.
pub async fn leader(
    managers: &[SocketAddr],
    known: &[Vec<u8>],
    clock: Arc<dyn Clock>,
) -> Option<SocketAddr> {
    let body = frame::encode(&JoinRequest {
        link: Default::default(),
        secret: [0; 16],
        certificate_request: Vec::new(),
        description: Default::default(),
        availability: Availability::Active,
        advertise: SocketAddr::from(([0, 0, 0, 0], 0)),
        now: clock.now(),
        labels: Default::default(),
    });
    let ask = |addr: SocketAddr| {
        let (body, clock) = (body.clone(), clock.clone());
        async move {
            let answer = probe_call(&[addr], known, body, PATIENCE, clock).await;
            (addr, meaning(&answer))
        }
    };
    let answers = join_all(managers.iter().copied().map(ask)).await;
    let leads = |(addr, answer): &(SocketAddr, Answer)| (*answer == Answer::Leads).then_some(*addr);
    if let Some(leader) = answers.iter().find_map(leads) {
        return Some(leader);
    }
    // A manager may name a leader that is not in `managers`. Ask that leader directly, because managers keep
    // naming a failed leader for a moment.
    let named = answers.into_iter().filter_map(|(_, answer)| match answer {
        Answer::Follows(leader) => Some(leader),
        Answer::Leads | Answer::Nothing => None,
    });
    join_all(named.map(ask)).await.iter().find_map(leads)
}

/// The workers of the saved state `view` that are in a later epoch, each with the number of recoveries since.
pub async fn workers_ahead(view: &View, known: &[Vec<u8>]) -> BTreeMap<SocketAddr, u64> {
    let saved = view.cluster.as_ref().map(|it| it.epoch).unwrap_or_default().number;
    let workers = view.nodes.values().filter(|it| it.spec.role == Role::Worker);
    let addrs: Vec<SocketAddr> =
        workers.filter_map(|it| it.status.addr.parse().ok()).take(WORKERS_MAX).collect();
    let ask = |addr: SocketAddr| async move {
        let (_node, epoch) = identify(addr, known, PATIENCE).await?;
        let recoveries = epoch?.number.saturating_sub(saved);
        (1..=RECOVERIES_MAX).contains(&recoveries).then_some((addr, recoveries))
    };
    join_all(addrs.into_iter().map(ask)).await.into_iter().flatten().into_map()
}

fn meaning(answer: &Result<Bytes, swarm_net::Error>) -> Answer {
    match answer {
        Ok(_) => Answer::Leads,
        Err(swarm_net::Error::Refused(refusal)) => match refusal.code {
            RefusalCode::NotLeader => {
                frame::decode(&refusal.detail).map_or(Answer::Nothing, Answer::Follows)
            }
            code if code.is_temporary() => Answer::Nothing,
            _ => Answer::Leads,
        },
        Err(_) => Answer::Nothing,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use swarm_net::rpc::Refusal;

    #[test]
    fn only_a_leader_refuses_a_token() {
        let refused = |code| Err(swarm_net::Error::Refused(Refusal::new(code, "why")));
        assert_eq!(meaning(&refused(RefusalCode::Invalid)), Answer::Leads);
        assert_eq!(meaning(&refused(RefusalCode::Unavailable)), Answer::Nothing);
        assert_eq!(meaning(&refused(RefusalCode::NotLeader)), Answer::Nothing);
        let addr = SocketAddr::from(([10, 0, 0, 1], 2377));
        let named = Refusal::new(RefusalCode::NotLeader, "why").with_detail(frame::encode(&addr));
        let named = Err(swarm_net::Error::Refused(named));
        assert_eq!(meaning(&named), Answer::Follows(addr));
        let silent = Err(swarm_net::Error::Unreachable { tried: String::new() });
        assert_eq!(meaning(&silent), Answer::Nothing);
    }
}
