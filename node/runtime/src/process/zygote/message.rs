//! The request to start a task's supervisor. The daemon sends it to the zygote, which is the process that forks
//! the supervisors. The request is one message on a socket, with the task's run directory and the supervisor's
//! standard descriptors.
//!
//! Sender and receiver are always the same build, because the zygote is executed from the daemon's own binary and
//! exits with the daemon.

use std::ffi::OsStr;
use std::io::{IoSlice, IoSliceMut};
use std::mem::MaybeUninit;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::os::unix::ffi::OsStrExt as _;
use std::path::{Path, PathBuf};

use rustix::cmsg_space;
use rustix::io::{Errno, Result, retry_on_intr};
use rustix::net::{
    RecvAncillaryBuffer, RecvAncillaryMessage, RecvFlags, SendAncillaryBuffer,
    SendAncillaryMessage, SendFlags, recvmsg, sendmsg,
};

/// The kernel's limit for paths.
const PATH_MAX: usize = 4096;

/// A received request.
#[derive(Debug)]
pub(super) struct Order {
    pub(super) dir: PathBuf,
    /// Standard input, output and error of the supervisor.
    pub(super) stdio: [OwnedFd; 3],
}

/// Sends a request. Fails instead of blocking if the socket is full, since the zygote is not accepting requests
/// then.
pub(super) fn send(line: impl AsFd, dir: &Path, stdio: [BorrowedFd<'_>; 3]) -> Result<()> {
    let mut space = [MaybeUninit::uninit(); cmsg_space!(ScmRights(3))];
    let mut rights = SendAncillaryBuffer::new(&mut space);
    if !rights.push(SendAncillaryMessage::ScmRights(&stdio)) {
        return Err(Errno::NOBUFS);
    }
    let dir = [IoSlice::new(dir.as_os_str().as_bytes())];
    let flags = SendFlags::DONTWAIT | SendFlags::NOSIGNAL;
    retry_on_intr(|| sendmsg(&line, &dir, &mut rights, flags)).map(drop)
}

/// Waits for the next request; `None` once the daemon has exited.
pub(super) fn receive(line: impl AsFd) -> Result<Option<Order>> {
    let mut space = [MaybeUninit::uninit(); cmsg_space!(ScmRights(3))];
    let mut rights = RecvAncillaryBuffer::new(&mut space);
    let mut path = [0; PATH_MAX];
    let received = retry_on_intr(|| {
        recvmsg(&line, &mut [IoSliceMut::new(&mut path)], &mut rights, RecvFlags::CMSG_CLOEXEC)
    })?;
    let files = rights.drain().filter_map(|message| match message {
        RecvAncillaryMessage::ScmRights(files) => Some(files),
        _ => None,
    });
    let files: Vec<OwnedFd> = files.flatten().collect();
    if received.bytes == 0 {
        return Ok(None);
    }
    let stdio = files.try_into().map_err(|_too_few| Errno::BADMSG)?;
    Ok(Some(Order { dir: OsStr::from_bytes(&path[..received.bytes]).into(), stdio }))
}

#[cfg(test)]
mod tests {
    use std::fs::File;
    use std::io::{Read as _, Write as _};

    use rustix::net::{AddressFamily, SocketFlags, SocketType, socketpair};
    use rustix::pipe::pipe;

    use super::*;

    #[test]
    fn an_order_carries_a_path_and_three_descriptors() {
        let kind = SocketType::SEQPACKET;
        let (ours, theirs) =
            socketpair(AddressFamily::UNIX, kind, SocketFlags::CLOEXEC, None).unwrap();
        let (read, write) = pipe().unwrap();
        let null = File::open("/dev/null").unwrap();
        let long = PathBuf::from(OsStr::from_bytes(&[0xFF; PATH_MAX - 1]));
        for dir in [Path::new("/d/tasks/x"), &long] {
            send(&ours, dir, [null.as_fd(), write.as_fd(), null.as_fd()]).unwrap();
            let order = receive(&theirs).unwrap().unwrap();
            assert_eq!(order.dir, dir);
            let [_, stdout, _] = order.stdio;
            File::from(stdout).write_all(b"x").unwrap();
        }
        drop(write);
        let mut heard = String::new();
        File::from(read).read_to_string(&mut heard).unwrap();
        assert_eq!(heard, "xx");
        drop(ours);
        assert!(receive(&theirs).unwrap().is_none());
        let dir = Path::new("/");
        assert!(send(&theirs, dir, [null.as_fd(); 3]).is_err(), "the other end is closed");
    }
}
