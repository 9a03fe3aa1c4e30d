//! Due times of jobs: evaluates cron expressions in a time zone.
//!
//! The time zone database is compiled in, so that every leader uses the same data. Time is split into periods with
//! a constant UTC offset, and each period is evaluated separately. Daylight saving is handled as in Vixie's cron:
//! a skipped local time is due when the clock jumps, and a local time that occurs twice is due only once. An
//! expression that matches all hours (`*`, `0-23`) follows elapsed time instead: it is not due for a skipped hour,
//! and is due again in a repeated hour.
//!
//! A schedule's *cursor* is the time up to which all of its due times have been handled.

use std::time::Duration;

use jiff::civil::{Date, DateTime, Time};
use jiff::tz::{Offset, TimeZone};
use jiff::{SignedDuration, Timestamp as Moment};
use swarm_model::schedule::{CatchUp, Cron, DUE_MAX, Overlap, ScheduleSpec, ScheduleState};
use swarm_model::service::Service;
use swarm_model::similar::by_similarity;
use swarm_model::units::{self, Timestamp};

/// A due time counts as missed if it is noticed with a longer delay than this.
const LATE: Duration = Duration::from_secs(60);
/// If a cursor is more than this far in the future, a wrong clock must have set it.
const AHEAD_MAX: Duration = Duration::from_secs(3600);
/// How far ahead due times are searched: a leap day on a given weekday occurs every 28 or 40 years.
const YEARS_MAX: i16 = 41;

/// A schedule with a valid time zone.
#[derive(Debug, Clone)]
pub struct Schedule<'a> {
    spec: &'a ScheduleSpec,
    zone: TimeZone,
}

/// The time zone does not exist.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct UnknownZone {
    /// The zones with the most similar names, best first.
    pub nearest: Vec<String>,
}

/// What a schedule requires at the current time.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) struct Due {
    /// The due times that start a run, in order.
    pub(crate) fire: Vec<Timestamp>,
    /// The new cursor of the schedule; `None` if there is nothing to decide.
    pub(crate) cursor: Option<Timestamp>,
    /// When to check the schedule again even if no event occurs.
    pub(crate) next: Option<Timestamp>,
}

/// When a scheduled job is due next.
pub fn next_run(service: &Service, now: Timestamp) -> Option<Timestamp> {
    let spec = service.spec.schedule.as_ref().filter(|_| !crate::holds::is_suspended(service))?;
    let state = service.schedule?;
    if let Some(period) = spec.cron.period_ms() {
        return periodic(period, state.cursor, now).next;
    }
    Schedule::new(spec).ok()?.next(state.cursor.max(now))
}

/// What is due if a run follows the previous one after `period` milliseconds. Missed runs count as one.
fn periodic(period: u64, cursor: Timestamp, now: Timestamp) -> Due {
    let last =
        cursor.after(Duration::from_millis(units::millis(now.since(cursor)) / period * period));
    let due = (last > cursor).then_some(last);
    Due {
        fire: Vec::from_iter(due),
        cursor: due,
        next: Some(last.after(Duration::from_millis(period))),
    }
}

impl<'a> Schedule<'a> {
    /// The schedule that `spec` describes.
    ///
    /// # Errors
    /// When the time zone is unknown. The error lists the most similar zone names.
    pub fn new(spec: &'a ScheduleSpec) -> Result<Self, UnknownZone> {
        match TimeZone::get(&spec.time_zone) {
            Ok(zone) => Ok(Self { spec, zone }),
            Err(_unknown) => Err(UnknownZone { nearest: nearest(&spec.time_zone) }),
        }
    }

