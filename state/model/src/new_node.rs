//! The description of a node in the commands that add it to a cluster.

use serde::{Deserialize, Serialize};

use crate::id::{NodeId, TokenId};
use crate::node::{NodeDescription, NodeSpec};
use crate::public_key::PublicKey;

/// A node that joins the cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NewNode {
    /// Its id.
    pub id: NodeId,
    /// Role, availability, labels.
    pub spec: NodeSpec,
    /// What the node reports about itself.
    pub description: NodeDescription,
    /// Its listening address.
    pub addr: String,
    /// The token that the node used to join, if that token has an expiry time or a maximum number of uses.
    pub token: Option<TokenId>,
    /// The key in the node's certificate. `None` while any member runs a program that does not know this field.
    #[serde(default)]
    pub public_key: Option<PublicKey>,
}
