//! Decides when the leader sends a member fewer and larger messages. That happens only in a *burst*: many batches
//! of writes without a pause between them. No answer to a client waits for a message that is held back.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use swarm_model::id::NodeId;
use tokio::time::Instant;

use crate::types::{StoredMembership, is_majority};

/// A pause of this length ends a burst. A commit position waits this long for records to travel with.
pub(crate) const GAP: Duration = Duration::from_millis(4);
/// The time between two messages to a member that the majority does not need.
pub(crate) const REST: Duration = Duration::from_millis(10);
/// The number of batches after which writes count as a burst.
const BATCHES: u32 = 16;
/// How long a member gets every message at once after it has forwarded a client's request.
const SERVING: Duration = Duration::from_secs(1);

/// The leader's recent writes. Clones share their state.
#[derive(Debug, Clone, Default)]
pub(crate) struct Burst(Arc<Mutex<State>>);

#[derive(Debug, Default)]
struct State {
    batches: u32,
    under_way: u32,
    ended: Option<Instant>,
    members: Arc<StoredMembership>,
    /// Until when each member rests.
    resting: BTreeMap<NodeId, Instant>,
    /// Until when each member counts as serving clients.
    serving: BTreeMap<NodeId, Instant>,
}

impl State {
    fn is_busy(&self) -> bool {
        self.under_way > 0 || self.ended.is_some_and(|at| at.elapsed() < GAP)
    }
}

impl Burst {
    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Notes the start of a batch of writes.
    pub(crate) fn begin(&self, members: Arc<StoredMembership>) {
        let (mut state, now) = (self.state(), Instant::now());
        state.batches = if state.is_busy() { state.batches.saturating_add(1) } else { 1 };
        state.under_way += 1;
        state.members = members;
        state.serving.retain(|_, until| now < *until);
    }

    /// Notes that a batch is answered.
    pub(crate) fn end(&self) {
        let mut state = self.state();
        state.under_way -= 1;
        state.ended = Some(Instant::now());
    }

    /// Notes that clients wait for the replica of `node`.
    pub(crate) fn hurry(&self, node: NodeId) {
        self.state().serving.insert(node, Instant::now() + SERVING);
    }

    /// Whether messages to `node` may be held back.
    pub(crate) fn allows_delay(&self, node: NodeId) -> bool {
        let state = self.state();
        state.batches >= BATCHES && state.is_busy() && !state.serving.contains_key(&node)
    }

    /// Lets `node` begin a [`REST`], if the voters that do not rest remain a majority.
    pub(crate) fn try_rest(&self, node: NodeId) -> bool {
        let (mut state, now) = (self.state(), Instant::now());
        state.resting.retain(|_, until| now < *until);
        let may = is_majority(&state.members, |id| id != node && !state.resting.contains_key(&id));
        if may {
            state.resting.insert(node, now + REST);
        }
        may
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::sleep;

    use super::*;
    use crate::types::{Id, Membership};

    #[tokio::test(start_paused = true)]
    async fn only_a_burst_delays_messages_and_a_majority_never_rests() {
        let voters = vec![[1_u64, 2, 3].map(Id::from).into()];
        let members = Membership::new_with_defaults(voters, [Id::from(4)]);
        let (members, burst) = (Arc::new(StoredMembership::new(None, members)), Burst::default());
        let others = [2, 3, 4].map(NodeId::from_raw);
        for _ in 0..BATCHES {
            assert!(!burst.allows_delay(others[0]));
            burst.begin(members.clone());
            burst.end();
        }
        burst.hurry(others[1]);
        assert_eq!(others.map(|it| burst.allows_delay(it)), [true, false, true]);
        assert_eq!(others.map(|it| burst.try_rest(it)), [true, false, true]);
        sleep(REST).await;
        assert!(burst.try_rest(others[1]));
        burst.begin(members);
        assert!(!burst.allows_delay(others[0]), "the pause has ended the burst");
    }
}