    /// The first due time after `after`, if there is one within 41 years.
    pub fn next(&self, after: Timestamp) -> Option<Timestamp> {
        if let Some(period) = self.spec.cron.period_ms() {
            return periodic(period, after, after).next;
        }
        let millis = i64::try_from(after.as_millis()).ok()?;
        // Due times are whole seconds.
        let begin = Moment::from_second(millis.div_euclid(1000).checked_add(1)?).ok()?;
        let last =
            begin.to_zoned_datetime(self.zone.clone()).date().year().saturating_add(YEARS_MAX);
        let mut from = begin;
        let mut before = self.zone.to_offset(begin - SignedDuration::from_secs(1));
        loop {
            let offset = self.zone.to_offset(from);
            let until = self.zone.following(from).next().map(|transition| transition.timestamp());
            if let Some(found) = self.within(before, offset, from, until) {
                let millis = u64::try_from(found.as_millisecond()).ok()?;
                return Some(Timestamp::from_millis(millis));
            }
            let until = until?;
            if offset.to_datetime(until).year() > last {
                return None;
            }
            (from, before) = (until, offset);
        }
    }

    /// The first due time from `from` to `until`. The UTC offset is constant in this period. `offset` is that
    /// offset, and `before` is the offset just before the period.
    fn within(
        &self,
        before: Offset,
        offset: Offset,
        from: Moment,
        until: Option<Moment>,
    ) -> Option<Moment> {
        let cron = &self.spec.cron;
        let (shown, now) = (before.to_datetime(from), offset.to_datetime(from));
        let end = until.map(|until| offset.to_datetime(until));
        let mut start = now;
        if !cron.matches_every_hour() {
            if shown < now && next_civil(cron, shown, Some(now)).is_some() {
                // The clock skips the due time.
                return Some(from);
            }
            // Local times that repeat after the clock was set back have already been handled.
            start = start.max(self.shown_until(from));
        }
        let found = next_civil(cron, start, end)?;
        offset.to_timestamp(found).ok()
    }

    /// Finds the last change of the UTC offset before `at`, and returns the local time just before that change. If
    /// the change set the clock back, the local times shortly before the result occur a second time.
    fn shown_until(&self, at: Moment) -> DateTime {
        let next = at + SignedDuration::from_secs(1);
        let Some(change) = self.zone.preceding(next).next() else { return DateTime::MIN };
        let change = change.timestamp();
        self.zone.to_offset(change - SignedDuration::from_secs(1)).to_datetime(change)
    }

    /// Decides which due times start a run at `now`. `busy` is the start time of the newest run, if that run is
    /// active.
    pub(crate) fn due(&self, state: ScheduleState, now: Timestamp, busy: Option<Timestamp>) -> Due {
        let cursor = state.cursor;
        if cursor.since(now) > AHEAD_MAX {
            return Due { cursor: Some(now), ..Due::default() };
        }
        if let Some(period) = self.spec.cron.period_ms() {
            let due = periodic(period, cursor, now);
            let is_missed = self.spec.catch_up == CatchUp::None
                && due.cursor.is_some_and(|it| now.since(it) > LATE);
            return if is_missed { Due { next: due.next, ..Due::default() } } else { due };
        }
        // Usually nothing is due. Checking the first due time is enough to tell.
        let first = self.next(cursor);
        if first.is_none_or(|due| due > now) {
            return Due { next: first, ..Due::default() };
        }
        let next = self.next(cursor.max(now));
        let mut fire = self.missed(cursor, now);
        let missed = fire.partition_point(|due| now.since(*due) > LATE);
        match self.spec.catch_up {
            CatchUp::None => drop(fire.drain(..missed)),
            CatchUp::Last => drop(fire.drain(..missed.min(fire.len().saturating_sub(1)))),
            CatchUp::All => self.in_turn(&mut fire, missed, busy),
        }
        if self.spec.overlap == Overlap::Skip && busy.is_none() {
            // Only the newest due time can start a run now.
            drop(fire.drain(..fire.len().saturating_sub(1)));
        }
        // Do not advance the cursor to `now`. If this node's clock is ahead, advancing would skip due times that
        // are really still in the future.
        let cursor = fire.last().copied();
        Due { fire, cursor, next }
    }

