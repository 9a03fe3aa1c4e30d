//! The durations of a mirrored volume. No acknowledged write depends on them.

use std::time::Duration;

use rustix::time::{ClockId, clock_gettime};

/// The interval of the primary's pulse, and of its attempts to connect.
pub(super) const PULSE: Duration = Duration::from_secs(1);
/// A secondary is silent if it has answered no pulse that is younger. The primary's lease ends at the same moment.
pub(crate) const SILENCE: Duration = Duration::from_millis(2200);
/// A successor serves this long after the last pulse that it has answered. The margin lets the former primary
/// freeze its users.
pub(super) const SUCCESSION: Duration = Duration::from_millis(2700);
/// A primary that is silent for this long has failed, even if its node is up.
pub(super) const ABSENCE: Duration = Duration::from_secs(15);
/// A secondary that answers the pulse is too slow if it takes longer for an order. An SD card stalls for seconds.
pub(super) const SLOW: Duration = Duration::from_secs(30);
/// Flushes wait this long for the repair of a required secondary. It then catches up as one that is behind.
pub(super) const CATCH_UP: Duration = Duration::from_secs(10);
/// A device without a lease ends if its owner has not asked for the status for this long.
pub const ABANDONED: Duration = Duration::from_secs(10);
/// The interval of checkpoints while the volume is written.
pub(super) const CHECKPOINT: Duration = Duration::from_secs(5);
/// A session that times out before this age doubles the pause before the next one.
pub(super) const STABLE: Duration = Duration::from_secs(60);
/// The longest such pause.
pub(super) const PAUSE_MAX: Duration = Duration::from_secs(120);

/// The time since the boot, which also counts a suspension.
pub(super) fn now() -> Duration {
    clock_gettime(ClockId::Boottime).try_into().expect("the time since the boot is positive")
}
