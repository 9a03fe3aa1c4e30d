//! Notices that the host's DNS servers have stopped answering. It sends no queries of its own.

use std::net::SocketAddr;
use std::time::{Duration, Instant};

/// How long queries must have failed, without one answer.
const LASTING: Duration = Duration::from_secs(60);
/// Without a further query, a failure is forgotten after this time.
const KEPT: Duration = Duration::from_secs(1800);

/// The first and the last of the queries that have failed since the last answer, and their servers.
#[derive(Debug, Default)]
pub(crate) struct Outage(Option<(Instant, Instant, Vec<SocketAddr>)>);

impl Outage {
    /// Takes the result of a query. A host without servers is offline on purpose.
    pub(super) fn note(&mut self, servers: Vec<SocketAddr>, is_answered: bool, now: Instant) {
        let earlier = self.0.take().filter(|(_, last, _)| now.duration_since(*last) < KEPT);
        if !is_answered && !servers.is_empty() {
            self.0 = Some((earlier.map_or(now, |(first, ..)| first), now, servers));
        }
    }

    /// What the data plane cannot do.
    pub(crate) fn problem(&self, now: Instant) -> Option<String> {
        let (first, last, servers) = self.0.as_ref()?;
        (last.duration_since(*first) >= LASTING && now.duration_since(*last) < KEPT).then(|| {
            let servers = Vec::from_iter(servers.iter().map(|it| it.ip().to_string())).join(", ");
            format!("resolve outside names: no server of /etc/resolv.conf answers ({servers})")
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_lasting_failures_without_an_answer_are_a_problem() {
        let (start, mut outage) = (crate::time::now(), Outage::default());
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
}
