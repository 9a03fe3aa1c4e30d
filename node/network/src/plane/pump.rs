//! The threads that move packets between the overlay device and the UDP socket.
//!
//! Waking a thread takes longer than forwarding a small packet. One thread therefore serves both directions, and
//! stays awake for a moment if it expects an answer. A second thread takes over the device during bulk transfers.
//! Only one of them reads the device at a time, so packets stay in order. Without traffic, both sleep.

use std::io::{self, IoSliceMut};
use std::os::fd::OwnedFd;
use std::sync::Arc;
use std::sync::mpsc::{SyncSender, sync_channel};
use std::thread;
use std::time::{Duration, Instant};

use quinn_udp::RecvMeta;
use rustix::event::{EventfdFlags, PollFd, PollFlags, Timespec, eventfd, poll};

use super::forward::{BATCH, Forwarder, PACKET, Source};
use crate::frames::Joined;
use crate::kernel::TUN_HEADER;
use crate::time::now;

/// The number of buffers for one receive call.
const BUFFERS: usize = 4;
/// This many waiting bytes or packets are a bulk transfer.
const BULK_BYTES: usize = 16 << 10;
const BULK_PACKETS: usize = 32;
/// A bulk transfer has ended after this many smaller batches in a row.
const CALM: u32 = 16;
/// How long the thread stays awake for an answer.
const ANSWER_WITHIN: Duration = Duration::from_micros(150);
/// Waiting in vain may take one part in this many of the time, on average over [`MEMORY`].
const WASTE: u32 = 100;
const MEMORY: Duration = Duration::from_millis(200);
/// The indexes of the two sources.
const SOCKET: usize = 0;
const DEVICE: usize = 1;

/// Limits the time that is spent on answers that do not come. Holds the moment at which that time is paid off.
#[derive(Debug, Clone, Copy)]
struct Allowance(Instant);

impl Allowance {
    fn is_left(self, now: Instant) -> bool {
        self.0 < now + MEMORY
    }

    fn waste(&mut self, now: Instant, time: Duration) {
        self.0 = self.0.max(now) + time.min(MEMORY) * WASTE;
    }
}

/// The buffers of a thread that reads the device.
struct Outbound {
    packet: Vec<u8>,
    frames: Vec<u8>,
}

impl Outbound {
    fn new() -> Self {
        Self { packet: vec![0; PACKET], frames: Vec::with_capacity(BATCH) }
    }

    /// Sends the waiting packets. Stops early and returns true if they are a bulk transfer.
    fn drain(&mut self, forwarder: &Forwarder) -> bool {
        let mut bytes = 0;
        for _ in 0..BULK_PACKETS {
            let Ok(length) = forwarder.wire.devices.overlay.read(&mut self.packet) else {
                return false;
            };
            if let Some((header, packet)) = self.packet[..length].split_first_chunk::<TUN_HEADER>()
            {
                forwarder.forward(*header, packet, &mut self.frames);
            }
            bytes += length;
            if bytes >= BULK_BYTES {
                break;
            }
        }
        true
    }
}

/// Starts both threads.
pub(super) fn start(forwarder: &Arc<Forwarder>) -> io::Result<()> {
    rustix::io::ioctl_fionbio(&forwarder.wire.devices.overlay, true)?;
    let ((lend, loans), returned) = (sync_channel(1), eventfd(0, EventfdFlags::CLOEXEC)?);
    let (first, second, give_back) = (forwarder.clone(), forwarder.clone(), returned.try_clone()?);
    thread::Builder::new().name("bulk-out".to_owned()).spawn(move || {
        let mut outbound = Outbound::new();
        for () in loans {
            send_bulk(&second, &mut outbound);
            rustix::io::write(&give_back, &1_u64.to_ne_bytes()).ok();
        }
    })?;
    thread::Builder::new()
        .name("frames".to_owned())
        .spawn(move || serve(&first, &lend, &returned))
        .map(drop)
}

