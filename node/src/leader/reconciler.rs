//! Turns changes into plans, and proposes the plans.
//!
//! A *round* makes one plan and proposes it. The round's *scope* is the part of the view that it reconciles. A
//! *full* round reconciles the whole view.

use std::collections::BTreeSet;
use std::sync::{Arc, PoisonError};
use std::time::Duration;

use swarm_control::{Scope, reconcile};
use swarm_model::command::Op;
use swarm_model::id::ServiceId;
use swarm_model::meta::Term;
use swarm_model::outcome::{Done, Outcome};
use swarm_model::plan::Plan;
use swarm_model::units::Timestamp;
use swarm_model::view::View;
use swarm_raft::{Error, News};
use tokio::sync::broadcast::error::{RecvError, TryRecvError};
use tokio::time::Instant;

use super::image_platforms::ImagePlatforms;
use crate::core::Core;
use crate::worker::Worker;

/// Pause after a plan that could not be committed.
const RETRY: Duration = Duration::from_millis(100);
/// After this many refused plans in a row, a refused plan is repeated only after an event or in the next full
/// reconciliation. Every plan is written to the disks of all nodes, even if it is refused.
const REFUSALS_MAX: u32 = 10;
/// Interval of a full reconciliation, independent of events.
const SWEEP: Duration = Duration::from_secs(60);

/// The parts of the view to reconcile, now and later.
struct Agenda {
    now: Scope,
    /// The due times of schedules, delays and deadlines. Each entry names a single service, even if the round that
    /// found the due time had a larger scope.
    later: BTreeSet<(Timestamp, ServiceId)>,
    /// The time of the last round.
    looked: Timestamp,
    /// The number of consecutive plans that were refused completely.
    refusals: u32,
}

impl Default for Agenda {
    /// A new leader starts by reconciling everything.
    fn default() -> Self {
        Self {
            now: Scope::everything(),
            later: BTreeSet::new(),
            looked: Timestamp::default(),
            refusals: 0,
        }
    }
}

impl Agenda {
    fn hear(&mut self, news: &News) {
        match news {
            News::Applied { events, .. } => {
                for event in events {
                    self.now.extend(event);
                }
            }
            News::Replaced { .. } => self.now = Scope::everything(),
        }
    }

    /// Moves due entries from `later` to `now`. If the clock has gone back, the due times may be wrong, so
    /// everything is reconciled.
    fn take_due(&mut self, now: Timestamp) {
        if now < self.looked {
            self.now = Scope::everything();
        }
        self.looked = now;
        while let Some(due) = self.later.first().copied().filter(|(at, _)| *at <= now) {
            self.later.remove(&due);
            self.now.services.insert(due.1);
        }
    }

    /// Puts `scope` back on the agenda if its round has to be repeated.
    fn follow_up(&mut self, result: &Round, scope: Scope) {
        match result {
            // Once `REFUSALS_MAX` is reached, only a full round proves that the refusals have ended.
            Round::Done if scope.all || self.refusals < REFUSALS_MAX => self.refusals = 0,
            Round::Done => {}
            Round::Again => self.now.merge(scope),
            Round::Stuck => {
                self.refusals = self.refusals.saturating_add(1);
                if self.refusals < REFUSALS_MAX {
                    self.now.merge(scope);
                }
            }
        }
    }

    fn next_wake(&self, now: Timestamp) -> Duration {
        self.later.first().map_or(SWEEP, |(at, _)| at.since(now)).min(SWEEP)
    }
}

/// The result of one round.
#[derive(Debug, PartialEq, Eq)]
enum Round {
    /// The whole plan was applied.
    Done,
    /// Only a part was applied; the rest must be decided again at once.
    Again,
    /// Nothing was applied.
    Stuck,
}

/// Reconciles until the term ends.
pub(super) async fn run(worker: &Worker, term: Term) {
    let mut news = worker.consensus.news();
    let mut agenda = Agenda::default();
    let led_since = worker.clock.now();
    let mut swept = Instant::now();
    let mut platforms = ImagePlatforms::default();
    // Plans of previous leaders must be applied first.
    if worker.consensus.settled().await.is_err() {
        return;
    }
    loop {
        loop {
            match news.try_recv() {
                Ok(item) => agenda.hear(&item),
                Err(TryRecvError::Lagged(_)) => agenda.now = Scope::everything(),
                Err(TryRecvError::Empty | TryRecvError::Closed) => break,
            }
        }
        agenda.take_due(worker.clock.now());
        agenda.now.services.extend(platforms.arrived(&worker.consensus.view()));
        if swept.elapsed() >= SWEEP {
            agenda.now = Scope::everything();
            swept = Instant::now();
        }
        if !agenda.now.is_empty() {
            let mut scope = std::mem::take(&mut agenda.now);
            scope.led_since = led_since;
            platforms.hold_back(worker, &worker.consensus.view(), &mut scope);
            scope.platforms = platforms.known();
            match round(worker, term, &scope, &mut agenda).await {
                Ok(result) => {
                    agenda.follow_up(&result, scope);
                    if result == Round::Stuck {
                        tokio::time::sleep(RETRY).await;
                    }
                }
                Err(Error::NotLeader { .. } | Error::Stopped { .. }) => return,
                Err(error) => {
                    tracing::warn!(%error, "a plan was not committed, trying again");
                    agenda.now.merge(scope);
                    tokio::time::sleep(RETRY).await;
                    // The plan may be committed despite the error, so wait until the whole log is applied before
                    // planning again.
                    if worker.consensus.settled().await.is_err() {
                        return;
                    }
                }
            }
            continue;
        }
        let wake = agenda.next_wake(worker.clock.now()).min(SWEEP.saturating_sub(swept.elapsed()));
        let heard = tokio::select! {
            heard = tokio::time::timeout(wake, news.recv()) => heard,
            services = platforms.answered(|| worker.consensus.view()) => {
                agenda.now.services.extend(services);
                continue;
            }
        };
        match heard {
            Ok(Ok(item)) => agenda.hear(&item),
            Ok(Err(RecvError::Lagged(_))) => agenda.now = Scope::everything(),
            Ok(Err(RecvError::Closed)) => return,
            // An entry of the agenda is due, or the full reconciliation is due.
            Err(_woken) => {}
        }
    }
}

