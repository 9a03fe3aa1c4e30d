//! Interprets the answers of a probe. Pure: no clock, no tasks, no I/O.
//!
//! All times are relative to the start of the task's program.

use std::time::Duration;

use swarm_model::backoff::doubled;
use swarm_model::probe::Probe;
use swarm_runtime::Answer;

/// The interval between the first probes. The interval starts short because most programs start quickly, and
/// doubles until the first success.
pub(crate) const PAUSE_FIRST: Duration = Duration::from_millis(50);

/// The state that follows from the answers so far.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ProbeState {
    /// No success yet.
    Starting,
    /// A probe has succeeded, and the number of consecutive failures since then is below the threshold.
    Passing,
    /// The number of consecutive failures has reached the threshold.
    Failing,
}

/// When probes run before the first success.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Pace {
    /// The pauses begin at [`PAUSE_FIRST`] and double up to the start interval.
    Fast,
    /// As in Docker, the pause is the start interval during the start period, and the interval after it. Checks
    /// written for Docker rely on the late first probe: an earlier one may reach the temporary server that a
    /// database runs while it initializes.
    Docker,
}

/// The state of one probe.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Health {
    /// The state that follows from the answers so far.
    pub(crate) state: ProbeState,
    /// Number of consecutive failures that count towards the threshold.
    pub(crate) streak: u32,
    /// The message of the newest failure; empty after a success.
    pub(crate) message: String,
    /// A failure only counts if its probe begins at least an interval after this time.
    since: Duration,
    /// A success does not end the start period before this time.
    start_period_min: Duration,
    /// Number of probes so far.
    asked: u32,
    /// The time at which the last probe began. Before the first probe, the time at which monitoring began.
    last: Duration,
    pace: Pace,
    /// From this time until the first success, no pause is longer than the start interval.
    hurry: Duration,
}

impl Health {
    /// The initial state. `now` is the time at which monitoring starts. If the daemon has restarted, the task has
    /// already been running for a while at `now`.
    pub(crate) fn new(probe: &Probe, now: Duration, pace: Pace) -> Self {
        let start_period = Duration::from_millis(probe.start_period_ms);
        Self {
            state: ProbeState::Starting,
            streak: 0,
            message: String::new(),
            since: start_period.max(now),
            start_period_min: Duration::ZERO,
            asked: 0,
            last: now,
            pace,
            hurry: Duration::MAX,
        }
    }

    /// Probes more often from the time `hurry` on, so that a long interval does not make an update fail.
    pub(crate) fn with_hurry(self, hurry: Option<Duration>) -> Self {
        Self { hurry: hurry.unwrap_or(Duration::MAX), ..self }
    }

    /// Makes the start period last until `min` even if a probe succeeds earlier. The start period never becomes
    /// longer than the probe's own.
    pub(crate) fn with_start_period_min(self, min: Duration) -> Self {
        Self { start_period_min: min.min(self.since), ..self }
    }

    /// Whether there has been an answer.
    pub(crate) fn was_asked(&self) -> bool {
        self.asked > 0
    }

    /// Handles the answer of the probe that began at `began`.
    ///
    /// At most one failure per interval counts. Before the first success, probes are more frequent. The extra
    /// probes detect the success early without increasing the failure count.
    pub(crate) fn step(&mut self, probe: &Probe, began: Duration, answer: Answer) {
        self.asked = self.asked.saturating_add(1);
        self.last = began;
        match answer {
            Answer::Passed => {
                self.state = ProbeState::Passing;
                self.streak = 0;
                self.since = began.max(self.start_period_min);
                self.message.clear();
            }
            Answer::Failed(why) => {
                self.message = why;
                if began >= self.since + Duration::from_millis(probe.interval_ms) {
                    self.since = began;
                    self.streak = self.streak.saturating_add(1);
                }
                if self.streak >= probe.retries {
                    self.state = ProbeState::Failing;
                }
            }
            // The probe could not run. That is a problem of the node, and must not cause the node's tasks to be
            // restarted.
            Answer::Unknown(_) => {}
        }
    }

