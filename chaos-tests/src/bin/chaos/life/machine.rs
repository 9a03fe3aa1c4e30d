//! A machine with its own processes, network, mounts, name and disk. A power cut loses all that was not synced.

use std::fmt::Display;
use std::fs::{self, File};
use std::os::fd::AsFd as _;
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use rustix::process::Signal;
use rustix::thread::{LinkNameSpaceType, move_into_link_name_space};
use swarm_chaos::real::site::ip;
use swarm_chaos::real::{Disk, processes, wait_until};
use tokio::net::TcpSocket;

const DISK_BYTES: u64 = 2 << 30;
const BOOTS_WITHIN: Duration = Duration::from_secs(60);

/// The first process. Its arguments are the name and the disk image. It ends when this program closes its input,
/// and reaps orphans until then. A copy of the image gets a new loop device, which has no old blocks in its cache.
const INIT: &str = r#"hostname "$0"
    mount -t tmpfs run /run; mount -t tmpfs shm /dev/shm
    cat /proc/sys/kernel/random/uuid >/run/boot; mount --bind /run/boot /proc/sys/kernel/random/boot_id
    cp --sparse=always "$1" "$1.new"; mv "$1.new" "$1"; mount -o loop,noinit_itable "$1" /mnt
    mkdir -p /mnt/app /mnt/backups; sync -f /mnt; ip link set lo up; touch /run/booted; cat; exit"#;

#[derive(Debug)]
pub(super) struct Machine {
    pub(super) name: String,
    pub(super) address: String,
    /// As the machine sees it. The kernel's keyring is shared, so no two machines have the same path.
    pub(super) data_dir: PathBuf,
    number: usize,
    image: PathBuf,
    /// The network namespace of the switch.
    switch: String,
    /// The parent of the first process, and the id of that process.
    power: Option<(Child, i32)>,
}

impl Machine {
    /// A machine that is off.
    pub(super) fn new(number: usize, scratch: &Path, switch: String) -> Result<Self> {
        let name = format!("box{}", number + 1);
        let unique = scratch.file_name().context("no scratch directory")?.display();
        let machine = Self {
            address: format!("10.66.0.{}", number + 11),
            data_dir: format!("/mnt/{unique}-{name}").into(),
            image: scratch.join(format!("{name}.img")),
            name,
            number,
            switch,
            power: None,
        };
        machine.replace_disk().map(|()| machine)
    }

    pub(super) fn replace_disk(&self) -> Result<()> {
        fs::remove_file(&self.image).ok();
        File::create_new(&self.image)?.set_len(DISK_BYTES)?;
        let mut mkfs = Command::new("mkfs.ext4");
        mkfs.args(["-qF", "-m0", "-Jsize=4", "-N20000"]).arg(&self.image);
        ensure!(mkfs.status()?.success(), "mkfs.ext4 has failed");
        Ok(())
    }

    pub(super) fn is_on(&self) -> bool {
        self.power.is_some()
    }

    /// Fails if the first process has ended: its id may then belong to a process of the host.
    fn pid(&self) -> Result<i32> {
        let (parent, pid) = self.power.as_ref().with_context(|| format!("{} is off", self.name))?;
        ensure!(is_child(*pid, parent), "{} has crashed", self.name);
        Ok(*pid)
    }

    /// Where this program finds a file of the machine.
    pub(super) fn path(&self, inside: impl AsRef<Path>) -> Result<PathBuf> {
        Ok(seen_by(self.pid()?, inside))
    }

    pub(super) async fn power_on(&mut self) -> Result<()> {
        let mut unshare = Command::new("unshare");
        unshare.args(["--net", "--uts", "--pid", "--fork", "--mount-proc", "sh", "-ec", INIT]);
        unshare.arg(&self.name).arg(&self.image).stdin(Stdio::piped()).stderr(Stdio::null());
        // Ctrl-C must not reach the machine, whose processes name the cgroups to remove.
        let parent = unshare.process_group(0).spawn()?;
        let pid = wait_until("a machine has booted", BOOTS_WITHIN, async || {
            fs::metadata(seen_by(parent.id(), "/run/booted")).ok()?;
            let entries = fs::read_dir("/proc").ok()?.flatten();
            let mut pids = entries.filter_map(|it| it.file_name().to_str()?.parse().ok());
            pids.find(|pid| is_child(*pid, &parent))
        });
        let pid = pid.await?;
        self.power = Some((parent, pid));

        let Self { name, switch, address, number, .. } = &*self;
        let peer = format!("name lan address 02:00:00:00:01:{number:02x} netns {pid}");
        ip(&format!("-n {switch} link add {name} up master br0 type veth peer {peer}"))?;
        let script = format!("ip addr add {address}/24 dev lan; ip link set lan up");
        ensure!(
            self.enter()?.args(["sh", "-ec", &script]).status()?.success(),
            "{script} has failed"
        );
        Ok(())
    }

