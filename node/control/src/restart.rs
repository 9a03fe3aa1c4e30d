//! Decides whether and when a task that ended by itself is restarted.
//!
//! Lost, drained and outdated tasks are replaced regardless of the restart policy; see `orchestrator`.

use std::time::Duration;

use swarm_model::restart::{
    DELAY_FIRST, DELAY_MAX, HEALTHY_AFTER, RestartCondition, RestartPolicy, RestartRecord,
};
use swarm_model::task::Task;
use swarm_model::task_state::ObservedState;
use swarm_model::units::Timestamp;

/// Jitter in thousandths: a delay is between 80 % and 120 % of its nominal length.
const JITTER_PERMILLE: u64 = 200;

/// What happens after a task has ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Verdict {
    /// The task is replaced.
    Restart {
        /// The restart record of its slot.
        record: RestartRecord,
        /// The earliest start; `None` means immediately.
        not_before: Option<Timestamp>,
    },
    /// The task is not replaced.
    Finished {
        /// Whether it failed.
        failed: bool,
    },
}

/// The decision about `task`, which ended by itself.
pub(crate) fn after_end(task: &Task, policy: &RestartPolicy, now: Timestamp) -> Verdict {
    let failed = task.status.state != ObservedState::Complete;
    let wanted = match policy.condition {
        RestartCondition::Any => true,
        RestartCondition::OnFailure => failed,
        RestartCondition::None => false,
    };
    // The time at which the leader recorded the end. It is capped at `now`, so that a clock that went back does
    // not prevent restarts.
    let ended_at = task.meta.updated_at.min(now);
    let record = current_record(task, policy, ended_at);
    if !wanted || policy.max_attempts.is_some_and(|most| record.attempts >= most) {
        return Verdict::Finished { failed };
    }
    let delay = delay(policy, record.streak, task.id.raw());
    Verdict::Restart {
        record: RestartRecord {
            streak: record.streak.saturating_add(1),
            attempts: record.attempts.saturating_add(1),
            window_start: record.window_start.or(Some(ended_at)),
            displaced: false,
            failed_update: task.restart.failed_update,
        },
        not_before: (!delay.is_zero()).then(|| ended_at.after(delay)),
    }
}

/// The restart record of `task` when it ended. If the task was healthy for long enough, the streak of restarts is
/// reset. If the time window for `max_attempts` has passed, the count of attempts is reset.
fn current_record(task: &Task, policy: &RestartPolicy, ended_at: Timestamp) -> RestartRecord {
    let mut record = task.restart;
    let made_at = task.not_before.map_or(task.meta.created_at, |at| at.max(task.meta.created_at));
    // A task with a health probe counts as never healthy if the probe never succeeded.
    let healthy_since = match task.template.health {
        Some(_) => task.ran_at,
        None => Some(made_at),
    };
    // Both the node and the leader recorded when the task ended. Use the earlier time. A wrong clock then cannot
    // make the task appear to have been healthy for a long time.
    let end = ended_at.min(task.status.since);
    if healthy_since.is_some_and(|since| end.since(since) >= HEALTHY_AFTER) {
        record.streak = 0;
    }
    let window = policy.window_ms.map(Duration::from_millis);
    if let (Some(window), Some(opened)) = (window, record.window_start)
        && ended_at.since(opened) > window
    {
        record.attempts = 0;
        record.window_start = None;
    }
    record
}

/// The delay before the next restart, after `streak` consecutive restarts.
fn delay(policy: &RestartPolicy, streak: u32, seed: u128) -> Duration {
    if let Some(fixed) = policy.delay_ms {
        return Duration::from_millis(fixed);
    }
    if streak == 0 {
        return Duration::ZERO;
    }
    let doubled = DELAY_FIRST.saturating_mul(1 << (streak - 1).min(16)).min(DELAY_MAX);
    let permille = 1000 - JITTER_PERMILLE + spread_bits(seed) % (2 * JITTER_PERMILLE + 1);
    doubled.mul_f64(f64::from(u32::try_from(permille).unwrap_or(1000)) / 1000.0)
}

/// The longest delay that `policy` allows.
fn longest_delay(policy: &RestartPolicy) -> Duration {
    policy.delay_ms.map_or(DELAY_MAX.saturating_mul(2), Duration::from_millis)
}

/// The time at which the delay of `task` ends; `None` if the delay is over. An end that is further away than the
/// longest possible delay must come from a wrong clock, so the delay then counts as over.
pub(crate) fn delayed_until(task: &Task, now: Timestamp) -> Option<Timestamp> {
    let until = task.not_before.filter(|until| *until > now)?;
    let believable = until.since(now) <= longest_delay(&task.template.restart_policy);
    believable.then_some(until)
}

/// Mixes the bits of an id to a uniformly distributed number (the finaliser of splitmix64).
fn spread_bits(seed: u128) -> u64 {
    let bytes = seed.to_le_bytes();
    let (low, high) = bytes.split_at(8);
    let word = |half: &[u8]| half.iter().rfold(0u64, |word, byte| word << 8 | u64::from(*byte));
    let mut mixed = word(low) ^ word(high).rotate_left(32);
    mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    mixed ^ (mixed >> 31)
}

#[cfg(test)]
#[path = "restart_tests.rs"]
mod tests;
