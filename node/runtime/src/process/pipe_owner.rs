//! Makes a program's user the owner of the pipes that are the program's standard streams.
//!
//! `/dev/stdout` and `/proc/self/fd/1` open the pipe again, and the kernel allows that only for the pipe's owner.
//! Files, devices and terminals are never changed here: they may belong to the host, as `/dev/null` does.

use std::os::fd::{AsFd, BorrowedFd};

use rustix::fs::{FsWord, Uid, fchown, fstatfs};

/// The type of the kernel's file system for anonymous pipes, from `linux/magic.h`. A named pipe has the type of
/// the file system that contains it.
const PIPEFS_MAGIC: FsWord = 0x5049_5045;

/// Gives the anonymous pipes among `streams` to the user `uid`. Call this function before privileges are dropped.
///
/// Call it for root too. A hook of another user may have owned the pipes before, and root may lack `DAC_OVERRIDE`.
pub(super) fn set<'a>(streams: impl IntoIterator<Item = BorrowedFd<'a>>, uid: u32) {
    for stream in streams {
        if is_pipe(stream) {
            // This fails without `CAP_CHOWN`, or if the user namespace lacks the user. The program can still use
            // the descriptors that it inherits.
            fchown(stream, Some(Uid::from_raw(uid)), None).ok();
        }
    }
}

/// Whether the stream is a pipe without a name.
pub(super) fn is_pipe(stream: impl AsFd) -> bool {
    fstatfs(stream).is_ok_and(|found| found.f_type == PIPEFS_MAGIC)
}

#[cfg(test)]
mod tests {
    use std::fs::File;

    use rustix::fs::{CWD, FileType, Mode, fstat, mknodat};

    use super::*;

    #[test]
    fn only_anonymous_pipes_change_their_owner() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("named");
        mknodat(CWD, &path, FileType::Fifo, Mode::RUSR | Mode::WUSR, 0).unwrap();
        let named = File::options().read(true).write(true).open(&path).unwrap();
        let file = File::create(dir.path().join("file")).unwrap();
        let (_read, pipe) = rustix::pipe::pipe().unwrap();
        let streams = [named.as_fd(), file.as_fd(), pipe.as_fd()];
        set(streams, 1234);
        let own = rustix::process::geteuid().as_raw();
        let changed = if own == 0 { 1234 } else { own };
        assert_eq!(streams.map(|it| fstat(it).unwrap().st_uid), [own, own, changed]);
    }
}
