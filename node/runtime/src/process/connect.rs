//! Connections to a port of a task, in the task's own network.

use std::fs::{self, File};
use std::io;
use std::net::{self, SocketAddr, SocketAddrV4};
use std::os::fd::{AsFd as _, OwnedFd};
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use rustix::net::{AddressFamily, SocketFlags, SocketType, socket_with};
use rustix::thread::{LinkNameSpaceType, move_into_link_name_space};
use swarm_model::id::TaskId;
use tokio::net::{TcpSocket, TcpStream};
use tokio::time::timeout;

use super::listening::{Hidden, Place, find};
use super::{Inner, blocking, usage};
use crate::Failure;

/// Time limit for the task to accept a connection.
const PATIENCE: Duration = Duration::from_secs(3);

/// Connects to `port` of a running task.
pub(super) async fn connect(
    inner: Arc<Inner>,
    task: TaskId,
    port: u16,
) -> Result<TcpStream, Failure> {
    let ways = blocking(move || ways(&inner, task, port, Hidden::HoldsNone)).await?;
    first(ways, task, port).await
}

/// Connects to the address `at` of a running task's interface, from inside the task's network.
pub(super) async fn connect_at(
    inner: Arc<Inner>,
    task: TaskId,
    at: SocketAddrV4,
) -> Result<TcpStream, Failure> {
    let way = move || {
        let (start, launch) = usage::running(&inner, task)?;
        let opened = network(start.program.pid).and_then(|network| {
            // The pid may belong to another process by now, so check the process's identity after opening the
            // namespace.
            let is_own = launch.interface.is_some() && start.program.open().is_some();
            let network = network.filter(|_| is_own).ok_or(io::ErrorKind::NotFound)?;
            inside(network, vec![at.into()])
        });
        opened.map_err(|error| Failure::io(format!("join the network of task {task}"), error))
    };
    first(blocking(way).await?, task, at.port()).await
}

/// Tries the possible connections in `ways`, and returns the first one that succeeds in time.
async fn first(ways: Vec<Way>, task: TaskId, port: u16) -> Result<TcpStream, Failure> {
    let tried = timeout(PATIENCE, any(ways)).await;
    let opened = tried.unwrap_or_else(|_late| Err(io::ErrorKind::TimedOut.into()));
    opened.map_err(|error| Failure::io(format!("connect to port {port} of task {task}"), error))
}

/// A possible connection to a task: a socket in the task's network namespace, and the task's listening address in
/// that namespace.
#[derive(Debug)]
pub(super) struct Way {
    socket: OwnedFd,
    at: SocketAddr,
}

/// The possible connections to `port` of a running task. `hidden` says how to treat a process whose sockets the
/// daemon is not allowed to see. This function blocks.
///
/// # Errors
/// [`Failure::NotListening`] if no connection is possible. After any other error, it is unknown whether the task
/// listens.
pub(super) fn ways(
    inner: &Inner,
    task: TaskId,
    port: u16,
    hidden: Hidden,
) -> Result<Vec<Way>, Failure> {
    let Place { pid, at } = find(inner, task, port, hidden)?;
    let network = match network(pid) {
        // If the network of the task cannot be determined, use the node's network.
        Err(error)
            if error.kind() == io::ErrorKind::PermissionDenied && hidden == Hidden::MayHold =>
        {
            Ok(None)
        }
        found => found,
    };
    let opened = network.and_then(|network| match network {
        Some(network) => inside(network, at),
        None => open(at),
    });
    opened.map_err(|error| Failure::io(format!("join the network of task {task}"), error))
}

/// Whether a running task listens on one of `ports`, or may do so without the daemon seeing it. Blocking.
pub(super) fn listens(inner: &Inner, task: TaskId, ports: &[u16]) -> bool {
    ports.iter().any(|port| {
        !matches!(
            find(inner, task, *port, Hidden::MayHold),
            Err(Failure::NotListening { .. }
                | Failure::NotRunning { .. }
                | Failure::UnknownTask { .. })
        )
    })
}

/// Tries the possible connections, and returns the first that succeeds.
pub(super) async fn any(ways: Vec<Way>) -> io::Result<TcpStream> {
    let mut last = io::ErrorKind::ConnectionRefused.into();
    for Way { socket, at } in ways {
        let socket = TcpSocket::from_std_stream(net::TcpStream::from(socket));
        match socket.connect(at).await.and_then(to_another) {
            Ok(connection) => return Ok(connection),
            Err(error) => last = error,
        }
    }
    Err(last)
}

/// Refuses a socket that is connected to itself. That happens if nothing listens on a local port any more and the
/// kernel chooses the same port as the source port.
fn to_another(stream: TcpStream) -> io::Result<TcpStream> {
    if stream.local_addr()? == stream.peer_addr()? {
        return Err(io::ErrorKind::ConnectionRefused.into());
    }
    Ok(stream)
}

/// Creates the sockets in the network namespace of this thread.
fn open(ways: Vec<SocketAddr>) -> io::Result<Vec<Way>> {
    let flags = SocketFlags::CLOEXEC | SocketFlags::NONBLOCK;
    let way = |at: SocketAddr| {
        let family = if at.is_ipv4() { AddressFamily::INET } else { AddressFamily::INET6 };
        let socket = socket_with(family, SocketType::STREAM, flags, None)?;
        Ok(Way { socket, at })
    };
    // If one address family is unavailable, the other may still work.
    let opened: Vec<io::Result<Way>> = ways.into_iter().map(way).collect();
    if opened.iter().any(Result::is_ok) {
        return Ok(opened.into_iter().flatten().collect());
    }
    opened.into_iter().collect()
}

/// The network namespace of a process, if it differs from that of the current process.
fn network(pid: i32) -> io::Result<Option<File>> {
    let (own, other) = ("/proc/self/ns/net", format!("/proc/{pid}/ns/net"));
    if fs::read_link(own)? == fs::read_link(&other)? {
        return Ok(None);
    }
    File::open(other).map(Some)
}

/// Creates the sockets in another network namespace, on a separate thread that exits afterwards.
fn inside(network: File, ways: Vec<SocketAddr>) -> io::Result<Vec<Way>> {
    let thread = thread::Builder::new().name("forward".to_owned()).spawn(move || {
        move_into_link_name_space(network.as_fd(), Some(LinkNameSpaceType::Network))?;
        open(ways)
    })?;
    thread.join().unwrap_or_else(|_panic| Err(io::Error::other("the helper thread panicked")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test(one_thread)]
    async fn a_connection_to_itself_is_refused() {
        let socket = TcpSocket::new_v4().unwrap();
        socket.bind("127.0.0.1:0".parse().unwrap()).unwrap();
        let address = socket.local_addr().unwrap();
        let itself = socket.connect(address).await.unwrap();
        let error = to_another(itself).unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::ConnectionRefused);
    }
}
