//! Replicas of one cluster whose histories have diverged because a disk was copied. The replicas must converge,
//! and a node that loses records must report which records it lost.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use anyhow::{Result, ensure};
use serde_json::Value;
use swarm_chaos::real::{Cluster, Swarm, spec, wait_until};
use swarm_native::types::{Info, Written};

use crate::support::{LONG, copy_dir};

const ALL: [usize; 3] = [0, 1, 2];

/// Creates a config through a node. If there is no leader, waits until one is elected.
async fn write(cluster: &Cluster, through: usize, name: &str) -> Result<()> {
    let mut client = cluster.client(through);
    let config = spec::config(name, b"1")?;
    wait_until(&format!("{name} is committed"), LONG, async || {
        match client.post::<Written>("/v1/configs/create", &config).await {
            Ok(_written) => Some(()),
            Err(error) => (error.code() == "name_taken").then_some(()),
        }
    })
    .await
}

/// The names of all configs in the replica of a node.
async fn configs(cluster: &Cluster, number: usize) -> Result<BTreeSet<String>> {
    let all: Vec<Value> = cluster.client(number).get("/v1/configs?stale=true").await?;
    Ok(all.iter().filter_map(|it| it["Spec"]["Name"].as_str()).map(str::to_owned).collect())
}

/// Waits until all replicas have the same configs, and `newest` is one of them.
async fn equal(cluster: &Cluster, newest: &str) -> Result<BTreeSet<String>> {
    let mut last = Vec::new();
    let equal = wait_until("the replicas are equal", LONG, async || {
        last.clear();
        for number in ALL {
            last.push(configs(cluster, number).await.unwrap_or_default());
        }
        let first = last.first()?;
        (first.contains(newest) && last.iter().all(|it| it == first)).then(|| first.clone())
    });
    equal.await.map_err(|error| error.context(format!("{last:?}")))
}

/// Waits until a node reports its lost records. The same message must appear in `swarm status` and in the node's
/// log.
async fn names_its_loss(cluster: &Cluster, number: usize) -> Result<()> {
    let node = &cluster.nodes()[number];
    let lost = wait_until("the node reports its lost records", LONG, async || {
        let info: Info = node.info().await.ok()?;
        info.lost
    })
    .await?;
    ensure!(lost.starts_with("revisions ") && lost.contains("are lost"), "{lost}");
    let status = Swarm::at(&node.dir, &["status"]).run().await?.ok()?;
    ensure!(status.contains(&lost), "swarm status shows {status}");
    ensure!(fs::read_to_string(node.log_file())?.contains(&lost), "the log does not say {lost}");
    Ok(())
}

/// Swaps the data directory of a stopped node with the directory `with`.
fn exchange(dir: &Path, with: &Path) -> Result<()> {
    let aside = with.with_extension("aside");
    fs::rename(dir, &aside)?;
    fs::rename(with, dir)?;
    fs::rename(&aside, with)?;
    Ok(())
}

/// Starts all nodes, commits five configs, and stops the nodes.
async fn run_for_a_while(cluster: &mut Cluster, name: &str) -> Result<()> {
    for number in ALL {
        cluster.node(number).restart()?;
    }
    for number in 0..5 {
        write(cluster, 0, &format!("{name}-{number}")).await?;
    }
    equal(cluster, &format!("{name}-4")).await?;
    for number in ALL {
        cluster.node(number).stop().await?;
    }
    Ok(())
}

#[test]
async fn a_disk_from_a_copied_cluster_gets_the_records_of_the_majority() -> Result<()> {
    let mut cluster = Cluster::start(3, 0).await?;
    for number in ALL {
        cluster.node(number).stop().await?;
    }
    let dirs = ALL.map(|number| cluster.nodes()[number].dir.clone());
    let copies = ALL.map(|number| cluster.scratch().join(format!("copy-{number}")));
    let exchange_first = |count: usize| {
        dirs.iter().zip(&copies).take(count).try_for_each(|(dir, copy)| exchange(dir, copy))
    };
    for (dir, copy) in dirs.iter().zip(&copies) {
        copy_dir(dir, copy)?;
    }
    run_for_a_while(&mut cluster, "original").await?;
    exchange_first(3)?;
    run_for_a_while(&mut cluster, "copy").await?;

    // The last machine keeps the disk of the copy.
    exchange_first(2)?;
    for number in ALL {
        cluster.node(number).restart()?;
    }
    write(&cluster, 0, "together").await?;
    let configs = equal(&cluster, "together").await?;
    let originals = configs.iter().filter(|it| it.starts_with("original-")).count();
    ensure!(originals == 5 && configs.len() == 6, "{configs:?}");
    names_its_loss(&cluster, 2).await
}

#[test]
async fn acknowledged_records_that_a_majority_lacks_are_named() -> Result<()> {
    let mut cluster = Cluster::start(3, 0).await?;
    write(&cluster, 0, "before").await?;
    equal(&cluster, "before").await?;
    // One manager is off, and another manager later gets an old copy of its own disk.
    cluster.node(2).stop().await?;
    cluster.node(1).stop().await?;
    let dir = cluster.nodes()[1].dir.clone();
    let copy = cluster.scratch().join("copy");
    copy_dir(&dir, &copy)?;
    cluster.node(1).restart()?;
    for number in 0..5 {
        write(&cluster, 0, &format!("acknowledged-{number}")).await?;
    }
    for number in [0, 1] {
        cluster.node(number).kill()?;
    }
    fs::remove_dir_all(&dir)?;
    fs::rename(&copy, &dir)?;
    for number in [1, 2] {
        cluster.node(number).restart()?;
    }
    write(&cluster, 1, "meanwhile").await?;

    // This manager still has the lost records, which proves that they were committed.
    cluster.node(0).restart()?;
    let configs = equal(&cluster, "meanwhile").await?;
    ensure!(configs.len() == 2, "{configs:?}");
    names_its_loss(&cluster, 0).await
}
