//! The clients of [`super::server`]. All calls block.

use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::{Ipv4Addr, SocketAddr, TcpStream, UdpSocket};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};

use super::namespace::{Namespace, Thread};
use super::server::{LAST, MORE};
use crate::real::Stopwatch;

/// How long an open connection may go without an answer.
const STALL: Duration = Duration::from_secs(60);

/// The answer of a task.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Answer {
    pub(crate) slot: u32,
    pub(crate) client: Ipv4Addr,
    /// The time since the task's process started.
    pub(crate) age: Duration,
}

fn parse(line: &str) -> Result<Answer> {
    let [slot, client, age] = line.split_whitespace().collect::<Vec<_>>()[..] else {
        bail!("unexpected answer: {line:?}")
    };
    Ok(Answer {
        slot: slot.parse()?,
        client: client.parse()?,
        age: Duration::from_micros(age.parse()?),
    })
}

/// Sends one request on a new connection.
pub(crate) fn request(to: SocketAddr, patience: Duration) -> Result<Answer> {
    let mut stream = TcpStream::connect_timeout(&to, patience).context("connect")?;
    stream.set_read_timeout(Some(patience))?;
    stream.write_all(&[LAST])?;
    let mut line = String::new();
    stream.read_to_string(&mut line).context("read")?;
    parse(&line)
}

/// A DNS query for the addresses of a name.
pub(crate) fn question(name: &str) -> Vec<u8> {
    let mut message = vec![7, 7, 1, 0, 0, 1, 0, 0, 0, 0, 0, 0];
    for label in name.split('.') {
        message.push(u8::try_from(label.len()).unwrap_or_default());
        message.extend(label.as_bytes());
    }
    [message, vec![0, 0, 1, 0, 1]].concat()
}

/// Resolves a name to one of its addresses, from within the network of a task.
pub(crate) fn look_up(name: &str) -> Result<Ipv4Addr> {
    let socket = UdpSocket::bind("0.0.0.0:0")?;
    socket.set_read_timeout(Some(Duration::from_secs(5)))?;
    socket.send_to(&question(name), (swarm_network::DNS_SERVER, 53))?;
    let mut answer = [0; 512];
    let length = socket.recv(&mut answer)?;
    ensure!(answer[7] > 0, "{name} has no address");
    Ok(Ipv4Addr::from(*answer[..length].last_chunk::<4>().context("the answer is too short")?))
}

/// A connection that stays open.
#[derive(Debug)]
pub(crate) struct Connection(BufReader<TcpStream>);

impl Connection {
    pub(crate) fn open(from: &Namespace, to: SocketAddr) -> Result<Self> {
        let stream = from.run(move || Ok(TcpStream::connect_timeout(&to, STALL)?))?;
        stream.set_read_timeout(Some(STALL))?;
        Ok(Self(BufReader::new(stream)))
    }

    pub(crate) fn ask(&mut self) -> Result<Answer> {
        self.0.get_mut().write_all(&[MORE])?;
        let mut line = String::new();
        self.0.read_line(&mut line).context("an open connection has ended")?;
        parse(&line)
    }
}

/// The results of [`Clients`].
#[derive(Debug, Default)]
pub(crate) struct Tally {
    pub(crate) answered: u64,
    /// The failed requests, sorted by time. Each entry has the time of the failure, measured from the start of the
    /// clients, and the reason.
    pub(crate) failed: Vec<(Duration, String)>,
}

/// Threads that send one request after the other, until they are stopped or dropped.
#[derive(Debug)]
pub(crate) struct Clients {
    pub(crate) began: Stopwatch,
    answered: Arc<AtomicU64>,
    stops: Arc<AtomicBool>,
    threads: Vec<Thread<Vec<(Duration, String)>>>,
}

impl Clients {
    /// Starts a thread for each namespace and address in `ways`. `pause` is the time between two requests of a
    /// thread, and `patience` is the timeout for connecting and for reading.
    pub(crate) fn start(
        ways: &[(Namespace, SocketAddr)],
        pause: Duration,
        patience: Duration,
    ) -> Self {
        let (began, answered, stops) =
            (Stopwatch::start(), Arc::<AtomicU64>::default(), Arc::<AtomicBool>::default());
        let start = |(namespace, to): &(Namespace, SocketAddr)| {
            let (answered, stops, to) = (answered.clone(), stops.clone(), *to);
            namespace.start(move || {
                let mut failed = Vec::new();
                while !stops.load(Ordering::Relaxed) {
                    match request(to, patience) {
                        Ok(_) => drop(answered.fetch_add(1, Ordering::Relaxed)),
                        Err(error) => failed.push((began.elapsed(), format!("{to}: {error:#}"))),
                    }
                    std::thread::park_timeout(pause);
                }
                Ok(failed)
            })
        };
        let threads = ways.iter().map(start).collect();
        Self { began, answered, stops, threads }
    }

    /// The number of answers so far.
    pub(crate) fn answered(&self) -> u64 {
        self.answered.load(Ordering::Relaxed)
    }

    pub(crate) fn stop(mut self) -> Result<Tally> {
        self.stops.store(true, Ordering::Relaxed);
        let mut failed = Vec::new();
        for thread in std::mem::take(&mut self.threads) {
            failed.extend(thread.result()?);
        }
        failed.sort();
        Ok(Tally { answered: self.answered(), failed })
    }
}

impl Drop for Clients {
    fn drop(&mut self) {
        self.stops.store(true, Ordering::Relaxed);
    }
}

impl Tally {
    /// The numbers of failed and total requests, with the first and the last failure.
    pub(crate) fn summary(&self) -> String {
        let failed = u64::try_from(self.failed.len()).unwrap_or(u64::MAX);
        let both = self.failed.first().zip(self.failed.last());
        let why = both.map(|(first, last)| format!(", from {first:?} to {last:?}"));
        format!("{failed} of {}{}", failed + self.answered, why.unwrap_or_default())
    }
}
