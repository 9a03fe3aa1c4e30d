//! Scenarios with one fault each, injected at the worst moment. The faults come from the catalogue of faults that
//! a cluster must survive; `chaos list` prints that catalogue. The seed varies the exact moment.

mod addresses;
mod anchors;
mod authorities;
mod clocks;
mod crowd;
mod descriptions;
mod disks;
mod distance;
mod drains;
mod health;
pub(super) mod histories;
mod impostors;
mod jobs;
mod lanes;
mod links;
pub(super) mod lost_replicas;
mod members;
mod metered;
mod networks;
mod reads;
mod recovery;
mod removed_founder;
mod scaling;
mod snapshots;
mod standbys;
mod tailing;
mod updates;
mod witness;

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use futures::FutureExt;
use futures::future::BoxFuture;
use swarm_gate::backend::Replica as _;
use swarm_model::command::Op;
use swarm_model::id::{ServiceId, TaskId};
use swarm_model::meta::Revision;
use swarm_model::node::{Reachability, Role};
use swarm_raft::DEFAULT_MAX_LEARNERS;
use swarm_runtime::MockEventKind;
use tokio::time::sleep;

use super::cluster::{Kill, Shape};
use super::converge::{exact, settled, wait_until};
use super::faults::leader;
use super::run::{Body, Run};
use super::workload::{self, Settled, service_spec};

/// A scenario.
#[derive(Debug, Clone, Copy)]
pub struct Scenario {
    /// The name.
    pub name: &'static str,
    /// The cluster.
    pub shape: Shape,
    /// The actions.
    pub body: Body,
}

const fn shape(managers: u32, workers: u32, snapshot_interval: u64) -> Shape {
    Shape { managers, workers, snapshot_interval, max_learners: DEFAULT_MAX_LEARNERS }
}

const ONE: Shape = shape(1, 0, 10_000);
const ONE_AND_TWO: Shape = shape(1, 2, 10_000);
const THREE: Shape = shape(3, 0, 10_000);
const THREE_AND_TWO: Shape = shape(3, 2, 10_000);
const FIVE: Shape = shape(5, 0, 10_000);
const FIVE_AND_ONE: Shape = shape(5, 1, 10_000);
const COMPACTING: Shape = shape(3, 1, 100);
const COMPACTING_FIVE: Shape = shape(5, 0, 100);
/// A cluster with so many workers that the leader sends its log to only some of them.
const CROWDED: Shape = Shape { max_learners: 2, ..shape(3, 5, 100) };

/// A scenario that takes minutes and gigabytes, and only runs when it is named.
pub const THOUSAND: Scenario =
    Scenario { name: "thousand-nodes", shape: THREE, body: crowd::loses_a_tenth::<1000> };

