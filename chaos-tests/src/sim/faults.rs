//! The random schedule of faults and repairs.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::ensure;
use swarm_gate::backend::Replica as _;
use swarm_model::command::Op;
use swarm_model::node::{Availability, NodeSpec, Role};
use swarm_net::sim::Link;
use swarm_state::store::disk::{Fault, FaultKind};
use tokio::time::{Instant, sleep};

use super::chance::Chance;
use super::cluster::{Cluster, Kill};
use super::workload;

/// Maximum time in milliseconds for which a machine is down.
const DOWN_MAX_MS: u32 = 12_000;
/// Time limit for all replicas to take part in consensus again after the faults.
const TRUSTED_WITHIN: Duration = Duration::from_secs(60);
/// Time for disk operations that are still in progress to report an injected failure.
const LAST_FAILURE: Duration = Duration::from_millis(100);

/// The faults of a run.
#[derive(Debug)]
pub struct Faults {
    chance: Chance,
    /// The time at which each stopped machine restarts.
    back: BTreeMap<u32, Instant>,
    heals_at: Option<Instant>,
}

impl Faults {
    /// The schedule for `seed`.
    pub fn new(seed: u64) -> Self {
        Self { chance: Chance::new(seed, "faults"), back: BTreeMap::new(), heals_at: None }
    }

    /// Injects faults for `span`.
    ///
    /// # Errors
    /// When an invariant is violated, or a node does not start again.
    pub async fn run(&mut self, cluster: &mut Cluster, span: Duration) -> anyhow::Result<()> {
        let end = Instant::now() + span;
        while Instant::now() < end {
            sleep(self.chance.millis(100, 3000)).await;
            cluster.world.check()?;
            self.mend(cluster).await?;
            self.break_something(cluster).await?;
        }
        Ok(())
    }

    /// Repairs the faults that have reached the end of their duration.
    async fn mend(&mut self, cluster: &mut Cluster) -> anyhow::Result<()> {
        let now = Instant::now();
        if self.heals_at.is_some_and(|at| at <= now) {
            self.heals_at = None;
            cluster.heal();
        }
        let due: Vec<u32> =
            self.back.iter().filter(|(_, at)| **at <= now).map(|(number, _)| *number).collect();
        for number in due {
            self.back.remove(&number);
            cluster.boot(number).await?;
        }
        cluster.restart_on_request().await?;
        self.restart_stopped(cluster).await
    }

    /// Finds the daemons that a disk failure has stopped, cuts their power, and schedules their restart.
    async fn restart_stopped(&mut self, cluster: &mut Cluster) -> anyhow::Result<()> {
        for (number, up) in cluster.world.up() {
            let core = up.node.core();
            let ended = core.standing.broken_disk.is_cancelled();
            if ended || core.consensus.status_now().fault.is_some() {
                cluster.world.count("fault: daemon ended by its disk");
                self.kill(cluster, number, Kill::Power).await?;
            }
        }
        Ok(())
    }

    async fn kill(&mut self, cluster: &mut Cluster, number: u32, how: Kill) -> anyhow::Result<()> {
        cluster.kill(number, how).await?;
        self.back.insert(number, Instant::now() + self.chance.millis(50, DOWN_MAX_MS));
        Ok(())
    }

