//! One dial of a [`Link`]: a race of all ways to the peer, in which the better ways start first.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use futures::{FutureExt as _, StreamExt as _};
use quinn::Connection;
use tokio::time::{sleep, timeout};

use super::link::Link;
use super::shared::Shared;
use super::{limits, relay};
use crate::rpc::Lane;
use crate::transport::CallError;
use crate::tunnel::{self, switch::Way};

enum Progress {
    /// Addresses that are to be dialed.
    Found(Vec<SocketAddr>),
    Dialed(Result<Connection, CallError>),
    /// The reason why a name or a tunnel gave no address.
    Missed(String),
}

impl Link {
    /// Dials the peer on all ways up to `worst`, within the time limit of a dial.
    pub(super) async fn dial(
        &self,
        shared: &Arc<Shared>,
        worst: Way,
    ) -> Result<Connection, CallError> {
        let deadline = limits::DIAL_DEADLINE + shared.allowance(self.node) + shared.crowd();
        let mut reason = "no answer to the handshake".to_owned();
        let raced = timeout(deadline, self.race(shared, worst, &mut reason).boxed()).await;
        raced.unwrap_or_else(|_elapsed| Err(self.unreachable(&reason)))
    }

    /// The announced address comes first, then the source addresses of the node's packets. They differ if the node
    /// has moved or is behind a router. Its name, relays and TCP follow.
    async fn race(
        &self,
        shared: &Arc<Shared>,
        worst: Way,
        reason: &mut String,
    ) -> Result<Connection, CallError> {
        let known = shared.addresses.of(self.node);
        let first = known.map(|it| it.first);
        let mut addresses: BTreeSet<_> = shared.inbound.sources(self.node);
        addresses.extend(first.into_iter().chain(known.and_then(|it| it.other)));
        addresses.retain(|it| Way::of(*it) <= worst);
        let dial = |addr, delay: Duration| -> BoxFuture<'_, Progress> {
            Box::pin(async move {
                if !delay.is_zero() {
                    sleep(delay).await;
                }
                Progress::Dialed(self.dial_at(shared, addr).await)
            })
        };
        let mut steps = self.lookups(shared, first, worst);
        for addr in &addresses {
            let places = u32::from(Some(*addr) != first) + u32::from(Way::of(*addr) != Way::Udp);
            steps.push(dial(*addr, limits::HEAD_START * places));
        }
        let mut may_relay = worst == Way::Relay && self.lane != Lane::Relay;
        let waited = limits::DIAL_DEADLINE.saturating_mul(self.state.borrow().failures);
        let patience = relay::patience(shared, self.node, self.lane).saturating_sub(waited);
        let mut relayed = sleep(limits::RELAY_HEAD_START + patience)
            .then(|()| relay::find(shared, self.node))
            .boxed();
        let mut fault = CallError::UnknownAddress { node: self.node };
        loop {
            let (progress, relay) = tokio::select! {
                progress = steps.next() => (progress, None),
                found = &mut relayed, if may_relay => {
                    may_relay = false;
                    (Some(Progress::Found(Vec::new())), found)
                }
            };
            if let Some(addr) = relay {
                // The peer may have just started, while the first handshake waits for its next retransmission.
                steps.extend(first.map(|it| dial(it, Duration::ZERO)));
                steps.push(dial(addr, limits::HEAD_START / 2));
            }
            match progress {
                Some(Progress::Dialed(done @ (Ok(_) | Err(CallError::Refused(_))))) => return done,
                Some(Progress::Dialed(Err(error))) => fault = error,
                Some(Progress::Missed(why)) => *reason = format!("{reason}; {why}"),
                Some(Progress::Found(mut found)) => {
                    found.retain(|it| addresses.insert(*it));
                    steps.extend(found.into_iter().map(|it| dial(it, Duration::ZERO)));
                }
                // Another machine may have answered, since sites use the same private addresses. The caller need
                // not wait for the search: the next dial has its result.
                None => {
                    let found = may_relay.then(|| relay::try_find(shared, self.node)).flatten();
                    return self.dial_at(shared, found.ok_or(fault)?).await;
                }
            }
        }
    }

    /// Resolves the peer's names and opens its tunnels, each after its delay.
    fn lookups<'a>(
        &self,
        shared: &'a Shared,
        addr: Option<SocketAddr>,
        worst: Way,
    ) -> FuturesUnordered<BoxFuture<'a, Progress>> {
        let (node, lookups) = (self.node, FuturesUnordered::new());
        for (way, host) in shared.directory.hosts(node, addr) {
            let is_proven = way == Way::Udp || shared.directory.has_tunnel(node, &host);
            let lookup = async move {
                sleep(if is_proven { limits::HEAD_START } else { tunnel::HEAD_START }).await;
                let Shared { directory, switch, tasks, .. } = shared;
                let found = directory.addresses((node, way, host), switch, tasks).await;
                found.map_or_else(Progress::Missed, Progress::Found)
            };
            if way <= worst {
                lookups.push(lookup.boxed());
            }
        }
        lookups
    }

    /// Returns a connection on a better way than that of `connection`, once there is one.
    pub(super) async fn better(&self, shared: &Arc<Shared>, connection: &Connection) -> Connection {
        let worst = match Way::of(connection.remote_address()) {
            Way::Udp => return std::future::pending().await,
            Way::Tcp => Way::Udp,
            Way::Relay => Way::Tcp,
        };
        let (mut pause, longest, factor) = limits::probe_pauses(shared.is_metered(self.node));
        loop {
            // A connection of the peer on a better way shows that this way is open.
            let visit = async {
                loop {
                    self.visited.notified().await;
                    if shared.inbound.sources(self.node).iter().any(|it| Way::of(*it) <= worst) {
                        return;
                    }
                }
            };
            timeout(pause, visit).await.ok();
            if let Ok(better) = self.dial(shared, worst).await {
                return better;
            }
            pause = (pause * factor).min(longest);
        }
    }
}
