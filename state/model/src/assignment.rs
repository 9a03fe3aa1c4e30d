//! Assignments: the tasks that the leader gives to one node's agent.

use core::net::Ipv4Addr;
use std::collections::BTreeMap;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::amendment::Amendment;
use crate::config::Data;
use crate::id::{ObjectId, ServiceId, TaskId};
use crate::meta::{Term, Version};
use crate::slot::Slot;
use crate::task_state::DesiredState;
use crate::task_template::TaskTemplate;
use crate::tenant::{Confinement, TrustRules};

/// The position of a message in the order of all assignment messages. An agent uses the position to ignore
/// messages from a former leader.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Serialize, Deserialize,
)]
pub struct Generation {
    /// The term of the leader that sent the message.
    pub term: Term,
    /// The number of the message within the term.
    pub sequence: u64,
}

/// One task that a node has to run or stop.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Assignment {
    /// The task.
    pub task: TaskId,
    /// Its service.
    pub service: ServiceId,
    /// The service's name.
    pub service_name: String,
    /// The service's labels, for placeholders in the task's template.
    pub service_labels: BTreeMap<String, String>,
    /// Its slot.
    pub slot: Slot,
    /// The template of the task.
    pub template: Arc<TaskTemplate>,
    /// The desired state.
    pub desired: DesiredState,
    /// Labels of the task's node, for placeholders in the task's template.
    pub node_labels: BTreeMap<String, String>,
    /// Versions of the configs that the template names. The contents come from the node's own
    /// replica.
    pub configs: BTreeMap<ObjectId, Version>,
    /// The addresses of the task, by network.
    #[serde(default)]
    pub addresses: BTreeMap<ObjectId, Ipv4Addr>,
    /// The settings of the task's namespace, if it has any. They apply from the task's next start.
    #[serde(default)]
    pub confinement: Option<Confinement>,
    /// What was changed in the task.
    #[serde(default)]
    pub amendment: Option<Arc<Amendment>>,
    /// The keys that sign the images of the task's namespace. They apply to each start of a container.
    #[serde(default)]
    pub trust: TrustRules,
}

/// One version of a secret that a task of the node uses.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SecretContent {
    /// The secret.
    pub secret: ObjectId,
    /// Its version.
    pub version: Version,
    /// The content, decrypted.
    pub data: Data,
}

/// A message from the leader to one agent.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum AssignmentMessage {
    /// First message of a session: the ids of all tasks of the node. The agent stops and removes all other tasks;
    /// new and changed assignments follow in deltas.
    Full {
        /// The message's position in the order of messages.
        generation: Generation,
        /// The ids of all assigned tasks.
        tasks: Vec<TaskId>,
    },
    /// The changes since the previous message (`sequence` - 1).
    Delta {
        /// The message's position in the order of messages.
        generation: Generation,
        /// New or changed assignments.
        changed: Vec<Assignment>,
        /// Tasks to stop and remove.
        removed: Vec<TaskId>,
    },
    /// The changes to the secrets that the node's tasks use. This message is sent before new tasks, so that the
    /// node already has the secrets when the tasks arrive. After an [`AssignmentMessage::Full`], all secrets are
    /// sent again.
    Secrets {
        /// The message's position in the order of messages.
        generation: Generation,
        /// New versions.
        contents: Vec<SecretContent>,
        /// Versions that no task of the node uses any more.
        forgotten: Vec<(ObjectId, Version)>,
    },
}

impl AssignmentMessage {
    /// The message's position in the order of messages.
    pub fn generation(&self) -> Generation {
        match self {
            Self::Full { generation, .. }
            | Self::Delta { generation, .. }
            | Self::Secrets { generation, .. } => *generation,
        }
    }
}
