//! Runs Docker's engine in namespaces of its own: it has no way out, and sees no other engine.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use anyhow::Result;

/// Mounts a tmpfs on `/run` and `/opt`, because the engine writes to these directories regardless of its options.
/// Also brings up the loopback interface.
const PREPARE: &str =
    "mount -t tmpfs run /run && mount -t tmpfs opt /opt && busybox ip link set lo up";

/// The default network of the engine's containers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Bridge {
    /// Docker's `docker0`.
    Default,
    /// No network, so that a start does not include the time to connect the container.
    None,
}

/// A running `dockerd`. Dropping this value kills the engine and all its containers.
#[derive(Debug)]
pub struct Dockerd {
    /// The socket of the engine's API. The socket appears shortly after the engine starts.
    pub socket: PathBuf,
    /// The `unshare` process, which is the parent of the first process in the engine's PID namespace.
    unshare: Child,
    /// The parent cgroup of the engine's containers.
    cgroup: String,
}

impl Dockerd {
    /// Starts `dockerd` with its files in `home`. Returns `None` if `dockerd` is not in `PATH`.
    ///
    /// # Errors
    /// When the files cannot be written, or `unshare` cannot be started.
    pub fn start(home: &Path, bridge: Bridge) -> Result<Option<Self>> {
        Self::start_with(Command::new("unshare").arg("--net"), home, bridge)
    }

    /// Like [`Self::start`], on the machine of a [`Site`](super::site::Site) that has this network namespace.
    ///
    /// # Errors
    /// The same as for [`Self::start`].
    pub fn start_on(network: &str, home: &Path) -> Result<Option<Self>> {
        let enter = format!("--net=/run/netns/{network}");
        Self::start_with(Command::new("nsenter").args([&enter, "unshare"]), home, Bridge::Default)
    }

    /// `command` ends with `unshare` and its options for the network.
    fn start_with(command: &mut Command, home: &Path, bridge: Bridge) -> Result<Option<Self>> {
        if Command::new("dockerd").arg("--version").output().is_err() {
            return Ok(None);
        }
        fs::create_dir_all(home)?;
        let (socket, cgroup) =
            (home.join("socket"), format!("swarm-dockerd-{}", std::process::id()));
        let config = serde_json::json!({
            "hosts": [format!("unix://{}", socket.display())],
            "data-root": home.join("data"),
            "deprecated-key-path": home.join("key.json"),
            "exec-opts": ["native.cgroupdriver=cgroupfs"],
            "cgroup-parent": cgroup,
            "bridge": if bridge == Bridge::None { "none" } else { "" },
            "iptables": false,
        });
        fs::write(home.join("daemon.json"), config.to_string())?;
        command.args(["--mount", "--pid", "--fork", "--kill-child", "--mount-proc"]);
        command.args(["sh", "-c", &format!("{PREPARE} && exec dockerd --config-file daemon.json")]);
        command.current_dir(home).stdin(Stdio::null()).stdout(Stdio::null());
        let unshare = command.stderr(File::create(home.join("log"))?).spawn()?;
        Ok(Some(Self { socket, unshare, cgroup }))
    }
}

impl Drop for Dockerd {
    fn drop(&mut self) {
        // Nothing can be done about a failure here.
        self.unshare.kill().and_then(|()| self.unshare.wait()).ok();
        let mut find = Command::new("find");
        find.args(["/sys/fs/cgroup", "-depth", "-type", "d", "-name", &self.cgroup, "-delete"]);
        find.output().ok();
    }
}
