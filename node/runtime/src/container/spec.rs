//! The settings of a container as plain data: images, volumes and names are already resolved.

use std::collections::BTreeMap;
use std::fmt;
use std::net::IpAddr;
use std::path::PathBuf;

use serde::{Deserialize, Serialize};
use swarm_model::id::{ServiceId, TaskId};
use swarm_model::standalone::Input;
use swarm_model::units::Bytes;

use super::sandbox::Sandbox;
use crate::path_text;

/// Root file system and isolation of a task. The command, environment, user, working directory, host name, limits,
/// hooks and sidecars come from the task's [`Launch`](crate::Launch), and are interpreted inside the container.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Container {
    /// The name of the image, as shown to users.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub image: Option<String>,
    /// Directories with the unpacked layers of the image in overlayfs form, the top layer first.
    #[serde(with = "path_text")]
    pub layers: Vec<PathBuf>,
    /// Owner and mode of `/`. With `None`, they are taken from the top layer's directory.
    pub root: Option<Access>,
    /// Size limit of the writable layer in memory. With `None`, the layer is on the disk.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub memory: Option<Bytes>,
    /// Mounts on top of the image.
    pub mounts: Vec<Mount>,
    /// Whether the root file system is read-only.
    pub read_only: bool,
    /// Whether a small init process, rather than the program, reaps orphans.
    pub init: bool,
    /// Whether the program has a terminal.
    pub tty: bool,
    /// Whether the container is privileged, so that only namespaces isolate it. A privileged container has all
    /// capabilities and devices, nothing in `/proc` is masked, and there is no system call filter.
    pub privileged: bool,
    /// Changes to the default capabilities.
    pub capabilities: Capabilities,
    /// Whether programs are prevented from gaining privileges, for example through set-user-ID files.
    pub no_new_privileges: bool,
    /// The system call filter.
    pub seccomp: Seccomp,
    /// The AppArmor profile, or `unconfined`. With `None`, an unprivileged container gets the default profile.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub apparmor_profile: Option<String>,
    /// Kernel parameters of the container's own namespaces, such as `kernel.shmmax`.
    pub sysctls: BTreeMap<String, String>,
    /// Resource limits of each process.
    pub ulimits: Vec<Ulimit>,
    /// The `oom_score_adj` of the container's programs.
    #[serde(default)]
    pub oom_score_adj: i32,
    /// Devices of the host.
    pub devices: Vec<Device>,
    /// Additional lines of `/etc/hosts`: names and their addresses.
    pub hosts: Vec<(String, IpAddr)>,
    /// The settings for `/etc/resolv.conf`. If the settings name no server, the host's servers are used.
    pub dns: Dns,
    /// Size of `/dev/shm`; 64 MiB when `None` or 0.
    pub shm_size: Option<Bytes>,
    /// The container's network. A task in networks of the cluster has [`Network::None`] here, because its
    /// [`Interface`](crate::Interface) connects it.
    pub network: Network,
    /// Set for a standalone container, whose files outlive the task.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub kept: Option<StandaloneState>,
    /// The restrictions that come from the task's namespace.
    #[serde(default)]
    pub sandbox: Sandbox,
    /// Set for the sandbox and the containers of a pod.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pod: Option<Box<InPod>>,
    /// Further devices that programs may open, like `c 188:* rwm`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub device_rules: Vec<String>,
    /// The host's programs that prepare the root file system for a device.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub hooks: Vec<DeviceHook>,
    /// The targets of the mounts that belong to devices. The hooks see no others.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub device_mounts: Vec<String>,
    /// The namespaces that the container shares, if it is neither standalone nor in a pod.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub shared: Option<Box<Sharing>>,
}

/// A hook of the OCI runtime specification that runs before the container enters its root.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct DeviceHook {
    /// The program on the host.
    pub path: String,
    /// Its name and arguments.
    pub arguments: Vec<String>,
    /// Its whole environment.
    pub env: Vec<(String, String)>,
}

