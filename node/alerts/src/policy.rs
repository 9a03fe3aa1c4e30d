//! The settings in force: those of the table, completed by the defaults.

use std::time::Duration;

use swarm_model::alert::{AlertProblem, AlertRule, AlertSettingsSpec, AlertTarget, Alerts};
use swarm_model::id::ServiceId;
use swarm_model::units::{Timestamp, millis};

/// The settings of an enabled or disabled rule.
#[derive(Debug, Clone, Copy)]
pub struct RuleSettings {
    /// Whether the rule is evaluated.
    pub enabled: bool,
    /// How long a problem lasts before its alert fires.
    pub delay: Duration,
    /// The threshold; 0 if the rule has none.
    pub threshold: u32,
}

/// Reads the settings of a table.
#[derive(Debug, Clone, Copy)]
pub struct Policy<'a>(pub &'a Alerts);

impl Policy<'_> {
    /// The settings of `rule` for a service, or for the cluster.
    pub fn rule(self, rule: AlertRule, service: Option<ServiceId>) -> RuleSettings {
        let stored = |scope| self.0.rules.get(&(scope, rule)).copied().unwrap_or_default();
        let spec = stored(service).or(stored(None)).or(rule.defaults());
        RuleSettings {
            enabled: spec.enabled == Some(true),
            delay: Duration::from_millis(spec.for_ms.unwrap_or_default()),
            threshold: spec.threshold.unwrap_or_default(),
        }
    }

    /// How long a message waits for more alerts.
    pub fn group(self) -> Duration {
        Duration::from_millis(self.0.settings.group_ms.unwrap_or(30_000))
    }

    /// How long a problem is absent before its alert is resolved.
    pub fn resolve(self) -> Duration {
        Duration::from_millis(self.0.settings.resolve_ms.unwrap_or(300_000))
    }

    /// The time after which a firing alert is sent again.
    pub fn repeat(self) -> Duration {
        Duration::from_millis(self.0.settings.repeat_ms.unwrap_or(24 * 3_600_000))
    }

    pub(crate) fn messages_per_hour(self) -> u32 {
        self.0.settings.messages_per_hour.unwrap_or(10)
    }

    /// Whether messages contain the last error line of a task.
    pub fn log_lines(self) -> bool {
        self.0.settings.log_lines.unwrap_or(true)
    }

    /// The time between two evaluations.
    pub fn interval(self) -> Duration {
        (self.group() / 5).min(Duration::from_secs(5))
    }

    /// The settings of messages, each with a value.
    pub fn settings(self) -> AlertSettingsSpec {
        AlertSettingsSpec {
            group_ms: Some(millis(self.group())),
            resolve_ms: Some(millis(self.resolve())),
            repeat_ms: Some(millis(self.repeat())),
            messages_per_hour: Some(self.messages_per_hour()),
            log_lines: Some(self.log_lines()),
            name: Some(self.0.settings.name.clone().unwrap_or_default()),
            url: Some(self.0.settings.url.clone().unwrap_or_default()),
        }
    }

    /// The end of the longest silence that covers `problem`.
    pub fn silenced_until(self, problem: &AlertProblem, now: Timestamp) -> Option<Timestamp> {
        let targets = [problem.target, AlertTarget::Cluster].into_iter();
        let keys = targets.flat_map(|it| [(it, None), (it, Some(problem.rule))]);
        keys.filter_map(|key| Some(self.0.silences.get(&key)?.until)).filter(|it| *it > now).max()
    }
}

