//! The state of the path to another node: way, liveness, MTU, round-trip time and loss. This module does no I/O.
//!
//! A frame is an encrypted datagram between two nodes. Frames are counted per encryption key, so the counts start
//! again when the key changes.

mod fallback;
mod silence;
mod sizes;

use std::collections::VecDeque;
use std::time::{Duration, Instant};

pub(super) use self::fallback::Way;
use self::fallback::{Activity, Fallback};
pub(super) use self::silence::Silence;
pub(super) use self::sizes::LEAST;
use self::sizes::Sizes;

/// How often a path is checked while there is traffic.
pub(super) const CHECK_INTERVAL: Duration = Duration::from_millis(100);
/// Bounds of the timeout for an MTU probe.
const PAUSE: (Duration, Duration) = (Duration::from_millis(250), Duration::from_secs(2));
/// Maximum number of unanswered probes that are remembered.
const PROBES_MAX: usize = 64;
/// The loss counters are halved when they reach this number of frames, so that they reflect recent traffic.
const FRAMES_MAX: u64 = 10_000;

/// The traffic between this node and another one so far.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(super) struct Traffic {
    /// The number of bytes sent and received.
    pub(super) sent: u64,
    pub(super) received: u64,
    /// The part of `received` that has come through the mesh.
    pub(super) relayed: u64,
    /// The value of `sent` when the last frame arrived.
    pub(super) answered: u64,
    /// How often large frames were sent. Such traffic makes it necessary to confirm the path MTU.
    pub(super) large: u64,
}

/// A probe for the other node. `size` is the size of its datagram, or 0 for a small datagram.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Probe {
    pub(super) id: u32,
    pub(super) size: usize,
    pub(super) way: Way,
}

/// A probe that is not answered yet.
#[derive(Debug)]
struct Awaited {
    probe: Probe,
    at: Instant,
    /// The number of frames sent with the current key, including this probe.
    frames: u64,
}

/// How many frames this node has sent, and how many of them the other node has received.
#[derive(Debug, Clone, Copy, Default)]
struct Counted {
    sent: u64,
    received: u64,
}

/// The state of the path to another node.
#[derive(Debug)]
pub(super) struct Path {
    /// Whether the direct path uses IPv4.
    is_ipv4: bool,
    fallback: Fallback,
    /// The sizes for the way that is in use.
    sizes: Sizes,
    silence: Silence,
    last: Traffic,
    awaited: VecDeque<Awaited>,
    next_id: u32,
    /// Whether the next check sends a probe even without traffic.
    is_probe_requested: bool,
    round_trip: Option<Duration>,
    answered_at: Option<Instant>,
    /// The counts from the latest answer.
    counted: Counted,
    /// How much the counts have grown recently. The loss is computed from this growth.
    recent: Counted,
}

impl Path {
    /// A path through IPv4 or IPv6.
    pub(super) fn new(is_ipv4: bool, now: Instant) -> Self {
        Self {
            is_ipv4,
            fallback: Fallback::default(),
            sizes: Sizes::new(is_ipv4, now),
            silence: Silence::default(),
            last: Traffic::default(),
            awaited: VecDeque::new(),
            next_id: 0,
            is_probe_requested: false,
            round_trip: None,
            answered_at: None,
            counted: Counted::default(),
            recent: Counted::default(),
        }
    }

    /// The size of the largest datagram that reaches the node, and whether the search for a larger size is still
    /// running.
    pub(super) fn limit(&self) -> (usize, bool) {
        (self.sizes.limit(), self.sizes.is_searching())
    }

    /// How frames travel to the node.
    pub(super) fn way(&self) -> Way {
        self.fallback.way()
    }

    /// The path MTU.
    pub(super) fn mtu(&self) -> usize {
        self.sizes.limit() + self.sizes.headers()
    }

    /// Whether the node does not answer any more.
    pub(super) fn is_silent(&self) -> bool {
        self.silence.is_silent()
    }

    pub(super) fn round_trip(&self) -> Option<Duration> {
        self.round_trip
    }

    /// The time of the last answer.
    pub(super) fn answered_at(&self) -> Option<Instant> {
        self.answered_at
    }

