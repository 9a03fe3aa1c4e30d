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

/// A container of this node: either a standalone container, or the container of a service's task.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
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
    /// When the container was created.
    pub created_at: Timestamp,
    /// Its settings.
    pub task_template: TaskTemplate,
    /// Its state.
    pub state: ContainerState,
    /// Whether the container's processes are frozen. The state of a paused container is `running`.
    #[serde(default)]
    pub paused: bool,
    /// Whether the container's ports are closed, because all its networks are internal.
    #[serde(default)]
    pub ports_closed: bool,
    /// Its newest task.
    #[serde(rename = "TaskID")]
    pub task: Option<TaskId>,
    /// The status of the newest task.
    pub status: Option<TaskStatus>,
    /// When the newest task was started.
    pub started_at: Option<Timestamp>,
    /// The exit code of its last program, as a shell shows it; 0 while a program is running.
    pub exit_code: i32,
    /// How many times the restart policy has restarted the container since a user last started it.
    pub restarts: u32,
    /// The addresses of the running container, by network name.
    #[cfg_attr(test, schema(value_type = BTreeMap<String, String>))]
    pub addresses: BTreeMap<String, Ipv4Addr>,
}

/// The state of a container.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(rename_all = "lowercase")]
pub enum ContainerState {
    /// Its program has never run.
    Created,
    /// The container was started for the first time, but its program is not running yet.
    Starting,
    /// Its program runs.
    Running,
    /// The program has exited, and a restart request or the restart policy is about to start it again.
    Restarting,
    /// The container had stopped and was started again, but its program is not running yet.
    Relaunching,
    /// The program has exited.
    Exited,
}

impl ContainerState {
    /// Whether the container's program is running, or will start without another request.
    pub fn is_active(self) -> bool {
        match self {
            Self::Starting | Self::Running | Self::Restarting | Self::Relaunching => true,
            Self::Created | Self::Exited => false,
        }
    }
}

/// A new standalone container.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(rename_all = "PascalCase")]
pub struct ContainerRequest {
    /// The container's name, which must be unique among the services and containers of the cluster. If unset, the
    /// name is derived from the container's id.
    #[serde(default)]
    pub name: Option<Name>,
    /// The container's settings. The container is always placed on this node.
    pub task_template: TaskTemplate,
}

/// How a container's program ended.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(rename_all = "PascalCase")]
pub struct ContainerEnd {
    /// The exit code, as a shell shows it.
    pub exit_code: i32,
}

/// A file of a container that differs from its image.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(rename_all = "PascalCase")]
pub struct FileChange {
    /// Its absolute path.
    pub path: String,
    /// `added`, `modified` or `deleted`.
    #[cfg_attr(test, schema(value_type = String))]
    pub kind: ChangeKind,
}

/// A request to create an image from the files of a container.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(rename_all = "PascalCase", default)]
pub struct CommitRequest {
    /// The image's name. If unset, the image has no name.
    pub name: Option<String>,
    /// The image's `Cmd`, `Env` and so on. If unset, they are taken from the container's image.
    #[cfg_attr(test, schema(value_type = Option<Object>))]
    pub config: Option<serde_json::Value>,
    /// Dockerfile instructions that change the image's `Config`, like `ENV A=1`.
    pub changes: Vec<String>,
    /// Its author.
    pub author: Option<String>,
    /// The comment for the new entry in the image's history.
    pub comment: String,
    /// Whether a running container is paused while its files are read.
    pub pause: bool,
}
