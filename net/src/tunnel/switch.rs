//! Gives a QUIC endpoint *virtual addresses*, whose packets go through a [`Pipe`] instead of the UDP socket.
//!
//! Virtual addresses lie in IPv4's multicast range, where no peer can be. Packets of other addresses pass without
//! a lock or a copy.

use std::collections::BTreeMap;
use std::io::{self, IoSliceMut};
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::pin::Pin;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll};

use bytes::Bytes;
use quinn::udp::{RecvMeta, Transmit};
use quinn::{AsyncUdpSocket, UdpPoller};
use ring::hmac;
use tokio_util::sync::CancellationToken;

use super::queue::FairQueue;

/// The longest packet in a pipe, which is QUIC's minimum. Probes for a larger MTU never leave the node.
pub(crate) const PACKET_MAX: usize = 1200;

/// What an address stands for, from the best way to the worst.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Way {
    Udp,
    Tcp,
    Relay,
}

impl Way {
    pub(crate) fn of(addr: SocketAddr) -> Self {
        match key(addr) {
            None => Self::Udp,
            Some(key) if key & 1 == 1 => Self::Tcp,
            Some(_) => Self::Relay,
        }
    }
}

/// The number of a virtual address; `None` for a real address.
fn key(addr: SocketAddr) -> Option<u128> {
    let IpAddr::V4(ip) = addr.ip().to_canonical() else { return None };
    ip.is_multicast().then(|| (u128::from(ip.to_bits()) << 16) | u128::from(addr.port()))
}

fn address(key: u128, is_ipv6: bool) -> SocketAddr {
    let [.., a, b, c, d, high, low] = key.to_be_bytes();
    let ip = Ipv4Addr::new(a, b, c, d);
    let ip: IpAddr = if is_ipv6 { ip.to_ipv6_mapped().into() } else { ip.into() };
    SocketAddr::new(ip, u16::from_be_bytes([high, low]))
}

/// The virtual addresses of one endpoint.
#[derive(Debug)]
pub struct Switch {
    secret: hmac::Key,
    tables: Mutex<Tables>,
    inbox: FairQueue,
    /// The bytes that were received and sent, with the headers of IP.
    pub(crate) traffic: (AtomicU64, AtomicU64),
    /// Cancelled when the endpoint has dropped its socket.
    pub(crate) closed: CancellationToken,
}

#[derive(Debug, Default)]
struct Tables {
    outlets: BTreeMap<u128, Arc<Outlet>>,
    vouchers: BTreeMap<u128, usize>,
}

#[derive(Debug)]
pub(crate) struct Outlet {
    /// The packets that the endpoint sends to the address.
    pub(crate) queue: FairQueue,
    /// Cancelled when the endpoint is gone, or another pipe has taken the address.
    pub(crate) ended: CancellationToken,
    origin: Option<SocketAddr>,
}

impl Switch {
    /// Wraps the socket of an endpoint. With the same `secret`, a restarted endpoint keeps its virtual address at
    /// the other end of a tunnel, and can reset its old connections.
    pub fn around(
        socket: Arc<dyn AsyncUdpSocket>,
        secret: &[u8; 32],
    ) -> (Arc<Self>, Arc<dyn AsyncUdpSocket>) {
        let switch = Arc::new(Self {
            secret: hmac::Key::new(hmac::HMAC_SHA256, secret),
            tables: Mutex::default(),
            inbox: FairQueue::default(),
            traffic: Default::default(),
            closed: CancellationToken::new(),
        });
        let is_ipv6 = socket.local_addr().is_ok_and(|it| it.is_ipv6());
        (switch.clone(), Arc::new(Socket { udp: socket, switch, is_ipv6 }))
    }

    fn tables(&self) -> MutexGuard<'_, Tables> {
        self.tables.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// A number that follows from `name`, and that nobody else can predict.
    pub(super) fn derive(&self, name: &str) -> u128 {
        let tag = hmac::sign(&self.secret, name.as_bytes());
        u128::from_be_bytes(*tag.as_ref().first_chunk().expect("the tag has 32 bytes"))
    }

    /// Opens a pipe, and ends an earlier one of this name. The same name always gets the same address.
    pub(crate) fn pipe(self: &Arc<Self>, way: Way, name: &str, origin: Option<SocketAddr>) -> Pipe {
        // The fixed bits select the multicast range, and a port other than 0.
        let key =
            (self.derive(name) & 0x0fff_ffff_fffe) | 0xe000_0000_8000 | u128::from(way == Way::Tcp);
        let ended = self.closed.child_token();
        let outlet = Arc::new(Outlet { queue: FairQueue::default(), ended, origin });
        let earlier = self.tables().outlets.insert(key, outlet.clone());
        earlier.inspect(|it| it.ended.cancel());
        Pipe { switch: self.clone(), key, outlet }
    }

    /// The real address behind `addr`: for an accepted tunnel, that of its TCP peer. Unspecified if there is none.
    pub fn origin(&self, addr: SocketAddr) -> SocketAddr {
        let Some(key) = key(addr) else { return addr };
        let origin = self.tables().outlets.get(&key).and_then(|it| it.origin);
        origin.unwrap_or((Ipv4Addr::UNSPECIFIED, 0).into())
    }

