//! The steps of a plan. All variables in the steps are already expanded.
//!
//! The `Debug` form of an [`Action`] is part of the action's cache key. An action must therefore hold exactly the
//! values that affect its result. Renaming a type or a field within an action invalidates the cache.

use swarm_images::{Digest, ImageConfig, Platform};

use super::mode::Mode;
use crate::ignore::Ignore;

/// Everything that a build does.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) struct Plan {
    /// The build's target stage and the stages that it needs. Each stage comes after its dependencies, so the
    /// target stage is last.
    pub(crate) stages: Vec<Stage>,
    /// Proxy variables for `RUN`, such as `https_proxy`. They do not affect the cache.
    pub(crate) proxies: Vec<(String, String)>,
    pub(crate) warnings: Vec<String>,
    /// About the memory that the plan takes.
    pub(crate) bytes: usize,
}

impl Plan {
    /// The image that the target stage is based on, directly or through other stages. Returns the image's index,
    /// as in [`Origin::Image`], or `None` for `scratch`.
    pub(crate) fn base_image(&self) -> Option<usize> {
        let mut stage = self.stages.last()?;
        loop {
            match stage.base? {
                Origin::Stage(at) => stage = &self.stages[at],
                Origin::Image(at) => return Some(at),
                Origin::Context => return None,
            }
        }
    }
}

/// A stage, and the settings of its image.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Stage {
    /// The base image or stage; `None` for `scratch`.
    pub(crate) base: Option<Origin>,
    pub(crate) platform: Platform,
    /// The steps. The first step is the stage's `FROM`.
    pub(crate) steps: Vec<Step>,
    pub(crate) config: ImageConfig,
    pub(crate) author: Option<String>,
}

/// The source of a file tree: the context, an image or a stage.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Origin {
    Context,
    /// An image, by its index in the list of images that the plan requested.
    Image(usize),
    /// The stage with this position in the plan.
    Stage(usize),
}

/// An instruction.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Step {
    /// The prefix for messages about this step.
    pub(crate) location: String,
    pub(crate) text: String,
    /// `None` if the step only changes settings.
    pub(crate) action: Option<Action>,
    /// The trees that the step's action reads. The action refers to each tree by its index in this list.
    pub(crate) origins: Vec<Origin>,
}

/// A change of files.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Action {
    Copy(Copy),
    Run(Run),
    /// Creates a directory if it is missing.
    Directory {
        path: String,
        owner: String,
    },
}

/// `COPY` or `ADD`. Its step has only one entry in [`Step::origins`], and the files are copied from that tree.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Copy {
    pub(crate) sources: Vec<Source>,
    /// An absolute path.
    pub(crate) target: String,
    /// Whether the Dockerfile spells the target as a directory: its last component is empty, `.` or `..`.
    pub(crate) is_into: bool,
    pub(crate) owner: Option<String>,
    pub(crate) mode: Option<Mode>,
    pub(crate) exclude: Ignore,
    /// Whether the sources keep their parent directories (`--parents`).
    pub(crate) has_parents: bool,
    /// Whether tar archives are unpacked.
    pub(crate) unpacks: bool,
    /// The expected digest of the only source, which is a URL.
    pub(crate) checksum: Option<Digest>,
}

/// A source of `COPY` or `ADD`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Source {
    /// A path or a pattern.
    Path(String),
    /// An HTTP or HTTPS URL.
    Url(String),
    /// A here-document.
    Text { name: String, content: String },
}

/// `RUN`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Run {
    pub(crate) command: Vec<String>,
    pub(crate) env: Vec<(String, String)>,
    pub(crate) user: String,
    pub(crate) workdir: String,
    pub(crate) mounts: Vec<Mount>,
    pub(crate) has_network: bool,
}

/// A mount during one `RUN`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Mount {
    /// An absolute path; `None` for a secret that is only a variable.
    pub(crate) target: Option<String>,
    pub(crate) kind: MountKind,
}

/// The content of a mount.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum MountKind {
    Bind {
        part: Part,
        is_writable: bool,
    },
    Cache {
        cache: Cache,
        is_writable: bool,
        is_locked: bool,
    },
    Tmpfs {
        size: Option<u64>,
    },
    Secret {
        id: String,
        variable: Option<String>,
        is_required: bool,
        access: Access,
    },
    /// An executable here-document.
    Script(String),
}

/// A directory that outlives builds.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Cache {
    pub(crate) id: String,
    pub(crate) access: Access,
    /// The initial content.
    pub(crate) seed: Option<Part>,
}

/// A path in one of the step's origins.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Part {
    pub(crate) origin: usize,
    pub(crate) path: String,
}

/// Permission bits and owner.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Access {
    pub(crate) mode: u32,
    pub(crate) uid: u32,
    pub(crate) gid: u32,
}