    /// The number of lost frames per thousand; `None` if no frames have been counted yet.
    pub(super) fn loss(&self) -> Option<u64> {
        let Counted { sent, received } = self.recent;
        (sent > 0).then(|| 1000 - received * 1000 / sent)
    }

    /// Probes a silent node again at once, because it may be back.
    pub(super) fn hurry(&mut self, now: Instant) {
        self.silence.hurry(now);
        self.fallback.hurry(now);
    }

    /// Makes the next check send a probe even without traffic. The answer gives the current round-trip time.
    pub(super) fn request_probe(&mut self) {
        self.is_probe_requested = true;
    }

    /// Records that the node has a new address, so the packets may take a different path.
    pub(super) fn move_away(&mut self, is_ipv4: bool, now: Instant) {
        self.is_ipv4 = is_ipv4;
        self.search_sizes(now);
    }

    fn search_sizes(&mut self, now: Instant) {
        self.sizes = match self.way() {
            Way::Direct => Sizes::new(self.is_ipv4, now),
            Way::Mesh => Sizes::of_mesh(now),
        };
    }

    /// Until when a metered path needs no check, because its node is silent; `None` if a check is due.
    pub(super) fn rest(&self, now: Instant, traffic: Traffic) -> Option<Instant> {
        let is_quiet = !self.is_probe_requested && traffic.received == self.last.received;
        self.silence.next_if_metered().filter(|end| is_quiet && now < *end)
    }

    /// Checks the path. Returns the probes to send, and the time of the next check. If that time is `None`, the
    /// next packet to the node triggers the check. `frames` is the number of frames sent with the current key.
    pub(super) fn check(
        &mut self,
        now: Instant,
        traffic: Traffic,
        frames: u64,
    ) -> (Vec<Probe>, Option<Instant>) {
        let round_trip = self.round_trip.unwrap_or_default();
        let last = std::mem::replace(&mut self.last, traffic);
        let (has_sent, has_received) =
            (traffic.sent != last.sent, traffic.received != last.received);
        if has_received {
            self.silence.end();
        }
        // Start the silence timer if anything was sent after the last received frame. Do not wait for further
        // outgoing packets first: the programs that sent the packets are waiting for a reply too, so they may send
        // nothing for a second.
        if has_sent && traffic.sent != traffic.answered {
            self.silence.wait(now, round_trip);
        }
        let (way, is_waiting) = (self.way(), self.silence.next().is_some());
        let is_requested = std::mem::take(&mut self.is_probe_requested);
        let heard = (traffic.relayed != last.relayed).then_some(Way::Mesh);
        let heard = heard.or(has_received.then_some(Way::Direct));
        let activity = Activity { heard, has_sent, is_waiting, is_requested };
        let ways = self.fallback.due(now, round_trip, activity);
        let mut due: Vec<_> = ways.iter().map(|way| (*way, 0)).collect();
        if (self.silence.asks(now, round_trip) || is_requested) && !ways.contains(&way) {
            due.push((way, 0));
        }
        if !self.silence.is_silent() {
            let pause = (3 * round_trip).clamp(PAUSE.0, PAUSE.1);
            let sizes = self.sizes.due(now, pause, traffic.large != last.large);
            due.extend(sizes.into_iter().map(|size| (way, size)));
        }
        // Each probe is a frame, too.
        let probes = (frames + 1..).zip(due).map(|(frames, due)| self.ask(now, due, frames));
        let probes = probes.collect();
        let traffic = (has_sent || has_received).then(|| now + CHECK_INTERVAL);
        let sizes = self.sizes.next().filter(|_| !self.silence.is_silent());
        let next = [traffic, self.silence.next(), self.fallback.next(is_waiting), sizes];
        (probes, next.into_iter().flatten().min())
    }

    fn ask(&mut self, now: Instant, (way, size): (Way, usize), frames: u64) -> Probe {
        self.next_id = self.next_id.wrapping_add(1);
        let probe = Probe { id: self.next_id, size, way };
        if way != self.way() {
            // The loss is that of the way in use, so this probe must not appear as lost.
            self.counted.sent += 1;
        }
        if self.awaited.len() == PROBES_MAX {
            self.awaited.pop_front();
        }
        self.awaited.push_back(Awaited { probe, at: now, frames });
        probe
    }

