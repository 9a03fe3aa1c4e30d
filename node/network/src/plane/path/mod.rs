//! What is known about the path to another node: whether it answers, the size of its packets, its round trip and
//! its losses. Pure.

mod silence;
mod sizes;

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use self::silence::Silence;
pub(super) use self::sizes::LEAST;
use self::sizes::Sizes;

/// How often a path is checked while there is traffic.
pub(super) const LOOK: Duration = Duration::from_millis(100);
/// The shortest and longest time for which an answer is awaited before a size is tried again.
const PAUSE: (Duration, Duration) = (Duration::from_millis(250), Duration::from_secs(2));
/// The number of questions whose answers are awaited.
const QUESTIONS_MAX: usize = 64;
/// The counts for the loss are halved at this number, so that the loss is that of the latest frames.
const FRAMES_MAX: u64 = 10_000;

/// The traffic between this node and another one so far.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(super) struct Traffic {
    /// Bytes in both directions.
    pub(super) sent: u64,
    pub(super) received: u64,
    /// The number of frames that were as large as possible.
    pub(super) large: u64,
}

/// A question to send to the other node, in a datagram of this size; 0 for a small one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Question {
    pub(super) id: u32,
    pub(super) size: usize,
}

/// A question that was not answered yet.
#[derive(Debug)]
struct Awaited {
    question: Question,
    at: Instant,
    /// The number of frames with the present key, including this question.
    frames: u64,
}

/// Numbers of frames: those that this node has sent, and those that the other one has received.
#[derive(Debug, Clone, Copy, Default)]
struct Counted {
    sent: u64,
    received: u64,
}

/// The state of the path to another node.
#[derive(Debug)]
pub(super) struct Path {
    sizes: Sizes,
    silence: Silence,
    last: Traffic,
    awaited: VecDeque<Awaited>,
    next_id: u32,
    /// Whether the next check sends a question even without traffic.
    greets: bool,
    round_trip: Option<Duration>,
    answered_at: Option<Instant>,
    /// The newest counts, and how much they have grown recently.
    counted: Counted,
    recent: Counted,
}

impl Path {
    /// A path through IPv4 or IPv6.
    pub(super) fn new(is_ipv4: bool, now: Instant) -> Self {
        Self {
            sizes: Sizes::new(is_ipv4, now),
            silence: Silence::default(),
            last: Traffic::default(),
            awaited: VecDeque::new(),
            next_id: 0,
            greets: false,
            round_trip: None,
            answered_at: None,
            counted: Counted::default(),
            recent: Counted::default(),
        }
    }

    /// The largest datagrams that arrive, and whether even larger ones may.
    pub(super) fn limit(&self) -> (usize, bool) {
        (self.sizes.limit(), self.sizes.is_searching())
    }

    /// The largest packets of the links on the way.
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

    /// The number of lost frames in a thousand; `None` before any were counted.
    pub(super) fn loss(&self) -> Option<u64> {
        let Counted { sent, received } = self.recent;
        (sent > 0).then(|| 1000 - received * 1000 / sent)
    }

    /// Asks a silent node again at once: there is news about it.
    pub(super) fn hurry(&mut self, now: Instant) {
        self.silence.hurry(now);
    }

    /// Makes the next check send a question even without traffic. The answer shows the present round trip.
    pub(super) fn greet(&mut self) {
        self.greets = true;
    }

    /// The node has another address, so the packets may take another path.
    pub(super) fn move_away(&mut self, is_ipv4: bool, now: Instant) {
        self.sizes = Sizes::new(is_ipv4, now);
    }

