//! Tests scheduled jobs with changing and faulty leaders whose clocks differ. Each due time must be handled
//! exactly once, and the rules for overlaps and missed runs must hold.

use std::collections::BTreeMap;
use std::time::Duration;

use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::select;
use swarm_model::id::ServiceId;
use swarm_model::job::{Run, RunPhase};
use swarm_model::schedule::{CatchUp, Overlap};
use swarm_model::task_state::ObservedState;
use swarm_model::units::Timestamp;
use swarm_model::view::View;

use super::scheduled::scheduled;
use crate::schedule::Schedule;
use crate::testing::{Cluster, times};
use crate::{Scope, reconcile};

const MINUTE_MS: u64 = 60_000;

/// A fault in one round.
#[derive(Debug, Clone, Copy)]
enum Fault {
    None,
    /// The leader fails before its plan is applied.
    Lost,
    /// The leader's plan is proposed twice.
    Twice,
    /// The leader decides on an old view.
    Behind(usize),
    /// The leader's clock is ahead.
    Ahead,
    /// The leader's clock is behind.
    Slow,
    /// The cron expression is rewritten in a different form, through a node whose clock is slow.
    Reword,
}

fn fault() -> impl Strategy<Value = Fault> {
    prop_oneof![
        6 => Just(Fault::None),
        2 => Just(Fault::Lost),
        4 => Just(Fault::Twice),
        4 => (1usize..5).prop_map(Fault::Behind),
        2 => Just(Fault::Ahead),
        2 => Just(Fault::Slow),
        1 => Just(Fault::Reword),
    ]
}

struct World {
    cluster: Cluster,
    job: ServiceId,
    /// How far off the wrong clocks are, in minutes.
    wrong: u64,
    past: Vec<View>,
}

impl World {
    /// The time on a clock with this fault.
    fn clock(&self, fault: Fault) -> Timestamp {
        let (now, span) = (self.cluster.now, Duration::from_millis(self.wrong * MINUTE_MS));
        match fault {
            Fault::Ahead => now.after(span),
            Fault::Slow | Fault::Reword => {
                Timestamp::from_millis(now.as_millis().saturating_sub(self.wrong * MINUTE_MS))
            }
            Fault::None | Fault::Lost | Fault::Twice | Fault::Behind(_) => now,
        }
    }

    fn round(&mut self, fault: Fault) {
        self.past.push(self.cluster.view().clone());
        let (now, clock) = (self.cluster.now, self.clock(fault));
        self.cluster.now = clock;
        if let Fault::Reword = fault {
            self.cluster.update(self.job, |spec| {
                let schedule = spec.schedule.as_mut().expect("the job has a schedule");
                let words =
                    if schedule.cron.to_string().len() > 9 { "* * * * *" } else { "0-59 * * * *" };
                schedule.cron = words.parse().expect(words);
            });
        }
        let view = match fault {
            Fault::Behind(rounds) => self.past[self.past.len().saturating_sub(rounds + 1)].clone(),
            _now => self.cluster.view().clone(),
        };
        let plan = reconcile(&view, &Scope::everything(), clock, &mut self.cluster.ids);
        let times = match fault {
            Fault::Lost => 0,
            Fault::Twice => 2,
            _once => 1,
        };
        for _ in 0..times {
            let before = self.cluster.view().clone();
            self.cluster.hand_in(&plan, view.revision);
            self.check(&before);
        }
        self.cluster.now = now;
        self.cluster.agents();
    }

    /// Checks that no due time has two stored runs, and that runs overlap only where they may.
    fn check(&self, before: &View) {
        let view = self.cluster.view();
        let mut known: BTreeMap<Timestamp, u64> = BTreeMap::new();
        for run in before.runs_of(self.job).chain(view.runs_of(self.job)) {
            let Some(due) = run.due else { continue };
            let number = *known.entry(due).or_insert(run.number);
            assert_eq!(number, run.number, "{due} has two runs");
        }
        let overlap = view.services[&self.job].spec.schedule.as_ref().map(|it| it.overlap);
        let active = view.runs_of(self.job).filter(|run| run.is_active()).count();
        assert!(active <= 1 || overlap == Some(Overlap::Allow), "{active} runs are active");
    }
}

