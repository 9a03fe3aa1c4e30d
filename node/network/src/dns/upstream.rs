//! Forwards queries for names outside the cluster to upstream DNS servers.

use std::collections::VecDeque;
use std::fs::File;
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, SocketAddrV6, TcpStream, UdpSocket};
use std::path::Path;
use std::time::{Duration, Instant};

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use swarm_file::system_text;

use super::message::{Question, STREAM, Transport, code};
use super::stream;
use crate::kernel::{Links, within};
use crate::time::now;

pub(super) const PORT: u16 = 53;
/// The file that lists the host's DNS servers, and the maximum number of servers that the C library uses.
const LIST: &str = "/etc/resolv.conf";
const SERVERS_MAX: usize = 3;
/// After this time the next server is asked, although the previous server may still answer. If there is only one
/// server, that server is asked again, because packets can get lost.
const NEXT_AFTER: Duration = Duration::from_millis(450);

/// A server, and the network from which it is asked.
#[derive(Debug, Clone, Copy)]
pub(super) struct Upstream<'a> {
    pub(super) address: SocketAddr,
    /// The network namespace of a container; `None` for the host's network.
    pub(super) from: Option<&'a File>,
}

impl Upstream<'_> {
    /// Runs `open` in the network from which the server is asked.
    fn socket<T: Send>(&self, open: impl FnOnce() -> io::Result<T> + Send) -> io::Result<T> {
        match self.from {
            Some(namespace) => within(namespace, open),
            None => open(),
        }
    }
}

/// The text of the host's `resolv.conf`.
pub(super) fn of_host() -> String {
    text_of(Path::new(LIST))
}

fn text_of(file: &Path) -> String {
    system_text::read(file).unwrap_or_default()
}

/// The servers in the text of a `resolv.conf`.
pub(super) fn servers(list: &str) -> Vec<SocketAddr> {
    let server = |line: &str| {
        let mut words = line.split_whitespace();
        let address =
            words.next().filter(|word| *word == "nameserver").and_then(|_| words.next())?;
        socket_address(address)
    };
    list.lines().filter_map(server).collect()
}

/// Parses the address of a server. A link-local address is followed by `%` and the name or index of its interface,
/// and is unreachable without that interface.
fn socket_address(text: &str) -> Option<SocketAddr> {
    let (address, interface) = text.split_once('%').unwrap_or((text, "0"));
    match address.parse::<IpAddr>().ok()? {
        IpAddr::V4(address) => Some(SocketAddr::from((address, PORT))),
        IpAddr::V6(address) => {
            let index =
                interface.parse::<u32>().ok().or_else(|| Links::here().ok()?.index(interface));
            Some(SocketAddr::V6(SocketAddrV6::new(address, PORT, 0, index.unwrap_or(0))))
        }
    }
}

/// Forwards a question unchanged, and returns the first useful answer, or else a server's error response. `None`
/// if no server responds before `until`.
pub(super) fn ask(
    servers: &[Upstream<'_>],
    question: &Question,
    message: &[u8],
    transport: Transport,
    until: Instant,
) -> Option<Vec<u8>> {
    let servers = servers.iter().take(SERVERS_MAX).copied();
    match transport {
        Transport::Udp => by_udp(servers, question, message, until),
        Transport::Tcp => by_tcp(&servers.collect::<Vec<_>>(), question, message, until),
    }
}

/// How a message from a server is used.
#[derive(Debug, PartialEq, Eq)]
enum Verdict {
    Answer,
    /// The server does not know whether the name exists. Another server may know.
    Failure,
    /// The message does not belong to the question.
    Noise,
}

fn judge(question: &Question, message: &[u8]) -> Verdict {
    /// FORMERR, SERVFAIL, NOTIMP and REFUSED.
    const FAILURES: [u8; 4] = [1, 2, 4, 5];
    if !question.is_answered_by(message) {
        Verdict::Noise
    } else if FAILURES.contains(&code(message)) {
        Verdict::Failure
    } else {
        Verdict::Answer
    }
}

/// A server that was asked, or will be.
struct Server<'a> {
    upstream: Upstream<'a>,
    socket: Option<UdpSocket>,
}