    /// Checks the path. Returns the questions to send, and the time of the next check; without one, the next check
    /// follows the next packet to the node. `frames` is the number of frames with the present key.
    pub(super) fn look(
        &mut self,
        now: Instant,
        traffic: Traffic,
        frames: u64,
    ) -> (Vec<Question>, Option<Instant>) {
        let round_trip = self.round_trip.unwrap_or_default();
        let last = std::mem::replace(&mut self.last, traffic);
        let (has_sent, has_received) =
            (traffic.sent != last.sent, traffic.received != last.received);
        match has_received {
            true => self.silence.end(),
            false if has_sent => self.silence.wait(now, round_trip),
            false => {}
        }
        let mut sizes = Vec::new();
        if self.silence.asks(now, round_trip) | std::mem::take(&mut self.greets) {
            sizes.push(0);
        }
        if !self.silence.is_silent() {
            let pause = (3 * round_trip).clamp(PAUSE.0, PAUSE.1);
            sizes.extend(self.sizes.due(now, pause, traffic.large != last.large));
        }
        // Each question is a frame, too.
        let questions = (frames + 1..).zip(sizes).map(|(frames, size)| self.ask(now, size, frames));
        let questions = questions.collect();
        let traffic = (has_sent || has_received).then(|| now + LOOK);
        let sizes = self.sizes.next().filter(|_| !self.silence.is_silent());
        let next = [traffic, self.silence.next(), sizes].into_iter().flatten().min();
        (questions, next)
    }

    fn ask(&mut self, now: Instant, size: usize, frames: u64) -> Question {
        self.next_id = self.next_id.wrapping_add(1);
        let question = Question { id: self.next_id, size };
        if self.awaited.len() == QUESTIONS_MAX {
            self.awaited.pop_front();
        }
        self.awaited.push_back(Awaited { question, at: now, frames });
        question
    }

    /// The node has answered a question, and has received this number of frames with the present key.
    pub(super) fn answered(&mut self, id: u32, received: u64, now: Instant) {
        let Some(place) = self.awaited.iter().position(|it| it.question.id == id) else { return };
        let Some(Awaited { question, at, frames }) = self.awaited.remove(place) else { return };
        let took = now.saturating_duration_since(at);
        self.round_trip = Some(self.round_trip.map_or(took, |before| (before * 7 + took) / 8));
        self.answered_at = Some(now);
        self.sizes.answered(question.size, now);
        self.count(Counted { sent: frames, received });
    }

    fn count(&mut self, now: Counted) {
        let last = std::mem::replace(&mut self.counted, now);
        // With a new key, counting begins again.
        let changes = now.sent.checked_sub(last.sent).zip(now.received.checked_sub(last.received));
        let Some((sent, received)) = changes else { return };
        self.recent.sent += sent;
        self.recent.received = (self.recent.received + received).min(self.recent.sent);
        if self.recent.sent > FRAMES_MAX {
            self.recent.sent /= 2;
            self.recent.received /= 2;
        }
    }

    /// This host cannot send a question of this size.
    pub(super) fn refuse(&mut self, question: Question, now: Instant) {
        self.awaited.retain(|it| it.question != question);
        // It was counted as a frame.
        self.counted.sent += 1;
        self.sizes.refuse(question.size, now);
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
        let (questions, next) = path.look(start, Traffic::default(), 0);
        assert!(questions.len() > 1 && next.is_some());
        let [jumbo, ethernet, ..] = questions[..] else { panic!() };
        path.refuse(jumbo, start);
        assert_eq!(path.loss(), None);
        path.answered(ethernet.id, 1, at(4));
        assert_eq!((path.mtu(), path.limit()), (1500, (1472, false)));
        assert_eq!((path.round_trip(), path.loss()), (Some(Duration::from_millis(4)), Some(0)));
        path.answered(ethernet.id, 9, at(90));
        assert_eq!(path.round_trip(), Some(Duration::from_millis(4)), "a repeated answer");

        // 100 frames more, of which 75 arrive.
        path.greet();
        let (questions, _) = path.look(at(100), Traffic::default(), 101);
        path.answered(questions[0].id, 76, at(104));
        assert_eq!(path.loss(), Some(248));

        // Without traffic, nothing is asked. Then the node no longer answers.
        assert_eq!(path.look(at(200), Traffic::default(), 102), (Vec::new(), None));
        let mut time = 300;
        while !path.is_silent() {
            let traffic = Traffic { sent: time, ..Traffic::default() };
            path.look(at(time), traffic, 102);
            time += 100;
        }
        assert!((1000..2000).contains(&time), "{time}");
        path.look(at(time), Traffic { received: 1, ..Traffic::default() }, 102);
        assert!(!path.is_silent());
    }
}
