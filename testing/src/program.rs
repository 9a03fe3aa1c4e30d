//! Programs that a test writes and then starts.

use std::io::{self, Write as _};
use std::path::Path;
use std::process::{Command, Stdio};

/// Writes an executable file that can be started at once.
///
/// Linux refuses to start a file that is open for writing. A child that another test forks would inherit the open
/// file, so a separate process writes it.
pub fn write_program(path: impl AsRef<Path>, content: impl AsRef<[u8]>) -> io::Result<()> {
    let (path, script) = (path.as_ref(), r#"cat >"$0" && chmod 755 "$0""#);
    let mut writer =
        Command::new("sh").args(["-c", script]).arg(path).stdin(Stdio::piped()).spawn()?;
    let sent = writer.stdin.take().expect("the input is a pipe").write_all(content.as_ref());
    if !writer.wait()?.success() {
        return Err(io::Error::other(format!("cannot write {}", path.display())));
    }
    sent
}
