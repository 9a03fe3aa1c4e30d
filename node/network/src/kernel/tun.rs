//! TUN and TAP devices: interfaces whose packets a program reads and writes.
//!
//! The device delivers whole TCP segments of up to 64 KiB, with a header that says how to cut them. It accepts
//! segments in the same form. This avoids most of the per-packet cost of small packets. Packets of TAP devices
//! also have an Ethernet header, whose destination identifies the next hop.

use std::fs::{File, OpenOptions};
use std::io::{self, IoSlice, Read as _, Write as _};
use std::os::fd::{AsFd, AsRawFd as _, BorrowedFd};

use super::link::Ethernet;

/// Length of the `struct virtio_net_hdr` at the start of every packet.
pub(crate) const HEADER: usize = 10;

/// A TUN device. The device persists when this process exits, so that the kernel keeps the routes and connections
/// that use the device.
#[derive(Debug)]
pub(crate) struct Tun(File);

impl AsFd for Tun {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.0.as_fd()
    }
}

impl Tun {
    /// Opens or creates the device of this name in the namespace of the calling thread.
    pub(crate) fn open(name: &str) -> io::Result<Self> {
        let file = OpenOptions::new().read(true).write(true).open("/dev/net/tun")?;
        set_up(&file, name, libc::IFF_TUN)?;
        Ok(Self(file))
    }

    /// Writes the next packet with its header to `buffer`.
    pub(crate) fn read(&self, buffer: &mut [u8]) -> io::Result<usize> {
        (&self.0).read(buffer)
    }

    /// Gives a packet to the kernel.
    pub(crate) fn write(&self, header: &[u8; HEADER], packet: &[u8]) -> io::Result<()> {
        (&self.0).write_vectored(&[IoSlice::new(header), IoSlice::new(packet)]).map(drop)
    }
}

/// Length of the Ethernet header, and the values of its last field (EtherType) for IPv4 and IPv6.
const LINK_HEADER: usize = 14;
const IPV4: [u8; 2] = [8, 0];
const IPV6: [u8; 2] = [0x86, 0xdd];

/// A packet from a TAP device: the MAC address of the next hop, the virtio header, and the packet itself.
pub(crate) type TapPacket<'a> = (Ethernet, [u8; HEADER], &'a [u8]);

/// A TAP device. Like a [`Tun`], the device persists when this process exits.
#[derive(Debug)]
pub(crate) struct Tap(File);

impl Tap {
    /// Opens or creates the device of this name in the namespace of the calling thread.
    pub(crate) fn open(name: &str) -> io::Result<Self> {
        let file = OpenOptions::new().read(true).write(true).open("/dev/net/tun")?;
        set_up(&file, name, libc::IFF_TAP)?;
        Ok(Self(file))
    }

    /// Waits for a packet. Returns the MAC address of its next hop, the virtio header in the form that a TUN
    /// device uses, and the packet. Returns `None` if the packet is not an IP packet.
    pub(crate) fn read<'a>(&self, buffer: &'a mut [u8]) -> io::Result<Option<TapPacket<'a>>> {
        let length = (&self.0).read(buffer)?;
        Ok(without_link(&buffer[..length]))
    }

    /// Gives a packet to the kernel, as if it came from `hop`.
    pub(crate) fn write(
        &self,
        (hop, to): (Ethernet, Ethernet),
        header: &[u8; HEADER],
        packet: &[u8],
    ) -> io::Result<()> {
        let kind = if packet.first().is_some_and(|first| first >> 4 == 6) { IPV6 } else { IPV4 };
        let link = [&to[..], &hop, &kind].concat();
        let header = moved(*header, |place, length| place + length);
        let parts = [IoSlice::new(&header), IoSlice::new(&link), IoSlice::new(packet)];
        (&self.0).write_vectored(&parts).map(drop)
    }
}

/// Removes the Ethernet header.
fn without_link(frame: &[u8]) -> Option<TapPacket<'_>> {
    let (header, frame) = frame.split_first_chunk::<HEADER>()?;
    let (link, packet) = frame.split_first_chunk::<LINK_HEADER>()?;
    let (to, _) = link.split_first_chunk()?;
    let is_ip = link.ends_with(&IPV4) || link.ends_with(&IPV6);
    is_ip.then(|| (*to, moved(*header, u16::saturating_sub), packet))
}

/// Shifts the offsets in a virtio header by the length of the Ethernet header.
fn moved(mut header: [u8; HEADER], by: impl Fn(u16, u16) -> u16) -> [u8; HEADER] {
    const LENGTH: u16 = 14;
    // The fields at bytes 2 and 6 hold the length of all headers and the start of the checksummed part. A field
    // that is unused is 0.
    for at in [2, 6] {
        let place = u16::from_le_bytes([header[at], header[at + 1]]);
        if place > 0 {
            header[at..at + 2].copy_from_slice(&by(place, LENGTH).to_le_bytes());
        }
    }
    header
}

#[expect(unsafe_code, reason = "rustix has no TUN devices")]
fn set_up(file: &File, name: &str, kind: libc::c_int) -> io::Result<()> {
    let checked = |result| if result < 0 { Err(io::Error::last_os_error()) } else { Ok(()) };
    // SAFETY: all fields may be zero.
    let mut request: libc::ifreq = unsafe { std::mem::zeroed() };
    // The last byte stays zero.
    let last = request.ifr_name.len() - 1;
    for (to, from) in request.ifr_name[..last].iter_mut().zip(name.bytes()) {
        *to = libc::c_char::from_ne_bytes([from]);
    }
    let kind = kind | libc::IFF_NO_PI | libc::IFF_VNET_HDR;
    request.ifr_ifru.ifru_flags = i16::try_from(kind).unwrap_or_default();
    let offloads = libc::TUN_F_CSUM | libc::TUN_F_TSO4 | libc::TUN_F_TSO6;
    let device = file.as_raw_fd();
    // SAFETY: the request lives through the calls and has the type that the first ioctl expects. The other two
    // ioctls take a number.
    unsafe {
        checked(libc::ioctl(device, libc::TUNSETIFF as _, &raw const request))?;
        checked(libc::ioctl(device, libc::TUNSETOFFLOAD as _, libc::c_ulong::from(offloads)))?;
        checked(libc::ioctl(device, libc::TUNSETPERSIST as _, 1 as libc::c_ulong))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lengths_do_not_count_the_ethernet_header() {
        let header = [1, 1, 54, 0, 100, 0, 34, 0, 16, 0];
        let link = [[2; 6], [4; 6]].concat();
        let frame = [&header[..], &link, &IPV4, b"packet"].concat();
        let expected = ([2; 6], [1, 1, 40, 0, 100, 0, 20, 0, 16, 0], &b"packet"[..]);
        assert_eq!(without_link(&frame), Some(expected));
        assert_eq!(moved(expected.1, |place, length| place + length), header);
        let other = [&header[..], &link, &[8, 6], b"packet"].concat();
        assert_eq!((without_link(&other), without_link(&frame[..20])), (None, None));
    }
}
