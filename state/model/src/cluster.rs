//! The cluster object: its settings and its join tokens.

use std::collections::BTreeMap;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

use crate::access::OidcSpec;
use crate::authority::{Authority, PortAuthority};
use crate::epoch::Epoch;
use crate::id::{ClusterId, NodeId, SealingKeyId, TokenId};
use crate::meta::Meta;
use crate::node::Role;
use crate::route::RoutingSpec;
use crate::spec_error::SpecError;
use crate::timing::Timing;
use crate::traffic::AddressRange;
use crate::units::Timestamp;
use crate::unknown_variant::UnknownVariant;

/// Whether users on workers may change services and configs.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(rename_all = "lowercase")]
pub enum WorkerChanges {
    /// Users on workers may make changes, as in clusters of version 0.1.0.
    #[default]
    Allow,
    /// Only users on managers may make changes.
    Refuse,
}

impl FromStr for WorkerChanges {
    type Err = UnknownVariant;

    fn from_str(text: &str) -> Result<Self, UnknownVariant> {
        match text {
            "allow" => Ok(Self::Allow),
            "refuse" => Ok(Self::Refuse),
            _ => Err(UnknownVariant { given: text.to_owned(), allowed: "allow, refuse" }),
        }
    }
}

/// The network of a new service whose containers name no network.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(rename_all = "lowercase")]
pub enum DefaultNetwork {
    /// The containers share the network of their node.
    #[default]
    Host,
    /// Each container has a network of its own. It reaches the outside, and only its published ports are open.
    Isolated,
}

impl FromStr for DefaultNetwork {
    type Err = UnknownVariant;

    fn from_str(text: &str) -> Result<Self, UnknownVariant> {
        match text {
            "host" => Ok(Self::Host),
            "isolated" => Ok(Self::Isolated),
            _ => Err(UnknownVariant { given: text.to_owned(), allowed: "host, isolated" }),
        }
    }
}

/// Settings of the whole cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(rename_all = "PascalCase", default)]
pub struct ClusterSpec {
    /// Number of finished tasks that are kept in each slot.
    pub task_history_limit: u32,
    /// Log entries between snapshots.
    pub snapshot_interval: u64,
    /// Validity of a node certificate.
    pub cert_expiry_ms: u64,
    /// Maximum number of voters: odd, at most 7.
    pub max_voters: u32,
    /// Whether users on workers may change services and configs.
    pub worker_changes: WorkerChanges,
    /// The pinned step of the timing; `None` if each node chooses its step from its round trips to the voters.
    pub timing: Option<Timing>,
    /// The network of a new service whose containers name no network.
    pub default_network: DefaultNetwork,
    /// Whether the managers serve the APIs on a TCP port, which has the number of their cluster port.
    pub api_listen: bool,
    /// The identity provider for `swarm login`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub oidc: Option<Box<OidcSpec>>,
    /// The settings of HTTP routes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub routing: Option<Box<RoutingSpec>>,
}

impl Default for ClusterSpec {
    fn default() -> Self {
        Self {
            task_history_limit: 5,
            snapshot_interval: 10_000,
            cert_expiry_ms: 2160 * 3600 * 1000,
            max_voters: 5,
            worker_changes: WorkerChanges::Allow,
            timing: None,
            default_network: DefaultNetwork::Host,
            api_listen: false,
            oidc: None,
            routing: None,
        }
    }
}

impl ClusterSpec {
    /// Checks the rules that the types cannot express.
    ///
    /// # Errors
    /// The first invalid field.
    pub fn validate(&self) -> Result<(), SpecError> {
        if self.cert_expiry_ms < 3600 * 1000 {
            return Err(SpecError::new("CertExpiryMs", "must be at least 3600000 (1h)"));
        }
        if self.snapshot_interval < 100 {
            return Err(SpecError::new("SnapshotInterval", "must be at least 100 log entries"));
        }
        if self.max_voters.is_multiple_of(2) || self.max_voters > 7 {
            return Err(SpecError::new("MaxVoters", "must be 1, 3, 5 or 7"));
        }
        self.routing.as_deref().map_or(Ok(()), RoutingSpec::validate)?;
        self.oidc.as_deref().map_or(Ok(()), OidcSpec::validate)
    }
}

/// Number of times each role's permanent join token has been replaced. The token secrets themselves are never in
/// the replicated state: managers derive them from the cluster secret and this number.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(rename_all = "PascalCase")]
pub struct TokenRotation {
    /// For workers.
    pub worker: u64,
    /// For managers.
    pub manager: u64,
    /// For witnesses.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub witness: Option<u64>,
}

impl TokenRotation {
    /// The number for `role`.
    pub fn of(&self, role: Role) -> u64 {
        match role {
            Role::Worker => self.worker,
            Role::Manager => self.manager,
            Role::Witness => self.witness.unwrap_or(0),
        }
    }
}

/// A join token with an expiry time or a limited number of uses.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(rename_all = "PascalCase")]
pub struct LimitedToken {
    /// SHA-256 of the token's secret.
    pub secret_sha256: [u8; 32],
    /// The role of nodes that join with the token.
    pub role: Role,
    /// When the token becomes invalid.
    pub expires_at: Option<Timestamp>,
    /// Number of joins that the token still allows.
    pub uses_left: Option<u32>,
}

impl LimitedToken {
    /// Whether a node can join with this token at `now`.
    pub fn is_valid(&self, now: Timestamp) -> bool {
        self.uses_left != Some(0) && self.expires_at.is_none_or(|end| end > now)
    }
}

/// The key that managers use to encrypt ("seal") secrets. The replicated state holds only the key's id; the
/// managers hold the key itself.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(rename_all = "PascalCase")]
pub struct SealingKey {
    /// Its id.
    #[serde(rename = "ID")]
    pub id: SealingKeyId,
    /// Whether a node that is no longer a manager knows the key. The leader then replaces the key.
    pub outdated: bool,
}

/// The cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(rename_all = "PascalCase")]
pub struct Cluster {
    /// Its id.
    #[serde(rename = "ID")]
    pub id: ClusterId,
    /// Version and times.
    pub meta: Meta,
    /// Settings.
    pub spec: ClusterSpec,
    /// The permanent tokens.
    pub tokens: TokenRotation,
    /// Tokens with limits.
    pub limited_tokens: BTreeMap<TokenId, LimitedToken>,
    /// The CA certificate, DER.
    pub ca_certificate: Vec<u8>,
    /// The epoch, which changes with each recovery of the cluster.
    #[serde(default)]
    pub epoch: Epoch,
    /// The nodes that a recovery excluded, each with its last address. The address is used to tell the node that
    /// it was excluded.
    #[serde(default)]
    pub left_out: BTreeMap<NodeId, String>,
    /// The key for secrets; `None` until the first secret is created.
    #[serde(default)]
    pub sealing_key: Option<SealingKey>,
    /// The CAs before the current one.
    #[serde(default)]
    pub authority: Authority,
    /// The CA of the API's port; `None` until the port is first opened.
    #[serde(default)]
    pub port_authority: Option<PortAuthority>,
    /// The floating addresses.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub floating: Vec<AddressRange>,
}
