//! Real time and real randomness: the only module of the node that gets them from the operating system.

use std::time::SystemTime;

use rand::Rng;
use swarm_model::clock::Clock;
use swarm_model::id::IdSource;
use swarm_model::units::{self, Timestamp};

/// The machine's wall clock.
#[derive(Debug, Clone, Copy, Default)]
pub struct SystemClock;

impl Clock for SystemClock {
    #[expect(clippy::disallowed_methods, reason = "all other code uses this Clock")]
    fn now(&self) -> Timestamp {
        let since_epoch = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH);
        Timestamp::from_millis(units::millis(since_epoch.unwrap_or_default()))
    }
}

/// Ids from the operating system's randomness.
#[derive(Debug, Clone, Copy, Default)]
pub struct RandomIds;

impl IdSource for RandomIds {
    fn draw(&mut self) -> u128 {
        let mut random = rand::rng();
        (u128::from(random.next_u64()) << 64) | u128::from(random.next_u64())
    }
}
