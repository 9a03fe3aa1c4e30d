//! Time-outs that stay correct when the leader is new, or when its clock differs from the previous leader's.

use std::time::Duration;

use swarm_model::units::Timestamp;

use crate::round_context::RoundContext;

/// After leading for this long, a leader has either received each node's earlier reports or declared the node
/// down.
const HEARD_AFTER: Duration = Duration::from_secs(3);

/// The time at which a task's time-out expires. The time-out has the length `span` and starts at `since`, the time
/// of the task's last change. `None` if the time-out has already expired. A new leader extends the time-out until
/// the nodes have reported, because the task may have changed while there was no leader.
pub(super) fn over_at(
    facts: RoundContext<'_>,
    since: Timestamp,
    span: Duration,
) -> Option<Timestamp> {
    ahead(since, span, facts.now).max(heard_at(facts, since))
}

/// The time by which a new leader will have received the nodes' reports about work that began at `since`. `None`
/// if that time has passed, or if this leader was already leading at `since`.
pub(super) fn heard_at(facts: RoundContext<'_>, since: Timestamp) -> Option<Timestamp> {
    ahead(facts.led_since, HEARD_AFTER, facts.now).filter(|_| since < facts.led_since)
}

/// Adds `span` to the time `since`. Returns `None` if the result is not in the future. Also returns `None` if
/// `since` is later than `now`, because a different clock must then have recorded `since`.
pub(super) fn ahead(since: Timestamp, span: Duration, now: Timestamp) -> Option<Timestamp> {
    Some(since.after(span)).filter(|at| *at > now && at.since(now) <= span)
}
