//! Memory, CPU, disk and network use of a node in a cluster of three that is idle after ordinary use.

use std::fs;
use std::time::Duration;

use anyhow::{Context as _, Result};
use tokio::time::sleep;

use super::containers::{self, IMAGE};
use super::processor_time::processor_time;
use super::report::{Report, Row};
use crate::real::{Cluster, Swarm, processes};

/// Time for start-up work to finish. The first round of each periodic job makes the kernel write access times.
const SETTLE: Duration = Duration::from_secs(70);
/// Time for the removal of the tasks.
const AFTER_USE: Duration = Duration::from_secs(30);
const WINDOW: Duration = Duration::from_secs(60);
const WINDOWS_PER_DAY: u64 = 86_400 / WINDOW.as_secs();
const MEBIBYTE: f64 = 1024.0 * 1024.0;
const ETHERNET_HEADER: u64 = 14;

/// Adds a row for each resource to `report`. All but the traffic show the highest use among the three nodes.
pub(super) async fn run(report: &mut Report) -> Result<()> {
    let cluster = Cluster::start(3, 0).await?;
    sleep(SETTLE).await;
    use_briefly(&cluster).await?;
    sleep(AFTER_USE).await;
    let look = || {
        let of = |pid: i32| anyhow::Ok((processes::usage(pid)?, processor_time(pid)?));
        let nodes = cluster.nodes().iter();
        nodes.map(|node| of(node.pid().context("a node has stopped")?)).collect::<Result<Vec<_>>>()
    };
    let (before, sent_before) = (look()?, loopback_bytes()?);
    sleep(WINDOW).await;
    let (after, sent) = (look()?, loopback_bytes()? - sent_before);
    let spans = || before.iter().zip(&after);
    let rss = after.iter().map(|it| it.0.rss).max().unwrap_or_default();
    let own = after.iter().map(|it| it.0.own).max().unwrap_or_default();
    let time = spans().map(|(a, b)| b.1 - a.1).max().unwrap_or_default();
    let written = spans().map(|(a, b)| b.0.written - a.0.written).max().unwrap_or_default();
    let mut add = |what: &str, figure: f64, unit: &str, target: Option<f64>| {
        report.add(Row {
            what: format!("idle node: {what}"),
            figure: format!("{figure:.2} {unit}"),
            target: target.map(|it| format!("≤ {it} {unit}")).unwrap_or_default(),
            met: target.map(|it| figure <= it),
            ..Row::default()
        });
    };
    add("resident memory", rss as f64 / MEBIBYTE, "MiB", Some(36.0));
    add("own memory", own as f64 / MEBIBYTE, "MiB", Some(6.0));
    add("processor", 100.0 * time.div_duration_f64(WINDOW), "%", Some(0.3));
    add("written to disk", (written * WINDOWS_PER_DAY) as f64 / MEBIBYTE, "MiB a day", Some(4.0));
    // Each packet counts for two of the three nodes.
    let traffic = (sent * WINDOWS_PER_DAY * 2 / 3) as f64 / 1e6;
    add("sent and received, mean of the managers", traffic, "MB a day", None);
    Ok(())
}

/// Runs a container on each node, looks at it through each node, and removes it.
async fn use_briefly(cluster: &Cluster) -> Result<()> {
    let run = async |node: usize, line: &str| {
        let words: Vec<_> = line.split(' ').collect();
        Swarm::at(&cluster.nodes()[node].dir, &words).run().await?.ok()
    };
    containers::import(cluster).await.context("containers need root and busybox")?;
    run(0, &format!("service create --name web --mode global --init {IMAGE} /bin/app")).await?;
    for node in 0..cluster.len() {
        for line in ["status", "node ls", "service ps web", "service logs web"] {
            run(node, line).await?;
        }
    }
    run(0, "service rm web").await.map(drop)
}

/// The traffic of all programs on the loopback interface, with the headers that Ethernet would add.
fn loopback_bytes() -> Result<u64> {
    let table = fs::read_to_string("/proc/net/dev")?;
    let line = table.lines().find_map(|line| line.trim_start().strip_prefix("lo:"));
    let mut numbers = line.unwrap_or_default().split_whitespace().flat_map(str::parse::<u64>);
    let (bytes, packets) = numbers.next().zip(numbers.next()).context("no loopback interface")?;
    Ok(bytes + packets * ETHERNET_HEADER)
}
