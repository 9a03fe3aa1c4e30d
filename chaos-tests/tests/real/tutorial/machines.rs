//! The tutorial's machines. Each has its own network namespace, host name, home and data directory.

use std::fs::{self, File};
use std::os::fd::AsFd as _;
use std::path::{Path, PathBuf};
use std::process::Stdio;

use anyhow::{Context as _, Result, ensure};
use rustix::process::Signal;
use rustix::thread::{LinkNameSpaceType, move_into_link_name_space};
use swarm_chaos::real::site::{Site, ip};
use swarm_chaos::real::{Cluster, processes, swarm, wait_until};
use tokio::net::TcpSocket;
use tokio::process::Command;
use tokio::time::timeout;

use crate::alerts::receiver::Receiver;
use crate::support::{LONG, SOON};

pub(super) const NAMES: [&str; 3] = ["box1", "box2", "box3"];

pub(super) struct Machines {
    // Dropped first, which ends the processes of the nodes.
    cluster: Cluster,
    site: Site,
    off: Option<&'static str>,
}

impl Machines {
    pub(super) fn build() -> Result<Self> {
        let site = Site::build(NAMES.len())?;
        let mut machines = Self { cluster: Cluster::isolated()?, site, off: None };
        for (number, name) in NAMES.into_iter().enumerate() {
            machines.cluster.add_place()?;
            machines.site.give(number, &format!("10.0.0.{}", number + 1))?;
            let home = machines.home(name);
            fs::create_dir(&home)?;
            std::os::unix::fs::symlink(fs::canonicalize(swarm()?)?, home.join("swarm"))?;
            fs::write(home.join(".curlrc"), "max-time = 5\n")?;
        }
        Ok(machines)
    }

    pub(super) fn scratch(&self) -> &Path {
        self.cluster.scratch()
    }

    pub(super) fn home(&self, name: &str) -> PathBuf {
        self.scratch().join(name)
    }

    pub(super) fn running(&self) -> Vec<&str> {
        NAMES.into_iter().filter(|name| Some(*name) != self.off).collect()
    }

    /// Starts a receiver of alerts on the switch.
    pub(super) fn receiver(&self) -> Result<Receiver> {
        let switch = self.site.network("switch");
        ip(&format!("-n {switch} addr add 10.0.0.100/24 dev br0"))?;
        let network = File::open(format!("/run/netns/{switch}"))?;
        let opened = std::thread::spawn(move || {
            move_into_link_name_space(network.as_fd(), Some(LinkNameSpaceType::Network))?;
            TcpSocket::new_v4()
        });
        let socket = opened.join().ok().context("the thread panicked")??;
        socket.bind("10.0.0.100:8000".parse()?)?;
        Receiver::serve(&self.cluster, socket.listen(16)?)
    }

    /// Runs a script that has to succeed. Returns stdout and stderr together, as a terminal shows them.
    pub(super) async fn run(&self, name: &str, script: &str) -> Result<String> {
        let (number, home) = (number(name)?, self.home(name));
        let shell = Command::new("nsenter")
            .arg(format!("--net=/run/netns/{}", self.site.network(&number.to_string())))
            .args(["unshare", "--uts", "sh", "-ec"])
            .arg(format!("exec 2>&1; /bin/busybox hostname {name}; {script}"))
            .env_clear()
            .env("PATH", format!("{}:{}", home.display(), std::env::var("PATH")?))
            .env("HOME", &home)
            .env("SWARM_DATA_DIR", &self.cluster.nodes()[number].dir)
            .env("SWARM_SYSTEMD", "0")
            .current_dir(&home)
            .stdin(Stdio::null())
            .kill_on_drop(true)
            .output();
        let done = timeout(LONG * 2, shell).await.context("the command does not end")??;
        let printed = String::from_utf8([done.stdout, done.stderr].concat())?;
        ensure!(done.status.success(), "{}: {printed}", done.status);
        Ok(printed)
    }

    /// The link goes first, so that the other machines hear nothing of the processes' end.
    pub(super) async fn power_off(&mut self, name: &'static str) -> Result<()> {
        let number = number(name)?;
        ip(&format!("-n {} link set p{number} down", self.site.network("switch")))?;
        self.cluster.node(number).lose_machine()?;
        self.off = Some(name);

        let network = self.site.network(&number.to_string());
        wait_until("the machine has no process", SOON, async || {
            let list = Command::new("ip").args(["netns", "pids", &network]).output().await.ok()?;
            (list.status.success() && list.stdout.is_empty()).then_some(())
        })
        .await
    }

    pub(super) async fn power_on(&mut self, name: &str) -> Result<()> {
        ip(&format!("-n {} link set p{} up", self.site.network("switch"), number(name)?))?;
        self.off = None;
        self.run(name, "swarm start").await.map(drop)
    }
}

impl Drop for Machines {
    /// The cluster has not started these daemons, which would rebuild the networks that it removes.
    fn drop(&mut self) {
        for node in self.cluster.nodes() {
            let daemon = fs::read_to_string(node.dir.join("swarm.pid")).unwrap_or_default();
            for process in processes::of_node(&node.dir).unwrap_or_default() {
                if daemon.trim().parse() == Ok(process.pid) {
                    processes::signal(process.pid, Signal::KILL).ok();
                }
            }
        }
    }
}

fn number(name: &str) -> Result<usize> {
    NAMES.iter().position(|known| *known == name).with_context(|| format!("no machine {name}"))
}
