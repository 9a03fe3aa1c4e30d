//! A hub and its sites. Each machine is a network namespace, and no packet leaves the lab.
//!
//! ```text
//! hub 192.0.2.N ── router 198.18.S.1 ── 198.18.S.2 NAT of site S ── site 10.66.0.N
//! ```
//! All sites have the same subnet. They can dial the hub, and nothing can dial them.

use std::fs;
use std::path::PathBuf;
use std::pin::pin;
use std::process::Stdio;
use std::sync::atomic::{AtomicU8, Ordering};
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use rustix::process::{Pid, Signal, kill_process_group};
use serde_json::Value;
use swarm_chaos::real::site::{Site as Lan, ip};
use swarm_chaos::real::{Cluster, Output, busybox, delay_in, swarm, wait_until};
use swarm_model::node::Role;
use swarm_network::control::{Client as DataPlane, Request};
use swarm_runtime::process::DATA_PLANE;
use tokio::process::Command;
use tokio::time::timeout;

use crate::reboots::booted;
use crate::support::{LONG, SOON};

/// A hub, and the network that connects sites to it.
pub(crate) struct Lab {
    pub(crate) hub: Place,
    uplinks: AtomicU8,
}

/// The cluster of the hub or of a site, with its local network. Dropping it removes both.
pub(crate) struct Place {
    pub(crate) name: String,
    pub(crate) cluster: Cluster,
    pub(crate) lan: Lan,
    /// The working directory of commands. All places of a lab share it.
    pub(crate) files: PathBuf,
}

impl Lab {
    /// Starts the cluster that becomes the hub with its first site token.
    pub(crate) async fn start(managers: usize, workers: usize) -> Result<Self> {
        let hub = Place::start("hub", "192.0.2", managers, workers).await?;
        fs::create_dir(&hub.files)?;
        Ok(Self { hub, uplinks: AtomicU8::new(0) })
    }

    /// Starts a cluster behind NAT that has not joined the hub.
    pub(crate) async fn cluster(
        &self,
        name: &str,
        managers: usize,
        workers: usize,
    ) -> Result<Place> {
        let mut site = Place::start(name, "10.66.0", managers, workers).await?;
        site.files.clone_from(&self.hub.files);
        let number = self.uplinks.fetch_add(1, Ordering::Relaxed);
        let router = self.hub.lan.network("switch");
        site.on_gateway(&format!(
            "ip link add wan type veth peer name s{number} netns {router}
             ip -n {router} addr add 198.18.{number}.1/24 dev s{number}
             ip -n {router} link set s{number} up
             ip addr add 198.18.{number}.2/24 dev wan
             ip link set wan up
             ip route add default via 198.18.{number}.1
             nft 'add chain ip lab out {{ type nat hook postrouting priority 100; }}
                  add rule ip lab out oifname wan masquerade random
                  add chain ip lab in {{ type filter hook input priority 0; }}
                  add rule ip lab in iifname wan drop'"
        ))?;
        Ok(site)
    }

    /// Starts a site of one node that gives the hub all rights. `labels` is like `kind=store region=de`.
    pub(crate) async fn site(&self, name: &str, labels: &str) -> Result<Place> {
        let site = self.cluster(name, 1, 0).await?;
        self.join(&site, labels, "--rights admin").await?;
        Ok(site)
    }

    /// Joins a cluster with these options of `hub join`, and waits until the hub shows it as online.
    pub(crate) async fn join(&self, site: &Place, labels: &str, options: &str) -> Result<()> {
        let labels: Vec<_> = labels.split_whitespace().map(|it| format!("--label {it}")).collect();
        let token = self.hub.run(&format!("swarm site token -q {}", labels.join(" "))).await?;
        site.run(&format!("swarm hub join {} --name {} {options}", token.trim(), site.name))
            .await?;
        let row = format!("swarm site ls | grep '^{} ' | tr A-Z a-z", site.name);
        self.hub.shows(&row, "online").await.map(drop)
    }

    /// Writes a file into the working directory of all commands.
    pub(crate) fn file(&self, name: &str, content: impl AsRef<[u8]>) -> Result<PathBuf> {
        let path = self.hub.files.join(name);
        fs::create_dir_all(path.parent().context("no directory")?)?;
        fs::write(&path, content)?;
        Ok(path)
    }

