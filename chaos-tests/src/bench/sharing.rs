//! Measures how many bytes ten nodes download from a registry for one image. Only one node should download the
//! image, and the others should copy it within the cluster.

use std::time::Duration;

use anyhow::{Result, ensure};
use futures::future::try_join_all;

use super::pull::layer;
use super::report::{Report, Row};
use super::samples::Samples;
use crate::real::{Cluster, Registry, Stopwatch, Swarm, wait_until};

/// Size of the image in bytes.
const SIZE: u64 = 20_000_000;
/// Maximum time until all nodes have the image.
const PATIENCE: Duration = Duration::from_secs(120);
/// The numbers of managers and workers.
const NODES: (usize, usize) = (3, 7);

/// Adds the rows to the report.
pub(super) async fn run(report: &mut Report) -> Result<()> {
    if !rustix::process::geteuid().is_root() {
        report.note("sharing: skipped, layers need root");
        return Ok(());
    }
    let cluster = Cluster::start(NODES.0, NODES.1).await?;
    let (packed, archive) = layer(cluster.scratch(), SIZE)?;
    let registry = Registry::start()?;
    let name = registry.packed_image(packed.into(), &archive);
    drop(archive);
    let image = async |node: usize, command: &str| {
        let dir = &cluster.nodes()[node].dir;
        Swarm::at(dir, &["image", command, &name]).run().await?.ok()
    };
    image(0, "pull").await?;
    let once = registry.take_sent();
    ensure!(once > 0, "the first node did not ask the registry");
    let mut copies = Samples::new();
    for node in 1..cluster.len() {
        let watch = Stopwatch::start();
        image(node, "pull").await?;
        copies.push(watch.elapsed());
    }
    let megabytes = SIZE / 1_000_000;
    let others =
        format!("bytes from the registry when nodes 2 to {} pull {megabytes} MB", cluster.len());
    let median = copies.median().as_secs_f64();
    let raw = format!("median {median:.2} s");
    report.add(Row { raw, ..row(&others, registry.take_sent(), 0) });

    let all = || 0..cluster.len();
    try_join_all(all().map(|node| image(node, "rm"))).await?;
    // The image contains no program, so the tasks fail right after the pull.
    let create =
        ["service", "create", "-d", "--mode", "global", "--restart-condition", "none", &name];
    Swarm::at(&cluster.nodes()[0].dir, &create).run().await?.ok()?;
    for node in cluster.nodes() {
        wait_until("the node has the image", PATIENCE, async || {
            let listed = Swarm::at(&node.dir, &["image", "ls", "-q"]).run().await.ok()?;
            (!listed.ok().ok()?.is_empty()).then_some(())
        })
        .await?;
    }
    let together =
        format!("bytes from the registry when {} nodes pull at once for a service", cluster.len());
    report.add(row(&together, registry.take_sent(), once));
    Ok(())
}

/// A row about the number of bytes that the registry has sent.
fn row(what: &str, sent: u64, most: u64) -> Row {
    Row {
        what: what.to_owned(),
        figure: format!("{sent} bytes"),
        target: format!("≤ {most} bytes"),
        met: Some(sent <= most),
        ..Row::default()
    }
}
