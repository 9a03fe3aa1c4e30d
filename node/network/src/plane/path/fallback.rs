//! Decides whether frames go to another node directly or through the mesh. Pure.
//!
//! The answer to a probe returns the way that the probe took, so an answer proves both directions of that way. The
//! mesh is only used after it has answered. A daemon that is down or too old therefore changes nothing.

use std::time::{Duration, Instant};

use super::silence::Silence;

/// The mesh is probed once this many direct probes are unanswered, including the one that is just being sent. The
/// mesh can then answer before the node counts as silent.
const PROBES: u32 = 3;
/// The same number if the other node sends through the mesh, and thus has already given up on the direct path.
const PROBES_QUESTIONED: u32 = 2;
/// Frames return to the direct path after this many answers in a row. A single answer may be luck on a path that
/// loses nearly everything.
const ANSWERS: u32 = 3;

/// How frames travel to another node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(in crate::plane) enum Way {
    /// As UDP datagrams between the two data planes.
    #[default]
    Direct,
    /// As QUIC datagrams between the two daemons.
    Mesh,
}

/// What has happened on a path since its last check.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Activity {
    /// How frames have arrived. `Mesh` if frames have arrived in both ways.
    pub(super) heard: Option<Way>,
    pub(super) has_sent: bool,
    /// Whether the node has not responded to the last frames that it was sent.
    pub(super) is_waiting: bool,
    /// Whether a probe was requested, for example to show the state of the path.
    pub(super) is_requested: bool,
}

/// The way to one node.
#[derive(Debug, Default)]
pub(super) struct Fallback {
    way: Way,
    /// The unanswered probes of the direct path.
    direct: Silence,
    /// Whether frames have arrived through the mesh while this node sends directly. The direct path may then work
    /// in only one direction, so only an answer counts as proof.
    is_questioned: bool,
    /// The number of direct probes in a row that were answered while the mesh is in use.
    answers: u32,
    /// Whether the next check probes the direct path at once.
    is_due: bool,
}

impl Fallback {
    pub(super) fn way(&self) -> Way {
        self.way
    }

    /// Probes a direct path that does not answer again at once.
    pub(super) fn hurry(&mut self, now: Instant) {
        self.direct.hurry(now);
    }

    /// The time of the next check; `None` if the check can wait for traffic. See [`Activity::is_waiting`].
    pub(super) fn next(&self, is_waiting: bool) -> Option<Instant> {
        self.direct.next().filter(|_| self.way == Way::Direct || is_waiting || self.answers > 0)
    }

