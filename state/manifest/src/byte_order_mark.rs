//! Finds byte-order marks within the lines of a file that defines environment variables.
//!
//! A mark ends up within a line if two files are joined and the first one has no final newline. The first variable
//! of the second file would then silently become part of a value or a comment.

use swarm_file::encoding::MARK;

/// Checks that marks appear only at the start of a line.
///
/// # Errors
/// The number of the first line that has a mark elsewhere, and the reason.
pub fn refuse_within_lines(text: &str) -> Result<(), (usize, String)> {
    let reason = "a byte-order mark within the line: were two files joined without a newline?";
    match text.lines().position(|line| line.trim_start_matches(MARK).contains(MARK)) {
        Some(index) => Err((index + 1, reason.to_owned())),
        None => Ok(()),
    }
}
