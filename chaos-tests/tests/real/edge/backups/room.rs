//! Volumes that take most of their disk or quota, and the memory of backups.

use std::fs;

use anyhow::{Context as _, Result, ensure};
use swarm_chaos::real::{Cluster, Disk, processes};

use super::rig::{Rig, noise, walk};

#[test(needs(LONG, SITE, NFT, POWER_CUTS))]
async fn a_volume_that_takes_most_of_its_disk_is_saved_and_restored_with_consent() -> Result<()> {
    let rig =
        Rig::on(Cluster::start_on(1, 0, &[], |at| Disk::ext4(at, 1500).map(Some)).await?).await?;
    rig.serve("").await?;
    rig.ok(&noise("0", 10)).await?;
    let files = rig.files("data", 0).await?;
    let (disk, table) = (rustix::fs::statvfs(&files)?, fs::read(files.join("0"))?);
    let count = (disk.f_blocks * disk.f_frsize * 7 / 10).div_ceil(10 << 20);
    (1..count).try_for_each(|it| fs::write(files.join(it.to_string()), &table))?;
    rig.protect("data", "--backup-to $S/target").await?;
    rig.write("db", "second").await?;
    rig.fails("volume restore data", "add --discard-old").await?;

    let pack = walk(&rig.path("target"))
        .into_iter()
        .max_by_key(|it| it.metadata().map_or(0, |it| it.len()));
    let pack = pack.context("no pack")?;
    let intact = fs::read(&pack)?;
    fs::write(&pack, vec![0; intact.len()])?;
    rig.fails("volume restore data --discard-old", "damaged").await?;
    ensure!(rig.ok("exec db cat /data/value /data/log").await? == "second\nstart");

    fs::write(pack, intact)?;
    let done = rig.command("volume restore data --discard-old").start()?.wait_with_output().await?;
    ensure!(done.status.success(), "{done:?}");
    rig.has("db", "first").await?;
    ensure!((0..count).all(|it| fs::read(files.join(it.to_string())).is_ok_and(|it| it == table)));
    Ok(())
}

#[test(needs(LONG, CONTAINERS))]
async fn a_volume_that_takes_most_of_its_quota_is_restored() -> Result<()> {
    let rig = Rig::start(0).await?;
    rig.ok("namespace create shop").await?;
    rig.ok("-n shop volume import data $S/app.tar").await?;
    let table = rig.files("data -n shop", 0).await?.join("table");
    fs::write(&table, vec![1; 28 << 20])?;
    rig.ok("namespace update shop --quota storage=40m").await?;
    rig.protect("data -n shop", "--backup-to $S/target").await?;
    fs::write(&table, vec![2; 28 << 20])?;
    rig.ok("-n shop volume restore data").await?;
    ensure!(fs::read(&table)? == vec![1; 28 << 20]);
    // The old data of the first restore would begin to count.
    rig.fails("-n shop volume restore data", "storage quota").await?;
    rig.ok("-n shop volume restore data --discard-old").await.map(drop)
}

#[test(needs(LONG, CONTAINERS))]
async fn a_snapshot_is_restored_only_within_the_quota() -> Result<()> {
    let rig = Rig::start(0).await?;
    rig.ok("namespace create shop").await?;
    rig.ok("-n shop volume import data $S/app.tar").await?;
    fs::write(rig.files("data -n shop", 0).await?.join("table"), vec![1; 20 << 20])?;
    rig.ok("-n shop volume snapshot data --name clean").await?;
    rig.ok("namespace update shop --quota storage=58m").await?;
    rig.ok("-n shop volume restore data --from clean").await?;
    rig.fails("-n shop volume restore data --from clean", "storage quota").await
}

#[test(needs(LONG, CONTAINERS))]
async fn a_daemon_returns_the_memory_of_key_derivations() -> Result<()> {
    let mut rig = Rig::start(0).await?;
    rig.serve("").await?;
    let pid = rig.cluster.node(0).pid().context("no daemon")?;
    let before = processes::usage(pid)?.own;
    for target in 0..4 {
        fs::create_dir(rig.path(&format!("target{target}")))?;
        rig.protect("data", &format!("--backup-to $S/target{target}")).await?;
        rig.ok("volume backup data").await?;
    }
    let grown = processes::usage(pid)?.own.saturating_sub(before);
    ensure!(grown < 15 << 20, "the daemon has grown by {grown} bytes");
    Ok(())
}
