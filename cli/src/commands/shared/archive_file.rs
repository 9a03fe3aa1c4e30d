//! `--output FILE` of commands that write an archive. The file appears only once the archive is complete.

use std::fs;
use std::io::{self, IsTerminal as _};
use std::os::unix::ffi::OsStrExt as _;
use std::path::{Path, PathBuf};

use tempfile::NamedTempFile;
use tokio::fs::File;
use tokio::io::AsyncWrite;
use tokio_util::io::InspectWriter;

use crate::commands::exit_signals::ExitSignals;
use crate::exit::{Exit, Failure};

/// Maximum number of links in a path, as in the kernel.
const LINKS_MAX: usize = 40;

/// Where an archive goes.
pub(crate) type Output<'a> = &'a mut (dyn AsyncWrite + Unpin + Send);

/// Where the data for `--output FILE` is written until it is complete.
#[derive(Debug)]
enum Place {
    /// Directly to `FILE`. This applies if `FILE` is a device or a pipe, or if it names an open file descriptor,
    /// as `/dev/stdout` does.
    Itself,
    /// To a temporary file next to this path. Once complete, the temporary file is renamed to this path.
    Beside(PathBuf),
}

/// Calls `fill` to write an archive to `file`, or to stdout if `file` is `None` or `-`. If `fill` fails or is
/// interrupted, an existing file is left unchanged, unless it is written directly (see [`Place::Itself`]).
///
/// # Errors
/// When `file` is a directory, stdout is a terminal, the disk is full, or `fill` fails.
pub(crate) async fn write(
    file: Option<&Path>,
    fill: impl AsyncFnOnce(Output<'_>) -> Result<(), Failure>,
) -> Result<(), Failure> {
    let Some(file) = file.filter(|file| file.as_os_str() != "-") else {
        if io::stdout().is_terminal() {
            return Err(Failure::usage(
                "an archive cannot be written to a terminal: name a file with \
                 --output, or redirect the output",
            ));
        }
        return stream(tokio::io::stdout(), fill).await;
    };
    let failed =
        |error: io::Error| Failure::failed(format!("cannot write {}: {error}", file.display()));
    let path = match place(file).map_err(failed)? {
        None => {
            let message = format!("{} is a directory: name a file in it", file.display());
            return Err(Failure::usage(message));
        }
        Some(Place::Itself) => {
            // Appending preserves whatever other programs write to the same file. Devices and pipes ignore the
            // append flag.
            let open = File::options().append(true).open(file).await.map_err(failed)?;
            return stream(open, fill).await;
        }
        Some(Place::Beside(path)) => path,
    };
    let mut quit = ExitSignals::new().map_err(failed)?;
    let beside = NamedTempFile::new_in(above(&path)).map_err(failed)?;
    let mut archive = File::from_std(beside.reopen().map_err(failed)?);
    tokio::select! {
        filled = fill(&mut archive) => filled?,
        signal = quit.asked() => return Err(Failure::new(Exit::Program(128 + signal), "")),
    }
    archive.sync_all().await.map_err(failed)?;
    beside.persist(&path).map_err(|error| failed(error.error))?;
    // Without this sync, a power cut could take the archive's name. Some file systems cannot sync a directory.
    fs::File::open(above(&path)).and_then(|dir| dir.sync_all()).ok();
    Ok(())
}

/// Writes an archive to `to`, from where no data can be taken back. A failure therefore says what it leaves
/// behind.
async fn stream(
    to: impl AsyncWrite + Unpin + Send,
    fill: impl AsyncFnOnce(Output<'_>) -> Result<(), Failure>,
) -> Result<(), Failure> {
    let mut has_begun = false;
    let filled = fill(&mut InspectWriter::new(to, |_part: &[u8]| has_begun = true)).await;
    filled.map_err(|failure| failure.of_partial("the archive", has_begun))
}

fn above(path: &Path) -> &Path {
    path.parent().filter(|dir| !dir.as_os_str().is_empty()).unwrap_or(Path::new("."))
}

/// Where the data goes; `None` for a directory.
fn place(file: &Path) -> io::Result<Option<Place>> {
    match fs::metadata(file) {
        Ok(about) if about.is_dir() => return Ok(None),
        Ok(about) if !about.is_file() => return Ok(Some(Place::Itself)),
        Err(_missing) if file.as_os_str().as_bytes().ends_with(b"/") => return Ok(None),
        Ok(_) | Err(_) => {}
    }
    // A symbolic link is kept, and its target is replaced.
    let mut path = file.to_owned();
    for _link in 0..LINKS_MAX {
        let dir = above(&path).canonicalize()?;
        if dir.starts_with("/proc") {
            return Ok(Some(Place::Itself));
        }
        path = dir.join(path.file_name().ok_or(io::ErrorKind::IsADirectory)?);
        match fs::read_link(&path) {
            Ok(target) => path = dir.join(target),
            Err(_no_link) => return Ok(Some(Place::Beside(path))),
        }
    }
    Err(io::Error::other("too many symbolic links"))
}

#[cfg(test)]
mod tests {
    use std::os::fd::AsRawFd as _;
    use std::os::unix::fs::{FileTypeExt as _, symlink};

    use rustix::fs::{CWD, FileType, Mode, mknodat};
    use tokio::io::AsyncWriteExt as _;

    use super::*;

    async fn says(to: Output<'_>, text: &str) -> Result<(), Failure> {
        to.write_all(text.as_bytes()).await?;
        Ok(to.flush().await?)
    }

    fn names(dir: &Path) -> Vec<String> {
        let name = |entry: io::Result<fs::DirEntry>| entry.expect("listed").file_name();
        let names = fs::read_dir(dir).expect("listed").map(name);
        let mut names: Vec<_> = names.map(|name| name.to_string_lossy().into_owned()).collect();
        names.sort();
        names
    }

    #[tokio::test]
    async fn a_file_is_replaced_when_the_archive_is_whole_and_a_link_to_it_stays() {
        let home = tempfile::tempdir().expect("a directory");
        let (file, link) = (home.path().join("a.tar"), home.path().join("link"));
        symlink("a.tar", &link).expect("made");
        for (path, text) in [(&file, "one"), (&link, "two")] {
            write(Some(path), async |to| says(to, text).await).await.expect("written");
            assert_eq!(fs::read_to_string(&file).expect("read"), text);
        }
        let cut = write(Some(&file), async |to| {
            says(to, "half").await?;
            assert_eq!(names(home.path()).len(), 3, "a temporary file is next to the old file");
            Err(Failure::failed("lost"))
        });
        assert_eq!(cut.await.expect_err("fails").message, "lost");
        assert_eq!(fs::read_to_string(&file).expect("read"), "two");
        assert_eq!(names(home.path()), ["a.tar", "link"]);
        assert!(link.is_symlink());
    }

    #[tokio::test]
    async fn a_failure_says_that_a_stream_has_a_part_of_the_archive() {
        for (text, want) in [("", "lost"), ("half", "lost; the archive is incomplete")] {
            let cut = stream(Vec::new(), async |to| {
                says(to, text).await?;
                Err(Failure::failed("lost"))
            });
            assert_eq!(cut.await.expect_err("fails").message, want);
        }
    }

    #[tokio::test]
    async fn pipes_and_open_files_are_written_to_and_directories_refused_at_once() {
        let home = tempfile::tempdir().expect("a directory");
        let pipe = home.path().join("pipe");
        mknodat(CWD, &pipe, FileType::Fifo, Mode::from_raw_mode(0o600), 0).expect("made");
        let reader = {
            let pipe = pipe.clone();
            std::thread::spawn(move || fs::read_to_string(pipe))
        };
        write(Some(&pipe), async |to| says(to, "text").await).await.expect("written");
        assert_eq!(reader.join().expect("ends").expect("read"), "text");
        assert!(fs::symlink_metadata(&pipe).expect("is there").file_type().is_fifo());

        let log = home.path().join("log");
        fs::write(&log, "before, ").expect("written");
        let open = fs::File::options().append(true).open(&log).expect("opened");
        let descriptor = home.path().join("stdout");
        symlink(format!("/proc/self/fd/{}", open.as_raw_fd()), &descriptor).expect("made");
        write(Some(&descriptor), async |to| says(to, "after").await).await.expect("written");
        assert_eq!(fs::read_to_string(&log).expect("read"), "before, after");

        for path in [home.path().to_owned(), home.path().join("new/")] {
            let refused = write(Some(&path), async |to| says(to, "text").await).await;
            let refused = refused.expect_err("a directory");
            assert_eq!(refused.exit, Exit::Usage, "{path:?}: {refused}");
        }
        assert_eq!(names(home.path()), ["log", "pipe", "stdout"]);
    }
}
