//! Suspends the programs of a primary that has no lease. It needs no daemon.

use std::time::Duration;

use super::board::Board;
use super::shared::Shared;
use super::timing::{ABANDONED, now};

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
        let since = now();
        while !shared.wait(Some(REPEAT), |it| is_over(it) || is_served(it)) {
            let board = shared.board.lock();
            if board.is_closed {
                break;
            }
            let is_abandoned = now() > board.asked.max(since) + ABANDONED;
            drop(board);
            users.suspend();
            if is_abandoned {
                // Only an owner can drop a secondary. A killed one that hangs in a flush keeps the next one out.
                shared.with_core(|core| (core.device == Some(number)).then(|| core.end_device()));
                users.kill();
            }
        }
        users.resume();
    }
}