    async fn break_something(&mut self, cluster: &mut Cluster) -> anyhow::Result<()> {
        let world = cluster.world.clone();
        match self.chance.between(0, 99) {
            0..12 => {
                let Some(number) = self.somebody(cluster) else { return Ok(()) };
                world.count("fault: daemon killed");
                self.kill(cluster, number, Kill::Process).await
            }
            12..24 => {
                let Some(number) = self.somebody(cluster) else { return Ok(()) };
                world.count("fault: power cut");
                self.kill(cluster, number, Kill::Power).await
            }
            24..30 => {
                let Some(number) = leader(cluster) else { return Ok(()) };
                world.count("fault: leader killed");
                self.kill(cluster, number, Kill::Process).await
            }
            30..33 => {
                world.count("fault: all killed");
                let mut dying = Vec::new();
                for (number, _) in world.up() {
                    let how = if self.chance.percent(50) { Kill::Power } else { Kill::Process };
                    dying.push((number, how));
                    self.back.insert(number, Instant::now() + self.chance.millis(50, DOWN_MAX_MS));
                }
                cluster.kill_together(&dying).await?;
                Ok(())
            }
            33..48 => self.split(cluster),
            48..56 => self.cut_one_way(cluster),
            56..66 => {
                self.spoil_links(cluster);
                Ok(())
            }
            66..74 => {
                self.crash_tasks(cluster);
                Ok(())
            }
            74..81 => {
                self.update_node(cluster, "fault: promoted or demoted", change_role);
                Ok(())
            }
            81..88 => {
                self.update_node(cluster, "fault: drained or made active", change_availability);
                Ok(())
            }
            88..94 => self.spoil_disk(cluster),
            _ => {
                self.move_leader(cluster);
                Ok(())
            }
        }
    }

    fn somebody(&mut self, cluster: &Cluster) -> Option<u32> {
        let up: Vec<u32> =
            cluster.numbers().into_iter().filter(|number| cluster.is_up(*number)).collect();
        self.chance.pick(&up).copied()
    }

    fn split(&mut self, cluster: &Cluster) -> anyhow::Result<()> {
        cluster.world.count("fault: partition");
        let mut numbers = cluster.numbers();
        self.chance.shuffle(&mut numbers);
        let most = u32::try_from(numbers.len()).unwrap_or(2).saturating_sub(1).max(1);
        let size = usize::try_from(self.chance.between(1, most)).unwrap_or(1);
        let (one, other) = numbers.split_at(size.min(numbers.len()));
        cluster.partition(one, other)?;
        self.heals_at = Some(Instant::now() + self.chance.millis(500, 15_000));
        Ok(())
    }

    fn cut_one_way(&mut self, cluster: &Cluster) -> anyhow::Result<()> {
        let mut numbers = cluster.numbers();
        self.chance.shuffle(&mut numbers);
        let [from, to, ..] = numbers[..] else { return Ok(()) };
        cluster.world.count("fault: one-way cut");
        cluster.world.note(&format!("cut n{from} -> n{to}"));
        cluster.cut(from, to)?;
        self.heals_at = Some(Instant::now() + self.chance.millis(500, 15_000));
        Ok(())
    }

    fn spoil_links(&mut self, cluster: &Cluster) {
        let link = match self.chance.between(0, 3) {
            0 => Link::LAN,
            1 => Link { loss: 0.05, ..Link::LAN },
            2 => Link { loss: 0.2, ..Link::LAN },
            _ => Link {
                delay: Duration::from_millis(20),
                jitter: Duration::from_millis(30),
                loss: 0.01,
                replay: 0.2,
            },
        };
        cluster.world.count("fault: links changed");
        cluster.world.note(&format!("links {link:?}"));
        cluster.network.set_default_link(link);
    }

    fn crash_tasks(&mut self, cluster: &Cluster) {
        for machine in cluster.world.machines().values() {
            for task in machine.runtime.running() {
                if self.chance.percent(20) {
                    cluster.world.count("fault: task crashed");
                    machine.runtime.crash(task, 1);
                }
            }
        }
    }

    /// Changes the spec of a node, without waiting for the answer.
    fn update_node(&mut self, cluster: &Cluster, fault: &'static str, change: fn(&mut NodeSpec)) {
        let Some(number) = self.somebody(cluster) else { return };
        let Ok(node) = cluster.node(number) else { return };
        let view = node.view();
        let Some(member) =
            self.chance.pick(&view.nodes.values().cloned().collect::<Vec<_>>()).cloned()
        else {
            return;
        };
        let mut spec = member.spec.clone();
        change(&mut spec);
        if spec.availability == Availability::Drain {
            cluster.world.drained(member.id);
        }
        let op = Op::UpdateNode { id: member.id, version: None, spec, drain_deadline: None };
        cluster.world.count(fault);
        request(cluster, op, self.chance.word());
    }

