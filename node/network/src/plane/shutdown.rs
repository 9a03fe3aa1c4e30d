//! Ends the data plane when the machine shuts down without a daemon, which would otherwise end it.
//!
//! All processes get SIGTERM together. The tasks need their network until they have stopped.

use std::sync::Arc;
use std::time::Duration;
use std::{io, thread};

use super::reconciler::Reconciler;
use crate::control::{Client, Request};
use crate::kernel::await_sigterm;
use crate::time;

/// Pause between two checks for containers.
const PAUSE: Duration = Duration::from_millis(100);
/// If containers still run after this many checks, the signal was no shutdown.
const CHECKS: u32 = 3000;
/// Time limit for the request to exit.
const PATIENCE: Duration = Duration::from_secs(10);

/// Starts a thread that ends the data plane after SIGTERM, once its last container has exited.
pub(super) fn watch(reconciler: Arc<Reconciler>, own: Client) -> io::Result<()> {
    let watch = move || {
        loop {
            await_sigterm();
            for _ in 0..CHECKS {
                if !reconciler.has_containers() && own.ask(&Request::End, PATIENCE).is_ok() {
                    return;
                }
                time::pause(PAUSE);
            }
        }
    };
    thread::Builder::new().name("shutdown".to_owned()).spawn(watch).map(drop)
}
