//! What a copy does while its machine shuts down. The daemon has stopped by then, so no record changes.

use std::time::Duration;

use super::board::Board;
use super::shared::Shared;
use super::timing::{PULSE, SLOW, now};

/// How long a secondary waits to learn that its primary shuts down too.
const PEER_WITHIN: Duration = Duration::from_secs(5);
/// The time in which a primary stops its users and unmounts.
pub(crate) const PRIMARY_WITHIN: Duration = Duration::from_secs(600);

/// Closes the primaries once they are unmounted, and then the secondaries once their primaries do not need them.
pub(super) fn finish(copies: &[&Shared]) {
    let began = now();
    let wait = |shared: &Shared, within: Duration, is_done: &dyn Fn(&Board) -> bool| {
        shared.wait(Some((began + within).saturating_sub(now())), is_done);
    };
    for shared in copies {
        // A program of the host may keep the file system busy for ever.
        let is_idle = |it: &Board| now() > it.written.max(began) + SLOW;
        while now() < began + PRIMARY_WITHIN
            && !shared.wait(Some(PULSE), |it| it.device.is_none() || is_idle(it))
            && !shared.board.lock().is_closed
        {}
        if !shared.board.lock().follows(now()) {
            shared.close();
        }
    }
    for shared in copies {
        wait(shared, PEER_WITHIN, &|it| !it.follows(now()));
        wait(shared, PRIMARY_WITHIN, &|it| !(it.follows(now()) && it.is_primary_leaving));
        shared.close();
    }
}
