//! The origin of a change of the replicated state.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::id::NodeId;

/// The origin of a change: a user on a node, or the cluster itself.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(rename_all = "PascalCase")]
pub struct Actor {
    /// The node that received or made the request.
    pub node: NodeId,
    /// The id of the user on that node; `None` if the cluster itself made the change.
    #[serde(rename = "UID")]
    pub uid: Option<u32>,
}

impl fmt::Display for Actor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.uid {
            Some(uid) => write!(f, "uid {uid} on {}", self.node.short()),
            None => f.write_str("the cluster"),
        }
    }
}
