//! References from programs to configs, secrets and networks.

use core::net::Ipv4Addr;

use serde::{Deserialize, Serialize};

use crate::id::ObjectId;
use crate::kind::Kind;
use crate::meta::Version;
use crate::name::Name;

/// A config that is provided to the task as a file.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(rename_all = "PascalCase")]
pub struct ConfigReference {
    /// The config's id. A declaration may omit it and give only the name.
    #[serde(rename = "ConfigID", default)]
    pub config: ObjectId,
    /// The config's name when the service was created or updated; for display.
    pub name: String,
    /// The file's name, relative to the directory that holds the task's configs. In a container, that directory is
    /// `/`, and the name may begin with `/`.
    #[serde(default)]
    pub target: String,
    /// Numeric id of the owner. When unset, the owner is the task's user, or root in a container.
    pub uid: Option<u32>,
    /// Numeric group.
    pub gid: Option<u32>,
    /// Permission bits.
    #[serde(default)]
    pub mode: u32,
    /// The version of the config. The cluster sets this field, so that the file stays the same until the service
    /// is updated.
    #[serde(default)]
    pub version: Option<Version>,
}

/// A secret that is provided to the task as a file in memory.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(rename_all = "PascalCase")]
pub struct SecretReference {
    /// The secret's id. A declaration may omit it and give only the name.
    #[serde(rename = "SecretID", default)]
    pub secret: ObjectId,
    /// The secret's name when the service was created or updated; for display.
    pub name: String,
    /// The file's name, relative to the directory that holds the task's secrets. In a container, the name may also
    /// be an absolute path.
    #[serde(default)]
    pub target: String,
    /// Numeric id of the owner. When unset, the owner is the task's user, or root in a container.
    pub uid: Option<u32>,
    /// Numeric group.
    pub gid: Option<u32>,
    /// Permission bits.
    #[serde(default)]
    pub mode: u32,
    /// The version of the secret. The cluster sets this field, so that the file stays the same until the service
    /// is updated.
    #[serde(default)]
    pub version: Option<Version>,
}

/// A network that a task is in.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(rename_all = "PascalCase")]
pub struct NetworkReference {
    /// The network's id. A declaration may omit it and give only the name.
    #[serde(rename = "NetworkID", default)]
    pub network: ObjectId,
    /// The network's name; for display.
    pub name: String,
    /// Other names of the service in this network.
    #[serde(default)]
    pub aliases: Vec<Name>,
    /// The chosen address in this network: the virtual address of a service, or the address of a standalone
    /// container. With `None`, the cluster assigns an address.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(value_type = Option<String>))]
    pub address: Option<Ipv4Addr>,
}

/// Maximum number of networks of one task.
pub const NETWORKS_MAX: usize = 16;

/// The fields of a reference to a config or secret, mutable.
#[derive(Debug)]
pub struct Reference<'a> {
    /// Whether the object is a config or a secret.
    pub kind: Kind,
    /// The object's id; the default id if the declaration only gives the name.
    pub id: &'a mut ObjectId,
    /// The object's name when the service was created or updated.
    pub name: &'a str,
    /// File name of the content.
    pub target: &'a mut String,
    /// Permission bits of the file.
    pub mode: &'a mut u32,
    /// The version of the object.
    pub version: &'a mut Option<Version>,
}
