//! Scenarios 36 to 38 of the catalogue: replicas that are damaged, empty or outdated, and recover automatically.
//!
//! A node that cannot trust its replica is in quarantine: it does not vote until it has recovered the replica.

use std::collections::BTreeSet;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use futures::FutureExt;
use futures::future::BoxFuture;
use swarm_gate::backend::Replica as _;
use swarm_model::cluster::ClusterSpec;
use swarm_model::command::Op;
use swarm_model::node::Role;
use swarm_node::recovery::quarantine::MARKER_FILE;
use tokio::time::{Instant, sleep};

use super::{agree, create, leader_of, others, running, until_exact, until_settled};
use crate::sim::cluster::{Cluster, Kill};
use crate::sim::converge::{settled, wait_until};
use crate::sim::faults::leader;
use crate::sim::run::Run;
use crate::sim::world::Up;

/// Time for a node in quarantine to recover its replica from an intact cluster.
const BACK_WITHIN: Duration = Duration::from_secs(30);

/// Flips a bit near the start of a random file in the store of node `number`.
fn damage(run: &mut Run, number: u32) -> anyhow::Result<()> {
    let table = ["log", "kv"][usize::from(run.chance.percent(30))];
    damage_table(run, number, table)
}

fn damage_table(run: &mut Run, number: u32, table: &str) -> anyhow::Result<()> {
    let disk = run.cluster.disk(number)?;
    let folder = Path::new("/data/store").join(table);
    let files: Vec<_> =
        disk.files().into_iter().filter(|(path, _)| path.starts_with(&folder)).collect();
    let (path, _) = run.chance.pick(&files).context("there is no file to damage")?.clone();
    // The position is in the first record, after the header of the file.
    let offset = usize::try_from(run.chance.between(66, 90))?;
    run.cluster.world.note(&format!("n{number}: byte {offset} of {} flips", path.display()));
    run.cluster.world.count("fault: byte flipped");
    ensure!(disk.flip(&path, offset, 1 << run.chance.between(0, 7)), "the file has no such byte");
    Ok(())
}

/// Waits until all nodes have recovered. While waiting, restarts any daemon that requests a restart.
pub(in crate::sim) async fn until_well(run: &mut Run) -> anyhow::Result<()> {
    let end = Instant::now() + BACK_WITHIN;
    loop {
        run.cluster.restart_on_request().await?;
        run.cluster.world.check()?;
        // A node that has just started may still detect that its replica cannot be trusted.
        let Err(wrong) = well(&run.cluster).and_then(|()| settled(&run.cluster)) else {
            return Ok(());
        };
        ensure!(Instant::now() < end, "the nodes did not recover within {BACK_WITHIN:?}: {wrong}");
        sleep(Duration::from_millis(50)).await;
    }
}

/// Checks that no node is in quarantine and that every manager votes.
fn well(cluster: &Cluster) -> Result<(), String> {
    if let Some((number, reason)) = quarantined(cluster).first() {
        return Err(format!("n{number} is in quarantine: {reason}"));
    }
    let up = cluster.world.up();
    let shut = up.iter().find(|(_, up)| !up.node.core().consensus.gate().is_open());
    if let Some((number, _)) = shut {
        return Err(format!("n{number} does not participate yet"));
    }
    let leader = leader(cluster).and_then(|number| cluster.node(number).ok());
    let leader = leader.ok_or("there is no leader")?;
    let voters = leader.core().consensus.status_now().voters;
    let view = leader.view();
    let mut managers = view.nodes.values().filter(|node| node.spec.role == Role::Manager);
    match managers.find(|manager| !voters.contains(&manager.id)) {
        Some(manager) => Err(format!("{} does not vote", manager.description.hostname)),
        None => Ok(()),
    }
}

/// The nodes in quarantine, and the reasons.
pub(super) fn quarantined(cluster: &Cluster) -> Vec<(u32, String)> {
    let reason = |up: &Up| up.node.core().standing.quarantine.borrow().clone();
    cluster.world.up().iter().filter_map(|(number, up)| Some((*number, reason(up)?))).collect()
}

/// A random manager, possibly the leader.
fn victim(run: &mut Run) -> anyhow::Result<u32> {
    let managers: Vec<u32> = run.cluster.numbers().into_iter().take(3).collect();
    run.chance.pick(&managers).copied().context("there is no manager")
}