fn send_bulk(forwarder: &Forwarder, outbound: &mut Outbound) {
    let mut calm = 0;
    while calm < CALM {
        poll(&mut [PollFd::new(&forwarder.wire.devices.overlay, PollFlags::IN)], None).ok();
        calm = if outbound.drain(forwarder) { 0 } else { calm + 1 };
    }
}

/// Serves both directions. `lend` hands the device to the second thread, until `returned` is readable.
fn serve(forwarder: &Forwarder, lend: &SyncSender<()>, returned: &OwnedFd) {
    let (mut outbound, mut joined) = (Outbound::new(), Joined::default());
    let mut buffers = [(); BUFFERS].map(|()| vec![0; 65_536]);
    let (mut is_lent, mut expected, mut allowances) = (false, None, [Allowance(now()); 2]);
    loop {
        let device = match is_lent {
            true => PollFd::new(returned, PollFlags::IN),
            false => PollFd::new(&forwarder.wire.devices.overlay, PollFlags::IN),
        };
        let mut sources = [PollFd::new(&forwarder.wire.socket, PollFlags::IN), device];
        let is_ready =
            expected.is_some_and(|at: usize| linger(&mut sources, at, &mut allowances[at]));
        if !is_ready && poll(&mut sources, None).is_err() {
            continue;
        }
        let [has_frames, has_packets] = sources.map(|it| !it.revents().is_empty());
        let is_bulk = has_frames && receive(forwarder, &mut buffers, &mut joined) >= BULK_BYTES;
        if is_lent {
            is_lent = !has_packets || rustix::io::read(returned, &mut [0_u8; 8]).is_err();
        } else if has_packets || is_bulk {
            // The kernel acknowledges data while it takes them.
            is_lent = outbound.drain(forwarder) && lend.send(()).is_ok();
        }
        expected = (!is_bulk && !is_lent).then_some(if has_frames { DEVICE } else { SOCKET });
    }
}

/// Stays awake for an answer from the source `expected`, and lets any other thread run meanwhile. Returns whether
/// a source is ready.
fn linger(sources: &mut [PollFd<'_>; 2], expected: usize, allowance: &mut Allowance) -> bool {
    let began = now();
    while allowance.is_left(began) {
        let is_ready =
            poll(sources, Some(&Timespec { tv_sec: 0, tv_nsec: 0 })).is_ok_and(|it| it > 0);
        let waited = now() - began;
        if is_ready || waited > ANSWER_WITHIN {
            if waited > ANSWER_WITHIN || sources[expected].revents().is_empty() {
                allowance.waste(began, waited);
            }
            return is_ready;
        }
        thread::yield_now();
    }
    false
}

/// Handles the waiting frames, and returns their size.
fn receive(forwarder: &Forwarder, buffers: &mut [Vec<u8>; BUFFERS], joined: &mut Joined) -> usize {
    let (wire, mut metas) = (&forwarder.wire, [RecvMeta::default(); BUFFERS]);
    let mut slices = buffers.each_mut().map(|buffer| IoSliceMut::new(buffer));
    // An error only reports that an earlier frame was sent to a node that is gone.
    let count = wire.state.recv((&wire.socket).into(), &mut slices, &mut metas).unwrap_or(0);
    for (buffer, meta) in buffers.iter_mut().zip(&metas[..count]) {
        forwarder.receive(&mut buffer[..meta.len], meta.stride, Source::Direct(meta.addr), joined);
    }
    metas[..count].iter().map(|it| it.len).sum()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn packets_without_answers_keep_the_thread_awake_for_a_hundredth_of_the_time() {
        let (start, mut waits) = (now(), 0);
        let mut allowance = Allowance(start);
        for at in (0..100_000).map(|packet| start + ANSWER_WITHIN * packet) {
            if allowance.is_left(at) {
                allowance.waste(at, ANSWER_WITHIN);
                waits += 1;
            }
        }
        assert!((1000..1020).contains(&waits), "{waits}");
    }
}
