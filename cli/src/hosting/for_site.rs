//! Runs this program again for one site, and labels its output.

use std::ffi::OsString;
use std::io;
use std::process::Stdio;

use tokio::io::{
    AsyncBufReadExt as _, AsyncRead, AsyncReadExt as _, AsyncWriteExt as _, BufReader,
};

use crate::output::{self, escape};

/// A longer line is broken.
const LINE_BYTES_MAX: u64 = 1 << 20;

/// Runs the command in `words` with `input`, and returns its exit code. Dropping the future ends the process.
///
/// # Errors
/// When the program cannot be started.
pub(crate) async fn run(
    site: &str,
    width: usize,
    words: &[OsString],
    input: &[u8],
) -> io::Result<u8> {
    let mut command = tokio::process::Command::new(std::env::current_exe()?);
    command.arg(format!("--site={site}")).args(words).kill_on_drop(true);
    let mut child =
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn()?;
    let (Some(mut stdin), Some(out), Some(errors)) =
        (child.stdin.take(), child.stdout.take(), child.stderr.take())
    else {
        return Err(io::ErrorKind::BrokenPipe.into());
    };
    let label = format!("{site:width$}");
    tokio::join!(
        async move { stdin.write_all(input).await.ok() },
        show(Box::new(out), &label, false),
        show(Box::new(errors), &label, true),
    );
    Ok(child.wait().await?.code().and_then(|it| u8::try_from(it).ok()).unwrap_or(1))
}

async fn show(pipe: Box<dyn AsyncRead + Unpin + Send>, label: &str, is_error: bool) {
    let (mut pipe, mut line) = (BufReader::new(pipe), Vec::new());
    while (&mut pipe).take(LINE_BYTES_MAX).read_until(b'\n', &mut line).await.is_ok_and(|it| it > 0)
    {
        // The escapes keep a site from writing over its label.
        let text = format!(
            "{label} | {}\n",
            escape::log_line(String::from_utf8_lossy(&line).trim_end_matches('\n'))
        );
        if is_error {
            output::raw_error(text.as_bytes());
        } else if output::deliver(text.as_bytes()).is_err() {
            return;
        }
        line.clear();
    }
}
