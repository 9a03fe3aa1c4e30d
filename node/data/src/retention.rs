//! Applies `--backup-keep` to the backups of one node, whose clock may have jumped.

use swarm_model::backup::BackupKeep;
use swarm_model::units::Timestamp;

use crate::point::RestorePoint;

/// A smaller difference between the clock and the running time is no jump.
const JUMP_MIN_MS: u64 = 600_000;
/// A jump is believed once the node has run for this long since the backup before it.
const DOUBT_MS: u64 = 48 * 3_600_000;

/// An instant on both clocks of a node.
#[derive(Debug, Clone, Copy)]
pub struct Dated {
    /// The wall clock.
    pub time: Timestamp,
    /// See [`Position::run_ms`](crate::copies::Position::run_ms). Backups of earlier versions have none.
    pub run_ms: Option<u64>,
}

impl Dated {
    /// The instant that `backup` shows.
    pub fn of(backup: &RestorePoint) -> Self {
        Self { time: backup.time, run_ms: backup.position.map(|it| it.run_ms) }
    }
}

/// For each of `backups`, whether it stays. A backup goes only if `keep` gives it up both with and without the
/// recent jumps of the clock. The time that a node was off looks like a jump, too.
pub fn kept(keep: BackupKeep, backups: &[Dated], now: Dated) -> Vec<bool> {
    let mut kept = keep.kept(&without_jumps(backups, now));
    // A backup from the future must not displace the present ones. It stays, as the clock may be behind now.
    let (past, future): (Vec<_>, Vec<_>) =
        (0..backups.len()).partition(|it| backups[*it].time <= now.time);
    let by_clock = keep.kept(&Vec::from_iter(past.iter().map(|it| backups[*it].time)));
    let staying =
        past.into_iter().zip(by_clock).filter_map(|(index, stays)| stays.then_some(index));
    for index in staying.chain(future) {
        kept[index] = true;
    }
    kept
}

/// The times that a clock without recent jumps would have shown.
fn without_jumps(backups: &[Dated], now: Dated) -> Vec<Timestamp> {
    let mut times = Vec::from_iter(backups.iter().map(|it| it.time));
    let recent = backups.iter().enumerate().filter_map(|(index, it)| {
        (it.run_ms?.abs_diff(now.run_ms?) < DOUBT_MS).then_some((it.run_ms?, index))
    });
    let mut recent = Vec::from_iter(recent);
    recent.sort_unstable();
    for (&(earlier_ms, earlier), &(later_ms, later)) in recent.iter().zip(recent.iter().skip(1)) {
        let expected = times[earlier].as_millis().saturating_add(later_ms - earlier_ms);
        if times[later].as_millis().abs_diff(expected) > JUMP_MIN_MS {
            times[later] = Timestamp::from_millis(expected);
        }
    }
    times
}
