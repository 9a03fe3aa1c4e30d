//! The version and the times of an object, in Docker's form.

use serde::Serialize;
use swarm_model::meta::Meta;
use swarm_model::units::Timestamp;

/// A number that Docker wraps in an object.
#[derive(Debug, Serialize)]
#[serde(rename_all = "PascalCase")]
pub(crate) struct Index {
    pub(crate) index: u64,
}

/// The fields that services, tasks and nodes have in common.
#[derive(Debug, Serialize)]
#[serde(rename_all = "PascalCase")]
pub(crate) struct ObjectMeta {
    version: Index,
    created_at: Timestamp,
    updated_at: Timestamp,
}

impl From<Meta> for ObjectMeta {
    fn from(Meta { version, created_at, updated_at }: Meta) -> Self {
        Self { version: Index { index: version.0 }, created_at, updated_at }
    }
}
