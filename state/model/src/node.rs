//! Nodes: their settings, the description that each node gives of itself, and their status according to the
//! cluster.

use std::collections::BTreeMap;
use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

use crate::encoding::Format;
use crate::id::{Incarnation, NodeId};
use crate::labels::validate_labels;
use crate::meta::Meta;
use crate::public_key::PublicKey;
use crate::resources::Resources;
use crate::spec_error::{SpecError, at_most};
use crate::taint::Taints;
use crate::units::Timestamp;
use crate::unknown_variant::UnknownVariant;

/// The engine label of a node whose daemon does not run as root. Its value is `true`.
pub const ROOTLESS_LABEL: &str = "swarm.rootless";
/// The label of a node that has root, but cannot give containers a user namespace. A field cannot say this: an
/// older leader could not read the node's description during an upgrade.
pub const HOST_USERS_LABEL: &str = "swarm.host-users";

/// The role of a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(rename_all = "lowercase")]
pub enum Role {
    /// Runs tasks and follows the replicated state; never votes.
    Worker,
    /// May also vote, issue certificates and lead.
    Manager,
}

impl fmt::Display for Role {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Self::Worker => "worker",
            Self::Manager => "manager",
        })
    }
}

impl FromStr for Role {
    type Err = UnknownVariant;

    fn from_str(text: &str) -> Result<Self, UnknownVariant> {
        match text {
            "worker" => Ok(Self::Worker),
            "manager" => Ok(Self::Manager),
            _ => Err(UnknownVariant { given: text.to_owned(), allowed: "worker, manager" }),
        }
    }
}

/// Whether a node accepts tasks.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Serialize, Deserialize,
)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(rename_all = "lowercase")]
pub enum Availability {
    /// Accepts tasks.
    #[default]
    Active,
    /// Keeps its tasks and accepts no new ones.
    Pause,
    /// The node's tasks are replaced on other nodes.
    Drain,
}

impl fmt::Display for Availability {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Self::Active => "active",
            Self::Pause => "pause",
            Self::Drain => "drain",
        })
    }
}

impl FromStr for Availability {
    type Err = UnknownVariant;

    fn from_str(text: &str) -> Result<Self, UnknownVariant> {
        match text {
            "active" => Ok(Self::Active),
            "pause" => Ok(Self::Pause),
            "drain" => Ok(Self::Drain),
            _ => Err(UnknownVariant { given: text.to_owned(), allowed: "active, pause, drain" }),
        }
    }
}

/// Whether the cluster can reach a node. The leader derives this from gossip and commits it through Raft.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Serialize, Deserialize,
)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(rename_all = "lowercase")]
pub enum Reachability {
    /// The node has not been reached since it joined.
    #[default]
    Unknown,
    /// Reachable.
    Ready,
    /// The node has not answered gossip for too long. Its tasks are replaced.
    Down,
}

impl fmt::Display for Reachability {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Self::Unknown => "Unknown",
            Self::Ready => "Ready",
            Self::Down => "Down",
        })
    }
}

/// The settings of a node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(rename_all = "PascalCase")]
#[serde(remote = "Self")]
pub struct NodeSpec {
    /// Worker or manager.
    pub role: Role,
    /// Active, pause or drain.
    #[serde(default)]
    pub availability: Availability,
    /// Labels for placement.
    #[serde(default)]
    pub labels: BTreeMap<String, String>,
    /// What keeps tasks off the node.
    #[serde(skip)]
    pub taints: Taints,
}

/// The description that a node sends of itself when it starts.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(rename_all = "PascalCase")]
pub struct NodeDescription {
    /// Host name.
    pub hostname: String,
    /// Operating system, such as `linux`.
    pub os: String,
    /// Architecture, such as `x86_64`.
    pub arch: String,
    /// The resources for tasks.
    pub resources: Resources,
    /// Version of the program.
    pub version: String,
    /// Labels of the machine, from the node's own configuration.
    pub labels: BTreeMap<String, String>,
}

