//! Ends a voter's lease early if the leader's process is gone while its machine still runs.
//!
//! The machine then reports that the leader's port is closed. Anybody can forge such a report, so it only counts
//! if the leader also fails to answer a call. Silence alone never shortens a lease.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use openraft::async_runtime::watch::WatchReceiver;
use swarm_model::id::NodeId;
use swarm_net::rpc::Method;
use swarm_net::transport::{CallError, Transport};
use tokio::time::{Instant, sleep, sleep_until, timeout};
use tokio_util::sync::CancellationToken;

use crate::contact::Contact;
use crate::roles::Roles;
use crate::timing::{HEARTBEAT, Tuner};

/// A heartbeat or the answer to a request is late after this time. The leader's port is then probed.
const LATE: Duration = Duration::from_millis(40);
/// A leader whose port seems closed gets this fraction of the lease to answer.
const REFUTATION_PART: u32 = 8;

pub(crate) struct LeaderProbe {
    pub(crate) roles: Roles,
    pub(crate) contact: Contact,
    pub(crate) tuner: Tuner,
    pub(crate) transport: Arc<dyn Transport>,
}

/// Asks for a probe once the caller has waited for the leader for too long.
pub(crate) async fn when_late(contact: &Contact) -> Infallible {
    sleep(LATE).await;
    contact.doubt();
    std::future::pending().await
}

impl LeaderProbe {
    /// Runs until cancelled, or until openraft has stopped.
    pub(crate) async fn run(self, cancel: CancellationToken) {
        let mut server = self.roles.clone();
        loop {
            let leader = {
                let now = server.borrow_watched();
                let votes = now.membership_config.voter_ids().any(|id| id == now.id);
                now.current_leader.filter(|it| votes && *it != now.id)
            };
            let watching = async {
                if let Some(leader) = leader {
                    self.watch(leader.0).await;
                }
                std::future::pending::<()>().await;
            };
            tokio::select! {
                biased;
                () = cancel.cancelled() => return,
                changed = server.changed() => if changed.is_err() { return },
                () = watching => {}
            }
        }
    }

    /// Returns after the first report of a closed port: the leader is gone, or such reports are false. The first
    /// probe is sent at once, so that a firewall that rejects probes is noticed while the leader is well.
    async fn watch(&self, leader: NodeId) {
        while !self.transport.is_port_closed(leader).await {
            self.suspicion(leader).await;
        }
        if self.is_alive(leader).await {
            tracing::debug!(peer = %leader, "the leader answers, although its port is reported as closed");
        } else {
            tracing::info!(peer = %leader, "the leader's daemon is gone: its port is closed");
            self.contact.end_lease();
        }
    }

    /// Whether the leader answers a call in time, or sends anything else.
    async fn is_alive(&self, leader: NodeId) -> bool {
        let patience = self.tuner.timing().lease() / REFUTATION_PART;
        // The last messages of a dead leader may still be under way.
        let fresh = Instant::now() + LATE;
        // Any answer will do. The call uses the connection of the agent's session.
        let call = self.transport.call(leader, Method::Clock, Bytes::new(), patience);
        let call = timeout(patience + self.tuner.allowance(leader), call);
        let (answer, ()) = futures::join!(call, sleep(patience));
        matches!(answer, Ok(Ok(_) | Err(CallError::Refused(_)))) || self.contact.led() > Some(fresh)
    }

    /// Waits until the leader is late, while its lease still holds.
    async fn suspicion(&self, leader: NodeId) {
        let due = HEARTBEAT + LATE + self.tuner.allowance(leader);
        loop {
            tokio::select! {
                biased;
                () = self.contact.doubted() => {}
                () = self.contact.changed() => continue,
                () = sleep(due) => {}
            }
            let Some(heard) = self.contact.led() else { continue };
            sleep_until(heard + LATE).await;
            if self.contact.led() == Some(heard) && heard.elapsed() < self.tuner.timing().lease() {
                return;
            }
        }
    }
}
