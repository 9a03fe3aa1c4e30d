//! Join tokens, as JSON.

use serde::{Deserialize, Serialize};

use swarm_model::node::Role;

/// A join token, and the addresses at which a new node can use it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(rename_all = "PascalCase")]
pub struct TokenAnswer {
    /// `SWMTKN-1-…`
    pub token: String,
    /// The role of nodes that join with the token.
    pub role: Role,
    /// Addresses of the managers through which a node can join.
    pub addresses: Vec<String>,
}

/// A request for a join token with a limited lifetime or a limited number of uses.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(rename_all = "PascalCase")]
pub struct TokenRequest {
    /// The role of nodes that join with the token.
    pub role: Role,
    /// Time until the token expires.
    #[serde(default)]
    pub ttl_ms: Option<u64>,
    /// Number of joins that the token allows.
    #[serde(default)]
    pub uses: Option<u32>,
}
