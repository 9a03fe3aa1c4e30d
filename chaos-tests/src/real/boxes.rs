//! Managers and a witness as machines at one switch, each with a disk whose power can be cut.

use std::collections::BTreeSet;
use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use rustix::process::Signal;
use swarm_model::node::Role;
use tokio::process::Command;

use super::site::{Site, ip};
use super::{Cluster, Disk, processes, swarm, wait_until};

const PATIENCE: Duration = Duration::from_secs(90);

/// The nodes `box0`, `box1` and so on. With an even number of them, the last node is a witness.
#[derive(Debug)]
pub struct Boxes {
    /// The nodes.
    pub cluster: Cluster,
    site: Site,
    /// The machines that are off, paused or cut off.
    absent: BTreeSet<usize>,
}

impl Boxes {
    /// Starts `count` managers with disks of `mib` MiB. With 0, they share this machine's disk.
    ///
    /// # Errors
    /// When a node does not start.
    pub async fn start(count: usize, mib: u64) -> Result<Self> {
        let (machines, absent) = (count | 1, BTreeSet::new());
        let mut this = Self { site: Site::build(machines)?, cluster: Cluster::isolated()?, absent };
        for number in 0..machines {
            if mib > 0 {
                this.cluster.add_disk(number, |at| Disk::ext4(at, mib))?;
            }
            let role = if number < count { Role::Manager } else { Role::Witness };
            let token = if number > 0 { this.cluster.token(role).await? } else { String::new() };
            let (name, enter) = (format!("box{number}"), this.enter(number));
            let node = this.cluster.add_place()?;
            node.wrap(vec!["nsenter".to_owned(), enter]);
            match number {
                0 => node.spawn(&["init", "--foreground", "--name", &name])?,
                _ => node.spawn(&[
                    "join",
                    "--foreground",
                    "--name",
                    &name,
                    "--token",
                    &token,
                    "10.66.0.1",
                ])?,
            }
            node.serving().await?;
        }
        this.cluster.settled().await?;
        Ok(this)
    }

    /// The option of `nsenter` for a machine.
    pub fn enter(&self, machine: usize) -> String {
        format!("--net=/run/netns/{}", self.site.network(&machine.to_string()))
    }