    pub(super) fn cut_power(&mut self) -> Result<()> {
        if !self.is_on() {
            return Ok(());
        }
        let cgroups = self.cgroups();
        let unplugged = ip(&format!("-n {} link del {}", self.switch, self.name));
        let stopped = Disk::stop_all(&[self.path("/mnt")?]);
        if let Some((mut parent, pid)) = self.power.take() {
            processes::signal(pid, Signal::KILL)?;
            // With cgroup v1, a frozen process does not die.
            for group in &cgroups {
                fs::write(group.join("freezer.state"), "THAWED").ok();
            }
            parent.wait()?;
        }
        for group in cgroups.iter().rev() {
            fs::remove_dir(group).ok();
        }
        swarm_node::autolock::forget(&self.data_dir);
        unplugged.and(stopped)
    }

    /// The directories of the cgroups into which the node has moved processes, parents first.
    fn cgroups(&self) -> Vec<PathBuf> {
        let inherited = fs::read_to_string("/proc/self/cgroup").unwrap_or_default();
        let mut all = Vec::new();
        for text in self.of_processes("cgroup") {
            for line in text.lines().filter(|it| !inherited.lines().any(|own| own == *it)) {
                let [_, controller, path] = line.splitn(3, ':').collect::<Vec<_>>()[..] else {
                    continue;
                };
                let roots =
                    if controller.is_empty() { vec!["", "unified"] } else { vec![controller] };
                all.extend(
                    roots.iter().map(|root| PathBuf::from(format!("/sys/fs/cgroup/{root}{path}"))),
                );
            }
        }
        all.sort();
        all.dedup();
        all
    }

    /// The content of `/proc/PID/FILE` for each process.
    pub(super) fn of_processes(&self, file: &str) -> Vec<String> {
        let entries = self.path("/proc").into_iter().flat_map(fs::read_dir).flatten().flatten();
        entries.flat_map(|it| fs::read_to_string(it.path().join(file))).collect()
    }

    /// Connects or cuts the link behind the switch port. The machine keeps its carrier.
    pub(super) fn set_link(&self, is_up: bool) -> Result<()> {
        let state = if is_up { "master br0" } else { "nomaster" };
        ip(&format!("-n {} link set {} {state}", self.switch, self.name))
    }

    /// Begins or ends to drop all packets to `addresses`.
    pub(super) fn set_blocked(&self, addresses: &[&str], is_blocked: bool) -> Result<()> {
        for address in addresses {
            let words =
                ["ip", "route", if is_blocked { "add" } else { "del" }, "blackhole", address];
            ensure!(self.enter()?.args(words).status()?.success(), "{words:?} has failed");
        }
        Ok(())
    }

    /// A command whose arguments run on the machine.
    pub(super) fn enter(&self) -> Result<Command> {
        let mut command = Command::new("nsenter");
        command.args(["--net", "--uts", "--pid", "--mount", "--target", &self.pid()?.to_string()]);
        Ok(command)
    }

    pub(super) fn socket(&self) -> Result<TcpSocket> {
        socket_in(&format!("/proc/{}/ns/net", self.pid()?))
    }
}

impl Drop for Machine {
    fn drop(&mut self) {
        if let Err(error) = self.cut_power() {
            println!("cannot turn {} off: {error:#}", self.name);
        }
    }
}

/// The file that a process sees at `path`.
fn seen_by(pid: impl Display, path: impl AsRef<Path>) -> PathBuf {
    format!("/proc/{pid}/root{}", path.as_ref().display()).into()
}

fn is_child(pid: i32, parent: &Child) -> bool {
    let status = fs::read_to_string(format!("/proc/{pid}/status"));
    status.is_ok_and(|it| it.contains(&format!("\nPPid:\t{}\n", parent.id())))
}

/// A socket in the network namespace at `path`.
pub(super) fn socket_in(path: &str) -> Result<TcpSocket> {
    let (network, own) = (File::open(path)?, File::open("/proc/thread-self/ns/net")?);
    let enter = |it: &File| move_into_link_name_space(it.as_fd(), Some(LinkNameSpaceType::Network));
    enter(&network)?;
    let socket = TcpSocket::new_v4();
    enter(&own).expect("a thread can return to its namespace");
    Ok(socket?)
}
