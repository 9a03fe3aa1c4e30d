//! Lets a test open sockets in the network namespaces of hosts and containers.
//!
//! To show that a datagram does not arrive, a test sends a second datagram after it. The second datagram must then
//! be the first to arrive.

use std::fs::File;
use std::io::{BufRead as _, BufReader};
use std::net::{Ipv4Addr, SocketAddr, UdpSocket};
use std::os::fd::AsFd as _;
use std::process::Stdio;
use std::thread;

use rustix::thread::{LinkNameSpaceType, move_into_link_name_space};
use swarm_model::id::TaskId;

use crate::hosts::{Host, PATIENCE, run};

/// A network namespace.
pub(crate) struct Place(File);

impl Place {
    pub(crate) fn named(name: &str) -> Self {
        Self(File::open(format!("/run/netns/{name}")).unwrap())
    }

    /// Starts a container that does nothing.
    pub(crate) fn container(host: &mut Host, (task, address): (TaskId, Ipv4Addr)) -> Self {
        let mut command = host.container(task, address, &["sh", "-c", "echo; exec cat"]);
        let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
        BufReader::new(child.stdout.take().unwrap()).read_line(&mut String::new()).unwrap();
        let network = File::open(format!("/proc/{}/ns/net", child.id())).unwrap();
        host.children.push(child);
        Self(network)
    }

    /// Runs `work` in this network namespace. Sockets and processes that `work` creates stay in the namespace.
    pub(crate) fn run<T: Send>(&self, work: impl FnOnce() -> T + Send) -> T {
        let inside = || {
            move_into_link_name_space(self.0.as_fd(), Some(LinkNameSpaceType::Network)).unwrap();
            work()
        };
        thread::scope(|scope| scope.spawn(inside).join().unwrap())
    }

    /// A UDP socket in this namespace.
    pub(crate) fn socket(&self, at: &str) -> UdpSocket {
        let socket = self.run(|| UdpSocket::bind(at).unwrap());
        socket.set_read_timeout(Some(PATIENCE)).unwrap();
        socket
    }
}

/// Runs `ip` in a network namespace.
pub(crate) fn ip(network: &str, words: &str) {
    run("ip", &["-n", network].into_iter().chain(words.split(' ')).collect::<Vec<_>>());
}

/// Receives a datagram, which must have this text. Returns its sender.
#[track_caller]
pub(crate) fn receives(socket: &UdpSocket, expected: &str) -> SocketAddr {
    let mut text = [0; 128];
    let (length, from) = socket.recv_from(&mut text).expect(expected);
    assert_eq!(String::from_utf8_lossy(&text[..length]), expected, "from {from}");
    from
}
