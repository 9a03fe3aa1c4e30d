//! Random choices from a seed. Each consumer has its own generator, so that an additional draw by one consumer
//! does not change the numbers that other consumers get.

use std::time::Duration;

use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

/// A random generator with a seed.
#[derive(Debug)]
pub struct Chance(StdRng);

impl Chance {
    /// The generator for one consumer in the run with this seed. `user` is the consumer's name.
    pub fn new(seed: u64, user: &str) -> Self {
        // The FNV-1a hash of the name.
        let named = user.bytes().fold(seed ^ 0xcbf2_9ce4_8422_2325, |hash, byte| {
            (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3)
        });
        Self(StdRng::seed_from_u64(named))
    }

    /// A random number of 64 bits.
    pub fn word(&mut self) -> u64 {
        self.0.random()
    }

    /// A random number of 128 bits.
    pub fn wide(&mut self) -> u128 {
        self.0.random()
    }

    /// A number in `low..=high`.
    pub fn between(&mut self, low: u32, high: u32) -> u32 {
        self.0.random_range(low..=high)
    }

    /// A duration in `low..=high` milliseconds.
    pub fn millis(&mut self, low: u32, high: u32) -> Duration {
        Duration::from_millis(u64::from(self.between(low, high)))
    }

    /// Returns `true` with a probability of `percent` percent.
    pub fn percent(&mut self, percent: u32) -> bool {
        self.between(1, 100) <= percent
    }

    /// A random item.
    pub fn pick<'a, T>(&mut self, items: &'a [T]) -> Option<&'a T> {
        if items.is_empty() { None } else { items.get(self.0.random_range(0..items.len())) }
    }

    /// Shuffles `items`.
    pub fn shuffle<T>(&mut self, items: &mut [T]) {
        for at in (1..items.len()).rev() {
            items.swap(at, self.0.random_range(0..=at));
        }
    }
}
