//! The idle traffic of a metered node, and the memory of a witness, in a site with two managers.

use std::time::Duration;

use anyhow::{Context as _, Result};
use swarm_model::node::Role;
use tokio::time::sleep;

use super::report::{Report, Row};
use crate::real::site::Site;
use crate::real::{Cluster, Swarm, busybox};

/// Time for the connections of the setup to end.
const SETTLE: Duration = Duration::from_secs(20);
/// Two heartbeats.
const WINDOW: Duration = Duration::from_secs(50);
const ETHERNET_HEADER: u64 = 14;

pub(super) async fn run(report: &mut Report) -> Result<()> {
    let (site, mut cluster) = (Site::build(4)?, Cluster::isolated()?);
    for role in [None, Some(Role::Manager), Some(Role::Witness), Some(Role::Worker)] {
        site.start(&mut cluster, role).await?;
    }
    cluster.settled().await?;
    let [first, _, witness, worker] = cluster.nodes() else { anyhow::bail!("a node is missing") };
    let image = busybox(cluster.scratch(), "app", "exec busybox sleep 9999")?;
    for words in [
        &format!("image import {} app:1", image.display()),
        "network create shop",
        "service create --name app --mode global --network shop app:1 /bin/app",
        // The switch closes the connections of the setup, which would otherwise last for minutes.
        &format!("node update --link metered {}", worker.info().await?.node_id),
    ] {
        Swarm::at(&first.dir, &Vec::from_iter(words.split(' '))).run().await?.ok()?;
    }
    sleep(SETTLE).await;
    let (worker, witness) = worker.pid().zip(witness.pid()).context("a node has stopped")?;
    let before = bytes(worker)?;
    sleep(WINDOW).await;
    let per_day = (bytes(worker)? - before) * 86_400 / WINDOW.as_secs();
    let status = std::fs::read_to_string(format!("/proc/{witness}/status"))?;
    let own = *numbers(&status, "RssAnon:").first().context("no RssAnon")?;
    for (what, hundredths, unit, most) in [
        ("idle metered node with a task in a network: traffic", per_day / 10_000, "MB a day", 3),
        ("witness of a new site: own memory", own * 100 / 1024, "MiB", 6),
    ] {
        report.add(Row {
            what: what.to_owned(),
            figure: format!("{}.{:02} {unit}", hundredths / 100, hundredths % 100),
            target: format!("≤ {most} {unit}"),
            met: Some(hundredths <= most * 100),
            ..Row::default()
        });
    }
    Ok(())
}

/// The bytes in both directions on the interface of the machine of `pid`, without Ethernet's headers.
fn bytes(pid: i32) -> Result<u64> {
    let all = numbers(&std::fs::read_to_string(format!("/proc/{pid}/net/dev"))?, "lan:");
    anyhow::ensure!(all.len() >= 10, "the interface has no counters");
    Ok(all[0] + all[8] - ETHERNET_HEADER * (all[1] + all[9]))
}

/// The numbers in the line that begins with `name`.
fn numbers(text: &str, name: &str) -> Vec<u64> {
    let line = text.lines().find_map(|line| line.trim().strip_prefix(name)).unwrap_or_default();
    line.split_whitespace().filter_map(|word| word.parse().ok()).collect()
}
