//! Events as JSON.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use swarm_model::meta::Revision;
use swarm_model::units::Timestamp;

/// One line of the event stream.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(untagged)]
pub enum EventLine {
    /// An event.
    Event(EventEntry),
    /// The position of the stream, if the request has the parameter `positions=true`.
    #[serde(rename_all = "PascalCase")]
    Position {
        /// All matching events up to this revision were sent. Pass the revision as `since` to continue.
        position: Revision,
    },
}

/// One event.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(rename_all = "PascalCase")]
pub struct EventEntry {
    /// Its revision; one revision may have several events.
    pub revision: Revision,
    /// The event's cursor, `REVISION.NUMBER`, which is the same on every node. Pass the cursor as `since` to
    /// continue after this event.
    #[serde(default)]
    pub cursor: String,
    /// When it happened.
    pub time: Timestamp,
    /// The kind of the object, such as `service`, `task`, `node`, `config`, `cluster` or `token`.
    #[serde(rename = "Type")]
    pub kind: String,
    /// What happened to the object: `create`, `update` or `remove`.
    pub action: String,
    /// The object's id.
    #[serde(rename = "ID")]
    pub id: String,
    /// The object's name.
    pub name: String,
    /// Details.
    pub attributes: BTreeMap<String, String>,
}