    /// States that the peer at `addr` has authenticated. An accepted tunnel without a voucher is soon closed.
    pub fn vouch(self: &Arc<Self>, addr: SocketAddr) -> Option<Voucher> {
        let key = key(addr)?;
        *self.tables().vouchers.entry(key).or_default() += 1;
        Some(Voucher(self.clone(), key))
    }
}

/// Keeps a tunnel open until it is dropped.
#[derive(Debug)]
pub struct Voucher(Arc<Switch>, u128);

impl Drop for Voucher {
    fn drop(&mut self) {
        let vouchers = &mut self.0.tables().vouchers;
        if let Some(count @ 2..) = vouchers.remove(&self.1) {
            vouchers.insert(self.1, count - 1);
        }
    }
}

/// The other side of one virtual address.
#[derive(Debug)]
pub(crate) struct Pipe {
    pub(super) switch: Arc<Switch>,
    key: u128,
    pub(crate) outlet: Arc<Outlet>,
}

impl Pipe {
    pub(crate) fn address(&self) -> SocketAddr {
        address(self.key, false)
    }

    /// Gives the endpoint a packet from this address.
    pub(crate) fn deliver(&self, packet: Bytes) {
        if (1..=PACKET_MAX).contains(&packet.len()) {
            self.switch.inbox.push(self.key, packet, 0);
        }
    }

    pub(super) fn is_vouched(&self) -> bool {
        self.switch.tables().vouchers.contains_key(&self.key)
    }
}

impl Drop for Pipe {
    fn drop(&mut self) {
        let outlets = &mut self.switch.tables().outlets;
        if outlets.get(&self.key).is_some_and(|it| Arc::ptr_eq(it, &self.outlet)) {
            outlets.remove(&self.key);
        }
    }
}

#[derive(Debug)]
struct Socket {
    udp: Arc<dyn AsyncUdpSocket>,
    switch: Arc<Switch>,
    is_ipv6: bool,
}

/// Counts `bytes` that travel in UDP packets of the size `stride`.
fn count(counter: &AtomicU64, peer: SocketAddr, bytes: usize, stride: usize) {
    let headers = if peer.ip().to_canonical().is_ipv4() { 28 } else { 48 };
    counter.fetch_add((bytes + bytes.div_ceil(stride.max(1)) * headers) as u64, Ordering::Relaxed);
}

impl AsyncUdpSocket for Socket {
    fn create_io_poller(self: Arc<Self>) -> Pin<Box<dyn UdpPoller>> {
        self.udp.clone().create_io_poller()
    }

    // quinn holds its locks during this call, so the packets are only queued here.
    fn try_send(&self, transmit: &Transmit<'_>) -> io::Result<()> {
        let stride = transmit.segment_size.unwrap_or(transmit.contents.len());
        let Some(key) = key(transmit.destination) else {
            self.udp.try_send(transmit)?;
            count(&self.switch.traffic.1, transmit.destination, transmit.contents.len(), stride);
            return Ok(());
        };
        let outlet = self.switch.tables().outlets.get(&key).cloned();
        if let Some(outlet) = outlet {
            for packet in transmit.contents.chunks(stride.max(1)) {
                if packet.len() <= PACKET_MAX {
                    outlet.queue.push(0, Bytes::copy_from_slice(packet), 0);
                }
            }
        }
        Ok(())
    }

    fn poll_recv(
        &self,
        context: &mut Context<'_>,
        buffers: &mut [IoSliceMut<'_>],
        metas: &mut [RecvMeta],
    ) -> Poll<io::Result<usize>> {
        // Pipes get at most half of the buffers, so that neither side starves the other.
        let mut piped = 0;
        while piped < buffers.len() / 2
            && let Poll::Ready((key, packet)) = self.switch.inbox.poll_pop(context)
        {
            let (len, addr) = (packet.len(), address(key, self.is_ipv6));
            buffers[piped][..len].copy_from_slice(&packet);
            metas[piped] = RecvMeta { addr, len, stride: len, ecn: None, dst_ip: None };
            piped += 1;
        }
        let metas = &mut metas[piped..];
        let received = match self.udp.poll_recv(context, &mut buffers[piped..], metas) {
            Poll::Ready(Ok(received)) => received,
            other if piped == 0 => return other,
            _ => 0,
        };
        for meta in &mut metas[..received] {
            count(&self.switch.traffic.0, meta.addr, meta.len, meta.stride);
            if key(meta.addr).is_some() {
                // The source is forged.
                meta.len = 0;
            }
        }
        Poll::Ready(Ok(piped + received))
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        self.udp.local_addr()
    }

    fn max_transmit_segments(&self) -> usize {
        self.udp.max_transmit_segments()
    }

    fn max_receive_segments(&self) -> usize {
        self.udp.max_receive_segments()
    }

    fn may_fragment(&self) -> bool {
        self.udp.may_fragment()
    }
}

impl Drop for Socket {
    fn drop(&mut self) {
        self.switch.closed.cancel();
    }
}
