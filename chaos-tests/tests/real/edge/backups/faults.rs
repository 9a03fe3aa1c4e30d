//! Bad targets, a daemon that dies during a freeze, and power cuts.

use std::fs;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use swarm_chaos::real::{Cluster, Disk, wait_until};
use tokio::time::sleep;

use super::rig::{Rig, noise, restic, walk};
use crate::support::LONG;

#[test(needs(LONG, CONTAINERS, RESTIC))]
async fn bad_target_costs_neither_the_last_backup_nor_the_data_in_service() -> Result<()> {
    let rig = Rig::start(0).await?;
    let _disk = Disk::small(&rig.path("target"), 8)?;
    rig.serve("").await?;
    rig.ok(&noise("small", 1)).await?;
    rig.protect("data", "--backup-to $S/target --backup-keep 1").await?;
    let repository = rig.path("target").join(rig.repository("data").await?);
    rig.fails("volume update data --backup-password-file $S/app/version", "another password")
        .await?;

    let pack = walk(&repository.join("data"))
        .into_iter()
        .max_by_key(|it| it.metadata().map_or(0, |it| it.len()));
    let pack = pack.context("no pack")?;
    let mut bytes = fs::read(&pack)?;
    bytes[100_000] ^= 1;
    fs::write(pack, bytes)?;
    rig.write("db", "second").await?;
    rig.fails("volume restore data", "damaged").await?;
    ensure!(rig.ok("exec db cat /data/value /data/log").await? == "second\nstart");
    // The lost chunk is in no present file, so the damaged backup cannot heal. It must expire.
    rig.ok(&noise("small", 1)).await?;
    rig.fails("volume backup data --check", "new backup is complete").await?;
    rig.ok("volume backup data --check").await?;

    rig.write("db", "third").await?;
    rig.ok(&noise("big", 12)).await?;
    rig.fails("volume backup data", "is full").await?;
    rig.ok("volume restore data").await?;
    rig.has("db", "second").await?;

    // A new setting ends a backup that would take hours.
    rig.ok("volume backup data").await?;
    rig.ok(&noise("small", 1)).await?;
    rig.ok("volume update data --backup-rate 1k").await?;
    let (before, _slow) =
        (walk(&repository.join("data")).len(), rig.command("volume backup data").start()?);
    wait_until("the backup has begun", LONG, async || {
        (walk(&repository.join("data")).len() > before).then_some(())
    })
    .await?;
    rig.write("db", "unhindered").await?;
    rig.ok("volume update data --backup-rate 0").await?;
    rig.ok("volume backup data").await?;

    fs::remove_dir_all(rig.path("target/volumes"))?;
    rig.fails("volume backup data", "have vanished").await?;
    rig.ok("volume backup data --init").await?;
    restic(&repository, "check --read-data").await.map(drop)
}

/// Whether the cgroup of a process is frozen, or being frozen.
fn is_frozen(pid: i32) -> bool {
    let groups = fs::read_to_string(format!("/proc/{pid}/cgroup")).unwrap_or_default();
    groups.lines().filter_map(|it| it.splitn(3, ':').nth(2)).any(|path| {
        let files = [
            ("", "cgroup.freeze"),
            ("/unified", "cgroup.freeze"),
            ("/freezer", "freezer.self_freezing"),
        ];
        files.iter().any(|(top, file)| {
            fs::read(format!("/sys/fs/cgroup{top}{path}/{file}")).is_ok_and(|it| it == b"1\n")
        })
    })
}