/// All other scenarios.
pub const ALL: [Scenario; 78] = [
    Scenario { name: "witness", shape: shape(1, 0, 100), body: witness::manager_dies },
    Scenario { name: "witness-changes-seats", shape: ONE, body: witness::changes_seats },
    Scenario { name: "session-cut", shape: THREE, body: lanes::session },
    Scenario { name: "twenty-nodes", shape: THREE, body: crowd::loses_a_tenth::<20> },
    Scenario { name: "metered-link", shape: THREE, body: metered::there_and_back },
    Scenario { name: "metered-hub-outage", shape: shape(1, 1, 10_000), body: metered::hub_outage },
    Scenario { name: "state-survives-cuts", shape: THREE, body: anchors::cut_in_turn },
    Scenario {
        name: "leader-killed-placing-200-tasks",
        shape: THREE_AND_TWO,
        body: leader_killed_placing,
    },
    Scenario { name: "leader-in-the-minority", shape: FIVE, body: leader_in_the_minority },
    Scenario { name: "leader-in-the-majority", shape: FIVE, body: leader_in_the_majority },
    Scenario { name: "power-cut-of-all", shape: THREE_AND_TWO, body: power_cut_of_all },
    Scenario { name: "power-cuts-after-answers", shape: THREE, body: power_cuts_after_answers },
    Scenario { name: "daemon-restart-adopts", shape: THREE, body: daemon_restart_adopts },
    Scenario { name: "worker-lost-and-back", shape: THREE_AND_TWO, body: worker_lost_and_back },
    Scenario {
        name: "leaders-change-during-an-update",
        shape: THREE_AND_TWO,
        body: leaders_change_during_update,
    },
    Scenario {
        name: "update-survives-leaders",
        shape: THREE_AND_TWO,
        body: updates::survive_leaders,
    },
    Scenario { name: "canary-survives-leaders", shape: THREE_AND_TWO, body: updates::canary },
    Scenario {
        name: "scaling-survives-leaders",
        shape: THREE_AND_TWO,
        body: scaling::survives_leaders,
    },
    Scenario { name: "health-under-faults", shape: THREE_AND_TWO, body: health::under_faults },
    Scenario {
        name: "job-twenty-runs-ten-leaders",
        shape: THREE_AND_TWO,
        body: jobs::twenty_runs_ten_leaders,
    },
    Scenario {
        name: "schedule-day-without-quorum",
        shape: THREE_AND_TWO,
        body: jobs::schedule_day_without_quorum,
    },
    Scenario {
        name: "drained-while-an-update-is-paused",
        shape: THREE_AND_TWO,
        body: updates::drained_while_paused,
    },
    Scenario { name: "updated-while-drained", shape: THREE, body: updates::while_drained },
    Scenario { name: "drain", shape: THREE_AND_TWO, body: drains::one },
    Scenario { name: "drain-all", shape: THREE, body: drains::all },
    Scenario { name: "quorum-lost-and-back", shape: THREE_AND_TWO, body: quorum_lost },
    Scenario {
        name: "service-removed-while-its-worker-is-down",
        shape: THREE_AND_TWO,
        body: removed_while_down,
    },
    Scenario { name: "follower-behind-a-snapshot", shape: COMPACTING, body: behind_a_snapshot },
    Scenario { name: "join-while-leaders-die", shape: THREE, body: join_while_leaders_die },
    Scenario { name: "one-seven-one", shape: ONE, body: members::one_seven_one },
    Scenario {
        name: "promoted-before-the-manager-fails",
        shape: ONE_AND_TWO,
        body: members::promoted_and_alone,
    },
    Scenario { name: "leaving-after-a-death", shape: THREE, body: members::leaves_after_deaths },
    Scenario { name: "leaving-after-two-deaths", shape: FIVE, body: members::leaves_after_deaths },
    Scenario { name: "standbys-take-votes", shape: THREE, body: standbys::take_votes },
    Scenario { name: "one-way-links", shape: FIVE, body: one_way_links },
    Scenario { name: "slow-links", shape: FIVE, body: links::slow },
    Scenario { name: "distant-managers", shape: ONE, body: distance::managers },
    Scenario { name: "distant-worker", shape: THREE, body: distance::worker },
    Scenario { name: "replayed-datagrams", shape: FIVE, body: links::replayed },
    Scenario { name: "each-alone-in-turn", shape: FIVE, body: links::each_alone },
    Scenario { name: "dark-links", shape: THREE_AND_TWO, body: links::dark },
    Scenario { name: "addresses-change", shape: THREE_AND_TWO, body: links::readdressed },
    Scenario { name: "only-the-newest-stays", shape: THREE, body: addresses::newest_stays },
    Scenario { name: "delayed-description", shape: THREE_AND_TWO, body: descriptions::delayed },
    Scenario { name: "bridge", shape: FIVE, body: links::bridge },
    Scenario { name: "ring-of-majorities", shape: FIVE, body: links::ring },
    Scenario { name: "flapping-link", shape: FIVE, body: links::flapping },
    Scenario { name: "gossip-lane-cut", shape: FIVE, body: lanes::gossip },
    Scenario { name: "raft-lane-cut", shape: FIVE, body: lanes::raft },
    Scenario { name: "reads-while-cut-off", shape: FIVE, body: reads::cut_off },
    Scenario { name: "wall-clocks-apart", shape: THREE, body: clocks::apart },
    Scenario { name: "wall-clocks-behind", shape: THREE_AND_TWO, body: clocks::behind },
    Scenario { name: "wall-clocks-jump", shape: THREE, body: clocks::jumping },
    Scenario { name: "retried-under-other-clocks", shape: THREE, body: clocks::retried },
    Scenario { name: "failing-disks", shape: THREE_AND_TWO, body: disks::failing },
    Scenario {
        name: "killed-while-taking-a-snapshot",
        shape: COMPACTING,
        body: snapshots::cut_short,
    },
    Scenario {
        name: "members-change-under-partitions",
        shape: COMPACTING_FIVE,
        body: snapshots::members_and_partitions,
    },
    Scenario {
        name: "damaged-log-comes-back",
        shape: THREE_AND_TWO,
        body: lost_replicas::damaged_log,
    },
    Scenario { name: "two-damaged-of-five", shape: FIVE, body: lost_replicas::two_of_five },
    Scenario {
        name: "damaged-without-a-majority",
        shape: THREE,
        body: lost_replicas::without_a_majority,
    },
    Scenario { name: "emptied-replica", shape: COMPACTING, body: lost_replicas::emptied },
    Scenario { name: "old-copy", shape: THREE_AND_TWO, body: lost_replicas::old_copy },
    Scenario {
        name: "killed-while-it-comes-back",
        shape: THREE,
        body: lost_replicas::killed_meanwhile,
    },
    Scenario {
        name: "killed-at-each-step-of-coming-back",
        shape: THREE,
        body: lost_replicas::killed_at_each_step,
    },
    Scenario {
        name: "majority-lost-and-recovered",
        shape: THREE_AND_TWO,
        body: recovery::majority_lost,
    },
    Scenario { name: "removed-founder", shape: FIVE, body: removed_founder::takes_over_nobody },
    Scenario { name: "more-nodes-than-places", shape: CROWDED, body: tailing::sources_die },
    Scenario { name: "places-change-hands", shape: CROWDED, body: tailing::places_change_hands },
    Scenario { name: "disk-of-a-clone", shape: THREE_AND_TWO, body: histories::disk_of_a_clone },
    Scenario { name: "one-history-against-one", shape: THREE, body: histories::one_against_one },
    Scenario { name: "majority-went-back", shape: THREE, body: histories::majority_went_back },
    Scenario {
        name: "ca-replaced-while-leaders-die",
        shape: FIVE_AND_ONE,
        body: authorities::replaced_while_leaders_die,
    },
    Scenario {
        name: "ca-replaced-during-a-partition",
        shape: FIVE_AND_ONE,
        body: authorities::replaced_during_a_partition,
    },
    Scenario {
        name: "ca-replaced-and-majority-lost",
        shape: THREE_AND_TWO,
        body: authorities::replaced_and_recovered,
    },
    Scenario {
        name: "key-of-the-ca-is-stolen",
        shape: THREE_AND_TWO,
        body: impostors::with_the_key_of_the_ca,
    },
    Scenario {
        name: "worker-pretends-to-lead",
        shape: THREE_AND_TWO,
        body: impostors::as_a_leading_worker,
    },
    Scenario { name: "its-voters-are-gone", shape: FIVE, body: lost_replicas::voters_gone },
    Scenario {
        name: "networks-under-faults",
        shape: THREE_AND_TWO,
        body: networks::addresses_under_faults,
    },
];

