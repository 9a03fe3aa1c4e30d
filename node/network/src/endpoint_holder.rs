//! The endpoint holder: a process that keeps other users from the endpoints of a node without root.
//!
//! A task keeps the addresses that it was given, also while the daemon is down or after a service was removed. The
//! holder stays bound to each of them until the task ends. It never listens, and Linux lets only the same user
//! bind beside it. This module does not choose addresses.

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsString;
use std::fs::{self, File};
use std::io;
use std::net::{SocketAddrV4, TcpListener};
use std::os::fd::{AsFd as _, AsRawFd as _, OwnedFd};
use std::os::unix::fs::MetadataExt as _;
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::{Path, PathBuf};
use std::time::Duration;

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::net::sockopt::{set_socket_reuseaddr, set_socket_reuseport};
use rustix::net::{AddressFamily, SocketFlags, SocketType, bind, listen, socket_with};
use swarm_model::id::TaskId;

use crate::control::{read, write};
use crate::plane::is_running;

/// If this is the first argument, the program runs as a holder. Its standard input is the control socket.
pub(crate) const ARGUMENT: &str = "endpoint-holder";
/// The file name of the control socket. The holder exits if it disappears. A daemon before version 0.13 cannot
/// bind beside the holder, and removes this file as unknown.
pub const SOCKET: &str = "holder";
/// How often a holder without a daemon checks whether it is still needed.
const CHECK: Timespec = Timespec { tv_sec: 1, tv_nsec: 0 };
/// Time limit for the holder's response.
const PATIENCE: Duration = Duration::from_secs(5);

/// The addresses that each task gets.
pub type Addresses = BTreeMap<TaskId, BTreeSet<SocketAddrV4>>;

fn bound(at: SocketAddrV4) -> io::Result<OwnedFd> {
    let socket = socket_with(AddressFamily::INET, SocketType::STREAM, SocketFlags::CLOEXEC, None)?;
    set_socket_reuseaddr(&socket, true)?;
    set_socket_reuseport(&socket, true)?;
    bind(&socket, &at)?;
    Ok(socket)
}

/// Listens at an endpoint, beside the holder.
///
/// # Errors
/// When another program has the address.
pub fn listen_at(at: SocketAddrV4) -> io::Result<TcpListener> {
    let socket = bound(at)?;
    listen(&socket, 1)?;
    Ok(socket.into())
}

/// The daemon's connection to its holder. Without one, the holder exits after the last of its tasks.
#[derive(Debug)]
pub struct Holder(UnixStream);

impl Holder {
    /// Connects to the holder whose socket is in `dir`, and starts it if needed. `tasks` has the run directories
    /// of the tasks. Blocking.
    ///
    /// # Errors
    /// When the socket or the process cannot be created.
    pub fn open(program: &Path, dir: &Path, tasks: &Path) -> io::Result<Self> {
        // The path of `dir` may be too long for a socket's address.
        let opened = File::open(dir)?;
        let path = PathBuf::from(format!("/proc/self/fd/{}/{SOCKET}", opened.as_raw_fd()));
        let stream = UnixStream::connect(&path).or_else(|_none| {
            fs::remove_file(&path).ok();
            let places = [std::path::absolute(dir.join(SOCKET))?, std::path::absolute(tasks)?];
            crate::start::endpoint_holder(program, &places, UnixListener::bind(&path)?.into())?;
            UnixStream::connect(&path)
        })?;
        stream.set_read_timeout(Some(PATIENCE))?;
        stream.set_write_timeout(Some(PATIENCE))?;
        Ok(Self(stream))
    }

    /// Adds to the addresses that are held for these tasks. Those of other tasks are freed unless the task runs.
    /// Blocking.
    ///
    /// # Errors
    /// When the holder has exited, or cannot bind an address. Drop the connection then, and open another.
    pub fn hold(&mut self, addresses: &Addresses) -> io::Result<()> {
        self.0.set_nonblocking(false)?;
        write(&mut self.0, addresses)?;
        read::<Result<(), String>>(&mut self.0)?.map_err(io::Error::other)
    }

    /// A non-blocking copy of the connection, which becomes readable when the holder exits. Drop it before the
    /// next request.
    ///
    /// # Errors
    /// When no file descriptor is free.
    pub fn watch(&self) -> io::Result<UnixStream> {
        self.0.set_nonblocking(true)?;
        self.0.try_clone()
    }
}

/// The state of the holder's process.
struct Held<'a> {
    tasks: &'a Path,
    addresses: Addresses,
    sockets: BTreeMap<SocketAddrV4, OwnedFd>,
}

impl Held<'_> {
    fn set(&mut self, given: Addresses) -> Result<(), String> {
        let runs = |task: &TaskId| is_running(&self.tasks.join(task.to_string()));
        self.addresses.retain(|task, _| given.contains_key(task) || runs(task));
        for (task, addresses) in given {
            self.addresses.entry(task).or_default().extend(addresses);
        }

        let wanted: BTreeSet<_> = self.addresses.values().flatten().copied().collect();
        self.sockets.retain(|at, _| wanted.contains(at));
        let mut done = Ok(());
        for at in wanted {
            if self.sockets.contains_key(&at) {
                continue;
            }
            // With `SO_REUSEADDR`, any user could bind beside a socket that does not listen.
            match bound(at).and_then(|it| Ok(set_socket_reuseaddr(&it, false).map(|()| it)?)) {
                Ok(socket) => drop(self.sockets.insert(at, socket)),
                Err(error) => done = Err(format!("bind {at}: {error}")),
            }
        }
        done
    }
}

/// Runs this process as a holder. `arguments` are the path of its socket, and the parent of the run directories.
pub(crate) fn run(arguments: &[OsString]) -> io::Result<()> {
    let [socket, tasks] = arguments else { return Err(io::ErrorKind::InvalidInput.into()) };
    rustix::process::setsid().ok();
    rustix::thread::set_name(c"endpoint-holder").ok();
    let listener = UnixListener::from(io::stdin().as_fd().try_clone_to_owned()?);
    let inode = || fs::metadata(socket).map(|it| it.ino());
    let (own, addresses, sockets) = (inode()?, Addresses::new(), BTreeMap::new());
    let mut held = Held { tasks: Path::new(tasks), addresses, sockets };
    loop {
        if poll(&mut [PollFd::new(&listener, PollFlags::IN)], Some(&CHECK)).is_ok_and(|it| it > 0)
            && let Ok((mut daemon, _)) = listener.accept()
        {
            while let Ok(given) = read(&mut daemon) {
                write(&mut daemon, &held.set(given)).ok();
            }
        }
        held.set(Addresses::new()).ok();
        if held.addresses.is_empty() || inode()? != own {
            return Ok(());
        }
    }
}
