//! Settings that decide when messages are sent, and silences.

use serde::{Deserialize, Serialize};

use super::problem::{AlertTarget, TEXT_MAX};
use super::rule::{AlertRule, TIME_MAX_MS};
use crate::name::Name;
use crate::units::Timestamp;

/// Settings of all alerts. A change keeps the fields that it leaves out.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(rename_all = "PascalCase", default)]
pub struct AlertSettingsSpec {
    /// How long a message waits for more alerts.
    pub group_ms: Option<u64>,
    /// How long a problem is absent before its alert is resolved.
    pub resolve_ms: Option<u64>,
    /// The time after which a firing alert is sent again.
    pub repeat_ms: Option<u64>,
    /// Beyond this number of messages in an hour, alerts are collected into digests.
    pub messages_per_hour: Option<u32>,
    /// Whether messages contain the last error line of a task.
    pub log_lines: Option<bool>,
    /// The address of the dashboard, for links. If empty, links lead to the sending manager.
    #[serde(rename = "URL")]
    pub url: Option<String>,
    /// What messages call this cluster; may be empty.
    pub name: Option<String>,
}

impl AlertSettingsSpec {
    /// These settings, completed by `base`.
    #[must_use]
    pub fn or(&self, base: &Self) -> Self {
        Self {
            group_ms: self.group_ms.or(base.group_ms),
            resolve_ms: self.resolve_ms.or(base.resolve_ms),
            repeat_ms: self.repeat_ms.or(base.repeat_ms),
            messages_per_hour: self.messages_per_hour.or(base.messages_per_hour),
            log_lines: self.log_lines.or(base.log_lines),
            url: self.url.clone().or_else(|| base.url.clone()),
            name: self.name.clone().or_else(|| base.name.clone()),
        }
    }

    pub(super) fn validate(&self) -> Result<(), String> {
        let is_link = |it: &str| {
            ["https://", "http://"].iter().any(|scheme| it.starts_with(scheme))
                && it.len() <= TEXT_MAX
                && it.bytes().all(|it| it.is_ascii_alphanumeric() || b":/.-_~%[]".contains(&it))
        };
        let times = [self.group_ms, self.resolve_ms, self.repeat_ms];
        if times.iter().flatten().any(|it| !(1000..=TIME_MAX_MS).contains(it)) {
            Err("each time must be from 1s to 366d".into())
        } else if matches!(self.messages_per_hour, Some(0 | 1001..)) {
            Err("the number of messages must be from 1 to 1000".into())
        } else if self.url.as_deref().is_some_and(|it| !it.is_empty() && !is_link(it)) {
            Err("the URL must look like https://HOST[:PORT][/PATH]".into())
        } else if let Some(name) = self.name.as_deref().filter(|it| !it.is_empty()) {
            name.parse::<Name>().map(drop).map_err(|error| error.to_string())
        } else {
            Ok(())
        }
    }
}

/// Suppresses the messages about some alerts.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(rename_all = "PascalCase")]
pub struct AlertSilence {
    /// The object. `Cluster` stands for all objects.
    pub target: AlertTarget,
    /// The rule; all rules if unset.
    pub rule: Option<AlertRule>,
    /// When the silence ends.
    pub until: Timestamp,
    /// The reason; may be empty.
    pub comment: String,
    /// Who set it.
    pub by: String,
}
