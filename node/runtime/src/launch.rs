//! A launch: one task's program and everything it needs, with all templates expanded.
//!
//! Nothing here is checked against this machine. [`TaskRuntime::prepare`](super::TaskRuntime) makes those checks.

use std::collections::BTreeSet;
use std::fmt;
use std::path::PathBuf;
use std::time::Duration;

use bytes::Bytes;
use swarm_model::id::TaskId;
use swarm_model::lifecycle::HOOK_TIME_MAX_MS;
use swarm_model::port::Port;
use swarm_model::resources::Limits;
use swarm_model::runtime::{Namespace, Signal};
use swarm_model::standalone::Input;
use swarm_model::tenant::Confinement;

use crate::container::{CONFIGS, SECRETS};
use crate::logs::LogLimits;
use crate::{Access, Container, Interface};

/// Default grace period of a stop.
pub(super) const STOP_GRACE: Duration = Duration::from_secs(10);

/// One run of one program.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Launch {
    /// Whether the task replaces one that has crashed, and no other node can take it.
    pub is_restart: bool,
    /// The task.
    pub task: TaskId,
    /// The name of the task's service, for messages.
    pub service_name: String,
    /// The task's slot, for messages.
    pub slot: u64,
    /// Program and arguments. The program is searched in the task's own `PATH`.
    pub command: Vec<String>,
    /// The complete environment. `PATH` and `HOME` get defaults if they are missing.
    pub env: Vec<(String, String)>,
    /// `user`, `uid`, `user:group` or `uid:gid`; the daemon's own user when `None`.
    pub user: Option<String>,
    /// Supplementary groups by name or number, in addition to those of the user.
    pub groups: Vec<String>,
    /// Working directory. With `None`, the task gets its own empty directory.
    pub workdir: Option<String>,
    /// Host name for the task (needs root; `HOSTNAME` is set in any case).
    pub hostname: Option<String>,
    /// Its private namespaces.
    pub namespaces: BTreeSet<Namespace>,
    /// Its resource limits.
    pub limits: Limits,
    /// The task's interface in the networks of the cluster. A task with an interface has its own network
    /// namespace.
    pub interface: Option<Interface>,
    /// The published ports. When the program binds a socket to a target port, the runtime binds that socket to the
    /// published port instead.
    pub ports: Vec<Port>,
    /// Files in the directory that `SWARM_CONFIGS_DIR` names.
    pub configs: Vec<ConfigFile>,
    /// Files in the directory that `SWARM_SECRETS_DIR` names. They are stored only in memory.
    pub secrets: Vec<ConfigFile>,
    /// Identifies the versions of the configs and secrets. The runtime treats the value as opaque, and only
    /// compares it.
    pub files_version: String,
    /// Init containers. They run one after the other, before the pre hook. Each init container has to succeed.
    pub inits: Vec<Companion>,
    /// Runs before the program.
    pub pre: Option<Companion>,
    /// Runs after the program.
    pub post: Option<Companion>,
    /// Programs that run beside the main program, and are restarted when they exit.
    pub sidecars: Vec<Companion>,
    /// The signal that stops the program.
    pub stop_signal: Signal,
    /// Time between the stop signal and SIGKILL.
    pub stop_grace: Duration,
    /// How much of the task's output is kept.
    pub log: LogLimits,
    /// The standard input of a container's program. For a standalone container, this setting is in
    /// [`StandaloneState`](crate::StandaloneState) instead.
    pub input: Input,
    /// The container's settings; `None` for a program of the host. If there is a container, all other fields apply
    /// inside it: users, programs and directories are looked up in the image. Configs with a relative path are
    /// placed below `/`, and secrets with a relative path below `/run/secrets`.
    pub container: Option<Container>,
}

/// A program that shares the supervisor of its task's first program: an init container, a hook or a sidecar.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Companion {
    /// The name under which a sidecar or an init container logs and is entered. It must be a valid file name.
    pub name: String,
    /// Program and arguments.
    pub command: Vec<String>,
    /// Time limit of a hook or an init container.
    pub timeout_ms: u64,
    /// Its own container. With `None`, it runs where the first program does.
    pub container: Option<Box<CompanionContainer>>,
}

impl Companion {
    /// A companion with the longest time limit.
    pub fn new(name: &str, command: Vec<String>) -> Self {
        Self { name: name.to_owned(), command, timeout_ms: HOOK_TIME_MAX_MS, container: None }
    }

    /// A hook, which needs no name.
    pub fn hook(command: Vec<String>, timeout_ms: u64) -> Self {
        Self { timeout_ms, ..Self::new("", command) }
    }

    /// This companion in its own container.
    #[must_use]
    pub fn inside(self, container: CompanionContainer) -> Self {
        Self { container: Some(Box::new(container)), ..self }
    }
}

