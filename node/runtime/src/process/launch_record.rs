//! The launch record of a task: everything that its supervisor needs to know.
//!
//! The daemon writes the record into the task's directory on the node, called the run directory, so the record's
//! fields are a disk format.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use swarm_model::id::TaskId;
use swarm_model::port::{Port, Protocol};
use swarm_model::runtime::{Namespace, Signal};
use swarm_model::units;

use super::processes::ProcessRef;
use crate::cgroup::Group;
use crate::launch::STOP_GRACE;
use crate::logs::LogLimits;
use crate::{Access, Companion, Container, Interface, Launch, Mount, Source, container, path_text};

/// Grace period of sidecars after the program has ended.
const SIDECAR_GRACE: Duration = Duration::from_secs(5);

/// Time limit for a start. It is long enough for a slow board that starts all its tasks after a boot.
pub(super) const START_DEADLINE: Duration = Duration::from_secs(120);

/// Time limit for a start that may have to fill empty volumes with files from the image.
const FILL_DEADLINE: Duration = Duration::from_secs(600);

/// The program that the supervisor starts.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct LaunchRecord {
    pub(super) task: TaskId,
    #[serde(with = "path_text")]
    pub(super) program: PathBuf,
    /// The arguments, beginning with the program's name as the user wrote it.
    pub(super) arguments: Vec<String>,
    pub(super) env: Vec<(String, String)>,
    pub(super) account: Option<Account>,
    #[serde(with = "path_text")]
    pub(super) workdir: PathBuf,
    /// Whether the working directory is the task's private directory. Other users cannot reach that directory by
    /// its path.
    pub(super) own_workdir: bool,
    pub(super) hostname: Option<String>,
    /// The task's private namespaces; missing in records of older daemons.
    #[serde(default)]
    pub(super) namespaces: BTreeSet<Namespace>,
    pub(super) group: Group,
    /// The cgroups that the supervisor itself joins.
    #[serde(with = "path_text")]
    pub(super) refuge: Vec<PathBuf>,
    #[serde(with = "path_text")]
    pub(super) log_dir: PathBuf,
    pub(super) log: LogLimits,
    /// The pre hook. This and the following fields are missing in records of older daemons.
    #[serde(default)]
    pub(super) pre: Option<CompanionRecord>,
    /// The init containers, which run before the pre hook.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(super) inits: Vec<CompanionRecord>,
    #[serde(default)]
    pub(super) post: Option<CompanionRecord>,
    #[serde(default)]
    pub(super) sidecars: Vec<CompanionRecord>,
    /// How the task is stopped if no daemon is running.
    #[serde(default)]
    pub(super) stop: Option<StopRecord>,
    /// The container's settings. If set, the first argument names the program, which is looked up in the image.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) inside: Option<Inside>,
    /// The secrets of a program that runs without a container. Their contents are not included.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) secrets: Option<Secrets>,
    /// The task's interface in the networks of the cluster.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) interface: Option<Interface>,
    /// The versions of the task's configs and secrets, as in [`Launch::files_version`].
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub(super) files_version: String,
    /// The published ports, if they are translated: a program that listens on a target port then really gets the
    /// published port.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(super) ports: Vec<Port>,
    /// The process whose exit kills the task.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) owner: Option<ProcessRef>,
}

impl LaunchRecord {
    /// Whether the task runs in several stages, because it has init containers, hooks, sidecars or an init
    /// process.
    pub(super) fn is_staged(&self) -> bool {
        let has_init = self.inside.as_ref().is_some_and(|inside| inside.spec.init);
        self.has_pre() || self.has_cleanup() || has_init
    }

    /// The place of this run in a pod.
    pub(super) fn pod(&self) -> Option<&crate::InPod> {
        self.inside.as_ref()?.spec.pod.as_deref()
    }

    /// Whether this run is the sandbox of a pod.
    pub(super) fn is_sandbox(&self) -> bool {
        self.pod().is_some_and(|pod| pod.task == self.task)
    }

    /// Whether anything runs before the program.
    pub(super) fn has_pre(&self) -> bool {
        self.pre.is_some() || !self.inits.is_empty()
    }

    /// The state that a standalone container keeps from one start to the next. Each start is a new task.
    pub(super) fn kept(&self) -> Option<&crate::StandaloneState> {
        self.inside.as_ref()?.spec.kept.as_ref()
    }

    /// The value of one of the program's variables.
    pub(super) fn variable(&self, name: &str) -> Option<&str> {
        self.env.iter().find(|(known, _)| known == name).map(|(_, value)| value.as_str())
    }

    /// Whether a user has paused the task. Only standalone containers can be paused. Any other task is frozen only
    /// while it is being killed, or for a snapshot.
    pub(super) fn is_paused(&self) -> bool {
        self.kept().is_some() && self.group.is_frozen()
    }

