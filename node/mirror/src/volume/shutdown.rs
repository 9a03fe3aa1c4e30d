//! What a copy does while its machine shuts down. The daemon has stopped by then, so no record changes.

use std::time::Duration;

use super::board::Board;
use super::core::Core;
use super::shared::Shared;
use super::timing::{PULSE, SLOW, now};

/// How long a copy waits for a peer that may be about to return, or to shut down too.
const PEER_WITHIN: Duration = Duration::from_secs(5);
/// The time in which a primary stops its users and unmounts.
pub(crate) const PRIMARY_WITHIN: Duration = Duration::from_secs(600);

/// Ends the device if a secondary stays silent. Nothing could drop that one, and the users would hang in a flush.
pub(super) fn watch(shared: &Shared) {
    let is_stuck = |it: &Board| it.is_leaving && it.device.is_some() && !it.has_lease(now());
    while shared.wait(None, |it| !it.is_leaving || is_stuck(it)) && shared.board.lock().is_leaving {
        if !shared.wait(Some(PEER_WITHIN), |it| !is_stuck(it)) {
            shared.with_core(Core::end_device);
        }
    }
}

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
