//! Pauses that double after each failure. Their jitter comes from a seed, so that a simulation replays.

use std::time::Duration;

/// The first pause and the longest one.
pub type Limits = (Duration, Duration);

/// The pause after this many doublings.
pub fn doubled((first, longest): Limits, times: u32) -> Duration {
    first.saturating_mul(1 << times.min(31)).min(longest)
}

/// The pauses between the attempts at one thing.
#[derive(Debug, Clone)]
pub struct Backoff {
    limits: Limits,
    seed: u128,
    failures: u32,
}

impl Backoff {
    /// Those who may fail together need different seeds, such as the ids of their nodes.
    pub fn new(limits: Limits, seed: u128) -> Self {
        Self { limits, seed, failures: 0 }
    }

    /// Counts a failure. The pause is up to a fifth shorter than [`doubled`].
    pub fn pause(&mut self) -> Duration {
        let whole = doubled(self.limits, self.failures);
        (self.failures, self.seed) = (self.failures.saturating_add(1), self.seed.wrapping_add(1));
        whole
            .saturating_sub(whole / 1000 * u32::try_from(spread_bits(self.seed) % 200).unwrap_or(0))
    }

    /// Begins again with the first pause.
    pub fn reset(&mut self) {
        self.failures = 0;
    }

    /// The next [pause](Self::pause), after a reset if `is_fresh`.
    pub fn after(&mut self, is_fresh: bool) -> Duration {
        self.failures *= u32::from(!is_fresh);
        self.pause()
    }
}

/// Mixes the bits of an id to a uniformly distributed number (the finaliser of splitmix64).
pub(crate) fn spread_bits(seed: u128) -> u64 {
    let bytes = seed.to_le_bytes();
    let (low, high) = bytes.split_at(8);
    let word = |half: &[u8]| half.iter().rfold(0u64, |word, byte| word << 8 | u64::from(*byte));
    let mut mixed = word(low) ^ word(high).rotate_left(32);
    mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    mixed ^ (mixed >> 31)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pauses_double_up_to_the_limit_and_differ_between_nodes() {
        let limits = (Duration::from_secs(1), Duration::from_secs(5));
        let [mut one, mut other] = [1 << 80, 2 << 80].map(|seed| Backoff::new(limits, seed));
        let mut equal = 0;
        for most in [1000, 2000, 4000].into_iter().chain([5000; 100]) {
            let pause = one.pause();
            assert!((most * 4 / 5..=most).contains(&pause.as_millis()), "{pause:?}");
            equal += u32::from(pause == other.pause());
        }
        assert!(equal < 10 && one.after(true) <= limits.0);
    }
}