/// The container of a companion that has its own image. The companion has the same isolation as the task's
/// container, and shares that container's host name, network, IPC namespace, configs, secrets, bind mounts and
/// volumes. A companion has its own root file system, processes and tmpfs mounts, but shares `/dev/shm`.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct CompanionContainer {
    /// The name of the image, as in [`Container::image`].
    pub image: Option<String>,
    /// Directories with the unpacked layers of the image, the top layer first.
    pub layers: Vec<PathBuf>,
    /// Owner and mode of `/`.
    pub root: Option<Access>,
    /// All environment variables.
    pub env: Vec<(String, String)>,
    /// User as in [`Launch::user`]. `None` means root.
    pub user: Option<String>,
    /// Working directory.
    pub workdir: Option<String>,
    /// The targets of the task's unnamed volumes that the companion gets too. Must not include the volumes that an
    /// image declares: that image could otherwise replace the companion's programs.
    pub unnamed_volumes: Vec<String>,
    /// The companion's own isolation settings, without layers and mounts. If set, the companion shares no files
    /// with the task's container. Instead, the companion gets only those mounts of the task that have a target
    /// path below [`swarm_model::companion::directory`].
    pub own: Option<Box<Container>>,
}

impl Launch {
    /// Applies the default limits of a namespace, and puts a tenant's container into its sandbox.
    pub fn confine(&mut self, confinement: &Confinement) {
        let (own, default) = (self.limits, confinement.limits);
        self.limits = Limits {
            cpu: own.cpu.or(default.cpu),
            memory: own.memory.or(default.memory),
            pids: own.pids.or(default.pids),
        };
        let Some(container) = self.container.as_mut().filter(|_| confinement.is_sandboxed()) else {
            return;
        };
        let has_host_ids = confinement.host_users && crate::container::lacks_user_namespaces();
        container.sandbox.tenant = confinement.tenant;
        container.sandbox.allocation_max = confinement.storage.map(|it| it.0);
        container.sandbox.first_id =
            confinement.tenant.filter(|_| !has_host_ids).map(|it| it.first_id());
    }

    /// The containers of the companions.
    pub fn other_containers(&self) -> impl Iterator<Item = &CompanionContainer> {
        let all = self.inits.iter().chain(&self.pre).chain(&self.sidecars).chain(&self.post);
        all.filter_map(|it| it.container.as_deref())
    }

    /// The same as [`Self::other_containers`], but mutable.
    pub fn other_containers_mut(&mut self) -> impl Iterator<Item = &mut CompanionContainer> {
        let all = self
            .inits
            .iter_mut()
            .chain(&mut self.pre)
            .chain(&mut self.sidecars)
            .chain(&mut self.post);
        all.filter_map(|it| it.container.as_deref_mut())
    }

    /// Whether anything runs before the program.
    pub fn has_pre(&self) -> bool {
        self.pre.is_some() || !self.inits.is_empty()
    }

    /// A run of `command` with default settings.
    pub fn new(task: TaskId, command: impl IntoIterator<Item = impl Into<String>>) -> Self {
        Self {
            is_restart: false,
            task,
            service_name: String::new(),
            slot: 0,
            command: command.into_iter().map(Into::into).collect(),
            env: Vec::new(),
            user: None,
            groups: Vec::new(),
            workdir: None,
            hostname: None,
            namespaces: BTreeSet::new(),
            limits: Limits::default(),
            interface: None,
            ports: Vec::new(),
            configs: Vec::new(),
            secrets: Vec::new(),
            files_version: String::new(),
            inits: Vec::new(),
            pre: None,
            post: None,
            sidecars: Vec::new(),
            stop_signal: Signal::TERM,
            stop_grace: STOP_GRACE,
            log: LogLimits::default(),
            input: Input::Closed,
            container: None,
        }
    }
}

/// Where a task finds its configs and secrets, as in `SWARM_CONFIGS_DIR` and `SWARM_SECRETS_DIR`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FileDirs {
    /// The directory of configs.
    pub configs: String,
    /// The directory of secrets.
    pub secrets: String,
}

impl FileDirs {
    /// The directories in every container.
    pub fn in_container() -> Self {
        Self { configs: CONFIGS.to_owned(), secrets: SECRETS.to_owned() }
    }
}

/// One file in the task's directory for configs or secrets.
#[derive(Clone, PartialEq, Eq)]
pub struct ConfigFile {
    /// The path relative to the directory. For a host program, a leading `/` is ignored; `..` is refused.
    pub path: String,
    /// Its content.
    pub content: Bytes,
    /// Permission bits, usually 0o444.
    pub mode: u32,
    /// Owner. With `None`, the owner is the task's user, or root if the task runs in a container.
    pub uid: Option<u32>,
    /// Group. With `None`, the group is the task's group, or root if the task runs in a container.
    pub gid: Option<u32>,
}

impl fmt::Debug for ConfigFile {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { path, content, mode, uid, gid } = self;
        write!(f, "ConfigFile({path}, {} bytes, {mode:o}, {uid:?}:{gid:?})", content.len())
    }
}
