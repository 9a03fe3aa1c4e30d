//! Members that join, leave and change their roles during faults.

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use serde_json::json;
use swarm_model::id::NodeId;
use swarm_model::node::{Reachability, Role};
use swarm_native::types::{NodeEntry, Written};
use swarm_testing::needs::NFT;
use tokio::time::sleep;

use super::stage::{PATIENCE, STEADY};
use super::tasks::pids;
use super::verdict::invalid;
use super::{Ask, Run, Scenario, Sheet, Stage};
use crate::invariants::programs;
use crate::real::{Cluster, Partition, Stopwatch, Swarm, spec, wait_until};
use crate::sim::chance::Chance;

const MANAGERS: usize = 5;
const WORKERS: usize = 2;

/// The scenarios. `injects` describes the fault; "×3" means that it is injected three times. `figure` is the
/// target that a scenario must reach. "The usual checks" are the checks that every scenario must pass.
pub(super) const ALL: [Scenario; 7] = [
    Scenario {
        number: 14,
        name: "address-changes",
        injects: "a follower comes back with another address, ×3",
        figure: "ready ≤ 30 s, automatically; the same node with the same programs",
        needs: &[],
        run: Run::Real(|ask| Box::pin(address_changes(ask))),
    },
    Scenario {
        number: 41,
        name: "join-killed",
        injects: "a manager is killed at any moment of its join and then joins again, ×30",
        figure: "a ready member ≤ 30 s, and no duplicate",
        needs: &[],
        run: Run::Real(|ask| Box::pin(join_killed(ask))),
    },
    Scenario {
        number: 42,
        name: "two-removals",
        injects: "two managers removed at the same moment through two nodes",
        figure: "both removed, all others recovered",
        needs: &[],
        run: Run::Real(|ask| Box::pin(two_removals(ask))),
    },
    Scenario {
        number: 43,
        name: "promote-demote",
        injects: "two workers promoted and demoted under load, ×50",
        figure: "≥ 99 % of the seconds with an acknowledged write",
        needs: &[],
        run: Run::Real(|ask| Box::pin(promote_demote(ask))),
    },
    Scenario {
        number: 44,
        name: "removed-while-cut",
        injects: "a manager removed while it is cut off, then the network heals",
        figure: "the removed manager stays out and changes nothing: ≤ 1 leader change",
        needs: &[NFT],
        run: Run::Real(|ask| Box::pin(removed_while_cut(ask))),
    },
    Scenario {
        number: 45,
        name: "one-seven-one",
        // Five of the seven managers vote, since five voters is the default maximum.
        injects: "1 manager grows to 7 and back to 1; 5 vote (all 7 in `fuzz --scenario one-seven-one`)",
        figure: "the usual checks at each size",
        needs: &[],
        run: Run::Real(|ask| Box::pin(one_seven_one(ask))),
    },
    Scenario {
        number: 48,
        name: "snapshot-killed",
        injects: "a manager killed while it installs a snapshot, ×10",
        figure: "the usual checks",
        needs: &[],
        run: Run::Real(|ask| Box::pin(snapshot_killed(ask))),
    },
];

async fn address_changes(ask: Ask) -> Result<Sheet> {
    let mut stage = Stage::start(&ask, MANAGERS, WORKERS).await?;
    let mut chance = Chance::new(ask.seed, "address-changes");
    let mut moved = 0;
    for round in 0..ask.rounds(3, 1) {
        let leader = stage.cluster.leader().await?;
        let before = programs(&stage.cluster, STEADY)?;
        let followers: Vec<_> = (0..MANAGERS)
            .filter(|number| *number != leader && before.iter().any(|it| it.node == *number))
            .collect();
        let number = *chance.pick(&followers).ok_or_else(|| invalid("no follower has a task"))?;
        moved += before.iter().filter(|it| it.node == number).count();
        let id = stage.id(number).await?;
        stage.kill(number)?;
        let addr = stage.cluster.move_node(number, MANAGERS + WORKERS + round)?;
        stage.sheet.injected("address changed", 1);
        let watch = Stopwatch::start();
        stage.restart(number).await?;
        stage.heals().await.with_context(|| format!("node {number} moved to {addr}"))?;
        stage.sheet.at_most("ready at its new address", watch.elapsed(), Duration::from_secs(30));
        ensure!(stage.id(number).await? == id, "node {number} came back as another node");
        let after = programs(&stage.cluster, STEADY)?;
        ensure!(pids(&before) == pids(&after), "tasks were changed: {before:?}, then {after:?}");
    }
    stage.sheet.fact("programs whose node moved", moved.to_string());
    stage.finish().await
}