/// Commits `op`.
async fn agree(run: &mut Run, op: Op) -> anyhow::Result<Revision> {
    let world = run.cluster.world.clone();
    match workload::propose(&world, &mut run.chance, op).await {
        Settled::Applied(at, _) => Ok(at),
        other => anyhow::bail!("the command was not applied: {other:?}"),
    }
}

async fn create(run: &mut Run, name: &str, replicas: u32) -> anyhow::Result<ServiceId> {
    let id = ServiceId::from_raw(run.chance.wide());
    let spec = Box::new(service_spec(name, replicas, 0, 0));
    agree(run, Op::CreateService { id, spec }).await?;
    Ok(id)
}

async fn until_exact(run: &Run, seconds: u64) -> anyhow::Result<()> {
    let limit = Duration::from_secs(seconds);
    wait_until(&run.cluster, "exact replicas", limit, || exact(&run.cluster)).await
}

async fn until_settled(run: &Run, seconds: u64) -> anyhow::Result<()> {
    let limit = Duration::from_secs(seconds);
    wait_until(&run.cluster, "a settled cluster", limit, || settled(&run.cluster)).await
}

fn leader_of(run: &Run) -> anyhow::Result<u32> {
    leader(&run.cluster).context("there is no leader")
}

/// Waits until the leader is one of the machines in `numbers` and is not the machine `not`.
async fn new_leader(run: &Run, numbers: &[u32], not: u32, seconds: u64) -> anyhow::Result<()> {
    let limit = Duration::from_secs(seconds);
    wait_until(&run.cluster, "a new leader", limit, || match leader(&run.cluster) {
        Some(number) if number != not && numbers.contains(&number) => Ok(()),
        other => Err(format!("{other:?} leads")),
    })
    .await
}

