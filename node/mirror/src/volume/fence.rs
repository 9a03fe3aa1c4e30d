//! Suspends the programs of a primary that has no lease. It needs no daemon.

use std::time::Duration;

use super::board::Board;
use super::shared::Shared;
use super::timing::now;

/// How often the suspension is repeated, because programs may start.
const REPEAT: Duration = Duration::from_millis(200);

/// The programs that use a volume.
pub trait Users: Send {
    /// Keeps all of them from running. It must not wait for a program that hangs in a flush.
    fn suspend(&mut self);

    /// Lets those continue that `suspend` has stopped.
    fn resume(&mut self);

    /// Ends all of them, without letting them run.
    fn kill(&mut self);
}

/// Runs until the owner ends or replaces the device `number`.
pub(super) fn run(shared: &Shared, number: u64, users: &mut dyn Users) {
    let is_over = |board: &Board| board.is_closed || board.mounted != Some(number);
    let is_served = |board: &Board| board.device == Some(number) && board.has_lease(now());
    loop {
        shared.wait(None, |it| is_over(it) || !is_served(it));
        if is_over(&shared.board.lock()) {
            return;
        }
        users.suspend();
        while !shared.wait(Some(REPEAT), |it| is_over(it) || is_served(it)) {
            let board = shared.board.lock();
            if board.is_closed {
                break;
            }
            // They would keep the machine waiting for their whole grace period.
            let are_doomed = board.is_leaving && board.device != Some(number);
            drop(board);
            if are_doomed { users.kill() } else { users.suspend() }
        }
        users.resume();
    }
}
