//! Path MTU discovery: finds the largest datagram that reaches another node. Pure.
//!
//! Many routers drop larger datagrams without an ICMP error, so the sizes are probed, as in RFC 8899. The *limit*
//! is the largest size that is assumed to arrive.

use std::time::{Duration, Instant};

/// Common MTUs: jumbo frames, Ethernet, PPPoE, tunnels, and the minimum of IPv6.
const LINKS: [usize; 11] = [9000, 1500, 1492, 1472, 1440, 1420, 1400, 1360, 1320, 1300, 1280];
/// Datagrams of this size are assumed to reach every node, because the mesh would not work otherwise.
pub(in crate::plane) const LEAST: usize = 1200;
/// What a QUIC packet adds to a frame that goes through the mesh.
const QUIC: usize = 38;
/// The mesh sends no UDP datagrams that are larger than this.
const MESH_MOST: usize = 1452;
/// How often a size is tried before it counts as too large.
const TRIES: u8 = 3;
/// While large datagrams are being sent, a probe confirms the limit at this interval.
const CONFIRMED_EVERY: Duration = Duration::from_secs(1);
/// If this many consecutive probes of the limit's size get no answer, the path may have changed, and the search
/// starts again.
const LOST_MAX: u8 = 4;
/// Larger sizes are tried again after this time.
const SEARCHED_EVERY: Duration = Duration::from_secs(600);

#[derive(Debug)]
enum State {
    /// At `next`, all sizes above the largest acknowledged size are probed. If no tries are left, the search ends
    /// instead.
    Searching { tries: u8, next: Instant },
    /// The limit is tested again at `next`. The last `lost` tests were not answered.
    Settled { next: Instant, lost: u8, search: Instant },
}

/// The state of path MTU discovery for one node.
#[derive(Debug)]
pub(super) struct Sizes {
    /// Length of the headers in front of a frame.
    headers: usize,
    /// The size that always arrives, and the largest size that may arrive.
    bounds: (usize, usize),
    limit: usize,
    /// The largest probe size that the peer has acknowledged in this search.
    best: usize,
    /// The smallest datagram size that this host has failed to send.
    refused: usize,
    /// Whether large datagrams were sent since the limit was last confirmed.
    is_used: bool,
    state: State,
}

impl Sizes {
    pub(super) fn new(is_ipv4: bool, now: Instant) -> Self {
        Self::within(if is_ipv4 { 28 } else { 48 }, (LEAST, usize::MAX), now)
    }

    /// The sizes of frames that go through the mesh. The mesh may use IPv6 even if the direct path does not.
    pub(super) fn of_mesh(now: Instant) -> Self {
        Self::within(48 + QUIC, (LEAST - QUIC, MESH_MOST - QUIC), now)
    }

    fn within(headers: usize, bounds: (usize, usize), now: Instant) -> Self {
        let state = State::Searching { tries: TRIES, next: now };
        Self {
            headers,
            bounds,
            limit: bounds.0,
            best: 0,
            refused: usize::MAX,
            is_used: false,
            state,
        }
    }

    /// The size of the largest datagram that reaches the node.
    pub(super) fn limit(&self) -> usize {
        self.limit
    }

    /// Length of the headers in front of a frame: IP, UDP, and in the mesh also QUIC.
    pub(super) fn headers(&self) -> usize {
        self.headers
    }

    /// Whether a search is in progress, so that the limit may still grow.
    pub(super) fn is_searching(&self) -> bool {
        matches!(self.state, State::Searching { .. })
    }

    /// The time at which the next probe is due.
    pub(super) fn next(&self) -> Option<Instant> {
        match self.state {
            State::Searching { next, .. } => Some(next),
            State::Settled { next, .. } => self.is_used.then_some(next),
        }
    }

    /// Probes all sizes again. The current limit stays valid until the search ends.
    pub(super) fn search(&mut self, now: Instant) {
        (self.best, self.refused) = (0, usize::MAX);
        self.state = State::Searching { tries: TRIES, next: now };
    }

    fn untried(&self) -> impl Iterator<Item = usize> {
        let (above, below) = (self.best, self.refused);
        let sizes = LINKS.into_iter().map(|link| link - self.headers);
        sizes.filter(move |size| *size > above && *size < below && *size <= self.bounds.1)
    }

    /// The sizes to probe now. `pause` is the timeout of a probe. `is_used` says whether large datagrams were sent
    /// since the last call.
    pub(super) fn due(&mut self, now: Instant, pause: Duration, is_used: bool) -> Vec<usize> {
        self.is_used |= is_used;
        match &mut self.state {
            State::Searching { next, .. } | State::Settled { next, .. } if now < *next => {}
            State::Searching { tries: 0, .. } => self.settle(now),
            State::Searching { tries, next } => {
                (*tries, *next) = (*tries - 1, now + pause);
                return self.untried().collect();
            }
            State::Settled { .. } if !self.is_used => {}
            State::Settled { lost: LOST_MAX.., .. } => {
                self.limit = self.bounds.0;
                self.search(now);
                return self.due(now, pause, is_used);
            }
            State::Settled { search, .. } if now >= *search => {
                self.search(now);
                return self.due(now, pause, is_used);
            }
            State::Settled { next, lost, .. } => {
                (*next, *lost) = (now + pause, *lost + 1);
                return vec![self.limit];
            }
        }
        Vec::new()
    }