fn others(run: &Run, than: &[u32]) -> Vec<u32> {
    run.cluster.numbers().into_iter().filter(|number| !than.contains(number)).collect()
}

/// Lets the clients continue for a while. At least `least` writes must be acknowledged for the run to be
/// meaningful.
async fn goes_on(run: &Run, seconds: u64, least: u64, meanwhile: &str) -> anyhow::Result<()> {
    let before = run.ledger.acknowledged();
    sleep(Duration::from_secs(seconds)).await;
    let written = run.ledger.acknowledged() - before;
    ensure!(written >= least, "only {written} writes were acknowledged in {seconds} s {meanwhile}");
    Ok(())
}

/// Restores all links and requires the cluster to recover.
async fn heal_and_settle(run: &mut Run) -> anyhow::Result<()> {
    run.cluster.heal();
    until_settled(run, 30).await?;
    run.settle().await
}

/// Cuts the power of all machines at the same moment.
async fn power_cut(run: &mut Run) -> anyhow::Result<()> {
    let all: Vec<_> = run.cluster.numbers().into_iter().map(|n| (n, Kill::Power)).collect();
    run.cluster.kill_together(&all).await
}

fn running(run: &Run) -> BTreeSet<(u32, TaskId)> {
    let machines = run.cluster.world.machines();
    let of = |(number, machine): (&u32, &super::world::MachineState)| {
        let number = *number;
        machine.runtime.running().into_iter().map(move |task| (number, task)).collect::<Vec<_>>()
    };
    machines.iter().flat_map(of).collect()
}

/// A machine that runs tasks and is not the leader.
fn busy_follower(run: &Run) -> anyhow::Result<u32> {
    let leading = leader_of(run)?;
    let busy = running(run).into_iter().map(|(number, _)| number).find(|n| *n != leading);
    busy.context("no follower runs anything")
}

/// Scenario 24 of the catalogue: the leader loses power while it places 200 tasks.
fn leader_killed_placing(run: &mut Run) -> BoxFuture<'_, anyhow::Result<()>> {
    async move {
        create(run, "large", 200).await?;
        sleep(run.chance.millis(0, 60)).await;
        let dead = leader_of(run)?;
        run.cluster.kill(dead, Kill::Power).await?;
        let rest = others(run, &[dead]);
        new_leader(run, &rest, dead, 5).await?;
        until_exact(run, 20).await?;
        run.cluster.boot(dead).await?;
        run.settle().await
    }
    .boxed()
}

/// Scenario 1 of the catalogue: a partition leaves the leader in the minority.
fn leader_in_the_minority(run: &mut Run) -> BoxFuture<'_, anyhow::Result<()>> {
    async move {
        run.start_clients(6);
        sleep(run.chance.millis(500, 3000)).await;
        let old = leader_of(run)?;
        let with = *others(run, &[old]).first().context("there is no other node")?;
        let majority = others(run, &[old, with]);
        run.cluster.partition(&[old, with], &majority)?;
        new_leader(run, &majority, old, 5).await?;
        let acknowledged = run.ledger.acknowledged();
        sleep(Duration::from_secs(10)).await;
        ensure!(
            run.ledger.acknowledged() > acknowledged + 5,
            "the majority acknowledged too few writes"
        );
        heal_and_settle(run).await
    }
    .boxed()
}

