//! Replay protection: a sliding window of frame counters. Pure.

/// How far a frame's counter may be behind the newest counter. Frames are reordered when they take different
/// queues or paths.
const WINDOW: u64 = 2048;
const BITS: u64 = 64;

/// The counters of the newest frames.
#[derive(Debug, Clone)]
pub(super) struct Window {
    /// One above the highest counter.
    next: u64,
    /// A bit for each recent counter. The bit's index is the counter modulo [`WINDOW`].
    seen: Vec<u64>,
}

impl Default for Window {
    fn default() -> Self {
        Self { next: 0, seen: vec![0; usize::try_from(WINDOW / BITS).unwrap_or(1)] }
    }
}

impl Window {
    fn place(counter: u64) -> (usize, u64) {
        let at = counter % WINDOW;
        (usize::try_from(at / BITS).unwrap_or(0), 1 << (at % BITS))
    }

    /// Whether this is the highest counter so far.
    pub(super) fn is_newest(&self, counter: u64) -> bool {
        self.next.checked_sub(1) == Some(counter)
    }

    /// Records a counter. Returns whether it is new. Only authentic frames may be recorded.
    pub(super) fn take(&mut self, counter: u64) -> bool {
        if counter.saturating_add(WINDOW) < self.next || counter == u64::MAX {
            return false;
        }
        if counter >= self.next {
            // Clear the bits of the skipped counters, because those bits may still be set for older counters.
            if counter - self.next >= WINDOW {
                self.seen.fill(0);
            } else {
                for skipped in self.next..=counter {
                    let (word, bit) = Self::place(skipped);
                    self.seen[word] &= !bit;
                }
            }
            self.next = counter + 1;
        }
        let (word, bit) = Self::place(counter);
        let is_new = self.seen[word] & bit == 0;
        self.seen[word] |= bit;
        is_new
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use proptest::prelude::*;

    use super::*;

    #[test]
    fn a_frame_counts_once_and_not_after_a_long_delay() {
        let mut window = Window::default();
        assert!(window.take(0) && !window.take(0));
        assert!(window.take(5) && window.take(3) && !window.take(3));
        assert!(window.take(5000) && !window.take(2951), "2951 is outside the window");
        assert!(window.take(2953) && !window.take(2953));
        assert!(!window.take(u64::MAX));
    }

    proptest! {
        #[test]
        fn a_window_agrees_with_a_list_of_all_counters(steps in prop::collection::vec(0_u64..6000, 1..400)) {
            let (mut window, mut all, mut newest) = (Window::default(), BTreeSet::new(), 0);
            for counter in steps {
                let is_recent = counter + WINDOW > newest;
                prop_assert_eq!(window.take(counter), is_recent && !all.contains(&counter));
                all.insert(counter);
                newest = newest.max(counter);
            }
        }
    }
}