/// Makes a plan for one scope and proposes it.
async fn round(
    core: &Core,
    term: Term,
    scope: &Scope,
    agenda: &mut Agenda,
) -> Result<Round, Error> {
    let view = core.consensus.view();
    let now = core.clock.now();
    let Plan { changes, later, left } = decide(core, &view, scope, now);
    let later = later.into_iter().filter(|(_, at)| *at > now);
    agenda.later.extend(later.map(|(service, at)| (at, service)));
    let Some(first) = changes.first().cloned() else { return Ok(Round::Done) };
    tracing::debug!(changes = changes.len(), revision = view.revision.0, "proposing a plan");
    let op = Op::ApplyPlan { term, base: view.revision, changes };
    let applied = core.consensus.propose(&core.own_command(op)).await?;
    // The plan's changes cause events, which trigger the next round. Services that did not fit into the plan cause
    // no events, so they are added to the agenda here.
    agenda.now.services.extend(left);
    let result = judge(&applied.outcome);
    if result == Round::Stuck && agenda.refusals >= REFUSALS_MAX - 1 {
        tracing::warn!(change = ?first, "plans keep being refused, trying again within a minute");
    }
    Ok(result)
}

/// Whether a plan has to be decided again, according to its outcome. Pure.
fn judge(outcome: &Outcome) -> Round {
    match outcome {
        Ok(Done::Plan { refused: 0, .. }) => Round::Done,
        // `Stuck` causes a pause before the next round. Without the pause, a change that is refused every time
        // would fill the log.
        Ok(Done::Plan { applied: 0, .. }) => Round::Stuck,
        Ok(_) => Round::Again,
        Err(rejection) => {
            tracing::info!(error = %rejection, "the plan was refused");
            Round::Stuck
        }
    }
}

fn decide(core: &Core, view: &Arc<View>, scope: &Scope, now: Timestamp) -> Plan {
    let mut ids = core.ids.lock().unwrap_or_else(PoisonError::into_inner);
    super::mistakes::plan(view, reconcile(&super::mistakes::view(view), scope, now, &mut **ids))
}

#[cfg(test)]
mod tests {
    use super::*;
    use swarm_model::outcome::Rejection;

    #[test]
    fn a_plan_that_changed_nothing_is_repeated_with_a_pause() {
        let plan = |applied, refused| Ok(Done::Plan { applied, refused });
        let check = |outcome: Outcome, expect| assert_eq!(judge(&outcome), expect);
        check(plan(2, 0), Round::Done);
        check(plan(1, 1), Round::Again);
        check(plan(0, 1), Round::Stuck);
        check(Err(Rejection::StaleTerm { have: Term(2), given: Term(1) }), Round::Stuck);
    }

    #[test]
    fn a_delayed_service_is_reconciled_at_its_time() {
        let at = |ms| Timestamp::from_millis(ms);
        let mut agenda = Agenda { now: Scope::default(), ..Agenda::default() };
        let service = ServiceId::from_raw(7);
        agenda.later.insert((at(2000), service));
        assert_eq!(agenda.next_wake(at(500)), Duration::from_millis(1500));
        agenda.take_due(at(1999));
        assert!(agenda.now.is_empty());
        agenda.take_due(at(2000));
        assert!(!agenda.now.all && agenda.later.is_empty());
        assert_eq!(agenda.now.services, [service].into());
        assert_eq!(agenda.next_wake(at(2000)), SWEEP);
        agenda.now = Scope::default();
        agenda.take_due(at(1999));
        assert!(agenda.now.all, "the clock went back");
    }

    #[test]
    fn a_plan_that_keeps_being_refused_waits_for_the_next_full_round() {
        let one = || {
            let mut scope = Scope::default();
            scope.services.insert(ServiceId::from_raw(7));
            scope
        };
        let mut agenda = Agenda::default();
        let mut is_repeated = |result: Round, scope: Scope| {
            agenda.now = Scope::default();
            agenda.follow_up(&result, scope);
            !agenda.now.is_empty()
        };
        for _ in 1..REFUSALS_MAX {
            assert!(is_repeated(Round::Stuck, one()));
        }
        assert!(!is_repeated(Round::Stuck, one()));
        assert!(is_repeated(Round::Again, one()), "a plan that makes progress continues");
        assert!(!is_repeated(Round::Done, one()));
        assert!(!is_repeated(Round::Stuck, Scope::everything()), "the refusals have not ended");
        assert!(!is_repeated(Round::Done, Scope::everything()));
        assert!(is_repeated(Round::Stuck, one()), "the count starts again");
    }
}