/// Scenario 2 of the catalogue: a partition leaves the leader in the majority. The leader must not change.
fn leader_in_the_majority(run: &mut Run) -> BoxFuture<'_, anyhow::Result<()>> {
    async move {
        run.start_clients(3);
        sleep(run.chance.millis(500, 3000)).await;
        let old = leader_of(run)?;
        let term = run.cluster.node(old)?.core().consensus.status_now().term;
        let minority: Vec<u32> = others(run, &[old]).into_iter().take(2).collect();
        let majority = others(run, &minority);
        run.cluster.partition(&minority, &majority)?;
        sleep(Duration::from_secs(10)).await;
        run.cluster.heal();
        until_settled(run, 30).await?;
        let now = run.cluster.node(old)?.core().consensus.status_now();
        ensure!(now.is_leader() && now.term == term, "the leader changed needlessly");
        run.settle().await
    }
    .boxed()
}

/// Scenarios 19 and 30 of the catalogue: all machines lose power at once, and boot in random order.
fn power_cut_of_all(run: &mut Run) -> BoxFuture<'_, anyhow::Result<()>> {
    async move {
        run.start_clients(3);
        create(run, "web", 10).await?;
        sleep(run.chance.millis(0, 3000)).await;
        power_cut(run).await?;
        sleep(run.chance.millis(100, 5000)).await;
        let mut numbers = run.cluster.numbers();
        run.chance.shuffle(&mut numbers);
        for number in numbers {
            run.cluster.boot(number).await?;
            sleep(run.chance.millis(0, 2000)).await;
        }
        until_settled(run, 15).await?;
        run.settle().await
    }
    .boxed()
}

/// Scenarios 25 and 30 of the catalogue: all machines lose power immediately after the answer to a write.
fn power_cuts_after_answers(run: &mut Run) -> BoxFuture<'_, anyhow::Result<()>> {
    async move {
        run.start_clients(5);
        for _ in 0..8 {
            sleep(run.chance.millis(200, 800)).await;
            let acknowledged = run.ledger.acknowledged();
            while run.ledger.acknowledged() == acknowledged {
                run.cluster.world.check()?;
                sleep(Duration::from_millis(1)).await;
            }
            power_cut(run).await?;
            for number in run.cluster.numbers() {
                run.cluster.boot(number).await?;
            }
            until_settled(run, 15).await?;
        }
        run.settle().await
    }
    .boxed()
}

/// Scenario 26 of the catalogue: a restarted daemon adopts its running tasks, and neither duplicates nor restarts
/// them.
fn daemon_restart_adopts(run: &mut Run) -> BoxFuture<'_, anyhow::Result<()>> {
    async move {
        create(run, "web", 6).await?;
        until_exact(run, 10).await?;
        let before = running(run);
        let number = match run.chance.percent(50) {
            true => leader_of(run)?,
            false => busy_follower(run)?,
        };
        run.cluster.kill(number, Kill::Process).await?;
        sleep(run.chance.millis(0, 900)).await;
        run.cluster.boot(number).await?;
        until_settled(run, 30).await?;
        sleep(Duration::from_secs(5)).await;
        ensure!(running(run) == before, "the restart of a daemon changed the running tasks");
        let starts = run.cluster.runtime(number)?.events().into_iter();
        let starts = starts.filter(|event| event.what == MockEventKind::Started).count();
        let held = before.iter().filter(|(machine, _)| *machine == number).count();
        ensure!(starts == held, "the machine has {held} tasks, but there were {starts} starts");
        run.settle().await
    }
    .boxed()
}

