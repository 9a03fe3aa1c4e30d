//! Log sinks as JSON. No response has a sink's path, login, headers or CAs.

use std::collections::BTreeMap;
use std::fmt;

use serde::{Deserialize, Serialize};
use swarm_model::id::{NodeId, ObjectId};
use swarm_model::log_sink::{LogFormat, LogSelector};
use swarm_model::meta::Version;
use swarm_model::name::Name;
use swarm_model::units::Timestamp;
use swarm_shipping::SinkStatus;

/// The settings of a log sink. A new sink needs `Name`, `Format` and `URL`. An update keeps what it omits.
#[derive(Clone, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(rename_all = "PascalCase", default)]
pub struct LogSinkRequest {
    /// Unique among sinks.
    pub name: Option<Name>,
    /// The protocol.
    pub format: Option<LogFormat>,
    /// The server, with an optional `USER:PASSWORD@`.
    #[serde(rename = "URL")]
    pub url: Option<String>,
    /// HTTP headers to set. An empty value removes a header.
    pub headers: BTreeMap<String, String>,
    /// The CAs of the server, PEM. If empty, those of each node's machine apply.
    pub authorities: Option<String>,
    /// The logs that the sink gets.
    pub selector: Option<LogSelector>,
    /// The disk space of each node for unshipped lines; 256 MiB by default.
    pub buffer_bytes: Option<u64>,
}

impl fmt::Debug for LogSinkRequest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("LogSinkRequest").field("name", &self.name).finish_non_exhaustive()
    }
}

/// A log sink.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(rename_all = "PascalCase")]
pub struct LogSinkEntry {
    /// Its id.
    #[serde(rename = "ID")]
    pub id: ObjectId,
    /// Its name.
    pub name: Name,
    /// Its version.
    pub version: Version,
    /// When it was created.
    pub created_at: Timestamp,
    /// When it was last changed.
    pub updated_at: Timestamp,
    /// The protocol.
    pub format: LogFormat,
    /// Scheme, host and port of its URL.
    pub address: String,
    /// The logs that it gets.
    pub selector: LogSelector,
    /// The disk space of each node for unshipped lines.
    pub buffer_bytes: u64,
    /// Its state on each node.
    pub nodes: Vec<LogSinkNode>,
}

/// The state of a log sink on one node.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(rename_all = "PascalCase")]
pub struct LogSinkNode {
    /// The node.
    #[serde(rename = "NodeID")]
    pub node_id: NodeId,
    /// Its host name.
    pub hostname: String,
    /// `null` if the node does not answer.
    pub status: Option<SinkStatus>,
}