impl Server<'_> {
    /// Sends the query. Each query has its own socket, whose random port protects against forged answers.
    fn ask(&mut self, message: &[u8]) -> io::Result<()> {
        if self.socket.is_none() {
            let any: IpAddr = match self.upstream.address {
                SocketAddr::V4(_) => Ipv4Addr::UNSPECIFIED.into(),
                SocketAddr::V6(_) => Ipv6Addr::UNSPECIFIED.into(),
            };
            let socket = self.upstream.socket(|| UdpSocket::bind((any, 0)))?;
            socket.connect(self.upstream.address)?;
            socket.set_nonblocking(true)?;
            self.socket = Some(socket);
        }
        self.socket.as_ref().map_or(Ok(0), |socket| socket.send(message)).map(drop)
    }

    /// The next message; `None` if there is none yet.
    fn receive<'a>(&self, buffer: &'a mut [u8]) -> io::Result<Option<&'a [u8]>> {
        let Some(socket) = &self.socket else { return Ok(None) };
        match socket.recv(buffer) {
            Ok(length) => Ok(Some(&buffer[..length])),
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => Ok(None),
            Err(error) => Err(error),
        }
    }
}

/// Asks the servers in turn until the deadline. A late answer of an earlier server is still accepted.
fn by_udp<'a>(
    servers: impl Iterator<Item = Upstream<'a>>,
    question: &Question,
    message: &[u8],
    until: Instant,
) -> Option<Vec<u8>> {
    let mut servers: VecDeque<Server<'_>> =
        servers.map(|upstream| Server { upstream, socket: None }).collect();
    let (mut buffer, mut failure) = (vec![0; STREAM], None);
    while now() < until
        && let Some(mut server) = servers.pop_front()
    {
        if server.ask(message).is_err() {
            continue;
        }
        servers.push_back(server);
        let (next, asked) = (until.min(now() + NEXT_AFTER), servers.len());
        // If a server cannot help, the next one is asked at once.
        while servers.len() == asked && wait(&servers, next) {
            let mut answer = None;
            servers.retain(|server| match server.receive(&mut buffer) {
                Ok(None) => true,
                Ok(Some(message)) => match judge(question, message) {
                    Verdict::Answer => {
                        answer = Some(message.to_vec());
                        true
                    }
                    Verdict::Failure => {
                        failure = Some(message.to_vec());
                        false
                    }
                    Verdict::Noise => true,
                },
                // The server is unreachable, or nothing listens on its port.
                Err(_) => false,
            });
            if answer.is_some() {
                return answer;
            }
        }
    }
    failure
}

/// Asks the servers over TCP, one after the other. The time until the deadline is divided among the servers.
fn by_tcp(
    servers: &[Upstream<'_>],
    question: &Question,
    message: &[u8],
    until: Instant,
) -> Option<Vec<u8>> {
    let mut failure = None;
    for (server, others) in servers.iter().zip((1..=servers.len()).rev()) {
        let began = now();
        let share = until.saturating_duration_since(began) / u32::try_from(others).unwrap_or(1);
        let ask = || {
            let mut stream =
                server.socket(|| TcpStream::connect_timeout(&server.address, share))?;
            let until = began + share;
            stream::write(&mut stream, message, until)?;
            stream::read(&mut stream, until)
        };
        let Ok(answer) = ask() else { continue };
        match judge(question, &answer) {
            Verdict::Answer => return Some(answer),
            Verdict::Failure => failure = Some(answer),
            Verdict::Noise => {}
        }
    }
    failure
}

/// Waits for a message. Returns false if there is none before `until`.
fn wait(servers: &VecDeque<Server<'_>>, until: Instant) -> bool {
    let left = until.saturating_duration_since(now());
    let sockets = servers.iter().filter_map(|server| server.socket.as_ref());
    let mut sockets: Vec<_> = sockets.map(|socket| PollFd::new(socket, PollFlags::IN)).collect();
    let Ok(timeout) = Timespec::try_from(left) else { return false };
    // If `poll` is interrupted, the result is true, so that the caller waits again. The time is checked first, so
    // that a server that never stops sending cannot extend the time limit.
    !left.is_zero() && poll(&mut sockets, Some(&timeout)).map_or(true, |ready| ready > 0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn servers_are_read_as_the_c_library_does() {
        let list = "# nameserver 10.0.0.9\nsearch lan\nnameserver 10.0.0.1\n\tnameserver fe80::1%lo # x\nnameserver x";
        let expect: [SocketAddr; 2] =
            ["10.0.0.1:53".parse().unwrap(), "[fe80::1%1]:53".parse().unwrap()];
        assert_eq!(servers(list), expect);
        assert_eq!(socket_address("fe80::1%7"), "[fe80::1%7]:53".parse().ok());
    }

    #[test]
    fn a_comment_in_latin_1_does_not_hide_the_servers() {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(file.path(), b"# B\xfcro\nnameserver 10.0.0.1\n").unwrap();
        assert_eq!(
            servers(&text_of(file.path())),
            [SocketAddr::from((Ipv4Addr::new(10, 0, 0, 1), PORT))]
        );
    }
}