    /// Delays all UDP packets between the hub and the sites, until the test ends.
    pub(crate) fn delay(&self, round_trip: Duration) -> Result<()> {
        delay_in(&self.hub.lan.network("switch"), round_trip / 2, self.hub.cluster.tasks())?;
        let originals = "nft 'add chain ip lab late { type filter hook forward priority 1; }
            add rule ip lab late iifname br0 oifname br0 accept
            add rule ip lab late ip protocol udp drop'";
        self.hub.on_gateway(originals).map(drop)
    }
}

impl Place {
    /// The machines and their switch, without nodes.
    pub(crate) fn empty(name: &str, subnet: &str, machines: usize) -> Result<Self> {
        let (lan, cluster) = (Lan::build(machines)?, Cluster::isolated()?);
        let files = cluster.scratch().join("files");
        let place = Self { name: name.to_owned(), cluster, lan, files };
        place.on_gateway(&format!(
            "ip addr add {subnet}.254/24 dev br0
             echo 1 >/proc/sys/net/ipv4/ip_forward
             nft 'add table ip lab; add chain ip lab cut {{ type filter hook prerouting priority -300; }}'"
        ))?;
        Ok(place)
    }

    async fn start(name: &str, subnet: &str, managers: usize, workers: usize) -> Result<Self> {
        let mut place = Self::empty(name, subnet, managers + workers)?;
        let first = format!("{subnet}.1");
        for number in 0..managers + workers {
            let machine = place.lan.network(&number.to_string());
            place.lan.give(number, &format!("{subnet}.{}", number + 1))?;
            ip(&format!("-n {machine} route add default via {subnet}.254"))?;
            // Counters and delays need single packets instead of batches.
            ip(&format!("-n {machine} link set lan gso_max_segs 1"))?;
            let role = if number < managers { Role::Manager } else { Role::Worker };
            let token = if number == 0 { None } else { Some(place.cluster.token(role).await?) };
            let enter = place.enter(number);
            let node = place.cluster.add_place()?;
            node.wrap(vec!["nsenter".to_owned(), enter]);
            match &token {
                None => node.spawn(&["init", "--foreground"])?,
                Some(token) => node.spawn(&["join", "--foreground", "--token", token, &first])?,
            }
            node.serving().await?;
        }
        place.cluster.settled().await?;
        Ok(place)
    }

    /// The option of `nsenter` for a machine or for the `switch`.
    pub(crate) fn enter(&self, part: impl ToString) -> String {
        format!("--net=/run/netns/{}", self.lan.network(&part.to_string()))
    }

    /// Runs a script on the gateway. Its interfaces are `br0` and, on a site, `wan`.
    pub(crate) fn on_gateway(&self, script: &str) -> Result<String> {
        let mut shell = std::process::Command::new("/usr/bin/nsenter");
        let done = shell.arg(self.enter("switch")).args(["sh", "-ec", script]).output()?;
        ensure!(done.status.success(), "{script}: {}", String::from_utf8_lossy(&done.stderr));
        Ok(String::from_utf8(done.stdout)?)
    }

    /// A line of bash on a machine, where `swarm` talks to that machine's node.
    pub(crate) fn command(&self, node: usize, line: &str) -> Result<Command> {
        let program = swarm()?;
        let folder = program.parent().context("the program is not in a folder")?;
        let mut shell = Command::new("/usr/bin/nsenter");
        shell.arg(self.enter(node)).args(["bash", "-euo", "pipefail", "-c", line]);
        shell.env_clear().env("PATH", format!("{}:{}", folder.display(), std::env::var("PATH")?));
        shell.env("HOME", self.cluster.scratch()).env("NO_COLOR", "1").env("SWARM_SYSTEMD", "0");
        shell.env("SWARM_DATA_DIR", &self.cluster.nodes()[node].dir);
        shell.current_dir(&self.files).stdin(Stdio::null()).kill_on_drop(true);
        Ok(shell)
    }

    /// Runs a line of bash on a machine. The line may fail.
    pub(crate) async fn output_on(&self, node: usize, line: &str) -> Result<Output> {
        let mut shell = self.command(node, line)?;
        let shell = shell.process_group(0).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn()?;
        let group = shell.id().and_then(|it| Pid::from_raw(it.try_into().ok()?));
        let mut ending = pin!(shell.wait_with_output());
        let Ok(done) = timeout(LONG, &mut ending).await else {
            kill_process_group(group.context("no process")?, Signal::KILL).ok();
            bail!("{}: `{line}` did not end: {:?}", self.name, timeout(SOON, ending).await);
        };
        let done = done?;
        let [stdout, stderr] =
            [done.stdout, done.stderr].map(|it| String::from_utf8_lossy(&it).into_owned());
        Ok(Output { code: done.status.code().unwrap_or(-1), stdout, stderr })
    }

