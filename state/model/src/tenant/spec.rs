//! The settings of one namespace, and the part of them that nodes apply to its tasks.

use std::collections::BTreeSet;
use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

use super::allowance::{Allowance, AllowedBind};
use super::amounts::{Amounts, STATE_BYTES_MAX};
use super::trust::TrustRule;
use crate::meta::Version;
use crate::namespace::Namespace;
use crate::resources::Limits;
use crate::units::{Bytes, MilliCpu};
use crate::unknown_variant::UnknownVariant;

/// The number of a tenant, from 1. A number is never used again.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(transparent)]
pub struct Tenant(pub u32);

impl Tenant {
    /// The number of user ids, and of group ids, of each tenant.
    pub const IDS: u32 = 65_536;
    /// The highest number. Its ids stay below 2^31, which some programs take for a negative number.
    pub const LAST: Self = Self(23_000);

    /// The id that the tenant's root has on the nodes. All ranges lie above those of `/etc/subuid`.
    pub fn first_id(self) -> u32 {
        self.0.saturating_mul(Self::IDS).saturating_add(0x2400_0000)
    }
}

/// A level of Kubernetes' Pod Security Standards, from the most permissive one.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(rename_all = "lowercase")]
pub enum Level {
    /// Everything is permitted.
    #[default]
    Privileged,
    /// Only containers, and no access to the node.
    Baseline,
    /// Also no root and no capabilities in the container.
    Restricted,
}

impl fmt::Display for Level {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Self::Privileged => "privileged",
            Self::Baseline => "baseline",
            Self::Restricted => "restricted",
        })
    }
}

impl FromStr for Level {
    type Err = UnknownVariant;

    fn from_str(text: &str) -> Result<Self, UnknownVariant> {
        let found = [Self::Privileged, Self::Baseline, Self::Restricted]
            .into_iter()
            .find(|it| it.to_string() == text);
        found.ok_or_else(|| UnknownVariant {
            given: text.to_owned(),
            allowed: "privileged, baseline, restricted",
        })
    }
}

/// The most that a namespace may declare. `None` is no limit.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(rename_all = "PascalCase", default)]
pub struct Quota {
    /// The sum of the tasks' CPU limits.
    #[serde(rename = "CPUMilli")]
    pub cpu: Option<MilliCpu>,
    /// The sum of the tasks' memory limits.
    #[serde(rename = "MemoryBytes")]
    pub memory: Option<Bytes>,
    /// The number of tasks.
    pub tasks: Option<u64>,
    /// The size of a tenant's volumes, writable layers, output and images on each node.
    #[serde(rename = "StorageBytes")]
    pub storage: Option<Bytes>,
    /// The sum of the tasks' CPU reservations.
    #[serde(rename = "ReservedCPUMilli")]
    pub reserved_cpu: Option<MilliCpu>,
    /// The sum of the tasks' memory reservations.
    #[serde(rename = "ReservedMemoryBytes")]
    pub reserved_memory: Option<Bytes>,
}

/// What an administrator sets for a namespace.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(rename_all = "PascalCase", default)]
pub struct NamespaceSpec {
    /// The namespace.
    pub name: Namespace,
    /// What its specs may ask for.
    pub level: Level,
    /// How much its services may declare.
    pub quota: Quota,
    /// The limits of the tasks that declare none.
    pub default_limits: Limits,
    /// Exceptions to the level.
    #[cfg_attr(feature = "schema", schema(value_type = Vec<String>))]
    pub allow: BTreeSet<Allowance>,
    /// On a hub: the selector of the sites that get this namespace, each with these settings.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub sites: Option<String>,
    /// On a site: set if the namespace belongs to a hub. Ignored in requests.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub hub: Option<HubMark>,
    /// The keys that sign its images. With one rule, all images need a signature.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub trust: BTreeSet<TrustRule>,
}

impl NamespaceSpec {
    /// The paths that tasks may mount.
    pub fn binds(&self) -> impl Iterator<Item = &AllowedBind> {
        self.allow
            .iter()
            .filter_map(|it| if let Allowance::Bind(bind) = it { Some(bind) } else { None })
    }

    /// Adds the default limits without which the quota could not count a task: about a sixteenth of the quota.
    pub fn complete(&mut self) {
        let share = |quota: u64, least, most| (quota / 16).clamp(least, most);
        let Limits { cpu, memory, pids: _ } = &mut self.default_limits;
        *cpu = cpu.or(self.quota.cpu.map(|it| MilliCpu(share(it.0, 100, 1000))));
        *memory = memory.or(self.quota.memory.map(|it| Bytes(share(it.0, 128 << 20, 1 << 30))));
    }
}

