//! Checks whether the wall clock is set, and whether it agrees with the clocks of the other members.

use std::time::Duration;

use swarm_gate::remote::finding::{Finding, PeerClock};
use swarm_model::units::Timestamp;

use crate::membership::join::CLOCK_TOLERANCE;

/// 2025-01-01. An earlier time means that the clock was never set: boards without a battery boot with a date long
/// before 2025.
const NOT_SET: Timestamp = Timestamp::from_millis(1_735_689_600_000);
/// If clocks differ by more than this, logs from several nodes appear out of order, and the nodes disagree on when
/// schedules are due.
const NOTABLE: Duration = Duration::from_secs(1);

const FIX: &str = "synchronize the clocks with NTP: systemd-timesyncd, chrony, or ntpd";

/// Checks the clock. `issued_at` is the time at which this node's certificate was signed, if the machine has a
/// node.
pub(super) fn check(
    now: Timestamp,
    issued_at: Option<Timestamp>,
    peers: &[PeerClock],
) -> Vec<Finding> {
    [Some(set(now, issued_at)), apart(peers)].into_iter().flatten().collect()
}

/// Checks that the clock was set, and that it is not behind. The clock counts as behind if `now` is earlier than
/// `issued_at` by more than [`CLOCK_TOLERANCE`].
fn set(now: Timestamp, issued_at: Option<Timestamp>) -> Finding {
    const CHECK: &str = "clock";
    let behind = issued_at.filter(|issued_at| issued_at.since(now) > CLOCK_TOLERANCE);
    if now < NOT_SET {
        Finding::bad(CHECK, format!("this clock shows {now}: it was never set"), FIX)
    } else if let Some(issued_at) = behind {
        let found = format!(
            "this clock shows {now}, but this node's certificate was signed at {issued_at}: this clock is \
             behind, or the signer's was ahead"
        );
        let fix = format!(
            "{FIX}. If this clock is right, the node renews its certificate once the other managers confirm \
             the time. `swarm ca --rotate` renews it too"
        );
        Finding::bad(CHECK, found, &fix)
    } else {
        Finding::ok(CHECK, format!("this clock shows {now}"))
    }
}

/// Checks how far the other members' clocks differ from the local one; `None` if no member could be asked.
fn apart(peers: &[PeerClock]) -> Option<Finding> {
    const CHECK: &str = "clocks";
    // Half of the round-trip time is subtracted, because the network delay makes the difference uncertain.
    let off = |peer: &PeerClock| {
        let apart = peer.ahead_ms.unsigned_abs();
        Duration::from_millis(apart.saturating_sub(peer.round_trip_ms / 2))
    };
    let worst = peers.iter().max_by_key(|peer| off(peer))?;
    let direction = if worst.ahead_ms < 0 { "behind" } else { "ahead of" };
    let found = format!("{} is {} {direction} this node", worst.hostname, rounded(off(worst)));
    Some(match off(worst) {
        off if off >= CLOCK_TOLERANCE => {
            let found = format!(
                "{found}: a node with a wrong clock cannot join a cluster, and certificates \
                 expire at the wrong time"
            );
            Finding::bad(CHECK, found, FIX)
        }
        off if off >= NOTABLE => Finding::warn(CHECK, found, FIX),
        _ => Finding::ok(CHECK, format!("within {NOTABLE:.0?} of {} other members", peers.len())),
    })
}

/// `span` in the largest unit that fits at least twice.
fn rounded(span: Duration) -> String {
    let units = [(365 * 86_400, "years"), (86_400, "days"), (3600, "hours"), (60, "minutes")];
    let seconds = span.as_secs();
    match units.into_iter().find(|(length, _)| seconds >= 2 * length) {
        Some((length, unit)) => format!("{} {unit}", (seconds + length / 2) / length),
        None => format!("{span:.1?}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use swarm_gate::remote::finding::Verdict;
    use swarm_model::id::NodeId;

    fn peer(ahead_ms: i64, round_trip_ms: u64) -> PeerClock {
        PeerClock { node_id: NodeId::from_raw(1), hostname: "n1".into(), ahead_ms, round_trip_ms }
    }

    #[test]
    fn the_largest_difference_is_reported_without_the_network_delay() {
        let verdict = |peers: &[PeerClock]| apart(peers).map(|it| it.verdict);
        assert_eq!(verdict(&[]), None);
        assert_eq!(verdict(&[peer(400, 10), peer(-900, 10)]), Some(Verdict::Ok));
        assert_eq!(verdict(&[peer(400, 10), peer(-2000, 10)]), Some(Verdict::Warn));
        assert_eq!(verdict(&[peer(-2000, 3000)]), Some(Verdict::Ok));
        assert_eq!(verdict(&[peer(400_000, 10)]), Some(Verdict::Bad));
        let behind = apart(&[peer(-2000, 0)]).expect("one peer");
        assert!(behind.found.contains("n1 is 2.0s behind this node"), "{behind:?}");
    }

    #[test]
    fn a_large_difference_is_shown_in_a_large_unit() {
        let shown = [90, 400, 10_800, 864_342, 994_377_747].map(Duration::from_secs).map(rounded);
        assert_eq!(shown, ["90.0s", "7 minutes", "3 hours", "10 days", "32 years"]);
    }

    #[test]
    fn a_clock_that_shows_a_year_before_2025_was_never_set() {
        assert_eq!(set(Timestamp::from_millis(86_400_000), None).verdict, Verdict::Bad);
        assert_eq!(set(NOT_SET, None).verdict, Verdict::Ok);
    }

    #[test]
    fn a_clock_before_the_nodes_own_certificate_is_behind() {
        let signed = |after: u64| Some(NOT_SET.after(Duration::from_secs(after)));
        assert_eq!(set(NOT_SET, signed(300)).verdict, Verdict::Ok);
        let behind = set(NOT_SET, signed(7200));
        assert!(behind.verdict == Verdict::Bad && behind.found.contains("behind"), "{behind:?}");
    }
}
