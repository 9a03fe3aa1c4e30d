//! Channels, and the messages that they deliver.

use std::str::FromStr;

use serde::{Deserialize, Serialize};

use super::problem::Alert;
use crate::config::Data;
use crate::id::ObjectId;
use crate::name::Name;
use crate::namespace::Namespace;
use crate::units::Timestamp;
use crate::unknown_variant::UnknownVariant;

/// The protocol of a channel.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(rename_all = "lowercase")]
pub enum ChannelKind {
    /// JSON in Alertmanager's format.
    Webhook,
    /// A topic of ntfy.
    Ntfy,
    /// An incoming webhook of Slack.
    Slack,
    /// SMTP.
    Email,
    /// A URL that is called every minute, and gets no messages.
    Heartbeat,
    /// A workflow of Microsoft Teams.
    Teams,
}

impl ChannelKind {
    /// The word that users write.
    pub fn name(self) -> &'static str {
        match self {
            Self::Webhook => "webhook",
            Self::Ntfy => "ntfy",
            Self::Slack => "slack",
            Self::Email => "email",
            Self::Heartbeat => "heartbeat",
            Self::Teams => "teams",
        }
    }
}

impl FromStr for ChannelKind {
    type Err = UnknownVariant;

    fn from_str(text: &str) -> Result<Self, UnknownVariant> {
        let all =
            [Self::Webhook, Self::Ntfy, Self::Slack, Self::Teams, Self::Email, Self::Heartbeat];
        all.into_iter().find(|it| it.name() == text).ok_or_else(|| UnknownVariant {
            given: text.to_owned(),
            allowed: "webhook, ntfy, slack, teams, email, heartbeat",
        })
    }
}

/// A receiver of messages.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AlertChannel {
    /// Its id.
    pub id: ObjectId,
    /// Unique among the channels of its owner.
    pub name: Name,
    /// Its protocol.
    pub kind: ChannelKind,
    /// The host in its URL.
    pub host: String,
    /// Its URL and login, encrypted like a secret.
    pub sealed: Data,
    /// The number of the newest message that needs no further attempt.
    pub done: u64,
    /// When the receiver last accepted a message.
    pub delivered_at: Option<Timestamp>,
    /// Why delivery fails; empty after a success.
    pub error: String,
    /// Set for a tenant's channel.
    #[serde(default)]
    pub owner: Option<ChannelOwner>,
}

impl AlertChannel {
    /// The tenant that owns it; `None` for a channel of the cluster.
    pub fn tenant(&self) -> Option<&Namespace> {
        self.owner.as_ref().map(|it| &it.namespace)
    }

    /// Its name, after that of its tenant.
    pub fn title(&self) -> String {
        self.tenant().map_or_else(|| self.name.to_string(), |it| format!("{it}/{}", self.name))
    }

    /// Whether `alert` concerns it. The cluster hears only of causes, and a tenant also of their effects on it.
    pub fn gets(&self, Alert { problem, since, .. }: &Alert) -> bool {
        self.owner.as_ref().map_or(problem.caused_by.is_none(), |it| {
            problem.namespace.as_ref() == Some(&it.namespace) && *since >= it.since
        })
    }
}

/// The tenant to whose alerts a channel is limited.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChannelOwner {
    /// Its name.
    pub namespace: Namespace,
    /// An alert that began earlier may be that of a former tenant with this name.
    pub since: Timestamp,
}

/// One notification, for the channels of the cluster or of one tenant.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AlertMessage {
    /// Its position in the order of delivery.
    pub number: u64,
    /// When it was made.
    pub at: Timestamp,
    /// Its alerts, the most urgent first.
    pub alerts: Vec<Alert>,
    /// The number of further alerts that did not fit.
    pub truncated: u64,
    /// Whether it was held back because of too many messages.
    pub is_digest: bool,
    /// The tenant whose channels get it.
    #[serde(default)]
    pub tenant: Option<Namespace>,
}