    /// The ways to probe now.
    pub(super) fn due(
        &mut self,
        now: Instant,
        round_trip: Duration,
        activity: Activity,
    ) -> &'static [Way] {
        match self.way {
            Way::Direct => self.due_while_direct(now, round_trip, activity),
            Way::Mesh => self.due_while_relayed(now, round_trip, activity),
        }
    }

    fn due_while_direct(
        &mut self,
        now: Instant,
        round_trip: Duration,
        activity: Activity,
    ) -> &'static [Way] {
        match activity.heard {
            Some(_) if self.is_questioned => {}
            Some(Way::Direct) => self.direct.end(),
            Some(Way::Mesh) => {
                self.is_questioned = true;
                self.direct.hurry(now);
            }
            None => {}
        }
        if activity.is_waiting || self.is_questioned {
            self.direct.wait(now, round_trip);
        }
        match self.direct.asks(now, round_trip) {
            true if self.has_direct_failed() => &[Way::Mesh, Way::Direct],
            true => &[Way::Direct],
            false => &[],
        }
    }

    fn due_while_relayed(
        &mut self,
        now: Instant,
        round_trip: Duration,
        activity: Activity,
    ) -> &'static [Way] {
        self.direct.wait(now, round_trip);
        // An idle path is not probed.
        let is_used = activity.has_sent || activity.heard.is_some() || activity.is_waiting;
        let is_overdue = (is_used || self.answers > 0) && self.direct.asks(now, round_trip);
        if is_overdue {
            self.answers = 0;
        }
        let is_due = std::mem::take(&mut self.is_due);
        if is_due || is_overdue || activity.is_requested { &[Way::Direct] } else { &[] }
    }

    fn has_direct_failed(&self) -> bool {
        self.direct.asked() >= if self.is_questioned { PROBES_QUESTIONED } else { PROBES }
    }

    /// Records the answer to a probe that took `way`.
    pub(super) fn answered(&mut self, way: Way) {
        match (self.way, way) {
            (Way::Direct, Way::Mesh) if self.has_direct_failed() => self.way = Way::Mesh,
            (Way::Direct | Way::Mesh, Way::Mesh) => {}
            (Way::Mesh, Way::Direct) if self.answers + 1 < ANSWERS => {
                (self.answers, self.is_due) = (self.answers + 1, true);
                self.direct.end();
            }
            (Way::Direct | Way::Mesh, Way::Direct) => *self = Self::default(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::time::now;

    const STEP: Duration = Duration::from_millis(100);
    const IDLE: Activity =
        Activity { heard: None, has_sent: false, is_waiting: false, is_requested: false };
    const UNANSWERED: Activity = Activity { has_sent: true, is_waiting: true, ..IDLE };
    const RELAYED: Activity = Activity { heard: Some(Way::Mesh), has_sent: true, ..IDLE };
    const DIRECT: Activity = Activity { heard: Some(Way::Direct), has_sent: true, ..IDLE };

    struct Run(Fallback, Instant);

    impl Run {
        fn new() -> Self {
            Self(Fallback::default(), now())
        }

        fn relayed() -> Self {
            let mut run = Self::new();
            run.pass(7, UNANSWERED, |way| way == Way::Mesh);
            assert_eq!(run.0.way(), Way::Mesh, "the mesh is used before the node counts as silent");
            run
        }

        /// Checks the path `steps` times, and returns the probes. `answers` says whether a probe is answered.
        fn pass(
            &mut self,
            steps: u32,
            activity: Activity,
            mut answers: impl FnMut(Way) -> bool,
        ) -> Vec<Way> {
            let mut probes = Vec::new();
            for _ in 0..steps {
                let due = self.0.due(self.1, Duration::ZERO, activity);
                due.iter().filter(|way| answers(**way)).for_each(|way| self.0.answered(*way));
                probes.extend(due);
                self.1 += STEP;
            }
            probes
        }
    }

    #[test]
    fn a_direct_path_that_works_never_involves_the_mesh() {
        let mut run = Run::new();
        assert_eq!(run.pass(100, DIRECT, |_| true), []);
        for activity in [UNANSWERED, RELAYED] {
            assert!(!run.pass(100, activity, |_| true).contains(&Way::Mesh));
        }
        run.0.answered(Way::Mesh);
        assert_eq!(run.0.way(), Way::Direct, "a late answer through the mesh changes nothing");
    }

    #[test]
    fn a_mesh_that_does_not_answer_is_not_used() {
        let mut run = Run::new();
        assert!(run.pass(100, UNANSWERED, |_| false).contains(&Way::Mesh));
        assert_eq!(run.0.way(), Way::Direct);
        run.pass(1, DIRECT, |_| false);
        assert_eq!(run.0.next(false), None);
    }

    #[test]
    fn a_direct_path_that_only_delivers_frames_to_this_node_is_given_up() {
        let mut run = Run::new();
        run.pass(1, RELAYED, |way| way == Way::Mesh);
        run.pass(4, DIRECT, |way| way == Way::Mesh);
        assert_eq!(run.0.way(), Way::Mesh);
    }

    #[test]
    fn frames_return_to_a_direct_path_that_answers_reliably() {
        let (mut run, mut count) = (Run::relayed(), 0);
        let probes = run.pass(600, RELAYED, |_| false);
        assert!((12..20).contains(&probes.len()), "{probes:?}");
        run.pass(600, RELAYED, |_| {
            count += 1;
            count % 2 == 0
        });
        assert_eq!(run.0.way(), Way::Mesh, "half of the probes are lost");
        run.pass(55, RELAYED, |_| true);
        assert_eq!(run.0.way(), Way::Direct);
    }

    #[test]
    fn an_idle_path_is_only_probed_on_request() {
        let mut run = Run::relayed();
        assert_eq!((run.pass(600, IDLE, |_| true), run.0.next(false)), (Vec::new(), None));
        run.pass(1, Activity { is_requested: true, ..IDLE }, |_| true);
        run.pass(2, IDLE, |_| true);
        assert_eq!((run.0.way(), run.0.next(false)), (Way::Direct, None));
    }
}
