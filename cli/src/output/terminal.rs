//! Puts the user's terminal into raw mode for a remote program, so that the program receives every keystroke.
//! Dropping the [`RawTerminal`] restores the terminal.

use std::io;

use rustix::termios::{OptionalActions, Termios, isatty, tcgetattr, tcgetwinsize, tcsetattr};
use swarm_runtime::chunk::Size;

use crate::exit::Failure;

/// A terminal in raw mode.
#[derive(Debug)]
pub(crate) struct RawTerminal {
    before: Termios,
}

impl RawTerminal {
    /// Enables raw mode. `None` if stdin is not a terminal.
    ///
    /// # Errors
    /// When the mode cannot be changed.
    pub(crate) fn take() -> io::Result<Option<Self>> {
        let stdin = rustix::stdio::stdin();
        if !isatty(stdin) {
            return Ok(None);
        }
        let before = tcgetattr(stdin)?;
        let mut raw = before.clone();
        raw.make_raw();
        tcsetattr(stdin, OptionalActions::Now, &raw)?;
        Ok(Some(Self { before }))
    }
}

impl Drop for RawTerminal {
    fn drop(&mut self) {
        // Fails if the terminal is gone, which does not matter.
        tcsetattr(rustix::stdio::stdin(), OptionalActions::Drain, &self.before).ok();
    }
}

/// Whether stdin is a terminal.
pub(crate) fn is_input() -> bool {
    isatty(rustix::stdio::stdin())
}

/// Asks a question at the terminal, and returns whether the answer is yes.
///
/// # Errors
/// When the terminal cannot be used.
pub(crate) fn confirm(question: &str) -> Result<bool, Failure> {
    super::raw(format!("{question} [y/N] ").as_bytes())?;
    let mut answer = String::new();
    let read = io::stdin().read_line(&mut answer);
    read.map_err(|error| Failure::failed(format!("cannot read the answer: {error}")))?;
    Ok(matches!(answer.trim().to_ascii_lowercase().as_str(), "y" | "yes"))
}

/// The size of the user's terminal, if there is one.
pub(crate) fn size() -> Option<Size> {
    let known = [rustix::stdio::stdin(), rustix::stdio::stdout(), rustix::stdio::stderr()];
    let size = known.into_iter().find_map(|terminal| tcgetwinsize(terminal).ok())?;
    (size.ws_row > 0 && size.ws_col > 0).then_some(Size { rows: size.ws_row, columns: size.ws_col })
}
