//! Log sinks: the servers to which the nodes send their logs. Progress is local to each node, and not modelled.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::config::Data;
use crate::id::ObjectId;
use crate::meta::{Meta, Version};
use crate::name::Name;
use crate::namespace::Namespace;

/// Maximum number of sinks in a cluster.
pub const LOG_SINKS_MAX: usize = 8;

/// The sinks of a cluster, by id.
pub type LogSinks = BTreeMap<ObjectId, LogSink>;

/// The protocol of a sink.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(rename_all = "lowercase")]
pub enum LogFormat {
    /// OTLP over HTTP, as JSON.
    Otlp,
    /// Loki's push API.
    Loki,
    /// RFC 5424 over TCP, TLS or UDP.
    Syslog,
}

impl LogFormat {
    /// All formats.
    pub const ALL: [Self; 3] = [Self::Otlp, Self::Loki, Self::Syslog];

    /// Its name in commands and in JSON.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Otlp => "otlp",
            Self::Loki => "loki",
            Self::Syslog => "syslog",
        }
    }
}

/// A kind of log.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(rename_all = "lowercase")]
pub enum LogKind {
    /// The output of tasks.
    Tasks,
    /// The log of each daemon.
    Daemon,
    /// The audit log of each node.
    Audit,
    /// The events of the cluster.
    Events,
}

impl LogKind {
    /// All kinds.
    pub const ALL: [Self; 4] = [Self::Tasks, Self::Daemon, Self::Audit, Self::Events];

    /// Its name in commands and in JSON.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Tasks => "tasks",
            Self::Daemon => "daemon",
            Self::Audit => "audit",
            Self::Events => "events",
        }
    }
}

/// The logs that a sink gets. A task must match each list that is not empty.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(rename_all = "PascalCase", default)]
pub struct LogSelector {
    /// The kinds of logs. If empty: only `tasks` if another field selects tasks, and otherwise all kinds.
    pub sources: BTreeSet<LogKind>,
    /// The task is in one of these namespaces.
    pub namespaces: BTreeSet<Namespace>,
    /// The task's service has one of these names.
    pub services: BTreeSet<Name>,
    /// The task's service has all of these labels.
    pub labels: BTreeMap<String, String>,
}

impl LogSelector {
    /// Whether only some tasks are selected.
    pub fn is_narrow(&self) -> bool {
        !(self.namespaces.is_empty() && self.services.is_empty() && self.labels.is_empty())
    }

    /// Whether logs of this kind are selected.
    pub fn has(&self, kind: LogKind) -> bool {
        self.sources.contains(&kind)
            || self.sources.is_empty() && (kind == LogKind::Tasks || !self.is_narrow())
    }
}

/// The settings of a sink.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogSinkSettings {
    /// Unique among sinks.
    pub name: Name,
    /// The protocol.
    pub format: LogFormat,
    /// Scheme, host and port of the URL.
    pub address: String,
    /// The whole URL, the headers and the CAs, encrypted like a secret that has the sink's id.
    pub sealed: Data,
    /// The logs that the sink gets.
    pub selector: LogSelector,
    /// The disk space that each node may use for unshipped files that it would otherwise delete.
    pub buffer_bytes: u64,
}

/// A log sink.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogSink {
    /// Version and times.
    pub meta: Meta,
    /// Its settings.
    pub settings: LogSinkSettings,
}

/// Creates, changes or removes a sink.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogSinkEdit {
    /// The sink.
    pub id: ObjectId,
    /// Its present version; `None` for a new sink.
    pub version: Option<Version>,
    /// Its new settings; `None` removes it.
    pub settings: Option<LogSinkSettings>,
}