    /// Whether anything runs after the program's end.
    pub(super) fn has_cleanup(&self) -> bool {
        self.post.is_some() || !self.sidecars.is_empty()
    }

    /// All containers of the task: its own, and those of hooks and sidecars that have their own images.
    pub(super) fn containers(&self) -> impl Iterator<Item = Container> {
        let all = self.inits.iter().chain(&self.pre).chain(&self.post).chain(&self.sidecars);
        let beside = all.filter_map(|it| it.apart.as_ref()?.of(self).inside);
        self.inside.iter().cloned().chain(beside).map(|inside| inside.spec)
    }

    /// The sidecars and init containers by name, each with its container settings if it runs in a separate
    /// container.
    pub(super) fn companions(&self) -> impl Iterator<Item = (&str, Option<&Apart>)> {
        self.sidecars.iter().chain(&self.inits).map(|it| (it.name(), it.apart.as_ref()))
    }

    /// The node port that a program really gets when it listens on this TCP port.
    pub(super) fn real_port(&self, port: u16) -> u16 {
        let mut tcp = self.ports.iter().filter(|it| it.protocol == Protocol::Tcp);
        tcp.find(|it| it.target == port).map_or(port, |it| it.published)
    }

    /// The reverse of [`Self::real_port`].
    pub(super) fn known_port(&self, port: u16) -> u16 {
        let mut tcp = self.ports.iter().filter(|it| it.protocol == Protocol::Tcp);
        tcp.find(|it| it.published == port).map_or(port, |it| it.target)
    }

    /// Time limit for the start of the task's program. The limit leaves time to load a program from a slow disk,
    /// and to fill a container's new volumes.
    pub(super) fn patience(&self) -> Duration {
        let is_volume =
            |mount: &Mount| matches!(mount.source, Source::Volume { .. } | Source::Own {});
        match &self.inside {
            Some(inside) if inside.spec.mounts.iter().any(is_volume) => FILL_DEADLINE,
            _ => START_DEADLINE,
        }
    }

    /// Additional time that the supervisor may need after the program has ended.
    pub(super) fn cleanup_time(&self) -> Duration {
        let post = self.post.as_ref().map_or(0, |hook| hook.timeout_ms);
        let sidecars = self.sidecars.iter().map(|it| self.grace_of(it)).max().unwrap_or_default();
        sidecars + Duration::from_millis(post)
    }

    /// Time between SIGTERM and SIGKILL for a sidecar. A companion is a workload like the program, so it gets the
    /// program's grace period if that is longer.
    pub(super) fn grace_of(&self, sidecar: &CompanionRecord) -> Duration {
        if sidecar.apart.as_ref().is_some_and(|apart| apart.own.is_some()) {
            self.stop.unwrap_or_default().grace().max(SIDECAR_GRACE)
        } else {
            SIDECAR_GRACE
        }
    }

    /// A copy of this record for a companion, with additional `variables`.
    pub(super) fn with(&self, companion: &CompanionRecord, variables: &[(&str, String)]) -> Self {
        let mut own = companion.apart.as_ref().map_or_else(|| self.clone(), |it| it.of(self));
        own.env.retain(|(name, _)| variables.iter().all(|(added, _)| added != name));
        own.env.extend(variables.iter().map(|(name, value)| ((*name).to_owned(), value.clone())));
        Self { program: companion.program.clone(), arguments: companion.arguments.clone(), ..own }
    }
}

/// How a program is stopped.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct StopRecord {
    pub(super) signal: Signal,
    /// Time between the stop signal and SIGKILL.
    pub(super) grace_ms: u64,
}

impl StopRecord {
    pub(super) fn of(launch: &Launch) -> Self {
        let grace_ms = units::millis(launch.stop_grace);
        Self { signal: launch.stop_signal, grace_ms }
    }

    pub(super) fn grace(&self) -> Duration {
        Duration::from_millis(self.grace_ms)
    }
}

impl Default for StopRecord {
    fn default() -> Self {
        let grace_ms = units::millis(STOP_GRACE);
        Self { signal: Signal::TERM, grace_ms }
    }
}

/// A [`Companion`]. On the host, `program` is already resolved; in a container, it is looked up at the start.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct CompanionRecord {
    /// Older daemons have stored only the names of sidecars.
    #[serde(default)]
    name: String,
    #[serde(with = "path_text")]
    program: PathBuf,
    pub(super) arguments: Vec<String>,
    #[serde(default)]
    pub(super) timeout_ms: u64,
    /// The companion's container, if it has its own.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    apart: Option<Apart>,
}

