//! What a proxy tells about its requests: counters, and the last lines of the access log.

use std::collections::VecDeque;
use std::net::IpAddr;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use tokio::time::Instant;

/// Maximum number of entries in the access log.
const ENTRIES_MAX: usize = 1_000;
/// The upper bounds of [`Counters::durations`].
pub const DURATION_BOUNDS_MS: [u64; 8] = [5, 25, 100, 250, 1_000, 2_500, 10_000, 60_000];
/// The status of a request that its client has left before the response, as in nginx.
pub const CLIENT_LEFT: u16 = 499;

/// The finished requests of one backend of a route.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Counters {
    /// Their numbers by the first digit of the status, from 1 to 5.
    pub statuses: [u64; 5],
    /// Their numbers by the first bound that their duration is within. The last element has the rest.
    pub durations: [u64; DURATION_BOUNDS_MS.len() + 1],
    /// The sum of their durations.
    pub duration_us: u64,
    /// The bytes in the bodies of their responses.
    pub sent_bytes: u64,
}

impl Counters {
    pub(crate) fn add(&mut self, entry: &Entry) {
        let class = usize::from(entry.status / 100).clamp(1, 5);
        let bucket = DURATION_BOUNDS_MS.partition_point(|ms| ms * 1_000 < entry.duration_us);
        self.statuses[class - 1] += 1;
        self.durations[bucket] += 1;
        self.duration_us += entry.duration_us;
        self.sent_bytes += entry.sent_bytes;
    }
}

/// A finished request.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Entry {
    /// The id that the task and the proxy's own answers have in `X-Request-Id`, there as 16 hexadecimal digits.
    pub id: u64,
    /// The address of the client.
    pub client: IpAddr,
    /// Method, host and path, cut to a limit. The query is left out, because it often has secrets.
    pub request: String,
    /// The name of the route; `None` if no route has matched.
    pub route: Option<String>,
    /// The address of the last task that was tried.
    pub task: Option<std::net::SocketAddr>,
    /// The status of the response.
    pub status: u16,
    /// Why the proxy has answered by itself, or has cut the response.
    pub reason: Option<String>,
    /// The time from the request's head to the response's end.
    pub duration_us: u64,
    /// The bytes in the body of the response.
    pub sent_bytes: u64,
}

/// The last finished requests, each with the time of its end.
#[derive(Debug, Default)]
pub(crate) struct Log(VecDeque<(Instant, Entry)>);

impl Log {
    pub(crate) fn push(&mut self, now: Instant, entry: Entry) {
        if self.0.len() == ENTRIES_MAX {
            self.0.pop_front();
        }
        self.0.push_back((now, entry));
    }

    /// The entries with their ages, oldest first.
    pub(crate) fn entries(&self) -> Vec<(Duration, Entry)> {
        self.0.iter().map(|(ended, entry)| (ended.elapsed(), entry.clone())).collect()
    }
}