/// A worker is disconnected or its daemon is killed, and its tasks are replaced on other nodes. When the worker
/// returns, it stops its old tasks.
fn worker_lost_and_back(run: &mut Run) -> BoxFuture<'_, anyhow::Result<()>> {
    async move {
        create(run, "web", 10).await?;
        until_exact(run, 10).await?;
        let worker = *run.cluster.numbers().last().context("there is no node")?;
        let old: BTreeSet<_> =
            running(run).into_iter().filter(|(number, _)| *number == worker).collect();
        ensure!(!old.is_empty(), "the worker runs no task");
        let cut_off = run.chance.percent(50);
        let rest = others(run, &[worker]);
        if cut_off {
            run.cluster.partition(&[worker], &rest)?;
        } else {
            run.cluster.kill(worker, Kill::Process).await?;
        }
        let limit = Duration::from_secs(6);
        wait_until(&run.cluster, "replacements elsewhere", limit, || {
            let now = running(run).into_iter().filter(|(number, _)| *number != worker).count();
            if now == 10 { Ok(()) } else { Err(format!("{now} tasks run on other nodes")) }
        })
        .await?;
        sleep(run.chance.millis(0, 20_000)).await;
        if cut_off {
            run.cluster.heal();
        } else {
            run.cluster.boot(worker).await?;
        }
        until_settled(run, 30).await?;
        wait_until(&run.cluster, "the old tasks to end", Duration::from_secs(15), || {
            let left = running(run).intersection(&old).count();
            if left == 0 { Ok(()) } else { Err(format!("{left} old tasks still run")) }
        })
        .await?;
        run.settle().await
    }
    .boxed()
}

fn leaders_change_during_update(run: &mut Run) -> BoxFuture<'_, anyhow::Result<()>> {
    async move {
        let id = create(run, "web", 12).await?;
        until_exact(run, 10).await?;
        let spec = Box::new(service_spec("web", 12, 1, 1));
        agree(run, Op::UpdateService { id, version: None, spec, steered: true }).await?;
        for _ in 0..4 {
            sleep(run.chance.millis(100, 900)).await;
            let Some(old) = leader(&run.cluster) else { continue };
            if run.chance.percent(50) {
                let node = run.cluster.node(old)?;
                // The result is ignored, since the leader is checked at the end of the scenario.
                drop(node.core().consensus.transfer_leadership(|_| true).await);
            } else {
                run.cluster.kill(old, Kill::Process).await?;
                sleep(run.chance.millis(200, 1500)).await;
                run.cluster.boot(old).await?;
            }
        }
        until_exact(run, 60).await?;
        run.settle().await
    }
    .boxed()
}

/// Without a majority, nothing is acknowledged, and running tasks are not touched.
fn quorum_lost(run: &mut Run) -> BoxFuture<'_, anyhow::Result<()>> {
    async move {
        create(run, "web", 10).await?;
        until_exact(run, 10).await?;
        let before = running(run);
        run.start_clients(2);
        for number in [1, 2] {
            run.cluster.kill(number, Kill::Process).await?;
        }
        sleep(Duration::from_millis(100)).await;
        let acknowledged = run.ledger.acknowledged();
        sleep(run.chance.millis(5000, 20_000)).await;
        ensure!(run.ledger.acknowledged() == acknowledged, "a write succeeded without a majority");
        ensure!(before.is_subset(&running(run)), "tasks were changed without a majority");
        for number in [1, 2] {
            run.cluster.boot(number).await?;
        }
        until_settled(run, 30).await?;
        run.settle().await
    }
    .boxed()
}

/// Scenario 27 of the catalogue: a service is removed while one of its workers is down.
fn removed_while_down(run: &mut Run) -> BoxFuture<'_, anyhow::Result<()>> {
    async move {
        let id = create(run, "web", 10).await?;
        until_exact(run, 10).await?;
        let worker = *run.cluster.numbers().last().context("there is no node")?;
        let how = if run.chance.percent(50) { Kill::Power } else { Kill::Process };
        run.cluster.kill(worker, how).await?;
        sleep(run.chance.millis(0, 5000)).await;
        agree(run, Op::RemoveService { id }).await?;
        sleep(run.chance.millis(0, 20_000)).await;
        run.cluster.boot(worker).await?;
        until_settled(run, 30).await?;
        run.settle().await?;
        ensure!(running(run).is_empty(), "tasks of a removed service run");
        Ok(())
    }
    .boxed()
}

