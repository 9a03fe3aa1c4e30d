//! Programs that a test starts.

use std::io::{self, Write as _};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

/// The path of the example `name`, in the profile of the running test. Cargo does not tell tests this path.
pub fn example(name: &str) -> io::Result<PathBuf> {
    let own = std::env::current_exe()?;
    let examples = own.ancestors().map(|it| it.join("examples")).find(|it| it.is_dir());
    Ok(examples.ok_or(io::ErrorKind::NotFound)?.join(name))
}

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