async fn nodes(cluster: &Cluster, number: usize) -> Result<Vec<NodeEntry>> {
    Ok(cluster.client(number).get("/v1/nodes").await?)
}

async fn join_killed(ask: Ask) -> Result<Sheet> {
    let mut stage = Stage::start(&ask, 3, 0).await?;
    let mut chance = Chance::new(ask.seed, "join-killed");
    let rounds = ask.rounds(30, 3);
    let (mut ghosts, mut amid, mut span_ms) = (0, 0, 0);
    for round in 0..rounds {
        let token = stage.cluster.token(Role::Manager).await?;
        let manager = stage.addr(0).to_string();
        let node = stage.cluster.add_place()?;
        let addr = node.addr.to_string();
        let join = ["join", "--foreground", "--token", &token, "--listen-addr", &addr, &manager];
        node.spawn(&join)?;
        // The first round measures how long a join takes. The other rounds kill the node after a delay, which
        // grows from 0 to about 1.5 times that duration.
        if round == 0 {
            let watch = Stopwatch::start();
            node.serving().await?;
            span_ms = u32::try_from(watch.elapsed().as_millis() * 3 / 2)?;
        } else {
            let step = span_ms * u32::try_from(round - 1)? / u32::try_from(rounds)?;
            sleep(chance.millis(step, step + 15)).await;
        }
        amid += usize::from(node.info().await.is_err());
        node.lose_machine()?;
        let watch = Stopwatch::start();
        let number = stage.cluster.len() - 1;
        stage.sheet.injected("join killed", 1);
        // Do what a user would do and join again. If the join fails because the directory already holds a node,
        // start that node.
        stage.cluster.node(number).spawn(&join)?;
        if stage.cluster.node(number).serving().await.is_err() {
            stage.cluster.node(number).kill()?;
            stage.restart(number).await.context("the node neither joins nor starts")?;
        }
        let own = stage.id(number).await?;
        wait_until("the node is a ready member", PATIENCE, async || {
            let all = nodes(&stage.cluster, 0).await.ok()?;
            all.iter()
                .any(|it| it.node.id == own && it.node.status.reachability == Reachability::Ready)
                .then_some(())
        })
        .await?;
        stage.sheet.at_most("ready after the second try", watch.elapsed(), Duration::from_secs(30));
        // The first attempt may have registered a node that never ran. Such a node can be removed.
        let all = nodes(&stage.cluster, 0).await?;
        let known = stage.cluster.ids().await;
        for ghost in all.iter().filter(|it| !known.contains(&it.node.id)) {
            ghosts += 1;
            remove(&stage.cluster, 0, ghost.node.id).await?;
        }
        // Removes the node, so that the next round starts from the same state.
        remove(&stage.cluster, 0, own).await?;
        let mut gone = stage.cluster.take(number);
        gone.lose_machine()?;
        // The next machine at this address has an empty disk.
        std::fs::remove_dir_all(&gone.dir)?;
        stage.heals().await?;
    }
    stage.sheet.fact("leftover nodes of killed joins, removed afterwards", ghosts.to_string());
    stage.sheet.fact("killed before it served", format!("{amid} of {rounds}"));
    if amid * 3 < rounds {
        return Err(invalid("most joins were over before the kill"));
    }
    stage.finish().await
}

async fn remove(cluster: &Cluster, through: usize, id: NodeId) -> Result<()> {
    let target = format!("/v1/nodes/{id}?force=true");
    let mut client = cluster.client(through);
    wait_until("the node is removed", PATIENCE, async || match client.delete(&target).await {
        Ok(()) => Some(()),
        Err(error) => (error.code() == "not_found").then_some(()),
    })
    .await
}

