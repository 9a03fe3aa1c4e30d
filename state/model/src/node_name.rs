//! How a node is named for users.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::id::NodeId;

/// A node and its displayed name.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema), schema(as = Place))]
#[serde(rename_all = "PascalCase")]
pub struct NodeName {
    /// Its id.
    #[serde(rename = "ID")]
    pub id: NodeId,
    /// The node's host name; empty if unknown.
    pub hostname: String,
    /// Whether other nodes have the same host name, so that only the id identifies this node.
    #[serde(default)]
    pub hostname_shared: bool,
}

impl fmt::Display for NodeName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.hostname.as_str() {
            "" => f.write_str(&self.id.short()),
            hostname if self.hostname_shared => write!(f, "{hostname} ({})", self.id.short()),
            hostname => f.write_str(hostname),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nodes_with_the_same_host_name_are_shown_with_their_ids() {
        let id = NodeId::from_raw(1 << 64);
        for (hostname, hostname_shared, called) in [
            ("a", true, format!("a ({})", id.short())),
            ("b", false, "b".to_owned()),
            ("", true, id.short()),
        ] {
            let place = NodeName { id, hostname: hostname.to_owned(), hostname_shared };
            assert_eq!(place.to_string(), called);
        }
    }
}