impl CompanionRecord {
    pub(super) fn new(companion: &Companion, program: PathBuf, apart: Option<Apart>) -> Self {
        let Companion { name, command, timeout_ms, container: _ } = companion;
        Self {
            name: name.clone(),
            program,
            arguments: command.clone(),
            timeout_ms: *timeout_ms,
            apart,
        }
    }

    /// The name of a sidecar or an init container, which also marks its lines in the log.
    pub(super) fn name(&self) -> &str {
        self.apart.as_ref().and_then(|it| it.dir.strip_prefix("sidecar-")).unwrap_or(&self.name)
    }
}

/// The user and groups of a program.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Account {
    pub(super) uid: u32,
    pub(super) gid: u32,
    pub(super) groups: Vec<u32>,
}

/// The secrets of one task. Part of the launch record, so its fields are a disk format.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Secrets {
    /// The directory that `SWARM_SECRETS_DIR` names.
    #[serde(with = "path_text")]
    pub(super) dir: PathBuf,
    /// The files' paths within `dir`, their owners and their modes. The contents are not part of the record.
    pub(super) files: Vec<Mount>,
}

/// The container's settings. Part of the launch record: its fields are a disk format.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Inside {
    pub(super) spec: Container,
    /// The user as given. Names are looked up in the image.
    pub(super) user: Option<String>,
    pub(super) groups: Vec<String>,
    /// The task's run directory. A container that runs beside the task's container has a subdirectory of the run
    /// directory instead.
    #[serde(with = "path_text")]
    pub(super) dir: PathBuf,
    /// The layer with the mount points that every container needs, if this node has one.
    #[serde(default, skip_serializing_if = "Option::is_none", with = "path_text")]
    pub(super) mount_points: Option<PathBuf>,
    /// Whether the kernel enforces device rules.
    pub(super) has_device_rules: bool,
    /// Whether this container runs beside the task's container, and shares the network, IPC namespace and host
    /// name of the task's container.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) is_beside: bool,
    /// Whether this container has its own configs and secrets, instead of those of the task's container.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) has_own_files: bool,
    /// The container's peers. Only the supervisor knows the peers, so they are not stored.
    #[serde(skip)]
    pub(super) peers: Peers,
}

/// The peers of a container: the other containers whose namespaces it shares. Each peer is identified by the
/// process of its program.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(super) struct Peers {
    pub(super) network: Option<ProcessRef>,
    pub(super) pid: Option<ProcessRef>,
    pub(super) ipc: Option<ProcessRef>,
}

/// The container of a hook or sidecar that has its own image. This type is part of the launch record.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Apart {
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) image: Option<String>,
    #[serde(with = "path_text")]
    pub(super) layers: Vec<PathBuf>,
    pub(super) root: Option<Access>,
    pub(super) env: Vec<(String, String)>,
    pub(super) user: Option<String>,
    #[serde(with = "path_text")]
    pub(super) workdir: PathBuf,
    /// Its directory, relative to the task's run directory.
    pub(super) dir: String,
    /// As in [`crate::CompanionContainer::unnamed_volumes`].
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(super) unnamed_volumes: Vec<String>,
    /// The container's own isolation settings, and a path prefix. The container gets those mounts of the task
    /// whose targets begin with this prefix.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) own: Option<(Box<Container>, String)>,
}

impl Apart {
    /// Adapts the launch record of `task` to this container.
    pub(super) fn of(&self, task: &LaunchRecord) -> LaunchRecord {
        let inside = task.inside.clone().map(|inside| {
            let (base, groups, mounts) = match &self.own {
                None => (
                    &inside.spec,
                    Vec::new(),
                    container::shared_mounts(&inside.dir, &inside.spec, &self.unnamed_volumes),
                ),
                Some((own, start)) => (
                    &**own,
                    inside.groups.clone(),
                    container::mounts_below(&inside.spec.mounts, start),
                ),
            };
            let spec = Container {
                image: self.image.clone(),
                layers: self.layers.clone(),
                root: self.root,
                mounts,
                init: false,
                tty: false,
                sandbox: inside.spec.sandbox.clone(),
                ..base.clone()
            };
            // The cgroup of a privileged task allows all devices. The cgroup therefore does not restrict the
            // unprivileged containers of such a task, and `has_device_rules` is false for them. The runtime then
            // keeps them from creating or using device nodes by other means.
            let has_device_rules =
                inside.has_device_rules && (spec.privileged || !inside.spec.privileged);
            Inside {
                spec,
                has_device_rules,
                user: self.user.clone(),
                groups,
                dir: inside.dir.join(&self.dir),
                is_beside: true,
                has_own_files: self.own.is_some(),
                ..inside
            }
        });
        let (env, workdir) = (self.env.clone(), self.workdir.clone());
        LaunchRecord { inside, env, workdir, ..task.clone() }
    }
}
