//! The files of a task's identity. They are in memory, below a directory that only the daemon can enter.

use std::fs::{self, DirBuilder, OpenOptions, Permissions};
use std::io::{self, Write as _};
use std::net::SocketAddrV4;
use std::os::unix::fs::{DirBuilderExt as _, PermissionsExt as _};
use std::path::{Path, PathBuf};

use swarm_model::access::identity::{IdentitySpec, Projected};
use swarm_model::companion;
use swarm_model::container::ContainerSpec;
use swarm_model::id::TaskId;
use swarm_model::namespace::Namespace;
use swarm_runtime::{Launch, Mount, Propagation, Source};
use tokio::net::UnixListener;

const ACCOUNT_TARGET: &str = "/var/run/secrets/kubernetes.io/serviceaccount";
const SOCKET_TARGET: &str = "/var/run/docker.sock";
const HOSTS: [&str; 3] =
    ["kubernetes.default", "kubernetes.default.svc", "kubernetes.default.svc.cluster.local"];

/// The directory of one task.
#[derive(Debug, Clone)]
pub(super) struct Files(PathBuf);

/// Overwrites a file in place, because a container may have mounted its inode.
pub(super) fn write(path: &Path, text: &str) -> io::Result<()> {
    let mut file = OpenOptions::new().write(true).create(true).truncate(false).open(path)?;
    file.set_permissions(Permissions::from_mode(0o644))?;
    file.write_all(text.as_bytes())?;
    file.set_len(text.len() as u64)
}

impl Files {
    pub(super) fn of(data_dir: &Path, task: TaskId) -> Self {
        Self(swarm_file::memory::memory_dir(data_dir).join("identities").join(task.to_string()))
    }

    pub(super) fn exist(&self) -> bool {
        self.0.exists()
    }

    fn account(&self) -> PathBuf {
        self.0.join("account")
    }

    pub(super) fn socket(&self) -> PathBuf {
        self.0.join("docker.sock")
    }

    /// Creates the files, still without tokens.
    pub(super) fn create(
        &self,
        spec: &IdentitySpec,
        namespace: &Namespace,
        has_token: bool,
    ) -> io::Result<()> {
        self.remove();
        DirBuilder::new().recursive(true).mode(0o711).create(&self.0)?;
        fs::set_permissions(&self.0, Permissions::from_mode(0o700))?;
        if has_token {
            fs::create_dir(self.account())?;
            fs::set_permissions(self.account(), Permissions::from_mode(0o755))?;
            write(&self.account().join("namespace"), &namespace.to_string())?;
        }
        self.contents(spec).iter().try_for_each(|(path, _)| write(path, ""))
    }

    pub(super) fn remove(&self) {
        // Most tasks have no such directory.
        fs::remove_dir_all(&self.0).ok();
    }

    /// The files whose content changes; the projections come first.
    pub(super) fn contents(&self, spec: &IdentitySpec) -> Vec<(PathBuf, Projected)> {
        let projections = spec.projections.iter().enumerate();
        let mut all: Vec<_> =
            projections.map(|(at, it)| (self.0.join(at.to_string()), it.content.clone())).collect();
        if self.account().exists() {
            all.push((self.account().join("token"), Projected::Token));
            all.push((self.account().join("ca.crt"), Projected::Authority));
        }
        all
    }

    /// Every user of the container may connect.
    pub(super) fn listen(&self) -> io::Result<UnixListener> {
        swarm_file::remove_if_exists(&self.socket())?;
        let listener = UnixListener::bind(self.socket())?;
        fs::set_permissions(self.socket(), Permissions::from_mode(0o666))?;
        Ok(listener)
    }

    /// Mounts the files in all containers of a task.
    pub(super) fn mount(&self, spec: &ContainerSpec, launch: &mut Launch) {
        let Some((identity, container)) = spec.identity.as_ref().zip(launch.container.as_mut())
        else {
            return;
        };
        let bind = |target: &str, path| Mount {
            target: target.to_owned(),
            source: Source::Bind {
                path,
                subpath: None,
                read_only: true,
                propagation: Propagation::Private,
            },
        };
        let mounts = &mut container.mounts;
        let companions = spec.companions.iter().map(|it| companion::directory(it.name.as_str()));
        for target in companions.chain([String::new()]).map(|start| start + ACCOUNT_TARGET) {
            if self.account().exists()
                && mounts.iter().all(|it| it.target != target)
                && spec.program.mounts.iter().all(|it| it.target != target)
            {
                mounts.push(bind(&target, self.account()));
            }
        }
        let projections = identity.projections.iter().zip(self.contents(identity));
        mounts.extend(projections.map(|(it, (path, _))| bind(&it.target, path)));
        if identity.api_socket {
            mounts.retain(|it| it.target != SOCKET_TARGET);
            mounts.push(bind(SOCKET_TARGET, self.socket()));
        }
    }
}

/// Tells all containers of a task where the APIs are. Their own settings come first.
pub(super) fn advertise(address: SocketAddrV4, launch: &mut Launch) {
    let (host, port) = (address.ip().to_string(), address.port().to_string());
    let (url, protocol) = (format!("tcp://{address}"), "tcp".to_owned());
    let complete = |env: &mut Vec<(String, String)>| {
        for (end, value) in [
            ("SERVICE_HOST", &host),
            ("SERVICE_PORT", &port),
            ("SERVICE_PORT_HTTPS", &port),
            ("PORT", &url),
            ("PORT_443_TCP", &url),
            ("PORT_443_TCP_PROTO", &protocol),
            ("PORT_443_TCP_PORT", &port),
            ("PORT_443_TCP_ADDR", &host),
        ] {
            let name = format!("KUBERNETES_{end}");
            if env.iter().all(|(own, _)| *own != name) {
                env.push((name, value.clone()));
            }
        }
    };
    complete(&mut launch.env);
    launch.other_containers_mut().for_each(|it| complete(&mut it.env));
    let hosts = HOSTS.map(|name| (name.to_owned(), (*address.ip()).into()));
    launch.container.iter_mut().for_each(|it| it.hosts.extend(hosts.clone()));
    launch
        .other_containers_mut()
        .flat_map(|it| &mut it.own)
        .for_each(|it| it.hosts.extend(hosts.clone()));
}