    /// Whether the probe `id` was sent and is not answered yet.
    pub(super) fn awaits(&self, id: u32) -> bool {
        self.awaited.iter().any(|it| it.probe.id == id)
    }

    /// Records that the node has answered a probe, and that it has received `received` frames with the current
    /// key.
    pub(super) fn answered(&mut self, id: u32, received: u64, now: Instant) {
        let Some(place) = self.awaited.iter().position(|it| it.probe.id == id) else { return };
        let Some(Awaited { probe, at, frames }) = self.awaited.remove(place) else { return };
        let before = self.way();
        self.fallback.answered(probe.way);
        if probe.way != self.way() {
            return;
        }
        if probe.way != before {
            // Measure the new way from scratch. This probe may have waited for a connection of the mesh, so
            // another probe measures the round trip.
            self.search_sizes(now);
            (self.round_trip, self.is_probe_requested) = (None, true);
            // Frames after this probe have still taken the old way, so counting begins with the next answer.
            self.counted = Counted { sent: frames, received: u64::MAX };
            self.recent = Counted::default();
            return;
        }
        let took = now.saturating_duration_since(at);
        self.round_trip = Some(self.round_trip.map_or(took, |before| (before * 7 + took) / 8));
        let is_first = self.answered_at.replace(now).is_none();
        self.sizes.answered(probe.size, now);
        // A healthy path drops the MTU probes that are too large, and the frames that precede the other node's
        // key. The frames around those tell nothing about the loss, so only this probe counts.
        let is_in_search = self
            .awaited
            .iter()
            .any(|it| it.probe.size > 0 && (self.counted.sent..frames).contains(&it.frames));
        if is_first || is_in_search {
            self.counted = Counted { sent: frames - 1, received: received.saturating_sub(1) };
        }
        self.count(Counted { sent: frames, received });
    }

    fn count(&mut self, now: Counted) {
        let last = std::mem::replace(&mut self.counted, now);
        // With a new key, counting begins again.
        let changes = now.sent.checked_sub(last.sent).zip(now.received.checked_sub(last.received));
        let Some((sent, received)) = changes else { return };
        self.recent.sent += sent;
        // The other node can report any number.
        self.recent.received = self.recent.received.saturating_add(received).min(self.recent.sent);
        if self.recent.sent > FRAMES_MAX {
            self.recent.sent /= 2;
            self.recent.received /= 2;
        }
    }

