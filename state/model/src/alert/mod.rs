//! The replicated part of alerting: settings, silences, channels, alerts and the messages that wait for delivery.
//!
//! `node/alerts` has the rules, and decides when a message is due.

mod channel;
mod edit;
mod problem;
mod rule;
mod settings;
mod table;

pub use channel::{AlertChannel, AlertMessage, ChannelKind, ChannelOwner};
pub use edit::{AlertEdit, AlertStep, REPORTED_MAX};
pub use problem::{Alert, AlertKey, AlertProblem, AlertTarget, TEXT_MAX};
pub use rule::{AlertRule, AlertRuleSpec, AlertSeverity};
pub use settings::{AlertSettingsSpec, AlertSilence};
pub use table::{Alerts, HOUR};