/// The longest host name, in bytes.
pub const HOSTNAME_MAX: usize = 255;
/// The longest operating system, architecture or version in a description, in bytes.
pub const WORD_MAX: usize = 64;
/// The longest address of a node, in bytes.
pub const ADDR_MAX: usize = 64;

impl NodeDescription {
    /// Whether the node can give containers a user namespace.
    pub fn has_user_namespaces(&self) -> bool {
        ![ROOTLESS_LABEL, HOST_USERS_LABEL].iter().any(|it| self.labels.contains_key(*it))
    }

    /// Whether the node's program is older than the release that introduced `format`.
    pub fn predates(&self, format: Format) -> bool {
        Format::of_program(&self.version) < format
    }

    /// Checks the rules that the types cannot express. The limits keep a member from filling up the replicated
    /// state.
    ///
    /// # Errors
    /// The first field that is too long or otherwise invalid.
    pub fn validate(&self) -> Result<(), SpecError> {
        let texts = [
            ("Description.Hostname", &self.hostname, HOSTNAME_MAX),
            ("Description.Os", &self.os, WORD_MAX),
            ("Description.Arch", &self.arch, WORD_MAX),
            ("Description.Version", &self.version, WORD_MAX),
        ];
        for (field, text, most) in texts {
            at_most(field, text, most)?;
        }
        self.resources.validate("Description.Resources.Generic")?;
        validate_labels("Description.Labels", &self.labels)
    }
}

/// Checks the address that a node reports.
///
/// # Errors
/// When `addr` is too long to be an address.
pub fn validate_addr(addr: &str) -> Result<(), SpecError> {
    at_most("Status.Addr", addr, ADDR_MAX)
}

/// The status of a node according to the cluster.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(rename_all = "PascalCase")]
pub struct NodeStatus {
    /// Whether the node is reachable.
    pub reachability: Reachability,
    /// The reason for the node's reachability; may be empty.
    pub message: String,
    /// When `reachability` last changed.
    pub since: Timestamp,
    /// The `ip:port` at which peers last reached the node. This is only a hint: a node is identified by its key
    /// pair.
    pub addr: String,
    /// The daemon process that this status refers to.
    pub incarnation: Incarnation,
}

/// A drain of a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(rename_all = "PascalCase")]
pub struct Drain {
    /// When the drain was requested.
    pub since: Timestamp,
    /// The time after which tasks are stopped even if their replacements are not running yet.
    pub deadline: Option<Timestamp>,
}

/// What the cluster knows about the certificate of a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(rename_all = "PascalCase")]
pub struct CertificateRecord {
    /// The node's public key, which never changes. The other members refuse a certificate for this node that has a
    /// different key. `None` until a leader has seen the node's certificate and recorded the key. Leaders that run
    /// an old release do not record keys.
    pub public_key: Option<PublicKey>,
    /// The number of the CA that signed the node's certificate, starting at 0. See
    /// [`crate::authority::Authority`].
    #[serde(default)]
    pub ca: u64,
}

/// One member of the cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(rename_all = "PascalCase")]
pub struct Node {
    /// The node's id, which is tied to one key pair and one disk.
    #[serde(rename = "ID")]
    pub id: NodeId,
    /// Version and times.
    pub meta: Meta,
    /// Its settings.
    pub spec: NodeSpec,
    /// What the node reports about itself.
    pub description: NodeDescription,
    /// The node's status according to the cluster.
    pub status: NodeStatus,
    /// Set while `availability` is drain.
    pub drain: Option<Drain>,
    /// What the cluster knows about the node's certificate.
    #[serde(default)]
    pub certificate: CertificateRecord,
    /// Data that the clients of another API keep with the node. The cluster does not read them.
    #[serde(default)]
    pub notes: String,
}

impl Node {
    /// Whether new tasks may be placed on this node.
    pub fn takes_tasks(&self) -> bool {
        self.spec.availability == Availability::Active
            && self.status.reachability == Reachability::Ready
    }
}
