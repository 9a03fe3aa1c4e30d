//! The containers of a node as JSON.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;

use serde::{Deserialize, Serialize};
use swarm_build::ChangeKind;
use swarm_model::id::{NodeId, ServiceId, TaskId};
use swarm_model::name::Name;
use swarm_model::task::TaskStatus;
use swarm_model::task_template::TaskTemplate;
use swarm_model::units::Timestamp;
use utoipa::ToSchema;

/// A container of this node: a standalone one, or that of a service's task.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "PascalCase")]
pub struct ContainerEntry {
    /// For a standalone container, the id of its job; for any other container, the id of its task.
    #[serde(rename = "ID")]
    pub id: String,
    /// Its name. The name of a task's container ends with the task's id: `web.1.ID`.
    pub name: String,
    /// Its service.
    #[serde(rename = "ServiceID")]
    pub service: ServiceId,
    /// The name of its service.
    pub service_name: String,
    /// This node.
    #[serde(rename = "NodeID")]
    pub node: NodeId,
    /// When it was created.
    pub created_at: Timestamp,
    /// Its settings.
    pub task_template: TaskTemplate,
    /// Its state.
    pub state: ContainerState,
    /// Whether its processes are frozen. Its state is `running` in that case.
    #[serde(default)]
    pub paused: bool,
    /// Its newest task.
    #[serde(rename = "TaskID")]
    pub task: Option<TaskId>,
    /// The status of the newest task.
    pub status: Option<TaskStatus>,
    /// When the newest task was started.
    pub started_at: Option<Timestamp>,
    /// The exit code of its last program, as a shell shows it; 0 while a program is running.
    pub exit_code: i32,
    /// Number of restarts by its policy since the last start by a user.
    pub restarts: u32,
    /// Its addresses while it runs, by the names of their networks.
    #[schema(value_type = BTreeMap<String, String>)]
    pub addresses: BTreeMap<String, Ipv4Addr>,
}

/// The state of a container.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum ContainerState {
    /// Its program has never run.
    Created,
    /// It was started, but its program is not running yet.
    Starting,
    /// Its program runs.
    Running,
    /// Its program has ended, and its restart policy will start it again.
    Restarting,
    /// Its program has ended.
    Exited,
}

impl ContainerState {
    /// Whether the container's program is running, or will start without another request.
    pub fn is_active(self) -> bool {
        match self {
            Self::Starting | Self::Running | Self::Restarting => true,
            Self::Created | Self::Exited => false,
        }
    }
}

/// A new standalone container.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "PascalCase")]
pub struct ContainerRequest {
    /// Unique among services and containers of the cluster; made from its id when unset.
    #[serde(default)]
    pub name: Option<Name>,
    /// Its settings. Its placement is always this node.
    pub task_template: TaskTemplate,
}

/// How a container's program ended.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "PascalCase")]
pub struct ContainerEnd {
    /// The exit code, as a shell shows it.
    pub exit_code: i32,
}

/// A file of a container that differs from its image.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "PascalCase")]
pub struct FileChange {
    /// Its absolute path.
    pub path: String,
    /// `added`, `modified` or `deleted`.
    #[schema(value_type = String)]
    pub kind: ChangeKind,
}

/// A new image with the files of a container.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "PascalCase", default)]
pub struct CommitRequest {
    /// The image's name. If unset, the image has no name.
    pub name: Option<String>,
    /// The image's `Cmd`, `Env` and so on. If unset, they are taken from the container's image.
    #[schema(value_type = Option<Object>)]
    pub config: Option<serde_json::Value>,
    /// Instructions of a Dockerfile that change these settings, like `ENV A=1`.
    pub changes: Vec<String>,
    /// Its author.
    pub author: Option<String>,
    /// The comment of its entry in the history.
    pub comment: String,
    /// Whether a running container is paused while its files are read.
    pub pause: bool,
}
