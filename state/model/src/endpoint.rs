//! How clients reach the tasks of a service.

use std::str::FromStr;

use serde::{Deserialize, Serialize};

use crate::word::UnknownWord;

/// See the module.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(rename_all = "PascalCase", default)]
pub struct EndpointSpec {
    /// What the name of the service stands for in networks.
    pub mode: EndpointMode,
    /// How connections to its virtual address and to its ingress ports are distributed.
    pub balance: Balance,
}

/// The addresses of a service's name.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(rename_all = "lowercase")]
pub enum EndpointMode {
    /// One virtual address, which leads to the ready tasks.
    #[default]
    Vip,
    /// The addresses of all ready tasks, in random order.
    Dnsrr,
}

impl FromStr for EndpointMode {
    type Err = UnknownWord;

    fn from_str(text: &str) -> Result<Self, UnknownWord> {
        match text {
            "vip" => Ok(Self::Vip),
            "dnsrr" => Ok(Self::Dnsrr),
            _ => Err(UnknownWord { given: text.to_owned(), allowed: "vip, dnsrr" }),
        }
    }
}

/// How each new connection gets one of several tasks.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(rename_all = "lowercase")]
pub enum Balance {
    /// Any ready task, at random.
    #[default]
    Random,
    /// The same task for all connections from one address, whichever node they reach.
    Client,
    /// A task on the node that the connection has reached, if one is ready there.
    Near,
}

impl FromStr for Balance {
    type Err = UnknownWord;

    fn from_str(text: &str) -> Result<Self, UnknownWord> {
        match text {
            "random" => Ok(Self::Random),
            "client" => Ok(Self::Client),
            "near" => Ok(Self::Near),
            _ => Err(UnknownWord { given: text.to_owned(), allowed: "random, client, near" }),
        }
    }
}
