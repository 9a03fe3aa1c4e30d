//! The warnings and errors that arrive from the task's side during `swarm cp`.

use swarm_runtime::chunk::Ended;

use crate::exit::Failure;
use crate::output;

/// Maximum size of the messages in bytes. The rest is dropped.
const BYTES_MAX: usize = 64 << 10;

/// The messages so far.
#[derive(Debug, Default)]
pub(super) struct Messages(Vec<u8>);

impl Messages {
    /// Appends a message.
    pub(super) fn push(&mut self, text: &[u8]) {
        let room = BYTES_MAX - self.0.len();
        self.0.extend_from_slice(&text[..text.len().min(room)]);
    }

    /// Decides from the exit code whether the copy succeeded. If it did, the messages are printed as warnings.
    /// Otherwise, they become the error.
    ///
    /// # Errors
    /// The reason why something was not copied.
    pub(super) fn verdict(&self, ended: &Ended) -> Result<(), Failure> {
        let said = String::from_utf8_lossy(&self.0);
        let said = said.trim_end();
        if ended.code == 0 {
            said.lines().for_each(output::warning);
            return Ok(());
        }
        let silent = || format!("the copy ended with exit code {} in the task", ended.code);
        Err(Failure::failed(match (said, ended.message.as_str()) {
            ("", "") => silent(),
            ("", message) => message.to_owned(),
            (said, _) => said.to_owned(),
        }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failed_copy_reports_its_reason_even_after_long_messages() {
        let check = |said: &str, code: u8, message: &str, want: Option<&str>| {
            let mut all = Messages::default();
            said.as_bytes().chunks(7).for_each(|part| all.push(part));
            let verdict = all.verdict(&Ended { code, message: message.to_owned() });
            assert_eq!(verdict.err().map(|it| it.message).as_deref(), want);
        };
        check("", 0, "", None);
        check("a is a socket and was left out\n", 0, "", None);
        check("größer: no such file\n", 1, "", Some("größer: no such file"));
        check("", 137, "the task ended", Some("the task ended"));
        check("", 101, "", Some("the copy ended with exit code 101 in the task"));
        check(&"x".repeat(1 << 20), 1, "", Some(&*"x".repeat(BYTES_MAX)));
    }
}