    /// Runs a script on a machine, in the cluster's scratch directory. `swarm` reaches that machine's node.
    ///
    /// # Errors
    /// When the script fails.
    pub async fn on(&self, machine: usize, script: &str) -> Result<String> {
        let prelude =
            format!(r#"swarm() {{ "$PROGRAM" --data-dir n{machine} "$@"; }}; set -eo pipefail"#);
        let mut shell = Command::new("nsenter");
        shell.args([&self.enter(machine), "bash", "-c", &format!("{prelude}\n{script}")]);
        shell.current_dir(self.cluster.scratch()).env("PROGRAM", swarm()?);
        let output = shell.stdin(Stdio::null()).kill_on_drop(true).output();
        let output =
            tokio::time::timeout(4 * PATIENCE, output).await.context(script.to_owned())??;
        let [out, error] =
            [output.stdout, output.stderr].map(|it| String::from_utf8_lossy(&it).into_owned());
        ensure!(output.status.success(), "{script}: {out}{error}");
        Ok(out.trim().to_owned())
    }

    /// Like [`Self::on`], on the first machine that is present.
    ///
    /// # Errors
    /// When the script fails.
    pub async fn run(&self, script: &str) -> Result<String> {
        self.on((0..self.cluster.len()).find(|it| !self.absent.contains(it)).unwrap_or(0), script)
            .await
    }

    /// Repeats a script until it succeeds.
    ///
    /// # Errors
    /// When it does not. The message has the state of the volumes and tasks.
    pub async fn until(&self, script: &str) -> Result<String> {
        if let Ok(output) = wait_until(script, PATIENCE, async || self.run(script).await.ok()).await
        {
            return Ok(output);
        }
        let show = "swarm volume ls --stale 2>&1; swarm service ps --stale --no-trunc $(swarm service ls --stale -q)
            tail -n 15 n?.log";
        let state = self.run(show).await.unwrap_or_else(|error| error.to_string());
        self.run(script).await.context(state)
    }

    /// Waits until `volume` has exactly `count` copies, all current. Returns the machine of the primary.
    ///
    /// # Errors
    /// When that does not happen.
    pub async fn mirrored(&self, volume: &str, count: usize) -> Result<usize> {
        let others = ", box. .current.".repeat(count - 1);
        let row = format!(
            "swarm volume ls -f names={volume} 2>&1 | grep -P 'box. .primary.{others}( |$)'"
        );
        let row = self.until(&row).await?;
        Ok(row.split_once("box").and_then(|it| it.1.get(..1)).context("no node")?.parse()?)
    }

    /// Cuts or mends the cable of a machine. It does not notice.
    ///
    /// # Errors
    /// When `ip` fails.
    pub fn unplug(&mut self, machine: usize, is_cut: bool) -> Result<()> {
        self.note_absence(machine, is_cut);
        let change = if is_cut { "nomaster" } else { "master br0" };
        ip(&format!("-n {} link set p{machine} {change}", self.site.network("switch")))
    }

    fn note_absence(&mut self, machine: usize, is_absent: bool) {
        self.absent.retain(|it| *it != machine);
        self.absent.extend(is_absent.then_some(machine));
    }

    /// Drops the packets of the machine `from` at the machine `to`, or with `None` ends that.
    ///
    /// # Errors
    /// When `nft` fails.
    pub async fn deafen(&self, to: usize, from: Option<usize>) -> Result<()> {
        let table = from.map_or_else(String::new, |it| {
            let rule = format!("ip saddr 10.66.0.{} drop", it + 1);
            format!("table ip cut {{ chain in {{ type filter hook input priority 0; {rule}; }}; }}")
        });
        self.on(to, &format!("nft 'add table ip cut; delete table ip cut; {table}'"))
            .await
            .map(drop)
    }

    /// Stops or continues all processes of a node.
    ///
    /// # Errors
    /// When they cannot be found.
    pub fn pause(&mut self, machine: usize, is_paused: bool) -> Result<()> {
        self.note_absence(machine, is_paused);
        let signal = if is_paused { Signal::STOP } else { Signal::CONT };
        let all = processes::of_node(&self.cluster.nodes()[machine].dir)?;
        all.iter().try_for_each(|it| processes::signal(it.pid, signal))
    }

    /// Ends machines without a last packet. Own disks lose what was not synced.
    ///
    /// # Errors
    /// When a step fails.
    pub fn cut_power(&mut self, machines: &[usize]) -> Result<()> {
        machines.iter().try_for_each(|it| self.unplug(*it, true))?;
        if self.cluster.disk(0).is_some() {
            return self.cluster.cut_power(machines);
        }
        machines.iter().try_for_each(|it| self.cluster.node(*it).lose_machine())
    }

    /// Starts machines again.
    ///
    /// # Errors
    /// When a node does not start.
    pub async fn boot(&mut self, machines: &[usize]) -> Result<()> {
        machines.iter().try_for_each(|it| self.unplug(*it, false))?;
        match self.cluster.disk(0) {
            Some(_) => self.cluster.power_on(machines)?,
            None => machines.iter().try_for_each(|it| self.cluster.node(*it).restart())?,
        }
        for machine in machines {
            self.cluster.node(*machine).serving().await?;
        }
        Ok(())
    }

    /// The process that serves the copies of a node.
    ///
    /// # Errors
    /// When `/proc` cannot be read.
    pub fn mirror_process(&self, machine: usize) -> Result<Option<i32>> {
        let all = processes::of_node(&self.cluster.nodes()[machine].dir)?;
        Ok(all.iter().find(|it| it.command.contains(" volume-mirror ")).map(|it| it.pid))
    }
}