    /// The time until the next probe. It counts from the start of the last probe, or with Docker's timing from its
    /// end. Before the first probe, it counts from the start of monitoring.
    pub(crate) fn pause(&self, probe: &Probe) -> Duration {
        let interval = Duration::from_millis(probe.interval_ms);
        let start_interval = Duration::from_millis(probe.start_interval_ms);
        let in_start_period = self.last < Duration::from_millis(probe.start_period_ms);
        match (self.state, self.pace) {
            (ProbeState::Starting, Pace::Fast) => {
                doubled((PAUSE_FIRST, start_interval.min(interval)), self.asked)
            }
            (ProbeState::Starting, Pace::Docker) if in_start_period => start_interval,
            (ProbeState::Starting, Pace::Docker) => {
                interval.min(self.hurry.saturating_sub(self.last).max(start_interval))
            }
            (ProbeState::Passing | ProbeState::Failing, _) => interval,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use swarm_model::probe::Check;

    fn probe(interval_ms: u64, retries: u32, start_period_ms: u64) -> Probe {
        let timeout_ms = interval_ms;
        let check = Check::Tcp { port: 80 };
        Probe { interval_ms, timeout_ms, retries, start_period_ms, ..Probe::new(check) }
    }

    fn failed() -> Answer {
        Answer::Failed("port 80: connection refused".to_owned())
    }

    /// Simulates probes at the right times. Each answer comes with the duration of its probe. Returns, for each
    /// probe, its start time, its answer and the state after it.
    fn run(
        probe: &Probe,
        from: Duration,
        answers: impl IntoIterator<Item = (Answer, Duration)>,
    ) -> Vec<(Duration, Answer, Health)> {
        let mut health = Health::new(probe, from, Pace::Fast);
        let mut began = from + health.pause(probe);
        let mut seen = Vec::new();
        for (answer, took) in answers {
            health.step(probe, began, answer.clone());
            seen.push((began, answer, health.clone()));
            began = (began + health.pause(probe)).max(began + took);
        }
        seen
    }

    fn instantly(answers: Vec<Answer>) -> Vec<(Answer, Duration)> {
        answers.into_iter().map(|answer| (answer, Duration::ZERO)).collect()
    }

    #[test]
    fn a_fast_start_is_detected_quickly() {
        let probe = probe(10_000, 3, 0);
        let seen = run(&probe, Duration::ZERO, instantly(vec![failed(), failed(), Answer::Passed]));
        let began: Vec<_> = seen.iter().map(|(began, ..)| began.as_millis()).collect();
        assert_eq!(began, [50, 150, 350]);
        let states: Vec<_> = seen.iter().map(|(_, _, health)| health.state).collect();
        assert_eq!(states, [ProbeState::Starting, ProbeState::Starting, ProbeState::Passing]);
        assert_eq!(seen[2].2.message, "");
    }

    #[test]
    fn dockers_pace_uses_the_start_interval_only_in_the_start_period() {
        // The seconds at which failing probes begin, until the container is unhealthy.
        let seconds = |start_period_ms: u64| {
            let probe = Probe { start_interval_ms: 5000, ..probe(10_000, 3, start_period_ms) };
            let mut health = Health::new(&probe, Duration::ZERO, Pace::Docker);
            let (mut began, mut seen) = (Duration::ZERO, Vec::new());
            while health.state == ProbeState::Starting {
                began += health.pause(&probe);
                health.step(&probe, began, failed());
                seen.push(began.as_secs());
            }
            seen
        };
        assert_eq!(seconds(0), [10, 20, 30]);
        assert_eq!(seconds(12_000), [5, 10, 15, 25, 35, 45]);
    }

    #[test]
    fn failures_before_the_first_success_count_once_an_interval() {
        let probe = probe(10_000, 3, 5000);
        let seen = run(&probe, Duration::ZERO, instantly(vec![failed(); 60]));
        let fails = seen.iter().find(|(_, _, health)| health.state == ProbeState::Failing);
        let at = fails.map(|(began, ..)| began.as_millis()).expect("the task becomes unhealthy");
        assert!((35_000..39_000).contains(&at), "{at}");
        assert_eq!(seen[0].2.message, "port 80: connection refused");
        // At most a second between probes during the start.
        assert!(seen.windows(2).take(30).all(|two| two[1].0 - two[0].0 <= Duration::from_secs(1)));
    }

    #[test]
    fn after_a_restart_of_the_daemon_all_retries_are_available_again() {
        let probe = probe(1000, 3, 0);
        let late = Duration::from_secs(3600);
        let seen = run(&probe, late, instantly(vec![failed(); 20]));
        let fails = seen.iter().find(|(_, _, health)| health.state == ProbeState::Failing);
        assert!(fails.is_some_and(|(began, ..)| *began >= late + Duration::from_secs(3)));
    }

    #[test]
    fn an_early_success_does_not_end_the_minimum_start_period() {
        // The second at which a task is unhealthy if only its first probe succeeds.
        let unhealthy_at = |min: u64| {
            let probe = probe(2000, 3, 120_000);
            let mut health = Health::new(&probe, Duration::ZERO, Pace::Fast)
                .with_start_period_min(Duration::from_secs(min));
            let mut began = Duration::ZERO;
            health.step(&probe, began, Answer::Passed);
            while health.state == ProbeState::Passing {
                began += health.pause(&probe);
                health.step(&probe, began, failed());
            }
            began.as_secs()
        };
        assert_eq!([0, 60, 120, 500].map(unhealthy_at), [6, 66, 126, 126]);
    }

    #[test]
    fn a_probe_that_could_not_run_is_not_a_failure() {
        let probe = probe(1000, 1, 0);
        let unknown = Answer::Unknown("too many open files".to_owned());
        let mut answers = vec![Answer::Passed];
        answers.extend(vec![unknown; 100]);
        let seen = run(&probe, Duration::ZERO, instantly(answers));
        assert!(seen.iter().all(|(_, _, health)| health.state == ProbeState::Passing));
    }

    fn answer() -> impl Strategy<Value = Answer> {
        prop_oneof![
            2 => Just(Answer::Passed),
            3 => Just(failed()),
            1 => Just(Answer::Unknown(String::new())),
        ]
    }

    proptest! {
        #![proptest_config(ProptestConfig { cases: 4000, ..ProptestConfig::default() })]

        #[test]
        fn a_task_never_fails_before_its_retries_or_during_its_start_period(
            interval in 100u64..20_000,
            retries in 1u32..6,
            start_period in 0u64..60_000,
            from in 0u64..100_000,
            answers in prop::collection::vec((answer(), 0u64..20_000), 1..80),
        ) {
            let probe = probe(interval, retries, start_period);
            let (from, interval) = (Duration::from_millis(from), Duration::from_millis(interval));
            let start_period = Duration::from_millis(start_period);
            let took = |millis: u64| Duration::from_millis(millis).min(interval);
            let answers = answers.into_iter().map(|(answer, millis)| (answer, took(millis)));
            let seen = run(&probe, from, answers.collect::<Vec<_>>());
            // Only failures after this time count. It is the end of the start period, or the start of monitoring
            // if that is later. Each success sets it to the start of the successful probe.
            let mut counts_from = start_period.max(from);
            let mut failures = 0;
            let mut before = ProbeState::Starting;
            for (began, answer, health) in seen {
                match answer {
                    Answer::Passed => {
                        prop_assert_eq!(health.state, ProbeState::Passing);
                        prop_assert_eq!(health.streak, 0);
                        (counts_from, failures) = (began, 0);
                    }
                    Answer::Failed(_) => failures += 1,
                    Answer::Unknown(_) => prop_assert_eq!(health.state, before),
                }
                if health.state == ProbeState::Failing && before != ProbeState::Failing {
                    prop_assert!(failures >= retries, "{failures} of {retries}");
                    prop_assert!(began >= counts_from + interval * retries, "{began:?} {counts_from:?}");
                }
                prop_assert!(health.state != ProbeState::Starting || before == ProbeState::Starting);
                before = health.state;
            }
        }

        #[test]
        fn a_probe_that_always_fails_makes_the_task_unhealthy(
            interval in 100u64..20_000,
            retries in 1u32..6,
            start_period in 0u64..60_000,
            well_first in any::<bool>(),
        ) {
            let probe = probe(interval, retries, start_period);
            let mut answers = if well_first { vec![Answer::Passed] } else { vec![] };
            // The longest start period has 600 of the shortest intervals.
            answers.extend(vec![failed(); 700]);
            let seen = run(&probe, Duration::ZERO, instantly(answers));
            let found = seen.iter().find(|(_, _, health)| health.state == ProbeState::Failing);
            let (at, ..) = found.expect("the task becomes unhealthy");
            // One additional interval, because the first failures may come too early to count.
            let latest = start_period + (interval + 1000) * u64::from(retries + 1) + 1000;
            prop_assert!(at.as_millis() <= u128::from(latest), "{at:?} {latest}");
        }
    }

    #[test]
    fn a_long_interval_is_cut_short_before_an_update_gives_up() {
        let probe = Probe { start_interval_ms: 5000, ..probe(100_000, 3, 0) };
        let hurry = Some(Duration::from_secs(150));
        let mut health = Health::new(&probe, Duration::ZERO, Pace::Docker).with_hurry(hurry);
        let (mut now, mut times) = (Duration::ZERO, Vec::new());
        for _probe in 0..4 {
            now += health.pause(&probe);
            health.step(&probe, now, Answer::Failed(String::new()));
            times.push(now.as_secs());
        }
        assert_eq!((times, health.streak), (vec![100, 150, 155, 160], 1));
        health.step(&probe, now, Answer::Passed);
        assert_eq!(health.pause(&probe), Duration::from_secs(100));
    }
}
