//! The built-in rules and their settings.

use std::str::FromStr;

use serde::{Deserialize, Serialize};

/// The longest time in any setting: 366 days.
pub(super) const TIME_MAX_MS: u64 = 366 * 24 * 3600 * 1000;

/// How urgent an alert is.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(rename_all = "lowercase")]
pub enum AlertSeverity {
    /// Something needs attention soon.
    Warning,
    /// Something does not work.
    Critical,
}

impl AlertSeverity {
    /// The word that users see.
    pub fn name(self) -> &'static str {
        match self {
            Self::Warning => "warning",
            Self::Critical => "critical",
        }
    }
}

#[derive(PartialEq)]
enum Scope {
    Cluster,
    Service,
    Machine,
    /// Each node evaluates the rule, and the findings of all nodes are one problem.
    Machines,
}

macro_rules! rules {
    ($($rule:ident $name:literal $scope:ident $severity:ident $seconds:literal $threshold:expr;)*) => {
        /// A built-in rule.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
        #[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
        #[serde(rename_all = "kebab-case")]
        pub enum AlertRule {$(
            #[doc = $name]
            $rule,
        )*}

        impl AlertRule {
            /// All rules.
            pub const ALL: &[Self] = &[$(Self::$rule),*];

            /// The name that users write.
            pub fn name(self) -> &'static str {
                match self {$(Self::$rule => $name,)*}
            }

            /// How urgent its alerts are.
            pub fn severity(self) -> AlertSeverity {
                match self {$(Self::$rule => AlertSeverity::$severity,)*}
            }

            /// The settings that apply until users change them.
            pub fn defaults(self) -> AlertRuleSpec {
                let (seconds, threshold) = match self {$(Self::$rule => ($seconds, $threshold),)*};
                AlertRuleSpec { enabled: Some(true), for_ms: Some(seconds * 1000), threshold }
            }

            fn scope(self) -> Scope {
                match self {$(Self::$rule => Scope::$scope,)*}
            }
        }
    };
}

// Stored data contains row numbers, so new rows go to the end.
rules! {
    NoQuorum        "no-quorum"        Cluster Critical 60  None;
    NodeDown        "node-down"        Cluster Critical 120 None;
    OutOfMemory     "out-of-memory"    Service Critical 0   None;
    Restarts        "restarts"         Service Critical 60  Some(5);
    ServiceDown     "service-down"     Service Critical 60  None;
    UpdateFailed    "update-failed"    Service Warning  0   None;
    JobFailed       "job-failed"       Service Warning  0   None;
    ServiceDegraded "service-degraded" Service Warning  300 Some(100);
    DiskUsage       "disk-usage"       Machine Critical 60  Some(90);
    DiskFilling     "disk-filling"     Machine Warning  600 Some(24);
    MemoryUsage     "memory-usage"     Machine Warning  600 Some(95);
    Certificate     "certificate"      Machine Warning  300 None;
    Doctor          "doctor"           Machine Warning  120 None;
    LogsLost        "logs-lost"        Machines Warning  0   None;
    BackupFailed    "backup-failed"    Cluster Warning  0   None;
    BackupOverdue   "backup-overdue"   Cluster Warning  0   Some(8);
    RolloutHalted   "rollout-halted"   Cluster Critical 0   None;
    SiteOffline     "site-offline"     Cluster Warning  300 Some(1);
    SiteCloned      "site-cloned"      Cluster Critical 0   None;
    HubRestored     "hub-restored"     Cluster Warning  0   None;
    ReleaseFailed   "release-failed"   Cluster Warning  0   None;
    FleetUnhealthy  "fleet-unhealthy"  Cluster Critical 60  None;
    Crashes         "crashes"          Service Warning  0   Some(5);
    JobOverdue      "job-overdue"      Service Warning  120 None;
    StorageQuota    "storage-quota"    Machine Warning  120 Some(90);
    KernelLimit     "kernel-limit"     Machine Warning  300 Some(90);
    PortTaken       "port-taken"       Machine Warning  60  None;
    Quarantine      "quarantine"       Machine Warning  300 None;
    SinkFailing     "sink-failing"     Machines Warning 300 None;
    CannotRestart   "cannot-restart"   Machines Warning 120 None;
    ChannelFailing  "channel-failing"  Cluster Warning  300 None;
    NetworkFull     "network-full"     Cluster Warning  300 Some(90);
    NoFailover      "no-failover"      Cluster Warning  300 None;
    StaysLocked     "stays-locked"     Cluster Warning  300 None;
    SiteCritical    "site-critical"    Cluster Critical 60  None;
    SiteWarning     "site-warning"     Cluster Warning  60  None;
    FleetEmpty      "fleet-empty"      Cluster Warning  600 None;
    DiskFault       "disk-fault"       Machine Critical 60  None;
    ShareFault      "share-fault"      Machines Critical 120 None;
    NetworkFault    "network-fault"    Machine Warning  120 None;
    PathBlocked     "path-blocked"     Machines Warning 120 None;
    AddressUnheld   "address-unheld"   Machines Critical 120 None;
    ImageLost       "image-lost"       Cluster Warning  300 None;
    TokenExpiring   "token-expiring"   Cluster Warning  0   Some(7);
    NamespaceQuota  "namespace-quota"  Cluster Warning  120 Some(90);
    SecretExpiring  "secret-expiring"  Machines Warning 0   Some(14);
    ProviderFailing "provider-failing" Machines Warning 180 None;
    ObjectPending   "object-pending"   Cluster Warning  300 None;
    DataDiverged    "data-diverged"    Cluster Warning  0   None;
    LinkLossy       "link-lossy"       Machines Warning 300 Some(20);
    RouteBlocked    "route-blocked"    Machine Warning  120 None;
    RouteCertificate "route-certificate" Cluster Warning 120 None;
}