/// What `rule` looks for, in words.
pub fn condition(rule: AlertRule, threshold: u32) -> String {
    let text = match rule {
        AlertRule::NoQuorum => "the cluster has no leader",
        AlertRule::NodeDown => "a node is down, and is not drained",
        AlertRule::OutOfMemory => "a task was killed for lack of memory",
        AlertRule::Restarts => "a task was restarted # times in 10 minutes, or a daemon in an hour",
        AlertRule::ServiceDown => "no task is ready",
        AlertRule::UpdateFailed => "an update was paused or rolled back after a failure",
        AlertRule::JobFailed => "the last run of a job failed",
        AlertRule::ServiceDegraded => "less than #% of the tasks are ready",
        AlertRule::DiskUsage => {
            "a disk with the node's or a task's data is #% full, in bytes or inodes"
        }
        AlertRule::DiskFilling => "such a disk will be full within # hours",
        AlertRule::MemoryUsage => "#% of a node's memory are in use",
        AlertRule::Certificate => {
            "a node's certificate is overdue for renewal, or its kubeconfig expires"
        }
        AlertRule::Doctor => "a check of `swarm doctor` fails",
        AlertRule::LogsLost => "log lines were lost on their way to a sink",
        AlertRule::BackupFailed => "the last backup failed, after an earlier one succeeded",
        AlertRule::BackupOverdue => "the last backup is # days old",
        AlertRule::RolloutHalted => "the rollout of a fleet has halted after failures",
        AlertRule::SiteOffline => "# or more sites have lost their link to this hub",
        AlertRule::SiteCloned => "several clusters use the key of one site",
        AlertRule::HubRestored => "fleets are paused because this hub was restored",
        AlertRule::ReleaseFailed => "this site has rolled back a release of its hub",
        AlertRule::FleetUnhealthy => {
            "services of a fleet are not healthy on sites that have a link"
        }
        AlertRule::Crashes => "a task has crashed # times in 4 hours",
        AlertRule::JobOverdue => "a job cannot run, or has had no result until its next due time",
        AlertRule::StorageQuota => "a namespace uses #% of its storage quota on a node",
        AlertRule::KernelLimit => {
            "#% of a limit for threads, open files or tracked connections are in use"
        }
        AlertRule::PortTaken => "another program occupies a published port",
        AlertRule::Quarantine => "a node does not take part in consensus",
        AlertRule::SinkFailing => "a log sink accepts no lines",
        AlertRule::CannotRestart => "a running task could not start again",
        AlertRule::ChannelFailing => "the last delivery to a channel failed",
        AlertRule::NetworkFull => "#% of a network's addresses are in use",
        AlertRule::NoFailover => {
            "a volume with copies or with --on-node-loss restore cannot fail over"
        }
        AlertRule::StaysLocked => "a node needs a person after a power cut, despite a TPM or a hub",
        AlertRule::SiteCritical => "a critical alert fires on sites",
        AlertRule::SiteWarning => "a warning fires on sites, or a release has failed there",
        AlertRule::FleetEmpty => "a fleet selects no site",
        AlertRule::DiskFault => "a disk with data is read-only, fails or does not answer",
        AlertRule::ShareFault => "a mounted share fails or does not answer",
        AlertRule::NetworkFault => "a node's data plane fails, or its firewall stops containers",
        AlertRule::PathBlocked => "the port for networks is blocked between two nodes",
        AlertRule::AddressUnheld => "no node holds a floating address",
        AlertRule::ImageLost => "a service's image is in no registry, and on no node that is up",
        AlertRule::TokenExpiring => "an access token expires within # days",
        AlertRule::NamespaceQuota => {
            "a tenant's objects take #% of their limit, or a namespace exceeds its quota"
        }
        AlertRule::SecretExpiring => "a certificate in a secret expires within # days",
        AlertRule::ProviderFailing => "a manager cannot use the identity provider",
        AlertRule::ObjectPending => "a Kubernetes object lacks what it needs",
        AlertRule::DataDiverged => "a snapshot may have writes that its volume lacks",
        AlertRule::LinkLossy => "#% of the packets between two nodes are lost",
        AlertRule::RouteBlocked => "the HTTP proxy of a node lacks a port, or does not run",
        AlertRule::RouteCertificate => "the certificate of a route cannot be issued or renewed",
    };
    text.replace('#', &threshold.to_string())
}