    /// Reduces `fire` to the runs that start now. Applies only to the catch-up policy that starts a run for every
    /// missed time. The first `missed` entries are the missed times. The runs for these times start one after the
    /// other, unless runs may overlap.
    fn in_turn(&self, fire: &mut Vec<Timestamp>, missed: usize, busy: Option<Timestamp>) {
        // Two kinds of runs wait until the active run ends: missed runs, and runs that were already due when the
        // active run started. The overlap policy decides about the other runs.
        let before = busy.map_or(0, |began| fire.partition_point(|due| *due <= began));
        let waiting = missed.max(before);
        match self.spec.overlap {
            Overlap::Allow => {}
            Overlap::Skip | Overlap::Replace if busy.is_none() => fire.truncate(1),
            // A run that is due now replaces all earlier runs, whether they have started or not.
            Overlap::Replace if waiting < fire.len() => {}
            Overlap::Skip if waiting == 0 => {}
            // Missed runs wait for the end of the active run. Later runs follow the missed runs.
            Overlap::Skip | Overlap::Replace => fire.clear(),
        }
    }

    /// The newest due times after `cursor` and up to `now`. Returns only as many as can affect the decision.
    fn missed(&self, cursor: Timestamp, now: Timestamp) -> Vec<Timestamp> {
        let mut span = LATE.saturating_add(Duration::from_secs(1));
        loop {
            // Searches backwards in growing steps, because a schedule that fires every few seconds may have years
            // of missed times.
            let from = Timestamp::from_millis(now.as_millis().saturating_sub(units::millis(span)));
            let begin = from.max(cursor);
            let mut times: Vec<Timestamp> = Vec::new();
            let mut at = begin;
            while let Some(due) = self.next(at).filter(|due| *due <= now) {
                times.push(due);
                at = due;
            }
            let most = match self.spec.catch_up {
                CatchUp::None => 0,
                CatchUp::Last => 1,
                CatchUp::All => DUE_MAX,
            };
            if begin == cursor || times.len() >= most {
                drop(times.drain(..times.len().saturating_sub(DUE_MAX)));
                return times;
            }
            span = span.saturating_mul(2);
        }
    }
}

/// The first local time that `cron` matches, at or after `from` and before `until`.
fn next_civil(cron: &Cron, from: DateTime, until: Option<DateTime>) -> Option<DateTime> {
    let last = from.date().year().saturating_add(YEARS_MAX);
    let mut date = from.date();
    let mut time = from.time();
    assert_eq!(from.subsec_nanosecond(), 0, "clocks change at whole seconds");
    loop {
        if until.is_some_and(|until| date > until.date()) || date.year() > last {
            return None;
        }
        if is_day(cron, date)
            && let Some(found) = next_time(cron, time)
        {
            let found = date.to_datetime(found);
            return Some(found).filter(|found| until.is_none_or(|until| *found < until));
        }
        date = date.tomorrow().ok()?;
        time = Time::midnight();
    }
}

fn is_day(cron: &Cron, date: Date) -> bool {
    let number = |signed: i8| u8::try_from(signed).unwrap_or_default();
    let weekday = date.weekday().to_sunday_zero_offset();
    cron.has_day(number(date.month()), number(date.day()), number(weekday))
}

fn next_time(cron: &Cron, from: Time) -> Option<Time> {
    let number = |signed: i8| u8::try_from(signed).unwrap_or_default();
    let (hour, minute, second) =
        cron.next_time(number(from.hour()), number(from.minute()), number(from.second()))?;
    let part = |number: u8| i8::try_from(number).ok();
    Time::new(part(hour)?, part(minute)?, part(second)?, 0).ok()
}

/// The time zone names that are most similar to `given`, best first.
fn nearest(given: &str) -> Vec<String> {
    let names = jiff::tz::db().available().map(|name| name.to_string());
    by_similarity(given, names).into_iter().take(3).collect()
}

#[cfg(test)]
#[path = "schedule_tests.rs"]
mod tests;
