//! Measures throughput, CPU time and round trips between two hosts.

use std::fs;
use std::io::{Read as _, Write as _};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream, UdpSocket};
use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, Result};

use super::hosts::{Host, Way};
use crate::bench::Samples;
use crate::real::Stopwatch;
use crate::traffic::{Namespace, PATIENCE};

/// How long data flows, and the number of bytes per read or write call.
const FLOW: Duration = Duration::from_millis(1500);
const PART: usize = 256 << 10;
/// The number of round trips in one measurement.
const PINGS: usize = 2000;

/// The CPU time of a thread. `thread` is its directory in `/proc`.
fn cpu(thread: &Path) -> Result<Duration> {
    let times = fs::read_to_string(thread.join("schedstat"))?;
    Ok(Duration::from_nanos(times.split(' ').next().context("no CPU time")?.parse()?))
}

fn own_cpu() -> Result<Duration> {
    cpu(Path::new("/proc/thread-self"))
}

/// The CPU time of the data planes and of the kernel's packet-processing threads.
fn helpers_cpu(hosts: [&Host; 2]) -> Result<Duration> {
    let is_for_packets = |process: &fs::DirEntry| {
        fs::read_to_string(process.path().join("comm"))
            .is_ok_and(|name| name.starts_with("ksoftirqd/"))
    };
    let mut threads: Vec<_> = fs::read_dir("/proc")?.flatten().filter(is_for_packets).collect();
    for host in hosts {
        threads.extend(fs::read_dir(format!("/proc/{}/task", host.plane()))?.flatten());
    }
    Ok(threads.iter().filter_map(|thread| cpu(&thread.path()).ok()).sum())
}

/// Sends data through one connection. Returns gigabits per second, and the seconds of CPU time per gigabit.
pub(super) fn flow([a, b]: [&Host; 2], way: Way) -> Result<(f64, f64)> {
    let (address, there) = (b.address(way), b.namespace(way)?);
    let listener = there.run(move || Ok(TcpListener::bind((address, 0))?))?;
    let (to, before) = (listener.local_addr()?, helpers_cpu([a, b])?);
    let receiver = there.start(move || {
        let (mut stream, mut part) = (listener.accept()?.0, vec![0; PART]);
        while stream.read(&mut part)? > 0 {}
        own_cpu()
    });
    let (parts, time, sender) = a.namespace(way)?.run(move || {
        let mut stream = TcpStream::connect_timeout(&to, PATIENCE)?;
        let (part, began, mut parts) = (vec![7; PART], Stopwatch::start(), 0_u32);
        while began.elapsed() < FLOW {
            stream.write_all(&part)?;
            parts += 1;
        }
        stream.shutdown(Shutdown::Write)?;
        // The receiver closes the connection after the last byte.
        stream.read_to_end(&mut Vec::new())?;
        Ok((parts, began.elapsed(), own_cpu()?))
    })?;
    let all = sender + receiver.result()? + helpers_cpu([a, b])?.saturating_sub(before);
    let gigabits = f64::from(parts) * f64::from(u32::try_from(PART)?) * 8e-9;
    Ok((gigabits / time.as_secs_f64(), all.as_secs_f64() / gigabits))
}

/// The round-trip times of small datagrams from the namespace `from` to an echo server at `address` in the
/// namespace `there`.
pub(super) fn echo(
    from: &Namespace,
    there: &Namespace,
    address: std::net::Ipv4Addr,
) -> Result<Samples> {
    let socket = there.run(move || Ok(UdpSocket::bind((address, 0))?))?;
    let to = socket.local_addr()?;
    let server = there.start(move || {
        socket.set_read_timeout(Some(PATIENCE))?;
        let mut datagram = [0; 64];
        for _ in 0..PINGS {
            let (_, client) = socket.recv_from(&mut datagram)?;
            socket.send_to(&datagram, client)?;
        }
        Ok(())
    });
    let times = ping(from, to, vec![7; 64])?;
    server.result().map(|()| times)
}

/// The round-trip times of `datagram`, which is sent again after each reply.
pub(super) fn ping(from: &Namespace, to: SocketAddr, datagram: Vec<u8>) -> Result<Samples> {
    from.run(move || {
        let socket = UdpSocket::bind("0.0.0.0:0")?;
        socket.connect(to)?;
        socket.set_read_timeout(Some(PATIENCE))?;
        let (mut times, mut answer) = (Samples::new(), [0; 512]);
        for _ in 0..PINGS {
            let began = Stopwatch::start();
            socket.send(&datagram)?;
            socket.recv(&mut answer)?;
            times.push(began.elapsed());
        }
        Ok(times)
    })
}