/// Scenarios 36 and 37 of the catalogue: a log is damaged while its node is down. The node recovers automatically,
/// and its tasks are not touched.
pub(super) fn damaged_log(run: &mut Run) -> BoxFuture<'_, anyhow::Result<()>> {
    async move {
        let web = create(run, "web", 10).await?;
        until_exact(run, 10).await?;
        run.start_clients(3);
        sleep(run.chance.millis(500, 3000)).await;
        let victim = victim(run)?;
        let view = run.cluster.node(victim)?.view();
        let mut before = running(run);
        // The tasks of the clients' services vary, so they are ignored.
        before.retain(|(_, id)| view.tasks.get(id).is_some_and(|task| task.service == web));
        run.cluster.kill(victim, Kill::Process).await?;
        damage_table(run, victim, "log")?;
        run.cluster.boot(victim).await?;
        ensure!(quarantined(&run.cluster).len() == 1, "the damage was not found");
        until_well(run).await?;
        ensure!(before.is_subset(&running(run)), "a task was restarted");
        run.settle().await
    }
    .boxed()
}

/// Two replicas of five are damaged at the same moment, which leaves a majority.
pub(super) fn two_of_five(run: &mut Run) -> BoxFuture<'_, anyhow::Result<()>> {
    async move {
        run.start_clients(4);
        sleep(run.chance.millis(500, 3000)).await;
        let mut numbers = run.cluster.numbers();
        run.chance.shuffle(&mut numbers);
        let two = [(numbers[0], Kill::Power), (numbers[1], Kill::Process)];
        run.cluster.kill_together(&two).await?;
        for (number, _) in two {
            damage(run, number)?;
            run.cluster.boot(number).await?;
        }
        ensure!(quarantined(&run.cluster).len() == 2, "the damage was not found");
        until_well(run).await?;
        run.settle().await
    }
    .boxed()
}

/// A damaged node cannot recover while the other nodes lack a majority. It recovers once the majority is back.
pub(super) fn without_a_majority(run: &mut Run) -> BoxFuture<'_, anyhow::Result<()>> {
    async move {
        run.start_clients(3);
        sleep(run.chance.millis(500, 2000)).await;
        let mut numbers = run.cluster.numbers();
        run.chance.shuffle(&mut numbers);
        let (damaged, down) = (numbers[0], numbers[1]);
        run.cluster.kill_together(&[(damaged, Kill::Power), (down, Kill::Power)]).await?;
        damage(run, damaged)?;
        run.cluster.boot(damaged).await?;
        sleep(Duration::from_secs(1)).await;
        let acknowledged = run.ledger.acknowledged();
        sleep(run.chance.millis(5000, 20_000)).await;
        let [(_, reason)] = &quarantined(&run.cluster)[..] else {
            anyhow::bail!("the damaged node did not wait for a majority");
        };
        ensure!(reason.contains("swarm recover"), "the reason does not say what to do: {reason}");
        ensure!(run.ledger.acknowledged() == acknowledged, "a write succeeded without a majority");
        run.cluster.boot(down).await?;
        until_well(run).await?;
        run.settle().await
    }
    .boxed()
}

/// All tables are lost, but the identity remains. The node must not be mistaken for a new node.
pub(super) fn emptied(run: &mut Run) -> BoxFuture<'_, anyhow::Result<()>> {
    async move {
        run.start_clients(3);
        sleep(run.chance.millis(1000, 10_000)).await;
        let victim = victim(run)?;
        run.cluster.kill(victim, Kill::Power).await?;
        sleep(run.chance.millis(0, 3000)).await;
        run.cluster.empty(victim)?;
        run.cluster.boot(victim).await?;
        ensure!(quarantined(&run.cluster).len() == 1, "the emptied node is not in quarantine");
        until_well(run).await?;
        run.settle().await
    }
    .boxed()
}

/// Scenario 38 of the catalogue: a node that starts with an old copy of its data directory detects that its data
/// is outdated before it sends anything.
pub(super) fn old_copy(run: &mut Run) -> BoxFuture<'_, anyhow::Result<()>> {
    async move {
        run.start_clients(3);
        // The copy is made either while the node is down or while it is running. Any node can recognize a copy of
        // a stopped node as old: the other nodes have seen a later start of the node, and the copy has no record
        // of that start. Only the leader can recognize a copy of a running node as old, because the leader knows
        // which records each follower had. A node that is copied while running must therefore be a follower.
        let live = run.chance.percent(50);
        let leading = leader_of(run)?;
        let victim = if live { others(run, &[leading])[0] } else { victim(run)? };
        if live {
            sleep(run.chance.millis(500, 2000)).await;
        } else {
            run.cluster.kill(victim, Kill::Process).await?;
        }
        let copy = run.cluster.copy(victim)?;
        if !live {
            run.cluster.boot(victim).await?;
        }
        sleep(run.chance.millis(3000, 8000)).await;
        run.cluster.kill(victim, Kill::Process).await?;
        run.cluster.restore(victim, copy)?;
        run.cluster.boot(victim).await?;
        let node = run.cluster.node(victim)?;
        wait_until(
            &run.cluster,
            "the node detects that its disk is an old copy",
            Duration::from_secs(10),
            || {
                let knows = node.core().standing.restart.is_cancelled();
                if knows { Ok(()) } else { Err("the node has not requested a restart".to_owned()) }
            },
        )
        .await?;
        until_well(run).await?;
        run.settle().await
    }
    .boxed()
}