/// The place of a run in a pod. The run with the pod's id is the sandbox: it has no image and no program.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct InPod {
    /// The pod.
    pub task: TaskId,
    /// The namespaces that the run joins.
    pub sharing: Sharing,
    /// The file in the container for the program's last message.
    pub message_path: Option<String>,
    /// The targets of the mounts that get the mount points of inner mounts, even if they are read-only.
    #[serde(default)]
    pub outer_mounts: Vec<String>,
    /// The pod's CPU weight, like [`Cpu::shares`]. It is left out where the machine cannot set it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cpu_shares: Option<u64>,
    /// The run directory of the sandbox. The runtime sets it.
    #[serde(with = "path_text")]
    pub dir: PathBuf,
}

/// The state that all tasks of a standalone container share: the writable layer, the directories for the image's
/// volumes, and the socket for attached clients. Only one task at a time uses this state.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct StandaloneState {
    /// The container.
    pub service: ServiceId,
    /// The container's directory. The runtime sets this field.
    #[serde(with = "path_text")]
    pub dir: PathBuf,
    /// The standard input of the program.
    pub input: Input,
    /// Whether losing the files in a power cut is acceptable. If so, the files are never synced.
    pub is_volatile: bool,
    /// Whether the task only sleeps instead of executing a program, so that files can be copied.
    pub is_idle: bool,
    /// The namespaces that the container shares with the host or with other containers.
    #[serde(default)]
    pub sharing: Sharing,
    /// The container's share of the CPUs.
    #[serde(default)]
    pub cpu: Cpu,
    /// The unnamed volumes that this container mounts from other containers.
    #[serde(default)]
    pub borrowed: Vec<Borrowed>,
}

/// The namespaces that a container shares. Another container is identified by its task id, or by its service id if
/// it is a standalone container.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Sharing {
    /// The other container whose network, `/etc/hosts` and `/etc/resolv.conf` this container uses.
    pub network: Option<String>,
    /// The owner of the container's pid namespace.
    pub pid: Option<Owner>,
    /// The owner of the container's IPC namespace and `/dev/shm`.
    pub ipc: Option<Owner>,
    /// Whether the container is in the UTS namespace of the host.
    pub host_uts: bool,
}

/// The owner of a shared namespace.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Owner {
    /// The host.
    Host,
    /// Another container of this node.
    Container(String),
}

impl Owner {
    /// The id of the container; `None` for the host.
    pub fn container(&self) -> Option<&str> {
        match self {
            Self::Host => None,
            Self::Container(id) => Some(id),
        }
    }
}

impl Sharing {
    /// The containers that own this container's network, pid namespace and IPC namespace.
    pub fn containers(&self) -> [Option<&str>; 3] {
        let [pid, ipc] = [&self.pid, &self.ipc].map(|it| it.as_ref().and_then(Owner::container));
        [self.network.as_deref(), pid, ipc]
    }
}

/// The CPUs that a container may use, and its weight when those CPUs are busy.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Cpu {
    /// The container's weight, from 2 to 262144. Other tasks have 1024.
    pub shares: Option<u64>,
    /// The CPUs that the container may use, like `0-2,5`.
    pub set: Option<String>,
}

/// An unnamed volume of another standalone container.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Borrowed {
    /// The container that owns the volume.
    pub owner: ServiceId,
    /// The volume's position among the owner's mounts. That list begins with the configs and secrets.
    pub position: usize,
    /// The target path of the mount that uses this volume as its source.
    pub target: String,
    /// Whether the mount is read-only.
    pub read_only: bool,
}

impl Container {
    /// A container with default isolation. `layers` lists the top layer first.
    pub fn new(layers: impl IntoIterator<Item = impl Into<PathBuf>>) -> Self {
        let layers = layers.into_iter().map(Into::into).collect();
        Self { layers, no_new_privileges: true, ..Self::default() }
    }

    /// The namespaces that the container shares. Only standalone containers share namespaces.
    pub(crate) fn sharing(&self) -> &Sharing {
        static NONE: Sharing = Sharing { network: None, pid: None, ipc: None, host_uts: false };
        let own = self.shared.as_deref().unwrap_or(&NONE);
        let in_pod = self.pod.as_ref().map_or(own, |pod| &pod.sharing);
        self.kept.as_ref().map_or(in_pod, |kept| &kept.sharing)
    }
}

/// Owner and permissions of a file or directory.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Access {
    /// Permission bits.
    pub mode: u32,
    /// Owner.
    pub uid: u32,
    /// Group.
    pub gid: u32,
}

