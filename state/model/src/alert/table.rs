//! The table of alerts. Each part has a fixed limit, or a fixed number of entries for each service and node.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::channel::{AlertChannel, AlertMessage, ChannelKind};
use super::edit::{AlertEdit, AlertStep};
use super::problem::{Alert, AlertKey, AlertProblem, AlertTarget};
use super::rule::{AlertRule, AlertRuleSpec};
use super::settings::{AlertSettingsSpec, AlertSilence};
use crate::id::{NodeId, ServiceId};
use crate::units::Timestamp;

/// The period in which messages are counted.
pub const HOUR: Duration = Duration::from_secs(3600);
const CHANNELS_MAX: usize = 32;
const RESOLVED_MAX: usize = 100;
/// The number of alerts in all waiting messages.
const WAITING_MAX: usize = 4000;

/// Everything that the cluster stores about alerts.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Alerts {
    /// The settings that users have changed.
    pub settings: AlertSettingsSpec,
    /// The changed settings of rules, for a service or for the cluster.
    pub rules: BTreeMap<(Option<ServiceId>, AlertRule), AlertRuleSpec>,
    /// The silences. Some may have ended.
    pub silences: BTreeMap<(AlertTarget, Option<AlertRule>), Arc<AlertSilence>>,
    /// The channels.
    pub channels: Vec<AlertChannel>,
    /// The problems that nodes have found on their machines.
    pub reports: BTreeMap<NodeId, Vec<AlertProblem>>,
    /// The alerts that fire, and the resolved ones that wait for their message.
    pub open: BTreeMap<AlertKey, Arc<Alert>>,
    /// The newest resolved alerts, newest first.
    pub resolved: Vec<Arc<Alert>>,
    /// The messages that a channel has yet to deliver, oldest first.
    pub outbox: Vec<Arc<AlertMessage>>,
    /// The times of the messages of the last hour.
    pub sent: Vec<Timestamp>,
    /// The number of steps so far. A message has the number of its step.
    pub steps: u64,
    /// When the last backup succeeded.
    pub backup_at: Option<Timestamp>,
    /// Why the last backup failed; empty after a success.
    pub backup_error: String,
}

impl Alerts {
    /// Whether nothing is stored. Older formats can express only this state.
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    /// The alerts that fire.
    pub fn firing(&self) -> impl Iterator<Item = &Alert> {
        self.open.values().map(|it| &**it).filter(|it| it.ended_at.is_none())
    }

    /// The channels that get messages.
    pub fn receivers(&self) -> impl Iterator<Item = &AlertChannel> {
        self.channels.iter().filter(|it| it.kind != ChannelKind::Heartbeat)
    }

    /// Applies an edit, and forgets the settings and reports of objects that no longer exist.
    ///
    /// # Errors
    /// The reason, for users. Nothing has changed.
    pub fn apply(
        &mut self,
        edit: &AlertEdit,
        now: Timestamp,
        exists: impl Fn(AlertTarget) -> bool,
    ) -> Result<(), String> {
        edit.validate()?;
        match edit {
            AlertEdit::Settings(spec) => self.settings = spec.or(&self.settings),
            AlertEdit::Rule(service, rule, spec) => {
                let before = self.rules.remove(&(*service, *rule)).unwrap_or_default();
                self.rules.extend(spec.map(|it| ((*service, *rule), it.or(before))));
            }
            AlertEdit::Silence(it) => {
                self.silences.insert((it.target, it.rule), Arc::new(it.clone()));
            }
            AlertEdit::AddChannel(new) => self.add_channel(new)?,
            AlertEdit::RemoveChannel(name) => {
                self.channels.retain(|it| it.name != *name || it.owner.is_some());
            }
            AlertEdit::RemoveTenantChannel(tenant, name) => {
                self.channels.retain(|it| it.name != *name || it.tenant() != Some(tenant));
            }
            AlertEdit::Report(node, problems) => drop(self.reports.insert(*node, problems.clone())),
            AlertEdit::Backup(error) => {
                self.backup_at = error.is_empty().then_some(now).or(self.backup_at);
                self.backup_error.clone_from(error);
            }
            AlertEdit::Step(step) => self.step(step, now)?,
            AlertEdit::Delivery { channel, done, error } => {
                for channel in self.channels.iter_mut().filter(|it| it.id == *channel) {
                    if error.is_empty() && *done > channel.done {
                        channel.delivered_at = Some(now);
                    }
                    channel.done = channel.done.max(*done);
                    channel.error.clone_from(error);
                }
            }
        }
        self.rules.retain(|(service, _), _| service.map(AlertTarget::Service).is_none_or(&exists));
        self.silences.retain(|_, it| it.until > now && exists(it.target));
        self.reports.retain(|node, it| !it.is_empty() && exists(AlertTarget::Node(*node)));
        let done = self.receivers().map(|it| it.done).min().unwrap_or(u64::MAX);
        self.outbox.retain(|it| it.number > done);
        while self.outbox.iter().map(|it| it.alerts.len()).sum::<usize>() > WAITING_MAX {
            self.outbox.remove(0);
        }
        Ok(())
    }

    fn add_channel(&mut self, new: &AlertChannel) -> Result<(), String> {
        if self.channels.iter().any(|it| it.name == new.name) {
            return Err(format!("channel {} already exists", new.name));
        }
        if self.channels.len() >= CHANNELS_MAX {
            return Err(format!("the cluster has {CHANNELS_MAX} channels: remove one first"));
        }
        self.channels.push(AlertChannel { done: self.steps, ..new.clone() });
        Ok(())
    }

    fn step(&mut self, step: &AlertStep, now: Timestamp) -> Result<(), String> {
        if step.base != self.steps {
            return Err("the alerts have changed meanwhile".into());
        }
        self.steps += 1;
        self.open.extend(step.changed.iter().map(|it| (it.problem.key(), Arc::new(it.clone()))));
        for key in &step.told {
            let Some(alert) = self.open.remove(key) else { continue };
            if alert.ended_at.is_some() {
                self.resolved.insert(0, alert);
                self.resolved.truncate(RESOLVED_MAX);
            } else {
                let told = Alert { changed_at: None, told_at: Some(now), ..Alert::clone(&alert) };
                self.open.insert(*key, Arc::new(told));
            }
        }
        if let Some(message) = &step.message {
            self.outbox.push(Arc::new(AlertMessage { number: self.steps, ..message.clone() }));
            self.sent.retain(|at| *at <= now && now.since(*at) < HOUR);
            self.sent.push(now);
        }
        Ok(())
    }
}
