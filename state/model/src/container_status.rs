//! The status of one container of a pod, and the id under which its node runs it.

use serde::{Deserialize, Serialize};

use crate::id::TaskId;
use crate::pod::ContainerRole;
use crate::task::ExitStatus;
use crate::units::Timestamp;

/// Maximum number of containers in a pod, including ephemeral ones.
pub const CONTAINERS_MAX: u8 = 64;
/// The size that the messages of all containers of a pod share, in bytes.
pub const MESSAGES_MAX: usize = 12 << 10;

/// The status of a container.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(rename_all = "PascalCase")]
pub struct ContainerStatus {
    /// Its name.
    pub name: String,
    /// When it runs.
    pub role: ContainerRole,
    /// The state of the current run.
    pub state: ContainerPhase,
    /// The end of the run before it.
    pub last: Option<ContainerEnd>,
    /// Number of starts after the first one.
    pub restarts: u32,
    /// Number of restarts since the last long run. It determines the next delay.
    pub streak: u32,
    /// Whether the container runs, and its handler and startup probe have succeeded.
    pub started: bool,
    /// Whether it may receive traffic. An init container is ready once it has succeeded.
    pub ready: bool,
    /// The digest of its image, once the node has it.
    #[serde(rename = "ImageID")]
    pub image_id: String,
    /// Why it waits, or which probe or handler has failed.
    pub message: String,
    /// The image of the newest run, if an amendment has replaced that of the template.
    #[serde(default)]
    pub new_image: Option<String>,
}

/// The state of a container.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
pub enum ContainerPhase {
    /// It will start.
    Waiting(WaitReason),
    /// It has been running since this time.
    Running(Timestamp),
    /// It has ended, and does not restart.
    Ended(ContainerEnd),
}

/// What a container waits for.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(rename_all = "lowercase")]
pub enum WaitReason {
    /// Earlier containers.
    #[default]
    Turn,
    /// Its node, which is preparing it.
    Creating,
    /// An image that the node has failed to get.
    Image,
    /// The files of a mount, or something else that its node lacks at the moment.
    Files,
    /// The source of a variable, or a change of what its node refuses.
    Config,
    /// The end of the delay before its restart.
    BackOff,
}

/// How one run of a container has ended.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema), schema(as = ContainerRunEnd))]
#[serde(rename_all = "PascalCase", default)]
pub struct ContainerEnd {
    /// The result; `None` if the program could not be started.
    pub exit: Option<ExitStatus>,
    /// When the run began.
    pub started_at: Timestamp,
    /// When it ended.
    pub ended_at: Timestamp,
    /// The program's last message, or why it could not be started.
    pub message: String,
}

impl ContainerEnd {
    /// Whether the program has exited with code 0.
    pub fn is_success(&self) -> bool {
        self.exit.is_some_and(ExitStatus::success)
    }
}

impl ContainerStatus {
    /// The status of a container that has never run.
    pub fn new(name: String, role: ContainerRole) -> Self {
        let (state, image_id, message) =
            (ContainerPhase::Waiting(WaitReason::Turn), String::new(), String::new());
        Self {
            name,
            role,
            state,
            last: None,
            restarts: 0,
            streak: 0,
            started: false,
            ready: false,
            image_id,
            message,
            new_image: None,
        }
    }

    /// Whether its program is running.
    pub fn runs(&self) -> bool {
        matches!(self.state, ContainerPhase::Running(_))
    }

    /// When its newest run began.
    pub fn newest_start(&self) -> Option<Timestamp> {
        match &self.state {
            ContainerPhase::Running(since) => Some(*since),
            ContainerPhase::Ended(end) => Some(end.started_at),
            ContainerPhase::Waiting(_) => self.last.as_ref().map(|it| it.started_at),
        }
    }

    /// The final end of the container.
    pub fn end(&self) -> Option<&ContainerEnd> {
        match &self.state {
            ContainerPhase::Ended(end) => Some(end),
            ContainerPhase::Waiting(_) | ContainerPhase::Running(_) => None,
        }
    }

    /// Total size of the strings, in bytes.
    pub fn weight(&self) -> usize {
        let ends = self.end().into_iter().chain(&self.last).map(|it| &it.message);
        ends.chain([&self.name, &self.image_id, &self.message])
            .chain(&self.new_image)
            .map(String::len)
            .sum()
    }

    /// Shortens the messages to `most` bytes together. Newer messages take precedence.
    pub(crate) fn shorten(&mut self, mut most: usize) {
        let end = if let ContainerPhase::Ended(end) = &mut self.state { Some(end) } else { None };
        let ends = end.into_iter().chain(&mut self.last).map(|it| &mut it.message);
        for text in [&mut self.message].into_iter().chain(ends) {
            text.truncate(text.floor_char_boundary(most));
            most -= text.len();
        }
    }
}

impl TaskId {
    /// The id under which a node runs a container of this pod and stores its log. `position` is the container's
    /// place in the task's status.
    #[must_use]
    pub fn container(self, position: u8) -> Self {
        Self::from_raw(self.raw() ^ ((u128::from(position) + 1) << 112))
    }

    /// For a pod, the ids that its containers can have. For a container, the ids that its pod can have.
    pub fn relatives(self) -> impl Iterator<Item = Self> {
        (0..CONTAINERS_MAX).map(move |position| self.container(position))
    }
}