/// The node is killed repeatedly during its recovery. After each start, the recovery resumes where it was
/// interrupted.
pub(super) fn killed_meanwhile(run: &mut Run) -> BoxFuture<'_, anyhow::Result<()>> {
    async move {
        run.start_clients(3);
        sleep(run.chance.millis(500, 2000)).await;
        let victim = victim(run)?;
        run.cluster.kill(victim, Kill::Power).await?;
        damage(run, victim)?;
        for _ in 0..run.chance.between(1, 5) {
            run.cluster.boot(victim).await?;
            sleep(run.chance.millis(0, 400)).await;
            run.cluster.kill(victim, Kill::Power).await?;
        }
        run.cluster.boot(victim).await?;
        until_well(run).await?;
        run.settle().await
    }
    .boxed()
}

/// The node is killed immediately after each step of its recovery.
pub(super) fn killed_at_each_step(run: &mut Run) -> BoxFuture<'_, anyhow::Result<()>> {
    async move {
        run.start_clients(3);
        sleep(run.chance.millis(500, 2000)).await;
        let victim = victim(run)?;
        let id = run.cluster.id(victim)?;
        run.cluster.kill(victim, Kill::Power).await?;
        damage(run, victim)?;
        for step in ["emptied", "expelled", "granted", "fed", "lifted"] {
            run.cluster.boot(victim).await?;
            let node = run.cluster.node(victim)?;
            let core = node.core();
            let limit = Duration::from_secs(10);
            let end = Instant::now() + limit;
            loop {
                let marker = std::fs::read_to_string(core.data_dir.join(MARKER_FILE));
                let marker = marker.unwrap_or_default();
                let reached = match step {
                    "emptied" => marker.contains("Emptied"),
                    "expelled" => leader(&run.cluster).is_some_and(|leader| {
                        let leader = run.cluster.node(leader).map(|it| it.core().clone());
                        leader.is_ok_and(|it| !it.consensus.status_now().voters.contains(&id))
                    }),
                    "granted" => marker.contains("Granted"),
                    "fed" => core.consensus.status_now().last_log.0 > 0,
                    _ => marker.is_empty(),
                };
                if reached {
                    break;
                }
                ensure!(Instant::now() < end, "step {step} was not reached within {limit:?}");
                sleep(Duration::from_millis(1)).await;
            }
            run.cluster.world.count("fault: killed while it comes back");
            run.cluster.kill(victim, Kill::Power).await?;
        }
        run.cluster.boot(victim).await?;
        until_well(run).await?;
        run.settle().await
    }
    .boxed()
}

/// While a voter is down, all the other voters that it knows of are killed, one after the other. Standby managers,
/// which did not vote before, become voters instead. The first voter then returns and must get its vote back.
pub(super) fn voters_gone(run: &mut Run) -> BoxFuture<'_, anyhow::Result<()>> {
    async move {
        let spec = ClusterSpec { max_voters: 3, ..ClusterSpec::default() };
        agree(run, Op::UpdateCluster { version: None, spec }).await?;
        let first = until_voters(run, |voters| voters.len() == 3).await?;
        run.start_clients(2);
        let leading = leader_of(run)?;
        let mut going: Vec<u32> = first.iter().copied().filter(|it| *it != leading).collect();
        run.chance.shuffle(&mut going);
        going.push(leading);
        let back = going[0];
        for number in &going {
            run.cluster.kill(*number, Kill::Power).await?;
            // The last voter to be killed is not replaced, since no standby manager is left.
            if *number != leading {
                until_voters(run, |voters| !voters.contains(number)).await?;
            }
        }
        sleep(run.chance.millis(0, 40_000)).await;
        run.cluster.boot(back).await?;
        until_voters(run, |voters| voters.contains(&back)).await?;
        for number in &going[1..] {
            run.cluster.boot(*number).await?;
        }
        until_settled(run, 60).await?;
        run.settle().await
    }
    .boxed()
}

/// Waits until the leader's set of voters satisfies `wanted`, and returns that set.
async fn until_voters(
    run: &Run,
    wanted: impl Fn(&BTreeSet<u32>) -> bool,
) -> anyhow::Result<BTreeSet<u32>> {
    let mut found = BTreeSet::new();
    wait_until(&run.cluster, "the expected voters", Duration::from_secs(90), || {
        let leader = leader(&run.cluster).ok_or("there is no leader")?;
        let leader = run.cluster.node(leader).map_err(|error| error.to_string())?;
        let ids = leader.core().consensus.status_now().voters;
        let of = |number: &u32| run.cluster.id(*number).is_ok_and(|id| ids.contains(&id));
        found = run.cluster.numbers().into_iter().filter(of).collect();
        if wanted(&found) { Ok(()) } else { Err(format!("the voters are {found:?}")) }
    })
    .await?;
    Ok(found)
}