#[test(needs(LONG, CONTAINERS, RESTIC))]
async fn freeze_ends_without_the_daemon_and_fails_no_probe() -> Result<()> {
    let mut rig = Rig::start(0).await?;
    rig.serve(
        "--health-cmd 'sleep 2' --health-interval 10s --health-timeout 10s --health-retries 1",
    )
    .await?;
    let pids = Vec::from_iter(rig.cluster.node(0).task_processes()?.iter().map(|it| it.pid));
    let frozen = || pids.iter().any(|it| is_frozen(*it));
    for dies in [false, true] {
        wait_until("a probe runs", LONG, async || {
            let all = rig.cluster.nodes()[0].task_processes().ok()?;
            (dies || all.iter().any(|it| it.command.ends_with("sleep 2"))).then_some(())
        })
        .await?;
        let mut attempts = 0..50;
        let mut snapshot = loop {
            attempts.next().context("no freeze was seen")?;
            let mut snapshot = rig.command("volume snapshot data").start()?;
            while !frozen() && snapshot.try_wait()?.is_none() {}
            rig.cluster.node(0).freeze()?;
            sleep(Duration::from_millis(200)).await;
            if frozen() {
                break snapshot;
            }
            rig.cluster.node(0).thaw()?;
            snapshot.wait().await?;
        };
        if dies {
            rig.cluster.node(0).kill()?;
        }
        wait_until("the task is thawed", LONG, async || (!frozen()).then_some(())).await?;
        if dies {
            rig.cluster.node(0).restart()?
        } else {
            rig.cluster.node(0).thaw()?
        }
        snapshot.wait().await?;
        sleep(Duration::from_secs(2)).await;
        rig.until("exec db cat /data/log", |it| it == "start").await?;
    }
    Ok(())
}

/// Each run is cut off after one more change of the repository's files, until a run completes.
#[test(needs(LONG, SITE, NFT, POWER_CUTS, RESTIC))]
async fn power_cut_at_each_step_of_backup_and_prune_leaves_a_good_backup() -> Result<()> {
    let mut rig =
        Rig::on(Cluster::start_on(1, 1, &[], |at| Disk::ext4(at, 700).map(Some)).await?).await?;
    rig.serve("").await?;
    let change = "exec db sh -c 'cd /data; busybox head -c 300000 /dev/urandom >new; \
                  busybox md5sum new old >sums; busybox sync sums new .'";
    rig.ok(&noise("old", 1)).await?;
    rig.ok(change).await?;
    rig.protect("data", "--backup-to $0 --backup-keep 1").await?;
    let repository = rig.dir.join("backups").join(rig.repository("data").await?);
    let copies: PathBuf = rig.cluster.nodes()[1].dir.join("volumes");
    for step in 1.. {
        let good = rig.ok("exec db cat /data/sums").await?;
        rig.ok(change).await?;
        let new = rig.ok("exec db cat /data/sums").await?;
        let look = || (walk(&repository), fs::read_dir(&copies).map(Iterator::count).ok());
        let (mut seen, mut changes) = (look(), 0);
        let mut backup = rig.command("volume backup data").start()?;
        while changes < step && backup.try_wait()?.is_none() {
            changes += usize::from(std::mem::replace(&mut seen, look()) != seen);
        }
        backup.start_kill().ok();
        rig.cluster.cut_power(&[0, 1])?;
        rig.cluster.power_on(&[0])?;
        let context = || format!("after step {step}");
        restic(&repository, "check --read-data").await.with_context(context)?;
        rig.cluster.power_on(&[1])?;
        rig.says("volume restore data", "").await.with_context(context)?;
        let is_right = |sums: &str| sums == new || sums == good && changes == step;
        rig.until("exec db sh -c 'cd /data; busybox md5sum new old'", is_right)
            .await
            .with_context(context)?;
        rig.ok("volume backup data").await.with_context(context)?;
        if changes < step {
            println!("{step} power cuts");
            break;
        }
    }
    ensure!(walk(&repository.join("snapshots")).len() == 1);
    Ok(())
}

#[test(needs(LONG, CONTAINERS))]
async fn a_bare_mount_point_is_no_target_after_a_move_or_a_new_policy() -> Result<()> {
    let rig = Rig::start(1).await?;
    rig.serve("").await?;
    rig.protect("data", "--backup-to $S/target").await?;
    fs::rename(rig.path("target"), rig.path("away"))?;
    fs::create_dir(rig.path("target"))?;
    rig.ok("volume move data --to $0").await?;
    rig.fails("volume backup data", "have vanished").await?;

    rig.ok("volume move data --to $1").await?;
    rig.ok("volume update data --backup-to $S/target --backup-to another-node").await?;
    rig.fails("volume backup data", "have vanished").await
}
