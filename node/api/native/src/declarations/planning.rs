//! Lets the API compute only one plan at a time, because the computation uses a whole CPU. Here, a plan is the
//! forecast for a request to `/v1/plan`, or the moves of a rebalance.

use std::sync::Arc;
use std::time::Duration;

use swarm_manifest::weight::Weight;
use swarm_runtime::blocking::Blocking;
use swarm_runtime::process::allocator::Allocator;
use tokio::sync::{Mutex, OwnedMutexGuard};
use tokio::time::timeout;

use crate::errors::ApiError;

/// How long a plan waits for earlier plans.
const PATIENCE: Duration = Duration::from_secs(8);

/// The lock for plans. Clones share the same lock.
#[derive(Debug, Clone, Default)]
pub(crate) struct Planning {
    lock: Arc<Mutex<()>>,
    /// The parties take turns here first, so an administrator waits for at most one of their plans.
    parties: Arc<Mutex<()>>,
}

impl Planning {
    /// Waits for the lock. `own` is the caller's turn in its party, and `None` for an administrator.
    async fn turn(&self, own: Option<OwnedMutexGuard<()>>) -> [Option<OwnedMutexGuard<()>>; 3] {
        let among_parties = match own {
            Some(_) => Some(self.parties.clone().lock_owned().await),
            None => None,
        };
        [Some(self.lock.clone().lock_owned().await), among_parties, own]
    }

    /// Waits until this node is computing no other plan, then runs `work` in a thread.
    ///
    /// # Errors
    /// When the wait takes too long.
    ///
    /// # Cancel safety
    /// `work` continues if it has begun, and holds the lock until it ends.
    pub(crate) async fn alone<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, ApiError> {
        let turn = async { self.turn(crate::budget::step_turn().await).await };
        let Ok(turn) = timeout(PATIENCE, Box::pin(turn)).await else {
            return Err(ApiError::unavailable("this node is computing other plans: try again"));
        };
        let work = move || {
            let _turn = turn;
            work()
        };
        let done = Blocking::Threads.run(work).await;
        // The result can be far larger than the request.
        crate::budget::step_aside().await;
        Ok(done)
    }

    /// Like [`Self::alone`], for `work` that reads a Compose file or a release. `weight` weighs what the request
    /// keeps of the result.
    ///
    /// # Errors
    /// Also when the caller's party has no room, or the result is above its limit.
    pub(crate) async fn expanding<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
        weight: fn(&T) -> Weight,
    ) -> Result<T, ApiError> {
        // The party's next request may run on a thread that cannot reuse the freed memory.
        let work = || {
            let done = work();
            Allocator::trim();
            done
        };
        Box::pin(crate::budget::exclusively(self.alone(work), weight)).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::poll;
    use std::pin::pin;
    use std::sync::mpsc;

    #[tokio::test]
    async fn an_administrator_waits_for_one_plan_of_the_parties() {
        let (planning, party) =
            (Planning::default(), || Arc::new(Mutex::new(())).try_lock_owned().ok());
        let first = planning.turn(party()).await;
        let (mut second, mut administrator) =
            (pin!(planning.turn(party())), pin!(planning.turn(None)));
        assert!(poll!(&mut second).is_pending() && poll!(&mut administrator).is_pending());
        drop(first);
        assert!(poll!(&mut second).is_pending() && poll!(&mut administrator).is_ready());
    }

    #[tokio::test]
    async fn an_abandoned_plan_keeps_the_lock_until_it_ends() {
        let planning = Planning::default();
        let (begun, begins) = tokio::sync::oneshot::channel();
        let (end, ends) = mpsc::channel::<()>();
        let work = move || {
            let _gone = begun.send(());
            ends.recv()
        };
        {
            let mut first = pin!(planning.alone(work));
            assert!(poll!(&mut first).is_pending());
            begins.await.expect("the first plan begins");
        }
        assert!(planning.lock.try_lock().is_err(), "the abandoned plan still holds the lock");
        end.send(()).expect("the first plan is still running");
        assert_eq!(planning.alone(|| 7).await, Ok(7));
    }
}
