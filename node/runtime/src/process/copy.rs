//! Copies files out of or into a task's working directory or container. The copy runs in a fork of the *keeper*,
//! the process that supervises an additional program in a running task, as for `exec`. The fork runs as the task's
//! user in the task's cgroup, so it can do no more than the task itself.

use std::fs::File;
use std::io::{self, BufReader, BufWriter, Write as _};
use std::os::fd::{AsFd as _, BorrowedFd};
use std::panic;
use std::path::Path;

use rustix::io::Errno;
use rustix::stdio;

use super::descriptors;
use super::fork::SpawnOptions;
use crate::archive::{
    ArchiveError, Links, Owners, Ownership, SkippedFiles, Transfer, enter, look, pack_entry,
    pack_with, restore, unpack_with,
};

/// Bytes per read and write.
const PART: usize = 64 << 10;

/// The exit code after a panic.
const PANICKED: i32 = 101;

/// Where the copy runs.
#[derive(Debug, Clone, Copy)]
pub(super) enum Place {
    /// In the file system of the host.
    Host,
    /// In a container, whose root is the root directory of this process.
    Container {
        /// Looks up the user id and the group id of a user of the container.
        ids_of: fn(&str) -> Option<(u32, u32)>,
    },
}

/// Takes standard input, output and error from `options`, and closes all other descriptors that were inherited
/// from the keeper. These are the connections to the daemon and to the task, and the write end of this process's
/// own input pipe. If that write end stayed open, the input would never reach end of file.
///
/// # Errors
/// When the kernel has no free descriptors.
pub(super) fn let_go(options: SpawnOptions) -> Result<(), Errno> {
    let SpawnOptions { stdin, stdout, stderr, beside, terminal: _, copy: _, first: _ } = options;
    drop(beside);
    descriptors::keep_stdio(stdin, stdout, stderr)
}

/// Performs the copy, with the archive on standard input or output. Reports errors on standard error, and returns
/// the exit code.
pub(super) fn run(transfer: &Transfer, place: Place) -> i32 {
    // A panic must not unwind into the stack frames inherited from the keeper, because this process does not own
    // their values.
    panic::catch_unwind(|| tell(carry(transfer, place))).unwrap_or(PANICKED)
}

fn tell(carried: Result<SkippedFiles, ArchiveError>) -> i32 {
    let mut errors = io::stderr();
    // Errors of writing are ignored: if the reader of standard error is gone, nobody needs the message.
    match carried {
        Ok(left_out) => {
            left_out.sentences().for_each(|it| writeln!(errors, "{it}").unwrap_or_default());
            0
        }
        Err(error) => {
            writeln!(errors, "{error}").ok();
            1
        }
    }
}

/// Performs the transfer. Only the working directory is accessible, or the whole root directory in a container.
fn carry(transfer: &Transfer, place: Place) -> Result<SkippedFiles, ArchiveError> {
    let here = enter(Path::new("."))?;
    let is_root = || std::env::current_dir().is_ok_and(|dir| dir == Path::new("/"));
    let links = match place {
        Place::Container { .. } if is_root() => Links::InRoot,
        Place::Container { .. } | Place::Host => Links::Beneath,
    };
    match transfer {
        Transfer::Pack { path } => {
            let output = file(stdio::stdout()).map_err(ArchiveError::Unread)?;
            pack_with(here, path, links, BufWriter::with_capacity(PART, output))
        }
        Transfer::PackEntry { path } => {
            let output = file(stdio::stdout()).map_err(ArchiveError::Unread)?;
            pack_entry(here, path, BufWriter::with_capacity(PART, output))
        }
        Transfer::Look { path } => {
            let facts = serde_json::to_vec(&look(path)?).unwrap_or_default();
            let written = file(stdio::stdout()).and_then(|mut output| output.write_all(&facts));
            written.map(|()| SkippedFiles::default()).map_err(ArchiveError::Unread)
        }
        Transfer::Unpack { path, naming } => {
            let input = file(stdio::stdin()).map_err(ArchiveError::Damaged)?;
            let input = BufReader::with_capacity(PART, input);
            unpack_with(here, path, *naming, links, input)
        }
        Transfer::Restore { path, owners } => {
            let refused = |why: String| ArchiveError::refused(Path::new(path), why);
            let Place::Container { ids_of } = place else {
                return Err(refused("only copies into containers keep owners and links".into()));
            };
            let ids = match owners {
                Owners::Preferred | Owners::Required => None,
                Owners::User(user) => {
                    let unknown = || refused(format!("the container has no user {user}"));
                    Some(ids_of(user).ok_or_else(unknown)?)
                }
            };
            let owners = Ownership { ids, is_required: *owners != Owners::Preferred };
            let input = file(stdio::stdin()).map_err(ArchiveError::Damaged)?;
            let input = BufReader::with_capacity(PART, input);
            restore(enter(Path::new("/"))?, path, owners, input).map(|()| SkippedFiles::default())
        }
    }
}

fn file(line: BorrowedFd<'_>) -> io::Result<File> {
    Ok(line.as_fd().try_clone_to_owned()?.into())
}