async fn two_removals(ask: Ask) -> Result<Sheet> {
    let mut stage = Stage::start(&ask, MANAGERS, WORKERS).await?;
    let (a, b) = (stage.id(3).await?, stage.id(4).await?);
    let cluster = &stage.cluster;
    tokio::try_join!(remove(cluster, 0, a), remove(cluster, 1, b))?;
    stage.sheet.injected("manager removed", 2);
    for _ in 0..2 {
        let mut gone = stage.cluster.take(3);
        gone.lose_machine()?;
    }
    let healed = stage.heals().await?;
    stage.sheet.at_most("the others have recovered", healed, Duration::from_secs(30));
    stage.finish().await
}

async fn set_role(stage: &Stage, id: NodeId, role: Role) -> Result<()> {
    let target = format!("/v1/nodes/{id}/update");
    let body = json!({ "Role": role.to_string() });
    let mut client = stage.cluster.client(0);
    let mut last = String::new();
    let set = wait_until("the role is set", PATIENCE, async || {
        match client.post::<Written>(&target, &body).await {
            Ok(_written) => Some(()),
            Err(error) => {
                last = error.to_string();
                None
            }
        }
    });
    set.await.map_err(|error| error.context(last))
}

async fn promote_demote(ask: Ask) -> Result<Sheet> {
    let mut stage = Stage::start(&ask, 3, WORKERS).await?;
    let (a, b) = (stage.id(3).await?, stage.id(4).await?);
    let from = stage.load.journal().now_us();
    for _ in 0..ask.rounds(50, 30) {
        // Two workers at a time are promoted and demoted, so three voters become five and then three again.
        for role in [Role::Manager, Role::Worker] {
            set_role(&stage, a, role).await?;
            set_role(&stage, b, role).await?;
            stage.sheet.injected(&format!("role set to {role}"), 2);
            stage.heals().await?;
        }
    }
    stage.slots(from, 99.0);
    stage.finish().await
}

async fn removed_while_cut(ask: Ask) -> Result<Sheet> {
    let mut stage = Stage::start(&ask, MANAGERS, WORKERS).await?;
    let leader = stage.cluster.leader().await?;
    // Remove the manager with the highest number that is not the leader.
    let number = if leader == MANAGERS - 1 { MANAGERS - 2 } else { MANAGERS - 1 };
    let id = stage.id(number).await?;
    let (one, rest) = stage.sides(&[number]);
    let cut = Partition::between(&one, &rest)?;
    remove(&stage.cluster, leader, id).await?;
    let began = stage.watch.now();
    stage.during("manager cut off and removed", cut, Duration::from_secs(8)).await?;
    // The removed manager is back on the network and gets time to disturb the cluster.
    sleep(Duration::from_secs(15)).await;
    let all = nodes(&stage.cluster, leader).await?;
    ensure!(all.iter().all(|it| it.node.id != id), "the removed node is a member again");
    let mut client = stage.cluster.client(number).with_patience(Duration::from_secs(12));
    let write = client.post::<Written>("/v1/configs/create", &spec::config("fenced", b"1")?).await;
    ensure!(write.is_err(), "the removed node still writes: {write:?}");
    let changes = stage.watch.leaders_since(began).len();
    stage.sheet.no_more("leader changes", u64::try_from(changes)?, 1);
    let mut gone = stage.cluster.take(number);
    stage.sheet.fact("the daemon of the removed node still runs", gone.is_running().to_string());
    gone.lose_machine()?;
    stage.finish().await
}

async fn one_seven_one(ask: Ask) -> Result<Sheet> {
    let mut stage = Stage::start(&ask, 1, 0).await?;
    for _ in 1..7 {
        stage.cluster.join(Role::Manager).await?;
        stage.sheet.injected("manager joined", 1);
        stage.heals().await?;
    }
    for number in (1..7).rev() {
        let dir = stage.cluster.nodes()[number].dir.clone();
        Swarm::at(&dir, &["leave"]).run().await?.ok().context("leave")?;
        stage.sheet.injected("manager left", 1);
        let mut gone = stage.cluster.take(number);
        gone.lose_machine()?;
        let id = absent(&stage.cluster).await?;
        for id in id {
            remove(&stage.cluster, 0, id).await?;
        }
        stage.heals().await?;
    }
    stage.finish().await
}

/// Members without a running daemon.
async fn absent(cluster: &Cluster) -> Result<Vec<NodeId>> {
    let known = cluster.ids().await;
    let all = nodes(cluster, 0).await?;
    Ok(all.iter().map(|it| it.node.id).filter(|id| !known.contains(id)).collect())
}