    /// Records that this host cannot send a probe of this size.
    pub(super) fn refuse(&mut self, probe: Probe, now: Instant) {
        self.awaited.retain(|it| it.probe != probe);
        // The probe was counted as a sent frame, and must not appear as lost.
        self.counted.sent += 1;
        self.sizes.refuse(probe.size, now);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::time::now;

    #[test]
    fn the_answers_show_round_trip_losses_and_silence() {
        let start = now();
        let at = |millis| start + Duration::from_millis(millis);
        let mut path = Path::new(true, start);
        let (probes, next) = path.check(start, Traffic::default(), 0);
        assert!(probes.len() > 1 && next.is_some());
        let [jumbo, ethernet, ..] = probes[..] else { panic!() };
        path.refuse(jumbo, start);
        assert_eq!(path.loss(), None);
        path.answered(ethernet.id, 1, at(4));
        assert_eq!((path.mtu(), path.limit()), (1500, (1472, false)));
        assert_eq!((path.round_trip(), path.loss()), (Some(Duration::from_millis(4)), Some(0)));
        path.answered(ethernet.id, 9, at(90));
        assert_eq!(path.round_trip(), Some(Duration::from_millis(4)), "a duplicate is ignored");

        for (received, smaller) in (2..).zip(&probes[2..]) {
            path.answered(smaller.id, received, at(4));
        }

        // Another 100 frames are sent, and 75 of them arrive.
        path.request_probe();
        let (probes, _) = path.check(at(100), Traffic::default(), 101);
        path.answered(probes[0].id, 76, at(104));
        assert_eq!(path.loss(), Some(248));

        // Without traffic, no probe is sent. In the loop, this node then sends traffic that gets no answer.
        assert_eq!(path.check(at(200), Traffic::default(), 102), (Vec::new(), None));
        let mut time = 300;
        while !path.is_silent() {
            let traffic = Traffic { sent: time, ..Traffic::default() };
            path.check(at(time), traffic, 102);
            time += 100;
        }
        assert!((1000..2000).contains(&time), "{time}");
        path.check(at(time), Traffic { received: 1, ..Traffic::default() }, 102);
        assert!(!path.is_silent());
    }

    #[test]
    fn the_search_for_the_mtu_is_no_loss() {
        assert!(loss_of_search(Way::Mesh, 1162).is_some_and(|loss| loss < 50));
        assert_eq!(loss_of_search(Way::Direct, 1372), Some(0));
    }

    /// The loss of a path on which only `way` carries frames, and silently drops those above `limit`.
    fn loss_of_search(way: Way, limit: usize) -> Option<u64> {
        let (mut time, mut frames, mut received) = (now(), 0, 0);
        let (mut path, mut traffic) = (Path::new(true, time), Traffic::default());
        for _ in 0..200 {
            traffic.sent += 100;
            path.request_probe();
            for probe in path.check(time, traffic, frames).0 {
                frames += 1;
                if probe.way == way && probe.size <= limit {
                    received += 1;
                    traffic.received = received;
                    traffic.relayed += u64::from(way == Way::Mesh);
                    traffic.answered = traffic.sent;
                    path.answered(probe.id, received, time);
                }
            }
            time += CHECK_INTERVAL;
        }
        assert_eq!(path.way(), way);
        path.loss()
    }

    #[test]
    fn a_false_count_in_an_answer_does_not_overflow() {
        let (mut path, time) = (Path::new(true, now()), now());
        let (probes, _) = path.check(time, Traffic::default(), 0);
        for (probe, count) in probes.iter().zip([1, 0, u64::MAX]) {
            path.answered(probe.id, count, time);
        }
        assert!(path.loss().is_some_and(|loss| loss <= 1000));
    }

    /// Sends packets for `millis`. Only the ways in `open` carry frames. Returns whether the node was ever silent.
    fn send(path: &mut Path, time: &mut Instant, millis: u64, open: &[Way]) -> bool {
        let (mut traffic, mut was_silent) = (path.last, false);
        for _ in 0..millis / 100 {
            traffic.sent += 100;
            for probe in path.check(*time, traffic, 0).0 {
                if open.contains(&probe.way) {
                    traffic.received += 1;
                    traffic.relayed += u64::from(probe.way == Way::Mesh);
                    traffic.answered = traffic.sent;
                    path.answered(probe.id, 0, *time);
                }
            }
            was_silent |= path.is_silent();
            *time += CHECK_INTERVAL;
        }
        was_silent
    }

    #[test]
    fn a_node_is_only_silent_if_neither_way_answers() {
        let mut time = now();
        let mut path = Path::new(true, time);
        assert!(!send(&mut path, &mut time, 20_000, &[Way::Mesh]));
        assert_eq!((path.way(), path.limit(), path.mtu()), (Way::Mesh, (1414, false), 1500));
        assert!(send(&mut path, &mut time, 1200, &[]), "a dead node is noticed as fast as ever");
        // The direct path returns while a daemon is down.
        send(&mut path, &mut time, 6000, &[Way::Direct]);
        assert_eq!((path.way(), path.is_silent(), path.mtu()), (Way::Direct, false, 9000));
    }

    #[test]
    fn packets_after_the_last_answer_are_enough_to_notice_silence() {
        let start = now();
        let is_silent = |answered| {
            let (mut path, mut time) = (Path::new(true, start), Some(start));
            let traffic = Traffic { sent: 200, received: 100, answered, ..Traffic::default() };
            while let Some(now) = time.filter(|time| *time <= start + Duration::from_secs(1)) {
                time = path.check(now, traffic, 0).1;
            }
            path.is_silent()
        };
        assert!(is_silent(100));
        assert!(!is_silent(200), "nothing was sent after the node's last frame");
    }
}
