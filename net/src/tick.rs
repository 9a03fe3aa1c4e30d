//! A common grid for periodic timers, so that an idle process wakes once for all of them.
//!
//! The grid also matches tokio's timer wheel, which wakes twice for any other deadline that is more than
//! 64 ms away. Only the program `swarm` has a grid. Tests and simulations get the exact pauses.

use std::sync::OnceLock;
use std::time::Duration;

use tokio::time::{Instant, Sleep, sleep_until};

/// A slot in the second level of tokio's timer wheel.
const SLOT: Duration = Duration::from_millis(64);
/// The shortest period that shares its wake-ups with the longer pauses.
pub const PERIOD: Duration = SLOT.saturating_mul(5);
/// The grid for pauses of a second or more.
const COARSE: Duration = PERIOD.saturating_mul(3);

static ORIGIN: OnceLock<Instant> = OnceLock::new();

/// Gives this process a grid. Call it directly before the runtime is built, whose wheel starts at that moment.
pub fn start() {
    ORIGIN.get_or_init(Instant::now);
}

/// The end of a `pause` that begins now: at most 32 ms later than asked for, and less than a second earlier.
pub fn after(pause: Duration) -> Instant {
    match ORIGIN.get() {
        Some(origin) if pause >= SLOT => *origin + on_grid(origin.elapsed(), pause),
        Some(_) | None => Instant::now() + pause,
    }
}

/// The last end of a [`PERIOD`] up to about `due`, for code that gets the time as an argument.
pub(crate) fn align(due: Instant) -> Instant {
    let early = |origin: &Instant| due.duration_since(*origin).saturating_sub(PERIOD);
    ORIGIN.get().map_or(due, |origin| *origin + on_grid(early(origin), PERIOD))
}

/// Postpones `deadline` to the grid, by at most a [`PERIOD`].
pub(crate) fn not_before(deadline: Instant) -> Instant {
    let Some(origin) = ORIGIN.get() else { return deadline };
    *origin + rounded_down(deadline - *origin + PERIOD, PERIOD)
}

/// Sleeps between two rounds of periodic work. See [`after`].
pub fn sleep(pause: Duration) -> Sleep {
    sleep_until(after(pause))
}

fn on_grid(now: Duration, pause: Duration) -> Duration {
    let grid = match pause {
        _ if pause >= COARSE => COARSE,
        _ if pause == PERIOD => PERIOD,
        _ => SLOT,
    };
    rounded_down(now + pause + SLOT / 2, grid)
}

fn rounded_down(latest: Duration, grid: Duration) -> Duration {
    let excess = u64::try_from(latest.as_nanos() % grid.as_nanos()).unwrap_or_default();
    latest - Duration::from_nanos(excess)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pauses_end_together_and_do_not_drift() {
        let ms = Duration::from_millis;
        let ends = [(1603, 320), (965, 1000), (2, 2000), (1410, 500), (1887, 64)];
        assert_eq!(ends.map(|(now, pause)| on_grid(ms(now), ms(pause))), [ms(1920); 5]);
        for (now, pause) in (0..2000).flat_map(|now| [64, 320, 960].map(|it| (ms(now), ms(it)))) {
            assert!((now + ms(32)..=now + pause + ms(32)).contains(&on_grid(now, pause)));
        }
    }
}