/// Number and size of additional configs. They enlarge the snapshot, so that installing it takes a while.
const BALLAST: usize = 12;
const BALLAST_BYTES: usize = 500 * 1024;
/// The log filter of the daemons, and two log messages. One shows that a snapshot is being sent, the other that a
/// snapshot was installed.
const LOGS: &str = "info,openraft=info";
const SENT: &str = "-th snapshot sending";
const INSTALLED: &str = "Done install complete snapshot";

async fn snapshot_killed(ask: Ask) -> Result<Sheet> {
    let mut cluster = Cluster::start_with(3, 0, &["--snapshot-interval", "100"]).await?;
    for number in 0..3 {
        let logs = vec![("SWARM_LOG".to_owned(), LOGS.to_owned())];
        cluster.node(number).set_environment(logs);
        cluster.node(number).kill()?;
        cluster.node(number).restart()?;
        cluster.node(number).serving().await?;
    }
    cluster.settled().await?;
    let mut stage = Stage::with(&ask, cluster).await?;
    let mut chance = Chance::new(ask.seed, "snapshot-killed");
    ballast(&stage, "create").await?;
    let (mut began, mut broken, mut installed) = (0, 0, 0);
    for _ in 0..ask.rounds(10, 3) {
        let leader = stage.cluster.leader().await?;
        let number = (leader + 1) % 3;
        stage.kill(number)?;
        // Write the large configs twice, because the next snapshot is only due when the log has grown by the size
        // of the previous snapshot.
        for _ in 0..2 {
            ballast(&stage, "update").await?;
        }
        let goal = stage.load.acknowledged() + 400;
        wait_until("the node lags behind the log", PATIENCE, async || {
            (stage.load.acknowledged() >= goal).then_some(())
        })
        .await?;
        for life in 0..3 {
            let before = snapshots(&stage, number)?;
            stage.cluster.node(number).restart()?;
            if life == 0 {
                // Wait until either count changes. The leader may have begun to send a snapshot while the node was
                // down, and then only the count of installed snapshots may change.
                wait_until("a snapshot is sent to the restarted node", PATIENCE, async || {
                    snapshots(&stage, number).is_ok_and(|now| now != before).then_some(())
                })
                .await?;
            }
            sleep(chance.millis(0, if life == 0 { 100 } else { 700 })).await;
            stage.kill(number)?;
            let (sent, done) = snapshots(&stage, number)?;
            began += usize::from(sent > before.0);
            broken += usize::from(sent > before.0 && done == before.1);
        }
        let done_killed = snapshots(&stage, number)?.1;
        stage.restart(number).await?;
        stage.heals().await?;
        installed += snapshots(&stage, number)?.1 - done_killed;
    }
    stage.sheet.injected("snapshot cut short by a kill", u64::try_from(broken)?);
    stage.sheet.fact("snapshots sent to incarnations that were killed", began.to_string());
    stage.sheet.fact("snapshots installed by the next incarnations", installed.to_string());
    if broken == 0 || installed == 0 {
        return Err(invalid("no snapshot was cut short, or none installed afterwards"));
    }
    stage.finish().await
}

/// Creates or updates the large configs that enlarge the snapshot.
async fn ballast(stage: &Stage, how: &str) -> Result<()> {
    let mut client = stage.cluster.client(stage.cluster.leader().await?);
    for number in 0..BALLAST {
        let name = format!("ballast-{number}");
        let large = spec::config(&name, &[7; BALLAST_BYTES])?;
        let target = match how {
            "create" => "/v1/configs/create".to_owned(),
            _ => format!("/v1/configs/{name}/update"),
        };
        client.post::<Written>(&target, &large).await.context("write the ballast")?;
    }
    Ok(())
}

/// Returns two counts: the attempts of all nodes to send a snapshot, and the snapshots that the given node has
/// installed.
fn snapshots(stage: &Stage, number: usize) -> Result<(usize, usize)> {
    let count = |number: usize, what: &str| {
        let log = std::fs::read_to_string(stage.cluster.nodes()[number].log_file())?;
        anyhow::Ok(log.lines().filter(|line| line.contains(what)).count())
    };
    let sent: Result<Vec<_>> = (0..3).map(|node| count(node, SENT)).collect();
    Ok((sent?.iter().sum(), count(number, INSTALLED)?))
}