proptest! {
    #![proptest_config(times(3))]

    #[test]
    fn each_due_time_is_handled_exactly_once_with_faulty_leaders(
        overlap in select(vec![Overlap::Skip, Overlap::Allow, Overlap::Replace]),
        catch_up in select(vec![CatchUp::All, CatchUp::Last, CatchUp::None]),
        program in select(vec!["once", "ok", "stubborn"]),
        // The error of the wrong clocks, in minutes. Only 90 makes two clocks differ by more than an hour, which
        // is the most that schedules tolerate.
        wrong in select(vec![0u64, 1, 25, 90]),
        steps in vec((fault(), 1u64..40), 1..60),
        sound in prop::bool::weighted(0.3),
    ) {
        let steps = steps.into_iter().map(|(fault, it)| (if sound { Fault::None } else { fault }, it));
        let steps: Vec<_> = steps.collect();
        let mut cluster = Cluster::new(2);
        cluster.now = cluster.now.after(Duration::from_secs(24 * 3600));
        let job = cluster.create(scheduled(program, "* * * * *", overlap, catch_up));
        let created = cluster.now;
        let reworded = steps.iter().any(|(fault, _)| matches!(fault, Fault::Reword));
        let mut world = World { cluster, job, wrong, past: Vec::new() };
        for (fault, seconds) in steps {
            world.cluster.now = world.cluster.now.after(Duration::from_secs(seconds));
            world.round(fault);
        }
        let World { mut cluster, job, .. } = world;
        cluster.lead_anew(cluster.now);
        cluster.settle_now();
        // After three seconds, a new leader knows the state of the previous leader's runs.
        cluster.now = cluster.now.after(Duration::from_secs(3));
        cluster.settle_now();
        let now = cluster.now;
        let view = cluster.view();
        let runs: Vec<&Run> = view.runs_of(job).map(AsRef::as_ref).collect();
        let replaced = runs.iter().any(|run| run.phase == RunPhase::Replaced);
        prop_assert!(!replaced || overlap == Overlap::Replace);
        if wrong > 60 {
            return Ok(());
        }
        let found: Vec<Timestamp> = runs.iter().filter_map(|run| run.due).collect();
        prop_assert!(found.windows(2).all(|pair| pair[0] < pair[1]), "the due times must increase");
        let spec = view.services[&job].spec.schedule.clone().expect("the job has a schedule");
        let schedule = Schedule::new(&spec).expect("the time zone is known");
        // The last run may be due after `now`, because a leader whose clock is ahead starts runs early.
        let until = found.last().map_or(now, |last| now.max(*last));
        let (mut expect, mut at) = (Vec::new(), created);
        while let Some(due) = schedule.next(at).filter(|due| *due <= until) {
            expect.push(due);
            at = due;
        }
        prop_assert!(found.iter().all(|due| expect.contains(due)), "runs start only at due times");
        if sound {
            prop_assert_eq!(&found, &expect, "without faults, no due time is missed");
        }
        match catch_up {
            // Due times that were still undecided when the schedule changed do not count as missed.
            _any if reworded => {}
            CatchUp::None => {}
            CatchUp::Last => prop_assert_eq!(found.last(), expect.last(), "the newest due time has a run"),
            CatchUp::All => {
                // Missed runs wait while a run is active.
                let waits = overlap != Overlap::Allow && runs.iter().any(|run| run.is_active());
                let decided = if waits { &expect[..found.len()] } else { &expect[..] };
                prop_assert_eq!(&found[..], decided);
            }
        }
    }

    /// Several due times are pending at once here, because there is no leader for up to a few minutes.
    #[test]
    fn due_time_is_skipped_only_if_it_falls_into_an_active_run(
        catch_up in select(vec![CatchUp::All, CatchUp::Last, CatchUp::None]),
        every in select(vec![5u64, 20, 30]),
        steps in vec((1u64..200, any::<bool>()), 1..20),
    ) {
        let mut cluster = Cluster::new(1);
        let cron = format!("*/{every} * * * * *");
        let job = cluster.create(scheduled("ok", &cron, Overlap::Skip, catch_up));
        for (away, ends) in steps {
            let was_busy = cluster.view().runs_of(job).any(|run| run.is_active());
            let now = cluster.now.after(Duration::from_secs(away));
            cluster.lead_anew(now);
            cluster.settle_now();
            let runs: Vec<&Run> = cluster.view().runs_of(job).map(AsRef::as_ref).collect();
            for run in runs.iter().filter(|run| matches!(run.phase, RunPhase::Skipped { .. })) {
                let took_place = |it: &&&Run| !matches!(it.phase, RunPhase::Skipped { .. });
                let before = runs.iter().filter(took_place).rfind(|it| it.number < run.number);
                prop_assert!(before.is_none_or(|it| Some(it.started_at) < run.due), "{run:?}");
            }
            let newest = now.as_millis() / 1000 / every * every * 1000;
            let newest = Some(Timestamp::from_millis(newest));
            let active = runs.iter().find(|run| run.is_active());
            if let (Some(run), false, false) = (active, was_busy, catch_up == CatchUp::All) {
                prop_assert_eq!(run.due, newest, "the active run is for the newest due time");
            }
            let tasks: Vec<_> = cluster.running(job).iter().map(|task| task.id).collect();
            tasks.into_iter().filter(|_| ends).for_each(|task| {
                cluster.report(task, ObservedState::Complete);
            });
        }
    }
}