    fn spoil_disk(&mut self, cluster: &Cluster) -> anyhow::Result<()> {
        let Some(number) = self.somebody(cluster) else { return Ok(()) };
        let kind = if self.chance.percent(50) { FaultKind::Sync } else { FaultKind::Write };
        let fault = Fault { kind, after: self.chance.between(0, 20) };
        cluster.world.count("fault: disk error");
        cluster.world.note(&format!("n{number}: {fault:?}"));
        cluster.disk(number)?.inject(fault);
        Ok(())
    }

    fn move_leader(&mut self, cluster: &Cluster) {
        let Some(number) = leader(cluster) else { return };
        let Ok(node) = cluster.node(number) else { return };
        cluster.world.count("fault: leadership moved");
        cluster.world.note(&format!("n{number} hands over"));
        let core = node.core().clone();
        node.core().tasks.spawn("sim hand-over", async move {
            // The result is ignored, since the simulation watches for changes of the leader anyway.
            drop(core.consensus.transfer_leadership(|_| true).await);
        });
    }

    /// Ends all faults: all links and disks work, all daemons run, and all replicas take part in consensus.
    ///
    /// # Errors
    /// When a node does not start again.
    pub async fn end(&mut self, cluster: &mut Cluster) -> anyhow::Result<()> {
        cluster.heal();
        cluster.network.set_default_link(Link::LAN);
        for number in cluster.numbers() {
            let disk = cluster.disk(number)?;
            disk.forgive();
            disk.set_free(None);
        }
        // Wait briefly, because disk operations that are still in progress may yet report a failure.
        sleep(LAST_FAILURE).await;
        self.restart_stopped(cluster).await?;
        self.back.clear();
        for number in cluster.numbers() {
            if !cluster.is_up(number) {
                cluster.boot(number).await?;
            }
        }
        until_trusted(cluster).await
    }
}

/// Waits until all replicas take part in consensus. While waiting, restarts any daemon that requests a restart.
async fn until_trusted(cluster: &mut Cluster) -> anyhow::Result<()> {
    let end = Instant::now() + TRUSTED_WITHIN;
    loop {
        cluster.restart_on_request().await?;
        cluster.world.check()?;
        let up = cluster.world.up();
        let shut = up.iter().find(|(_, up)| !up.node.core().consensus.gate().is_open());
        let Some((number, up)) = shut else { return Ok(()) };
        let reason = up.node.core().standing.quarantine.borrow().clone().unwrap_or_default();
        ensure!(
            Instant::now() < end,
            "n{number} is not in consensus after {TRUSTED_WITHIN:?}: {reason}"
        );
        sleep(Duration::from_millis(50)).await;
    }
}

fn change_availability(spec: &mut NodeSpec) {
    spec.availability = match spec.availability {
        Availability::Active => Availability::Drain,
        Availability::Pause | Availability::Drain => Availability::Active,
    };
}

fn change_role(spec: &mut NodeSpec) {
    spec.role = match spec.role {
        Role::Manager => Role::Worker,
        Role::Worker | Role::Witness => Role::Manager,
    };
}

/// Requests a change of a node in the background.
fn request(cluster: &Cluster, op: Op, seed: u64) {
    let world = cluster.world.clone();
    world.note(&format!("{op:?}"));
    let mut chance = Chance::new(seed, "node update");
    let managers = world.up();
    // The request runs on a node that may be killed. If that happens, the request is not retried, as if the
    // operator's machine had failed.
    if let Some((_, up)) = managers.first() {
        let keeper = up.node.core().tasks.clone();
        keeper.spawn("sim node update", async move {
            drop(workload::propose(&world, &mut chance, op).await);
        });
    }
}

/// The machine that considers itself the leader. If several machines do, the machine with the highest term is
/// returned.
pub fn leader(cluster: &Cluster) -> Option<u32> {
    let up = cluster.world.up();
    let leading = up.iter().filter_map(|(number, up)| {
        let status = up.node.core().consensus.status_now();
        status.is_leader().then_some((status.term, *number))
    });
    leading.max().map(|(_, number)| number)
}