    /// Like [`Self::output_on`], on the first machine whose daemon is started.
    pub(crate) async fn output(&self, line: &str) -> Result<Output> {
        let started = self.cluster.nodes().iter().position(|node| node.pid().is_some());
        self.output_on(started.unwrap_or_default(), line).await
    }

    /// Runs a line that must succeed, and returns its stdout.
    pub(crate) async fn run(&self, line: &str) -> Result<String> {
        self.output(line).await?.ok().with_context(|| format!("{}: {line}", self.name))
    }

    /// Repeats a line until its stdout or stderr contains `expected`, and returns both.
    pub(crate) async fn shows(&self, line: &str, expected: &str) -> Result<String> {
        let mut last = String::new();
        let what = format!("{}: `{line}` shows \"{expected}\"", self.name);
        let found = wait_until(&what, LONG, async || {
            let output = self.output(line).await.ok()?;
            last = output.stdout + &output.stderr;
            last.contains(expected).then(|| last.clone())
        })
        .await;
        found.with_context(|| format!("{last}\n{}", self.cluster.nodes()[0].log_end()))
    }

    /// Imports an image with busybox, `script` as `/bin/app`, and `ballast` random bytes.
    pub(crate) async fn image(&self, name: &str, script: &str, ballast: usize) -> Result<()> {
        let folder = name.replace([':', '/'], "-");
        let root = self.cluster.scratch().join(&folder).display().to_string();
        self.run(&format!("mkdir {root}; head -c {ballast} /dev/urandom >{root}/ballast")).await?;
        let archive = busybox(self.cluster.scratch(), &folder, script)?;
        self.run(&format!("swarm image import {} {name}", archive.display())).await.map(drop)
    }

    /// Silently drops all packets between this site and the hub.
    pub(crate) fn cut(&self) -> Result<()> {
        let rules = "nft 'add rule ip lab cut iifname wan drop
            add rule ip lab cut ip daddr 192.0.2.0/24 drop'";
        self.on_gateway(rules).map(drop)
    }

    /// Ends a [cut](Self::cut).
    pub(crate) fn heal(&self) -> Result<()> {
        self.on_gateway("nft flush chain ip lab cut").map(drop)
    }

    /// The bytes that this site has received and sent over its uplink, with Ethernet headers.
    pub(crate) fn bytes(&self) -> Result<(u64, u64)> {
        let link: Value = serde_json::from_str(&self.on_gateway("ip -j -s link show wan")?)?;
        let count = |way: &str| link[0]["stats64"][way]["bytes"].as_u64().context("no counter");
        Ok((count("rx")?, count("tx")?))
    }

    /// Kills all daemons. Tasks continue.
    pub(crate) fn kill(&mut self) -> Result<()> {
        (0..self.cluster.len()).try_for_each(|number| self.cluster.node(number).kill())
    }

    /// Starts the daemons that were killed, and waits until the cluster has settled.
    pub(crate) async fn restart(&mut self) -> Result<()> {
        for number in 0..self.cluster.len() {
            if self.cluster.node(number).pid().is_none() {
                self.cluster.node(number).restart()?;
            }
        }
        self.cluster.settled().await
    }

    /// Ends all processes and container networks, and starts the daemons with a new boot id.
    pub(crate) async fn reboot(&mut self) -> Result<()> {
        self.kill()?;
        let id = self.cluster.scratch().join("boot_id");
        fs::write(&id, fs::read("/proc/sys/kernel/random/uuid")?)?;
        for number in 0..self.cluster.len() {
            let enter = vec!["nsenter".to_owned(), self.enter(number)];
            let node = self.cluster.node(number);
            // A node without containers has no data plane.
            DataPlane::new(&node.dir.join(DATA_PLANE)).ask(&Request::Remove, LONG).ok();
            node.lose_machine()?;
            node.wrap([enter, booted(&id.display().to_string())].concat());
        }
        self.restart().await
    }
}
