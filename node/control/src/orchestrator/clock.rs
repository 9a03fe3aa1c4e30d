//! Time-outs that stay correct when the leader is new, or when its clock differs from the previous leader's.

use std::time::Duration;

use swarm_model::units::Timestamp;

use crate::round_context::RoundContext;

/// After leading for this long, a leader has either received each node's earlier reports or declared the node
/// down.
const HEARD_AFTER: Duration = Duration::from_secs(3);

/// The time at which `span` runs out for a task that has not changed since `since`; `None` if it has already run
/// out. A new leader also waits until it knows whether the task has changed in the meantime.
pub(super) fn over_at(
    facts: RoundContext<'_>,
    since: Timestamp,
    span: Duration,
) -> Option<Timestamp> {
    ahead(since, span, facts.now).max(heard_at(facts, since))
}

/// The time by which a new leader will know the result of something that began at `since`, before its election.
/// `None` if the leader already knows the result, or was already leading at `since`.
pub(super) fn heard_at(facts: RoundContext<'_>, since: Timestamp) -> Option<Timestamp> {
    ahead(facts.led_since, HEARD_AFTER, facts.now).filter(|_| since < facts.led_since)
}

/// The time `span` after `since`, if that is in the future. If the result is more than `span` from now, `since`
/// must have been recorded with a different clock, so the span counts as elapsed.
pub(super) fn ahead(since: Timestamp, span: Duration, now: Timestamp) -> Option<Timestamp> {
    Some(since.after(span)).filter(|at| *at > now && at.since(now) <= span)
}
