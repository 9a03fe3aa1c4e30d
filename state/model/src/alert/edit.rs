//! Changes of the table of alerts.

use serde::{Deserialize, Serialize};

use super::channel::{AlertChannel, AlertMessage};
use super::problem::{Alert, AlertKey, AlertProblem, AlertTarget, TEXT_MAX};
use super::rule::{AlertRule, AlertRuleSpec};
use super::settings::{AlertSettingsSpec, AlertSilence};
use crate::id::{NodeId, ObjectId, ServiceId};
use crate::name::Name;
use crate::namespace::Namespace;

/// The number of problems in the report of a node.
pub const REPORTED_MAX: usize = 16;

/// The decisions of one evaluation by the leader.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct AlertStep {
    /// The number of steps that the table had. The step is refused if there has been another one.
    pub base: u64,
    /// The alerts that fire or are resolved.
    pub changed: Vec<Alert>,
    /// The alerts that need no further message for now.
    pub told: Vec<AlertKey>,
    /// A new message.
    pub message: Option<AlertMessage>,
    /// The parts of that message for tenants.
    #[serde(default)]
    pub excerpts: Vec<AlertMessage>,
}

/// A change of the table. Variants are only appended.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum AlertEdit {
    /// Changes the given settings.
    Settings(AlertSettingsSpec),
    /// Changes the given settings of a rule, for one service or for the cluster. `None` resets them.
    Rule(Option<ServiceId>, AlertRule, Option<AlertRuleSpec>),
    /// Replaces the silence with the same object and rule. A time in the past ends it.
    Silence(AlertSilence),
    /// Adds a channel.
    AddChannel(AlertChannel),
    /// Removes a channel of the cluster.
    RemoveChannel(Name),
    /// Replaces the problems that a node has found on its machine.
    Report(NodeId, Vec<AlertProblem>),
    /// Records transitions and messages.
    Step(AlertStep),
    /// Records the result of a delivery.
    Delivery {
        /// The channel.
        channel: ObjectId,
        /// The newest message that needs no further attempt.
        done: u64,
        /// Empty after a success.
        error: String,
    },
    /// Records why a backup has failed, or its success if the text is empty.
    Backup(String),
    /// Removes a channel of a tenant.
    RemoveTenantChannel(Namespace, Name),
}

impl AlertEdit {
    /// Checks the rules that the types cannot express.
    ///
    /// # Errors
    /// The reason, for users.
    pub fn validate(&self) -> Result<(), String> {
        match self {
            Self::Settings(spec) => spec.validate(),
            Self::Rule(Some(_), rule, _) if !rule.is_of_service() => {
                Err(format!("the rule {} is not about services", rule.name()))
            }
            Self::Rule(_, rule, spec) => spec.unwrap_or_default().validate(*rule),
            Self::Silence(it) if it.comment.len() > TEXT_MAX => {
                Err(format!("the comment must have at most {TEXT_MAX} bytes"))
            }
            Self::Report(node, problems) => {
                let is_valid = |mut it: AlertProblem| {
                    it.target == AlertTarget::Node(*node)
                        && it.rule.is_of_machine()
                        && it.task.is_none()
                        && it.texts().all(|text| text.len() <= TEXT_MAX)
                };
                let is_valid =
                    problems.len() <= REPORTED_MAX && problems.iter().cloned().all(is_valid);
                is_valid.then_some(()).ok_or_else(|| "the report of the node is invalid".into())
            }
            Self::Silence(_)
            | Self::AddChannel(_)
            | Self::RemoveChannel(_)
            | Self::RemoveTenantChannel(..)
            | Self::Step(_)
            | Self::Backup(_)
            | Self::Delivery { .. } => Ok(()),
        }
    }

    /// The service, if a user's change concerns only one.
    pub fn service(&self) -> Option<ServiceId> {
        if let Self::Silence(silence) = self {
            return silence.target.service();
        }
        if let Self::Rule(service, ..) = self { *service } else { None }
    }
}