/// Ties a namespace of a site to one of its hub.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(rename_all = "PascalCase")]
pub struct HubMark {
    /// The text of the hub's key.
    pub hub: String,
    /// The number of the hub's tenant, or 0 for another namespace: a later tenant of the name inherits nothing.
    /// Absent if the site has handed the namespace over, and the hub has not taken it yet.
    pub tenant: Option<Tenant>,
}

/// A namespace that has settings.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NamespaceRecord {
    /// The version of the settings.
    pub version: Version,
    /// The number, if the namespace is a tenant.
    pub tenant: Option<Tenant>,
    /// The settings.
    pub spec: NamespaceSpec,
}

impl NamespaceRecord {
    /// Whether this is a tenant that gets nothing of the nodes without an allowance.
    pub fn is_sandboxed(&self) -> bool {
        self.tenant.is_some() && self.spec.level > Level::Privileged
    }

    /// Whether the namespace has other settings than keys. Keys alone change nothing about how a task runs.
    pub fn confines(&self) -> bool {
        let NamespaceSpec { name: _, level, quota, default_limits, allow, sites, hub, trust } =
            &self.spec;
        trust.is_empty()
            || self.tenant.is_some()
            || (*level, *quota, *default_limits)
                != (Level::default(), Quota::default(), Limits::default())
            || !allow.is_empty()
            || sites.is_some()
            || hub.is_some()
    }

    /// The limits of the tasks that declare none. A tenant's processes are always limited.
    pub fn limits(&self) -> Limits {
        let limits = self.spec.default_limits;
        Limits { pids: limits.pids.or(self.tenant.map(|_| 4096)), ..limits }
    }

    /// The quota, with `u64::MAX` where there is no limit.
    pub fn most(&self) -> Amounts {
        let quota = &self.spec.quota;
        Amounts {
            cpu: quota.cpu.map_or(u64::MAX, |it| it.0),
            memory: quota.memory.map_or(u64::MAX, |it| it.0),
            reserved_cpu: quota.reserved_cpu.map_or(u64::MAX, |it| it.0),
            reserved_memory: quota.reserved_memory.map_or(u64::MAX, |it| it.0),
            tasks: quota.tasks.unwrap_or(u64::MAX),
            state: self.tenant.map_or(u64::MAX, |_| STATE_BYTES_MAX),
        }
    }

    /// What nodes need to know.
    pub fn confinement(&self) -> Confinement {
        Confinement {
            namespace: self.spec.name.clone(),
            tenant: self.tenant,
            level: self.spec.level,
            limits: self.limits(),
            binds: self.spec.binds().cloned().collect(),
            host_users: self.spec.allow.contains(&Allowance::HostUsers),
            storage: self.spec.quota.storage,
        }
    }
}

/// The settings of a namespace that a node applies when it starts a task.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Confinement {
    /// The task's namespace.
    pub namespace: Namespace,
    /// The number, if the namespace is a tenant.
    pub tenant: Option<Tenant>,
    /// The namespace's level.
    pub level: Level,
    /// The default limits.
    pub limits: Limits,
    /// The paths that the task may mount.
    pub binds: Vec<AllowedBind>,
    /// See [`Allowance::HostUsers`].
    pub host_users: bool,
    /// See [`Quota::storage`].
    pub storage: Option<Bytes>,
}

impl Confinement {
    /// See [`NamespaceRecord::is_sandboxed`].
    pub fn is_sandboxed(&self) -> bool {
        self.tenant.is_some() && self.level > Level::Privileged
    }
}

/// One change of a namespace.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum NamespaceEdit {
    /// Makes a tenant of a namespace that has no objects.
    Create(NamespaceSpec),
    /// Replaces the settings that have this version. `None` stands for a namespace without settings.
    Update(NamespaceSpec, Option<Version>),
    /// Removes a namespace that has no objects, with its accounts, roles and grants.
    Remove(Namespace),
}

impl NamespaceEdit {
    /// The namespace.
    pub fn name(&self) -> &Namespace {
        match self {
            Self::Create(spec) | Self::Update(spec, _) => &spec.name,
            Self::Remove(name) => name,
        }
    }
}
