//! Events: the changes that result from applying a command. Events are the same on every node, and are ordered by
//! revision.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::id::{NodeId, ObjectId, ServiceId, TaskId, TokenId};
use crate::meta::Revision;
use crate::outcome::Kind;
use crate::place::Place;
use crate::units::Timestamp;

/// The object of an event.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Subject {
    /// The cluster.
    Cluster,
    /// A node.
    Node(NodeId),
    /// A service.
    Service(ServiceId),
    /// A task, with its service and, if assigned, its node.
    Task {
        /// The task.
        task: TaskId,
        /// Its service.
        service: ServiceId,
        /// Its node.
        node: Option<NodeId>,
    },
    /// A named object, such as a config, secret, volume, network or balancer.
    Object(Kind, ObjectId),
    /// A join token.
    Token(TokenId),
}

impl Subject {
    /// Its kind.
    pub fn kind(&self) -> Kind {
        match self {
            Self::Cluster => Kind::Cluster,
            Self::Node(_) => Kind::Node,
            Self::Service(_) => Kind::Service,
            Self::Task { .. } => Kind::Task,
            Self::Object(kind, _) => *kind,
            Self::Token(_) => Kind::Token,
        }
    }
}

/// The kind of change.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Action {
    /// It was created.
    Create,
    /// It changed.
    Update,
    /// It was removed.
    Remove,
}

/// One change.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Event {
    /// The event's position in the cluster's history.
    pub revision: Revision,
    /// The time by the proposer's clock.
    pub at: Timestamp,
    /// The changed object.
    pub subject: Subject,
    /// The kind of change.
    pub action: Action,
    /// The object's name as shown in lists.
    pub name: String,
    /// Details by field: `state`, `desired`, `node`, `availability`, `error`, …, and `by`, the user who asked for
    /// the change.
    pub attributes: BTreeMap<String, String>,
    /// Where the subject belongs; `None` for subjects of the cluster.
    #[serde(skip)]
    pub place: Option<Place>,
}
