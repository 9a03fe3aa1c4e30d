//! The origin of a change of the replicated state.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::id::{AccountId, CredentialId, NodeId, TaskId};
use crate::units::Timestamp;

/// The origin of a change: a user on a node, or the cluster itself.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(rename_all = "PascalCase")]
pub struct Actor {
    /// The node that received or made the request.
    pub node: NodeId,
    /// The id of the user on that node; `None` if an account or the cluster itself made the change.
    #[serde(rename = "UID")]
    pub uid: Option<u32>,
    /// The account that made the change.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub user: Option<Box<User>>,
}

/// An account that has presented a credential.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema), schema(as = ActingUser))]
#[serde(rename_all = "PascalCase")]
pub struct User {
    /// The account's name, such as `user:alice`.
    pub name: String,
    /// The credential.
    pub credential: CredentialId,
    /// Set if the credential is not stored.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub signed: Option<Signed>,
}

/// What a signed token stands for.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
pub enum Signed {
    /// The account of a task, until the task ends.
    Task(TaskId),
    /// A service account, for a limited time.
    Account {
        /// The account.
        #[serde(rename = "ID")]
        id: AccountId,
        /// The end of the token's validity.
        #[serde(rename = "Until")]
        until: Timestamp,
    },
    /// A caller for whom this site's hub vouches.
    Hub,
    /// A release from this site's hub.
    Release,
}

impl Actor {
    /// Whether the cluster itself made the change.
    pub fn is_cluster(&self) -> bool {
        self.uid.is_none() && self.user.is_none()
    }
}

impl fmt::Display for Actor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (&self.user, self.uid) {
            (Some(user), _) => write!(f, "{} on {}", user.name, self.node.short()),
            (None, Some(uid)) => write!(f, "uid {uid} on {}", self.node.short()),
            (None, None) => f.write_str("the cluster"),
        }
    }
}