/// A mount in a container.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Mount {
    /// An absolute path in the container. Missing directories are created.
    pub target: String,
    /// The source of the mount.
    pub source: Source,
}

/// The source of a mount.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Source {
    /// A file or a directory of the host, including all mounts below it.
    Bind {
        /// An absolute path, or a name that starts with [`SHARED`](crate::SHARED). Such a name stands for a
        /// directory that all containers of the task share.
        #[serde(with = "path_text")]
        path: PathBuf,
        /// The subpath that is mounted. It never resolves outside of `path`.
        #[serde(with = "path_text")]
        subpath: Option<PathBuf>,
        /// Whether the mount is read-only.
        read_only: bool,
        /// Whether later mounts below this mount propagate between the host and the container.
        propagation: Propagation,
    },
    /// A directory of this node that belongs to a volume. An empty directory is first filled with the files that
    /// the image has at the mount target, including their owners and modes.
    Volume {
        /// An absolute path.
        #[serde(with = "path_text")]
        path: PathBuf,
        /// The subpath that is mounted. It never resolves outside of `path`.
        #[serde(with = "path_text")]
        subpath: Option<PathBuf>,
        /// Whether the mount is read-only.
        read_only: bool,
    },
    /// A new directory on the disk for this task. It starts with the files that the image has at the mount target,
    /// and is removed with the task.
    Own {},
    /// An empty directory in memory, which counts towards the task's memory.
    Tmpfs {
        /// Size limit; half of the machine's memory when `None`.
        size: Option<Bytes>,
        /// Permission bits of the directory, usually 0o1777.
        mode: u32,
        /// Whether executing programs from the directory is forbidden.
        noexec: bool,
        /// Numeric owner and group of the directory.
        #[serde(default)]
        owner: (u32, u32),
    },
    /// A read-only file in memory: a secret or a config.
    File {
        /// Its content.
        #[serde(skip)]
        content: Content,
        /// Owner.
        uid: u32,
        /// Group.
        gid: u32,
        /// Permission bits, usually 0o444.
        mode: u32,
    },
}

/// Bytes that are never logged and never written to a disk.
#[derive(Clone, PartialEq, Eq, Default)]
pub struct Content(pub bytes::Bytes);

impl fmt::Debug for Content {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} bytes", self.0.len())
    }
}

/// How mount events below a bind mount propagate. The setting also applies to the mounts that already exist below
/// the bind mount.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub enum Propagation {
    /// Mount events do not propagate.
    #[default]
    Private,
    /// From the host to the container.
    Slave,
    /// In both directions.
    Shared,
}

/// Capabilities by name (`NET_ADMIN`, `CAP_NET_ADMIN` or `ALL`).
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Capabilities {
    /// Capabilities that are added to the default set.
    pub add: Vec<String>,
    /// Capabilities that are removed from the default set.
    pub drop: Vec<String>,
}

/// The system call filter.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub enum Seccomp {
    /// Docker's default list.
    #[default]
    Default,
    /// No filter.
    Unconfined,
    /// A profile in Docker's JSON form.
    Profile(String),
}

/// A resource limit.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Ulimit {
    /// The name as in `docker run --ulimit`: `nofile`, `core`, …
    pub name: String,
    /// The limit at the start of a process; unlimited when `None`.
    pub soft: Option<u64>,
    /// The maximum to which a process may raise its soft limit; unlimited when `None`.
    pub hard: Option<u64>,
}

/// A device of the host, or a directory with devices.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Device {
    /// Its path on the host.
    #[serde(with = "path_text")]
    pub path: PathBuf,
    /// Its absolute path in the container, which must be below `/dev`.
    pub target: String,
    /// `r`, `w` and `m` (create device nodes) in any order.
    pub permissions: String,
}

/// Name resolution.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Dns {
    /// The domain of the container's own name.
    #[serde(default)]
    pub domain: Option<String>,
    /// Addresses of the servers.
    pub servers: Vec<IpAddr>,
    /// Domains in which short names are looked up.
    pub search: Vec<String>,
    /// Options of the resolver, such as `ndots:1`.
    pub options: Vec<String>,
}

/// The network of a container.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub enum Network {
    /// The host's network.
    #[default]
    Host,
    /// Only a loopback interface.
    None,
}
