//! Time spans for leaders that may be new, and whose clock may differ from that of the previous leader.

use std::time::Duration;

use swarm_model::units::Timestamp;

use crate::facts::Facts;

/// After leading for this long, a leader has either received each node's earlier reports or declared the node
/// down.
const HEARD_AFTER: Duration = Duration::from_secs(3);

/// The end of `span` for a task that has not changed since `since`; `None` if it has passed. A new leader also
/// waits until it knows whether the task has changed meanwhile.
pub(super) fn over_at(facts: Facts<'_>, since: Timestamp, span: Duration) -> Option<Timestamp> {
    ahead(since, span, facts.now).max(heard_at(facts, since))
}

/// When a new leader will know the result of something that began at `since`, before its election. `None` if it
/// already knows, or was the leader then.
pub(super) fn heard_at(facts: Facts<'_>, since: Timestamp) -> Option<Timestamp> {
    ahead(facts.led_since, HEARD_AFTER, facts.now).filter(|_| since < facts.led_since)
}

/// The time `span` after `since`, if that is in the future. If it is more than `span` away, `since` was recorded
/// with a different clock, and the span counts as elapsed.
pub(super) fn ahead(since: Timestamp, span: Duration, now: Timestamp) -> Option<Timestamp> {
    Some(since.after(span)).filter(|at| *at > now && at.since(now) <= span)
}
