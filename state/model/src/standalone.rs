//! Standalone containers, as `docker run` creates them.
//!
//! Such a container is a job with one task on one node. It runs only when a user starts it, and each start is a
//! run of the job. Its files stay on the node until the container is removed. See docs/design/standalone.md.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::id::NodeId;

/// The settings of a standalone container.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(rename_all = "PascalCase", default)]
pub struct StandaloneSpec {
    /// The node that has its files. The node sets this field when it creates the container.
    #[serde(rename = "NodeID")]
    pub node: NodeId,
    /// The standard input of its program.
    pub input: Input,
    /// Whether it is removed when its program ends.
    pub auto_remove: bool,
    /// Notes of the client that created it. Only `swarm.options` has an effect: it holds settings for its node.
    pub annotations: BTreeMap<String, String>,
}

/// The standard input of a program.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(rename_all = "lowercase")]
pub enum Input {
    /// It is empty.
    #[default]
    Closed,
    /// Attached clients write to it, and it never ends.
    Open,
    /// It is closed when the input of the first attached client ends, unless it is a terminal.
    Once,
}
