//! Asks a peer's kernel whether it runs, and whether a process still listens on the peer's port.
//!
//! The answer is ICMP's "port unreachable", which is not authenticated. Each probe has a new socket, so a forged
//! answer has to name a random port within milliseconds.

use std::io::{self, ErrorKind};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::time::Duration;

use tokio::io::Interest;
use tokio::net::{TcpStream, UdpSocket};
use tokio::time::timeout;

/// Too short for a QUIC packet, so a running node drops it. It has the bit by which firewalls recognize QUIC.
const PROBE: [u8; 1] = [0x40];
/// The wait for the kernel's answer, besides the time for the link.
const PATIENCE: Duration = Duration::from_millis(20);
/// The time for a link whose round trip is unknown.
const UNKNOWN_LINK: Duration = Duration::from_millis(1500);

/// Whether a packet from the address `from` to `to` is refused.
pub(super) async fn is_closed(from: IpAddr, mut to: SocketAddr, link: Duration) -> bool {
    to.set_ip(to.ip().to_canonical());
    let from: IpAddr = match to {
        _ if from.is_ipv4() == to.is_ipv4() => from,
        SocketAddr::V4(_) => Ipv4Addr::UNSPECIFIED.into(),
        SocketAddr::V6(_) => Ipv6Addr::UNSPECIFIED.into(),
    };
    let answer = timeout(PATIENCE + link, probe(from, to)).await;
    matches!(answer, Ok(Ok(Some(error))) if error.kind() == ErrorKind::ConnectionRefused)
}

/// Whether a kernel answers at `to`. A frozen or locked daemon may keep its UDP port open, but its kernel still
/// accepts or refuses a TCP connection.
pub(super) async fn is_machine_up(from: IpAddr, to: SocketAddr) -> bool {
    let connect = timeout(UNKNOWN_LINK, TcpStream::connect(to));
    let (is_refused, connection) = tokio::join!(is_closed(from, to, UNKNOWN_LINK), connect);
    let error = connection.map(|it| it.err().map(|error| error.kind()));
    is_refused || matches!(error, Ok(None | Some(ErrorKind::ConnectionRefused)))
}

async fn probe(from: IpAddr, to: SocketAddr) -> io::Result<Option<io::Error>> {
    let socket = UdpSocket::bind((from, 0)).await?;
    socket.connect(to).await?;
    socket.send(&PROBE).await?;
    socket.ready(Interest::ERROR).await?;
    socket.take_error()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::conformance::LONG;

    #[tokio::test]
    async fn a_silent_port_is_closed_only_once_its_socket_is_gone() {
        let socket = UdpSocket::bind("127.0.0.77:0").await.unwrap();
        let (from, to) = (Ipv4Addr::LOCALHOST.into(), socket.local_addr().unwrap());
        assert!(!is_closed(from, to, Duration::ZERO).await);
        drop(socket);
        assert!(is_closed(from, to, LONG).await);
    }

    #[tokio::test]
    async fn a_machine_is_up_although_its_open_port_is_silent() {
        let socket = UdpSocket::bind("127.0.0.78:0").await.unwrap();
        assert!(is_machine_up(Ipv4Addr::LOCALHOST.into(), socket.local_addr().unwrap()).await);
    }
}