impl AlertRule {
    /// Whether the rule is about a service.
    pub fn is_of_service(self) -> bool {
        self.scope() == Scope::Service
    }

    /// Whether each node evaluates the rule for itself.
    pub fn is_of_machine(self) -> bool {
        matches!(self.scope(), Scope::Machine | Scope::Machines)
    }

    /// Whether the findings of all nodes are one problem of the cluster.
    pub fn is_merged(self) -> bool {
        self.scope() == Scope::Machines
    }
}

impl FromStr for AlertRule {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        Self::ALL.iter().copied().find(|it| it.name() == text).ok_or_else(|| {
            let names: Vec<_> = Self::ALL.iter().map(|it| it.name()).collect();
            format!("no such rule: use one of {}", names.join(", "))
        })
    }
}

/// Settings of a rule. A field without a value is inherited.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(rename_all = "PascalCase", default)]
pub struct AlertRuleSpec {
    /// Whether the rule is evaluated.
    pub enabled: Option<bool>,
    /// How long a problem lasts before its alert fires.
    pub for_ms: Option<u64>,
    /// A percentage, a count, hours or days, from 1 to 100.
    pub threshold: Option<u32>,
}

impl AlertRuleSpec {
    /// These settings, completed by `base`.
    #[must_use]
    pub fn or(self, base: Self) -> Self {
        Self {
            enabled: self.enabled.or(base.enabled),
            for_ms: self.for_ms.or(base.for_ms),
            threshold: self.threshold.or(base.threshold),
        }
    }

    pub(super) fn validate(self, rule: AlertRule) -> Result<(), String> {
        match self.threshold {
            Some(_) if rule.defaults().threshold.is_none() => {
                Err(format!("the rule {} has no threshold", rule.name()))
            }
            Some(0 | 101..) => Err("the threshold must be from 1 to 100".into()),
            _ if self.for_ms > Some(TIME_MAX_MS) => Err("the time must be at most 366d".into()),
            _ => Ok(()),
        }
    }
}
