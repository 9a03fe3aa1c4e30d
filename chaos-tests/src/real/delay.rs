//! Delays and loses the UDP packets of this program's own network namespace, also on kernels without netem.
//!
//! A packet socket gets a copy of each packet, and nft drops the original. The copy is sent again later, with a
//! time to live that nft lets pass.

use std::collections::VecDeque;
use std::net::{Ipv4Addr, UdpSocket};
use std::os::fd::AsFd as _;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use rustix::net::{AddressFamily, Protocol, SocketType, eth, ipproto, socket, sockopt};
use rustix::thread::{LinkNameSpaceType, move_into_link_name_space};
use swarm_net::task::TaskGroup;
use tokio::task::AbortHandle;
use tokio::time::{Instant, sleep_until};

use super::{Partition, network};
use crate::sim::chance::Chance;

/// The time to live of a packet that was already delayed.
const DELAYED: u8 = 33;
/// The protocol number of UDP.
const UDP: u8 = 17;
/// Bytes of packets that may wait for this program.
const BUFFER: usize = 8 << 20;

/// Delays packets as long as the value exists.
#[derive(Debug)]
pub struct Delay {
    originals: Partition,
    relay: AbortHandle,
}

impl Delay {
    /// Delays each packet by `one_way`, and loses `loss` percent of the packets.
    ///
    /// # Errors
    /// When this program has no network namespace of its own, or may not open raw sockets.
    pub fn start(one_way: Duration, loss: u32, chance: Chance, tasks: &TaskGroup) -> Result<Self> {
        ensure!(
            network::is_own(),
            "only the packets of a separate network namespace may be delayed"
        );
        let (copies, out) = sockets()?;
        let copies = tokio::net::UdpSocket::from_std(copies)?;
        let originals = Partition::everywhere(&format!("ip protocol udp ip ttl != {DELAYED}"))?;
        let relay = tasks.spawn("delay", relay(copies, out, one_way, loss, chance));
        Ok(Self { originals, relay })
    }

    /// Number of packets that were delayed or lost so far.
    ///
    /// # Errors
    /// When nft fails.
    pub fn hit(&self) -> Result<u64> {
        self.originals.hit()
    }
}

impl Drop for Delay {
    fn drop(&mut self) {
        self.relay.abort();
    }
}

/// Sends a delayed copy of each UDP packet that arrives in the network namespace `router`, until the returned task
/// is aborted. The caller makes the router drop the originals.
///
/// # Errors
/// When this program may not enter the namespace or open raw sockets.
pub fn delay_in(router: &str, one_way: Duration, tasks: &TaskGroup) -> Result<AbortHandle> {
    let namespace = std::fs::File::open(format!("/run/netns/{router}"))?;
    let opened = std::thread::spawn(move || {
        move_into_link_name_space(namespace.as_fd(), Some(LinkNameSpaceType::Network))?;
        sockets()
    });
    let (copies, out) = opened.join().ok().context("the thread panicked")??;
    let copies = tokio::net::UdpSocket::from_std(copies)?;
    Ok(tasks.spawn("delay", relay(copies, out, one_way, 0, Chance::new(0, "delay"))))
}

/// The socket that receives the copies, and the socket that sends them.
fn sockets() -> Result<(UdpSocket, UdpSocket)> {
    let copies = open(AddressFamily::PACKET, SocketType::DGRAM, eth::IP)?;
    sockopt::set_socket_recv_buffer_size(&copies, BUFFER)?;
    Ok((copies, open(AddressFamily::INET, SocketType::RAW, ipproto::RAW)?))
}

/// A raw socket. Its calls for sending and receiving are the same as those of a UDP socket.
fn open(family: AddressFamily, kind: SocketType, protocol: Protocol) -> Result<UdpSocket> {
    let socket =
        UdpSocket::from(socket(family, kind, Some(protocol)).context("open a raw socket")?);
    rustix::io::fcntl_setfd(&socket, rustix::io::FdFlags::CLOEXEC)?;
    socket.set_nonblocking(true)?;
    Ok(socket)
}

async fn relay(
    copies: tokio::net::UdpSocket,
    out: UdpSocket,
    one_way: Duration,
    loss: u32,
    mut chance: Chance,
) {
    let mut waiting: VecDeque<(Instant, Ipv4Addr, Vec<u8>)> = VecDeque::new();
    let mut buffer = vec![0; 1 << 16];
    loop {
        let due = waiting.front().map(|(due, ..)| *due);
        tokio::select! {
            received = copies.recv(&mut buffer) => {
                if let Some((to, packet)) = received.ok().and_then(|length| again(&buffer[..length]))
                    && !chance.percent(loss)
                {
                    waiting.push_back((Instant::now() + one_way, to, packet));
                }
            }
            () = sleep_until(due.unwrap_or_else(Instant::now)), if due.is_some() => {
                if let Some((_, to, packet)) = waiting.pop_front() {
                    // A packet that cannot be sent is lost, as on a real link.
                    out.send_to(&packet, (to, 0)).ok();
                }
            }
        }
    }
}

/// The destination of an IPv4 `packet`, and the packet as it is sent again. `None` if it is not to be delayed.
fn again(packet: &[u8]) -> Option<(Ipv4Addr, Vec<u8>)> {
    let header: &[u8; 20] = packet.first_chunk()?;
    if header[9] != UDP || header[8] == DELAYED {
        return None;
    }
    let mut packet = packet.to_vec();
    packet[8] = DELAYED;
    // The loopback interface leaves UDP's checksum unfinished. Zero means that there is none.
    let checksum = usize::from(header[0] & 0x0f) * 4 + 6;
    packet.get_mut(checksum..checksum + 2)?.fill(0);
    Some((Ipv4Addr::new(header[16], header[17], header[18], header[19]), packet))
}