    /// Records that a probe of this size has reached the node.
    pub(super) fn answered(&mut self, size: usize, now: Instant) {
        match &mut self.state {
            State::Searching { .. } => {
                self.best = self.best.max(size);
                self.limit = self.limit.max(self.best);
                self.settle_early(now);
            }
            State::Settled { next, lost, .. } if size >= self.limit => {
                (*next, *lost) = (now + CONFIRMED_EVERY, 0);
                self.is_used = false;
            }
            State::Settled { .. } => {}
        }
    }

    /// Records that this host cannot send a datagram of this size.
    pub(super) fn refuse(&mut self, size: usize, now: Instant) {
        self.refused = self.refused.min(size);
        self.settle_early(now);
    }

    fn settle_early(&mut self, now: Instant) {
        if self.is_searching() && self.best > 0 && self.untried().next().is_none() {
            self.settle(now);
        }
    }

    fn settle(&mut self, now: Instant) {
        // If no probe was answered, the search has learned nothing, so keep the old limit.
        self.limit = if self.best > 0 { self.best } else { self.limit };
        let (next, search) = (now + CONFIRMED_EVERY, now + SEARCHED_EVERY);
        self.state = State::Settled { next, lost: 0, search };
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::time::now;

    const PAUSE: Duration = Duration::from_millis(250);

    /// Lets time pass in steps. `fits` says which datagrams arrive.
    fn pass(
        sizes: &mut Sizes,
        time: &mut Instant,
        seconds: u64,
        mut fits: impl FnMut(usize) -> bool,
    ) {
        for _ in 0..seconds * 10 {
            let due = sizes.due(*time, PAUSE, true);
            due.into_iter().filter(|size| fits(*size)).for_each(|size| sizes.answered(size, *time));
            *time += Duration::from_millis(100);
        }
    }

    #[test]
    fn the_largest_size_that_arrives_is_used_and_followed() {
        let mut time = now();
        let mut sizes = Sizes::new(true, time);
        assert_eq!((sizes.limit(), sizes.is_searching()), (LEAST, true));
        pass(&mut sizes, &mut time, 2, |size| size + 28 <= 1500);
        assert_eq!((sizes.limit(), sizes.is_searching()), (1472, false));
        // The packets take another path.
        pass(&mut sizes, &mut time, 4, |size| size + 28 <= 1350);
        assert_eq!((sizes.limit(), sizes.is_searching()), (1320 - 28, false));
        // The packets take the first path again. The next search detects the larger MTU.
        pass(&mut sizes, &mut time, 610, |size| size + 28 <= 9000);
        assert_eq!(sizes.limit(), 9000 - 28);
    }

    #[test]
    fn a_size_that_this_host_cannot_send_is_not_waited_for() {
        let time = now();
        let mut sizes = Sizes::new(false, time);
        assert_eq!(sizes.due(time, PAUSE, false).len(), LINKS.len());
        sizes.refuse(9000 - 48, time);
        sizes.answered(1420 - 48, time);
        assert!(sizes.is_searching());
        sizes.answered(1500 - 48, time);
        assert_eq!((sizes.limit(), sizes.is_searching()), (1452, false));
    }

    #[test]
    fn frames_in_the_mesh_leave_room_for_quic() {
        let mut time = now();
        let mut sizes = Sizes::of_mesh(time);
        assert_eq!(sizes.limit(), 1162);
        pass(&mut sizes, &mut time, 1, |_| true);
        assert_eq!((sizes.limit(), sizes.is_searching()), (1414, false));
        pass(&mut sizes, &mut time, 4, |size| size <= 1162);
        assert_eq!(sizes.limit(), 1162);
    }

    #[test]
    fn lost_datagrams_do_not_lower_the_limit() {
        let (mut time, mut count) = (now(), 0);
        let mut sizes = Sizes::new(true, time);
        let lossy = |size| {
            count += 1;
            size + 28 <= 1500 && count % 3 != 0
        };
        pass(&mut sizes, &mut time, 60, lossy);
        assert_eq!(sizes.limit(), 1472);
    }

    #[test]
    fn an_unused_path_costs_nothing() {
        let mut time = now();
        let mut sizes = Sizes::new(true, time);
        pass(&mut sizes, &mut time, 2, |_| true);
        // Large datagrams were sent, so the limit is confirmed one last time.
        time += CONFIRMED_EVERY;
        assert_eq!(sizes.due(time, PAUSE, false), [sizes.limit()]);
        sizes.answered(sizes.limit(), time);
        time += SEARCHED_EVERY;
        assert!(sizes.due(time, PAUSE, false).is_empty() && sizes.next().is_none());
    }
}
