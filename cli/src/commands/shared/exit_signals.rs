//! Catches the signals that terminate a command. This is for commands that have to restore the terminal or remove
//! a file before they exit.

use std::io;

use tokio::signal::unix::{Signal, SignalKind, signal};

/// Waits for the signals that end a command. Once this value has been created, the signals no longer terminate the
/// process.
#[derive(Debug)]
pub(crate) struct ExitSignals(Vec<(u8, Signal)>);

impl ExitSignals {
    /// Begins to watch for signals from the terminal (Ctrl-C) and from other processes.
    ///
    /// # Errors
    /// When a signal handler cannot be installed.
    pub(crate) fn new() -> io::Result<Self> {
        let watch =
            |number: u8| signal(SignalKind::from_raw(number.into())).map(|signal| (number, signal));
        [1, 2, 3, 15].into_iter().map(watch).collect::<io::Result<_>>().map(Self)
    }

    /// Waits for a signal and returns its number.
    pub(crate) async fn asked(&mut self) -> u8 {
        let waits = self.0.iter_mut().map(|(number, signal)| {
            Box::pin(async move {
                signal.recv().await;
                *number
            })
        });
        futures::future::select_all(waits).await.0
    }
}
