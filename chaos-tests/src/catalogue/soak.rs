//! Runs one cluster for hours under random faults from a seed, and checks it every few minutes.
//!
//! Each fault is healed before the next one. Simultaneous faults are covered by the simulation.

use std::time::Duration;

use anyhow::{Context as _, Result};
use swarm_native::types::Written;
use swarm_testing::needs::NFT;
use tokio::time::sleep;

use super::requirements::{self, disks};
use super::stage::{PATIENCE, STEADY, STEADY_REPLICAS};
use super::{Ask, Sheet, Stage, percentile};
use crate::real::{Cluster, Disk, Partition, Stopwatch, all_links, spec};
use crate::sim::chance::Chance;

const MANAGERS: usize = 5;
const WORKERS: usize = 2;
const NODES: usize = MANAGERS + WORKERS;
/// The length of one part of the run. Each part ends with a complete check of the cluster.
const PART: Duration = Duration::from_secs(150);
const DISK_MIB: u64 = 256;
/// A part of the run is meaningful only if it reaches this many operations per second. The number is low because
/// the cluster is unavailable half of the time.
const FLOOR: f64 = 10.0;

/// A fault.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Fault {
    LeaderKilled,
    MinorityKilled,
    AllKilled,
    Stopped,
    MachineLost,
    PowerCut,
    Partition,
    OneWay,
    Loss,
}

const FAULTS: [Fault; 9] = [
    Fault::LeaderKilled,
    Fault::MinorityKilled,
    Fault::AllKilled,
    Fault::Stopped,
    Fault::MachineLost,
    Fault::PowerCut,
    Fault::Partition,
    Fault::OneWay,
    Fault::Loss,
];

/// Runs a cluster under faults for `time`.
///
/// # Errors
/// A violated check, or the reason why the run is not meaningful.
pub async fn soak(ask: Ask, time: Duration) -> Result<Sheet> {
    let mut chance = Chance::new(ask.seed, "soak");
    requirements::check_soak(&[NFT, disks::<{ DISK_MIB * NODES as u64 }>()], &ask, time)?;
    let disk = |at: &std::path::Path| Disk::ext4(at, DISK_MIB).map(Some);
    let init = ["--snapshot-interval", "1000"];
    let mut cluster = Cluster::start_on(MANAGERS, WORKERS, &init, disk).await?;
    let steady = spec::service(STEADY, STEADY_REPLICAS, &spec::STAYS)?;
    cluster.client(0).post::<Written>("/v1/services/create", &steady).await?;
    cluster.converged(0, STEADY, PATIENCE).await?;
    let mut sheet = Sheet::default();
    let (clock, mut outages) = (Stopwatch::start(), Vec::new());
    let mut parts = 0_u64;
    while clock.elapsed() < time {
        let mut stage = Stage::bare(&ask, cluster, &format!("s{parts}"))?;
        stage.floor = FLOOR;
        let part = Stopwatch::start();
        while part.elapsed() < PART && clock.elapsed() < time {
            let fault = *chance.pick(&FAULTS).context("no faults")?;
            let outage = hurt(&mut stage, fault, &mut chance).await?;
            stage.sheet.say(format!("{fault:?}: a write after {} ms", outage.as_millis()));
            outages.push(outage);
            stage.heals().await.with_context(|| format!("after {fault:?}"))?;
            sleep(chance.millis(200, 3_000)).await;
        }
        let (more, kept) = stage.finish_keeping().await.with_context(|| format!("part {parts}"))?;
        cluster = kept;
        parts += 1;
        sheet.merge(more);
    }
    sheet.fact("parts checked", parts.to_string());
    for percent in [50, 95, 100] {
        let outage = percentile(&outages, percent).as_millis();
        sheet.fact(&format!("write outage of all faults, p{percent}"), format!("{outage} ms"));
    }
    Ok(sheet)
}

/// Injects the fault and heals it. Returns how long writes were unavailable.
async fn hurt(stage: &mut Stage, fault: Fault, chance: &mut Chance) -> Result<Duration> {
    let leader = stage.cluster.leader().await?;
    let mut numbers: Vec<_> = (0..MANAGERS).collect();
    chance.shuffle(&mut numbers);
    let drawn = chance.between(0, 6) as usize;
    let dark = chance.millis(0, 5_000);
    match fault {
        Fault::LeaderKilled => killed(stage, &[leader], dark).await,
        Fault::MinorityKilled => killed(stage, &numbers[..2], dark).await,
        Fault::AllKilled => killed(stage, &(0..NODES).collect::<Vec<_>>(), dark).await,
        Fault::Stopped => {
            let number = if chance.percent(50) { leader } else { drawn };
            stage.cluster.node(number).freeze()?;
            let outage = stage.outage().await;
            sleep(dark).await;
            stage.cluster.node(number).thaw()?;
            stage.sheet.injected("daemon stopped and resumed", 1);
            outage
        }
        Fault::MachineLost => {
            stage.cluster.node(drawn).lose_machine()?;
            stage.sheet.injected("machine lost", 1);
            let outage = stage.outage().await?;
            sleep(dark).await;
            stage.restart(drawn).await?;
            Ok(outage)
        }
        Fault::PowerCut => {
            let hit = if chance.percent(50) { leader } else { drawn };
            stage.cluster.cut_power(&[hit])?;
            stage.sheet.injected("power of a node cut", 1);
            let outage = stage.outage().await?;
            sleep(dark).await;
            stage.cluster.power_on(&[hit])?;
            stage.cluster.node(hit).serving().await?;
            Ok(outage)
        }
        Fault::Partition => {
            let (few, many) = stage.sides(&[numbers[0], numbers[1], MANAGERS]);
            cut(stage, "partition", Partition::between(&few, &many)?, dark).await
        }
        Fault::OneWay => {
            let (one, rest) = stage.sides(&[drawn]);
            let deaf = chance.percent(50);
            let links = rest.iter().map(|it| if deaf { (*it, one[0]) } else { (one[0], *it) });
            let links: Vec<_> = links.collect();
            cut(stage, "one-way link", Partition::of(links)?, dark).await
        }
        Fault::Loss => {
            let filter = format!("numgen random mod 100 < {}", chance.between(5, 30));
            let loss = Partition::matching(all_links(&stage.addrs()), &filter)?;
            cut(stage, "loss on all links", loss, dark).await
        }
    }
}

async fn killed(stage: &mut Stage, numbers: &[usize], dark: Duration) -> Result<Duration> {
    let most = numbers.len() > 2;
    for number in numbers {
        stage.kill(*number)?;
    }
    // If a majority was killed, no write can succeed before the restart, so the outage cannot be measured yet.
    let early = if most { None } else { Some(stage.outage().await?) };
    sleep(dark).await;
    for number in numbers {
        stage.cluster.node(*number).restart()?;
    }
    for number in numbers {
        stage.cluster.node(*number).serving().await?;
    }
    match early {
        Some(outage) => Ok(outage),
        None => stage.outage().await,
    }
}

async fn cut(stage: &mut Stage, what: &str, cut: Partition, dark: Duration) -> Result<Duration> {
    let outage = stage.outage().await?;
    stage.during(what, cut, dark + Duration::from_secs(1)).await?;
    Ok(outage)
}
