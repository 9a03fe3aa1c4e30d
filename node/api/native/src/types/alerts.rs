//! Requests and responses of the routes for alerts.

use std::fmt;

use serde::{Deserialize, Serialize};
pub use swarm_alerts::{AlertEntry, AlertState};
use swarm_model::alert::{AlertRule, AlertSeverity, AlertSilence, ChannelKind};
use swarm_model::name::Name;
use swarm_model::namespace::Namespace;
use swarm_model::units::Timestamp;

/// A silence that is in force.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(rename_all = "PascalCase")]
pub struct SilenceEntry {
    /// The name of its service or node; empty if it covers everything.
    pub name: String,
    /// The namespace of its service.
    pub namespace: Option<Namespace>,
    /// The silence.
    pub silence: AlertSilence,
}

/// Sets or ends a silence. Without a service and a node, the silence covers all objects.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(rename_all = "PascalCase")]
pub struct SilenceRequest {
    /// The name or id of a service.
    pub service: Option<String>,
    /// The name or id of a node.
    pub node: Option<String>,
    /// The rule; all rules if unset.
    pub rule: Option<AlertRule>,
    /// How long the silence lasts; 0 ends it.
    pub duration_ms: u64,
    /// The reason.
    #[serde(default)]
    pub comment: String,
}

/// A rule with the settings in force.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(rename_all = "PascalCase")]
pub struct AlertRuleEntry {
    /// The rule.
    pub rule: AlertRule,
    /// Its severity.
    pub severity: AlertSeverity,
    /// Whether it is evaluated.
    pub enabled: bool,
    /// How long a problem lasts before its alert fires.
    pub for_ms: u64,
    /// The number in its condition.
    pub threshold: Option<u32>,
    /// What it looks for.
    pub condition: String,
}

/// A channel, without its URL.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(rename_all = "PascalCase")]
pub struct ChannelEntry {
    /// Its name.
    pub name: Name,
    /// Its protocol.
    pub kind: ChannelKind,
    /// The host in its URL.
    pub host: String,
    /// The number of messages that it has yet to deliver.
    pub waiting: usize,
    /// When it last delivered a message. Tests and heartbeats do not count.
    pub delivered_at: Option<Timestamp>,
    /// Why delivery fails; empty after a success.
    pub error: String,
}

/// A new channel.
#[derive(Clone, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(rename_all = "PascalCase")]
pub struct ChannelRequest {
    /// Its name.
    pub name: Name,
    /// Its protocol.
    pub kind: ChannelKind,
    /// Its URL, with any login. It is stored encrypted, and never shown.
    #[serde(rename = "URL")]
    pub url: String,
    /// The sender of e-mail.
    #[serde(default)]
    pub from: String,
    /// The recipients of e-mail.
    #[serde(default)]
    pub to: Vec<String>,
    /// The server's CAs, PEM. If empty, those of each manager's machine apply.
    #[serde(default)]
    pub authorities: String,
}

impl fmt::Debug for ChannelRequest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ChannelRequest").field("name", &self.name).finish_non_exhaustive()
    }
}

/// Whether a client has stored its backup.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(rename_all = "PascalCase")]
pub struct BackupResult {
    /// Why it has not; empty after a success.
    pub error: String,
}
