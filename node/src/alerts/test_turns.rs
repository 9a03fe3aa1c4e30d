//! The pace of tenants' test messages. It limits their starts: a name's lookup outlasts a client that leaves.

use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use swarm_model::namespace::Namespace;
use tokio::time::Instant;

const GAP: Duration = Duration::from_secs(2);
/// The longest wait for a turn.
const PATIENCE: Duration = Duration::from_secs(8);

/// When each tenant may start its next test.
#[derive(Default)]
pub(crate) struct TestTurns(Mutex<BTreeMap<Namespace, Instant>>);

impl TestTurns {
    /// Reserves the next turn of `tenant`.
    pub(super) fn next(&self, tenant: &Namespace, now: Instant) -> Result<Instant, String> {
        let mut turns = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        turns.retain(|_, at| *at > now);
        let turn = turns.get(tenant).copied().unwrap_or(now);
        if turn > now + PATIENCE {
            return Err(format!("a tenant sends at most one test in {GAP:?}"));
        }
        turns.insert(tenant.clone(), turn + GAP);
        Ok(turn)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_flood_of_tests_is_paced_and_delays_no_other_tenant() {
        let [shop, blog] = ["shop", "blog"].map(|it| it.parse::<Namespace>().unwrap());
        let (turns, now) = (TestTurns::default(), Instant::now());
        let waits = (0..100).filter_map(|_| turns.next(&shop, now).ok());
        assert_eq!(Vec::from_iter(waits.map(|it| (it - now).as_secs())), [0, 2, 4, 6, 8]);
        assert_eq!(turns.next(&blog, now), Ok(now));
        assert_eq!(turns.next(&shop, now + GAP * 6), Ok(now + GAP * 6));
    }
}
