//! The table of alerts. Each part has a fixed limit, in all or for each service, node and tenant.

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
use crate::namespace::Namespace;
use crate::units::Timestamp;

/// The period in which messages are counted.
pub const HOUR: Duration = Duration::from_secs(3600);
const CHANNELS_MAX: usize = 32;
const TENANT_CHANNELS_MAX: usize = 4;
const RESOLVED_MAX: usize = 100;
/// The number of alerts in the waiting messages of the cluster, and in those of each tenant.
const WAITING_MAX: usize = 4000;
const TENANT_WAITING_MAX: usize = 100;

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

    /// The channel with this name of a tenant, or else of the cluster.
    pub fn channel(&self, tenant: Option<&Namespace>, name: &str) -> Option<&AlertChannel> {
        self.channels.iter().find(|it| it.tenant() == tenant && it.name.as_str() == name)
    }

    /// The messages that `channel` has yet to deliver, oldest first.
    pub fn waiting(&self, channel: &AlertChannel) -> impl Iterator<Item = &AlertMessage> {
        let all = self.outbox.iter().filter(|_| channel.kind != ChannelKind::Heartbeat);
        let all = all.map(|it| &**it).filter(|it| it.number > channel.done);
        all.filter(|it| it.tenant.as_ref() == channel.tenant())
    }

    /// Removes the channels of a tenant, with their messages.
    pub fn remove_tenant(&mut self, tenant: &Namespace) {
        self.channels.retain(|it| it.tenant() != Some(tenant));
        self.trim_outbox();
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
        self.trim_outbox();
        Ok(())
    }

    /// Drops the messages that all their channels have, and the oldest ones beyond the limit of their owner.
    fn trim_outbox(&mut self) {
        let mut owners = BTreeMap::<Option<Namespace>, (u64, usize)>::new();
        for channel in self.receivers() {
            let (done, _) = owners.entry(channel.tenant().cloned()).or_insert((channel.done, 0));
            *done = channel.done.min(*done);
        }
        self.outbox.reverse();
        self.outbox.retain(|message| {
            let Some((done, count)) = owners.get_mut(&message.tenant) else { return false };
            *count += message.alerts.len();
            let most = if message.tenant.is_some() { TENANT_WAITING_MAX } else { WAITING_MAX };
            message.number > *done && *count <= most
        });
        self.outbox.reverse();
    }

    fn add_channel(&mut self, new: &AlertChannel) -> Result<(), String> {
        if self.channel(new.tenant(), new.name.as_str()).is_some() {
            return Err(format!("channel {} already exists", new.name));
        }
        let (owner, most) = match new.tenant() {
            Some(_) => ("tenant", TENANT_CHANNELS_MAX),
            None => ("cluster", CHANNELS_MAX),
        };
        if self.channels.iter().filter(|it| it.tenant() == new.tenant()).count() >= most {
            return Err(format!("the {owner} has {most} channels: remove one first"));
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
        for message in step.message.iter().chain(&step.excerpts) {
            self.outbox.push(Arc::new(AlertMessage { number: self.steps, ..message.clone() }));
        }
        if step.message.is_some() || !step.excerpts.is_empty() {
            self.sent.retain(|at| *at <= now && now.since(*at) < HOUR);
            self.sent.push(now);
        }
        Ok(())
    }
}
