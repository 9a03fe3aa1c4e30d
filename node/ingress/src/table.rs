//! Everything that a proxy needs to know, as plain data.

use std::fmt;
use std::net::SocketAddr;

use serde::{Deserialize, Serialize};
use swarm_model::endpoint::Balance;
use swarm_model::id::{NodeId, TaskId};
use swarm_model::traffic::AddressRange;

use crate::rule::{Filters, Match};

/// The routes, certificates and settings of one node.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct Table {
    /// The routes. Of two that are equally specific, the first wins.
    pub routes: Vec<Route>,
    /// The certificates. Of two for one name, the first wins.
    pub certificates: Vec<Certificate>,
    /// The answers for a certificate authority that validates a host.
    pub challenges: Vec<Challenge>,
    /// The settings.
    pub settings: Settings,
}

/// A route with the tasks that serve it.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct Route {
    /// Unique in the table. Counters and limits follow it from table to table.
    pub name: String,
    /// Its tenant. The routes of one owner share memory, and a host with routes gets none of another owner for a
    /// wildcard or for all hosts.
    pub owner: String,
    /// The requests that it takes.
    pub matches: Match,
    /// What happens to them.
    pub filters: Filters,
    /// Where they go.
    pub backends: Vec<Backend>,
    /// The tasks that decide for [`Filters::forward_auth`].
    pub authoriser: Option<Backend>,
}

/// Tasks that are alike.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct Backend {
    /// Its name in counters and in the log.
    pub name: String,
    /// Its share of the route's requests, relative to the other backends that have tasks. With 0 it gets none.
    pub weight: u32,
    /// How a task is chosen.
    pub balance: Balance,
    /// How the tasks are spoken to.
    pub transport: Transport,
    /// The tasks that may get new requests.
    pub tasks: Vec<Task>,
}

/// The protocol between the proxy and a task.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct Transport {
    /// Whether it is HTTP/2, which gRPC needs.
    pub http2: bool,
    /// `None` for no TLS.
    pub tls: Option<Verification>,
}

/// What the certificate of a task is checked against.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Verification {
    /// The name in the certificate.
    pub name: String,
    /// The certificates of the authorities, as PEM.
    pub authorities: String,
}

/// A task that is ready.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Task {
    /// Its id. A later task may get the same address, but never this task's connections.
    pub id: TaskId,
    /// Its address and port.
    pub address: SocketAddr,
    /// Its node; `None` for this one.
    pub node: Option<NodeId>,
}

/// A certificate for clients.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Certificate {
    /// The hosts that it is served for, written as in [`Match::host`]. The empty text serves all other clients.
    pub hosts: Vec<String>,
    /// The certificate with its key.
    pub identity: Identity,
    /// Whether browsers trust it without a step of their user.
    pub is_trusted: bool,
}

/// A chain of certificates and its private key, as PEM.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Identity {
    /// The server's certificate, followed by those of its issuers.
    pub chain: String,
    /// The key.
    pub key: String,
}

impl fmt::Debug for Identity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Identity").finish_non_exhaustive()
    }
}

/// A challenge of ACME. It is answered before any route or filter.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all_fields = "PascalCase")]
pub enum Challenge {
    /// HTTP-01 (RFC 8555).
    Http {
        /// The host that is validated.
        host: String,
        /// The last segment of the path.
        token: String,
        /// The body of the response.
        answer: String,
    },
    /// TLS-ALPN-01 (RFC 8737).
    Alpn {
        /// The host that is validated.
        host: String,
        /// The certificate that holds the answer.
        identity: Identity,
    },
}

impl Challenge {
    /// Names the challenge without telling its answer.
    pub fn mark(&self) -> u64 {
        let (Self::Http { answer: text, .. }
        | Self::Alpn { identity: Identity { chain: text, .. }, .. }) = self;
        swarm_model::fnv::hash64(text.bytes())
    }
}

/// What applies to all routes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct Settings {
    /// The port in redirects to HTTPS.
    pub https_port: u16,
    /// The peers that may tell the address of their client.
    pub trusted_proxies: Vec<AddressRange>,
    /// Whether these peers begin each connection with a header of the PROXY protocol.
    pub proxy_protocol: bool,
    /// The memory for all connections and requests.
    pub memory_bytes: usize,
    /// The time limits.
    pub timeouts: Timeouts,
}

impl Default for Settings {
    fn default() -> Self {
        Self {
            https_port: 443,
            trusted_proxies: Vec::new(),
            proxy_protocol: false,
            memory_bytes: 64 << 20,
            timeouts: Timeouts::default(),
        }
    }
}

impl Settings {
    pub(crate) fn trusts(&self, peer: std::net::IpAddr) -> bool {
        self.trusted_proxies.iter().any(|range| (range.first..=range.last).contains(&peer))
    }
}

/// Time limits. None limits the total time of a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct Timeouts {
    /// From accepting a connection to the end of its first request head, TLS included.
    pub first_head_ms: u64,
    /// From the end of a connection's last request to the end of the next request head.
    pub idle_ms: u64,
    /// For a connection to a task.
    pub connect_ms: u64,
    /// For a request in which no byte moves.
    pub silence_ms: u64,
    /// The same for event streams, gRPC and WebSocket.
    pub stream_silence_ms: u64,
    /// How long a request waits if its route has no task.
    pub hold_ms: u64,
    /// How long a connection to a task is kept without a request. Servers must keep theirs longer.
    pub pooled_ms: u64,
}

impl Default for Timeouts {
    fn default() -> Self {
        Self {
            first_head_ms: 10_000,
            idle_ms: 75_000,
            connect_ms: 1_000,
            silence_ms: 60_000,
            stream_silence_ms: 3_600_000,
            hold_ms: 5_000,
            pooled_ms: 1_500,
        }
    }
}
