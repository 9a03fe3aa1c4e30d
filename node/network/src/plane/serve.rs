//! Answers the daemon, and the containers that start.

use std::fs::{self, File, Metadata};
use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::os::unix::net::{UnixListener, UnixStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::net::sockopt::socket_peercred;
use rustix::process::{Pid, getuid};

use super::forward::Forwarder;
use super::keeper::Keeper;
use super::paths::Paths;
use super::peers::Peers;
use super::watcher::Watcher;
use crate::control::{Ask, Status, Told, read, write};
use crate::shared::Shared;

/// How long a client may take for its request.
const PATIENCE: Duration = Duration::from_secs(10);
/// How long a container waits until the daemon has reported its addresses.
const KNOWN_WITHIN: Duration = Duration::from_secs(5);

/// The parts of a data plane.
#[derive(Debug)]
pub(super) struct Plane {
    pub(super) keeper: Arc<Keeper>,
    pub(super) peers: Arc<Peers>,
    pub(super) forwarder: Arc<Forwarder>,
    pub(super) shared: Arc<Shared>,
    pub(super) paths: Arc<Paths>,
    pub(super) watcher: Arc<Watcher>,
    /// Whether a request has ended this process.
    pub(super) ends: AtomicBool,
}

impl Plane {
    /// Serves until a request ends this process.
    pub(super) fn serve(self: &Arc<Self>, listener: &UnixListener) {
        while !self.ends.load(Ordering::Relaxed) {
            let Ok((mut stream, _)) = listener.accept() else { continue };
            let plane = self.clone();
            let answer = move || {
                stream.set_read_timeout(Some(PATIENCE))?;
                stream.set_write_timeout(Some(PATIENCE))?;
                let ask = read(&mut stream)?;
                let is_watcher = matches!(ask, Ask::Watch);
                let told = plane.answer(ask, &stream).unwrap_or_else(Told::Failed);
                write(&mut stream, &told)?;
                if plane.ends.load(Ordering::Relaxed) {
                    // Wakes the thread that accepts.
                    drop(UnixStream::connect_addr(&stream.local_addr()?)?);
                }
                if is_watcher {
                    plane.watcher.set(stream);
                }
                io::Result::Ok(())
            };
            // A client that goes away asks again.
            let thread =
                thread::Builder::new().name("control".to_owned()).spawn(move || drop(answer()));
            thread.map(drop).unwrap_or_default();
        }
    }

    fn status(&self) -> io::Result<Status> {
        let (problems, taken_ports) = self.keeper.troubles();
        Ok(Status {
            version: env!("CARGO_PKG_VERSION").to_owned(),
            port: self.forwarder.port()?,
            peers: self.peers.status(),
            lost_packets: self.forwarder.lost(),
            problems,
            taken_ports,
            networks: self.shared.networks(),
        })
    }

    fn answer(&self, ask: Ask, from: &UnixStream) -> Result<Told, String> {
        let why = |error: io::Error| error.to_string();
        let client = socket_peercred(from).map_err(|error| why(error.into()))?;
        if client.uid != getuid() {
            return Err("only the user of this process may ask".to_owned());
        }
        match ask {
            Ask::Status => self.status().map(Told::Status).map_err(why),
            Ask::Measure => {
                self.paths.measure(&self.peers);
                self.status().map(Told::Status).map_err(why)
            }
            Ask::Set(mut topology) => {
                // If another program has the intended port, it is another one.
                topology.closed.own.extend(self.forwarder.port().ok());
                self.peers.set(&topology);
                let problems = self.keeper.set(*topology);
                self.paths.look();
                Ok(Told::Done(problems))
            }
            Ask::Change(change) => {
                let problems =
                    self.keeper.change(&change).ok_or("there is no topology to change")?;
                self.paths.look();
                Ok(Told::Done(problems))
            }
            Ask::Attach { task, addresses } => {
                // This comes before the wait: the process may end meanwhile, and another one may get its number.
                let namespace = namespace_of(client.pid, from).map_err(why)?;
                if !self.shared.wait_for(task, KNOWN_WITHIN) {
                    return Err("the node has not got the addresses of this task yet".to_owned());
                }
                self.keeper.attach(task, &addresses, &namespace).map_err(why)?;
                Ok(Told::Done(Vec::new()))
            }
            Ask::Offer(node) => self.peers.offer(node).map(Told::Hello),
            Ask::Answer(node, hello) => self.peers.answer(node, &hello).map(Told::Hello),
            Ask::Accept(node, hello) => {
                self.peers.accept(node, &hello)?;
                // The other node uses its new key when it has heard this one.
                self.paths.look();
                Ok(Told::Done(Vec::new()))
            }
            Ask::Watch => Ok(Told::Done(Vec::new())),
            Ask::End => {
                self.ends.store(true, Ordering::Relaxed);
                Ok(Told::Done(Vec::new()))
            }
            Ask::Remove => {
                self.keeper.remove().map_err(why)?;
                self.ends.store(true, Ordering::Relaxed);
                Ok(Told::Done(Vec::new()))
            }
        }
    }
}

/// The network namespace of the client. It must be another one than this process's, whose routes would be
/// replaced.
fn namespace_of(client: Pid, stream: &UnixStream) -> io::Result<File> {
    let namespace = File::open(format!("/proc/{}/ns/net", client.as_raw_nonzero()))?;
    // While the connection is open, the number still belongs to the client.
    let mut connection = [PollFd::new(stream, PollFlags::empty())];
    if poll(&mut connection, Some(&Timespec { tv_sec: 0, tv_nsec: 0 }))? > 0 {
        return Err(io::ErrorKind::ConnectionAborted.into());
    }
    let identity = |of: Metadata| (of.dev(), of.ino());
    if identity(namespace.metadata()?) == identity(fs::metadata("/proc/self/ns/net")?) {
        return Err(io::Error::other("the container has no network namespace of its own"));
    }
    Ok(namespace)
}
