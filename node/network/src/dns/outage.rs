//! Notices that the host's DNS servers have stopped answering.
//!
//! A container chooses the names that it asks for, so a failed query only causes a probe for the root zone. The
//! probe decides.

use std::net::SocketAddr;
use std::time::{Duration, Instant};

use super::message::{Question, Transport, question};
use super::upstream::{self, Upstream};

/// How long probes must have failed, without one answer.
const LASTING: Duration = Duration::from_secs(60);
/// Without a further probe, a failure is forgotten after this time.
const KEPT: Duration = Duration::from_secs(1800);
/// The least time between two probes.
const PAUSE: Duration = Duration::from_secs(10);
const TYPE_SERVERS: u16 = 2;

/// What is known about the host's servers.
#[derive(Debug, Default)]
pub(crate) struct Outage {
    /// The first and the last of the probes that have failed since the last answer, and their servers.
    failed: Option<(Instant, Instant, Vec<SocketAddr>)>,
    probed: Option<Instant>,
}

/// Whether one of the `servers` answers a question that needs no foreign domain. An error is an answer too: a
/// site may have no way out on purpose.
pub(super) fn probe(servers: &[SocketAddr], until: Instant) -> bool {
    let message = question("", TYPE_SERVERS, None);
    let question = Question::read(&message, Transport::Udp).expect("the question is valid");
    let servers = Vec::from_iter(servers.iter().map(|&address| Upstream { address, from: None }));
    upstream::ask(&servers, &question, &message, Transport::Udp, until).is_some()
}

impl Outage {
    /// Takes the result of a container's query, and returns whether a [`probe`] is due.
    pub(super) fn suspects(&mut self, is_answered: bool, now: Instant) -> bool {
        if is_answered {
            self.failed = None;
            return false;
        }
        let is_due = self.probed.is_none_or(|it| now.duration_since(it) >= PAUSE);
        if is_due {
            self.probed = Some(now);
        }
        is_due
    }

    /// Takes the result of a probe. A host without servers is offline on purpose.
    pub(super) fn note(&mut self, servers: Vec<SocketAddr>, is_answered: bool, now: Instant) {
        let earlier = self.failed.take().filter(|(_, last, _)| now.duration_since(*last) < KEPT);
        if !is_answered && !servers.is_empty() {
            self.failed = Some((earlier.map_or(now, |(first, ..)| first), now, servers));
        }
    }

    /// What the data plane cannot do.
    pub(crate) fn problem(&self, now: Instant) -> Option<String> {
        let (first, last, servers) = self.failed.as_ref()?;
        (last.duration_since(*first) >= LASTING && now.duration_since(*last) < KEPT).then(|| {
            let servers = Vec::from_iter(servers.iter().map(|it| it.ip().to_string())).join(", ");
            format!("resolve outside names: no server of /etc/resolv.conf answers ({servers})")
        })
    }
}

#[cfg(test)]
mod tests {
    use std::net::UdpSocket;

    use super::*;
    use crate::time::now;

    #[test]
    fn only_lasting_failures_without_an_answer_are_a_problem() {
        let (start, mut outage) = (now(), Outage::default());
        let at = |second| start + Duration::from_secs(second);
        for (second, is_answered, expect) in [
            (0, false, false),
            (59, false, false),
            (60, false, true),
            (61, true, false),
            (62, false, false),
            (2000, false, false),
            (2100, false, true),
        ] {
            outage.note(vec![([10, 0, 0, 1], 53).into()], is_answered, at(second));
            assert_eq!(outage.problem(at(second)).is_some(), expect, "{second}");
        }
        assert_eq!(outage.problem(at(3900)), None);
    }

    #[test]
    fn failed_queries_cause_few_probes_and_no_problem() {
        let (start, mut outage) = (now(), Outage::default());
        let at = |second| start + Duration::from_secs(second);
        assert_eq!((0..100).filter(|it| outage.suspects(false, at(*it))).count(), 10);
        assert_eq!(outage.problem(at(100)), None);
        assert!(!outage.suspects(true, at(200)));
    }

    #[test]
    fn a_probe_asks_for_the_root_zone_and_fails_only_without_an_answer() {
        for code in [0, 2, 5] {
            let server = UdpSocket::bind("127.0.0.1:0").unwrap();
            let address = server.local_addr().unwrap();
            let answering = std::thread::spawn(move || {
                let mut message = [0; 512];
                let (length, client) = server.recv_from(&mut message).unwrap();
                assert_eq!(message[12..length], [0, 0, 2, 0, 1]);
                (message[2], message[3]) = (0x81, code);
                server.send_to(&message[..length], client).unwrap();
            });
            assert!(probe(&[address], now() + Duration::from_secs(30)), "{code}");
            answering.join().unwrap();
        }
        let silent = UdpSocket::bind("127.0.0.1:0").unwrap();
        assert!(!probe(&[silent.local_addr().unwrap()], now() + Duration::from_millis(50)));
    }
}