/// Scenario 49 of the catalogue, in part: the log was truncated, so a node that was down needs a snapshot.
fn behind_a_snapshot(run: &mut Run) -> BoxFuture<'_, anyhow::Result<()>> {
    async move {
        let away = *others(run, &[leader_of(run)?]).first().context("there is no other node")?;
        run.cluster.kill(away, Kill::Power).await?;
        let before = run.cluster.node(leader_of(run)?)?.view().revision;
        run.start_clients(5);
        let limit = Duration::from_secs(120);
        wait_until(&run.cluster, "a truncated log", limit, || {
            let leader = leader(&run.cluster).ok_or("there is no leader")?;
            let node = run.cluster.node(leader).map_err(|error| error.to_string())?;
            let snapshot = node.core().consensus.status_now().snapshot.unwrap_or_default();
            if snapshot.0 > before.0 + 250 {
                Ok(())
            } else {
                Err(format!("the newest snapshot is at revision {snapshot}"))
            }
        })
        .await?;
        run.cluster.boot(away).await?;
        sleep(run.chance.millis(0, 300)).await;
        if run.chance.percent(50) {
            // Scenario 48 of the catalogue: the node is killed while it installs the snapshot.
            run.cluster.kill(away, Kill::Power).await?;
            run.cluster.boot(away).await?;
        }
        until_settled(run, 30).await?;
        run.settle().await
    }
    .boxed()
}

/// Scenario 41 of the catalogue, in part: after each join, the leader or the new node loses power.
fn join_while_leaders_die(run: &mut Run) -> BoxFuture<'_, anyhow::Result<()>> {
    async move {
        run.start_clients(2);
        for role in [Role::Manager, Role::Worker, Role::Manager] {
            let number = run.cluster.join(role).await?;
            sleep(run.chance.millis(0, 500)).await;
            // Joining nodes contact the first node, so that node is never killed.
            let dead = leader(&run.cluster).filter(|leader| *leader != 1).unwrap_or(number);
            run.cluster.kill(dead, Kill::Power).await?;
            sleep(run.chance.millis(500, 4000)).await;
            run.cluster.boot(dead).await?;
            until_settled(run, 30).await?;
        }
        let all_vote = || {
            let leader = leader(&run.cluster).ok_or("there is no leader")?;
            let leading = run.cluster.node(leader).map_err(|error| error.to_string())?;
            let voters = leading.core().consensus.status_now().voters.len();
            if voters == 5 { Ok(()) } else { Err(format!("only {voters} of five managers vote")) }
        };
        // Wait for the five voters. A node becomes a voter only after it has caught up, and the last node has only
        // just come back.
        wait_until(&run.cluster, "five voters", Duration::from_secs(30), all_vote).await?;
        run.settle().await
    }
    .boxed()
}

/// Scenario 4 of the catalogue: the link between the leader and another machine fails in one direction.
fn one_way_links(run: &mut Run) -> BoxFuture<'_, anyhow::Result<()>> {
    async move {
        run.start_clients(3);
        let leading = leader_of(run)?;
        let before = run.cluster.node(leading)?.core().consensus.status_now().term.0;
        let deaf = *others(run, &[leading]).first().context("there is no other node")?;
        if run.chance.percent(50) {
            run.cluster.cut(leading, deaf)?;
        } else {
            run.cluster.cut(deaf, leading)?;
        }
        sleep(Duration::from_secs(20)).await;
        run.cluster.heal();
        until_settled(run, 30).await?;
        let view = run.cluster.node(leader_of(run)?)?.view();
        let down = view.nodes.values().find(|n| n.status.reachability != Reachability::Ready);
        ensure!(down.is_none(), "a node that answers is recorded as down");
        let after = run.cluster.node(leader_of(run)?)?.core().consensus.status_now().term.0;
        ensure!(after <= before + 2, "the term rose from {before} to {after}");
        run.settle().await
    }
    .boxed()
}
