//! How clients reach the tasks of a service.

use std::str::FromStr;

use serde::{Deserialize, Serialize};

use crate::unknown_variant::UnknownVariant;

/// How clients reach the tasks of a service.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(rename_all = "PascalCase", default)]
pub struct EndpointSpec {
    /// What the service's name resolves to in its networks.
    pub mode: EndpointMode,
    /// How connections to the service's virtual address and to its ingress ports are distributed.
    pub balance: Balance,
}

/// What a service's name resolves to.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(rename_all = "lowercase")]
pub enum EndpointMode {
    /// One virtual address, which forwards to the ready tasks.
    #[default]
    Vip,
    /// The addresses of all ready tasks, in random order.
    Dnsrr,
}

impl FromStr for EndpointMode {
    type Err = UnknownVariant;

    fn from_str(text: &str) -> Result<Self, UnknownVariant> {
        match text {
            "vip" => Ok(Self::Vip),
            "dnsrr" => Ok(Self::Dnsrr),
            _ => Err(UnknownVariant { given: text.to_owned(), allowed: "vip, dnsrr" }),
        }
    }
}

/// How a task is chosen for each new connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(rename_all = "lowercase")]
pub enum Balance {
    /// Any ready task, at random.
    #[default]
    Random,
    /// The same task for all connections from one address, regardless of the node at which they arrive.
    Client,
    /// A task on the node at which the connection arrived, if that node has a ready task.
    Near,
}

impl FromStr for Balance {
    type Err = UnknownVariant;

    fn from_str(text: &str) -> Result<Self, UnknownVariant> {
        match text {
            "random" => Ok(Self::Random),
            "client" => Ok(Self::Client),
            "near" => Ok(Self::Near),
            _ => Err(UnknownVariant { given: text.to_owned(), allowed: "random, client, near" }),
        }
    }
}
