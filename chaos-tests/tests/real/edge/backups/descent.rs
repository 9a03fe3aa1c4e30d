//! What a restore takes when the newest backups are rejected, incomplete or out of reach.

use std::fs;

use anyhow::{Context as _, Result, ensure};
use swarm_chaos::real::wait_until;

use super::rig::{Rig, noise, walk};
use crate::support::LONG;

#[test(needs(LONG, CONTAINERS))]
async fn a_restore_takes_neither_rejected_nor_stale_data() -> Result<()> {
    let rig = Rig::start(1).await?;
    rig.serve("").await?;
    rig.says("status", "there is no backup of volume data").await?;
    rig.ok("volume update data --backup-to $S/typo").await?;
    rig.says("status", "no backup of volume data: the target has failed").await?;
    rig.protect("data", "--backup-to $S/target --backup-keep 2").await?;
    ensure!(!rig.ok("status").await?.contains("no backup of"));
    let first = rig.ok("volume backups data -q").await?;
    rig.write("db", "rejected").await?;
    rig.ok("volume backup data").await?;
    rig.ok(&format!("volume restore data --from {first}")).await?;
    rig.until("volume backups data --format {{.Kind}}", |it| it.matches("backup").count() == 3)
        .await?;
    rig.ok("volume restore data").await?;
    rig.has("db", "first").await?;

    rig.ok("volume move data --to $0").await?;
    rig.ok("volume backup data").await?;
    fs::remove_dir_all(rig.path("target").join(rig.repository("data").await?))?;
    rig.fails("volume restore data", "is outdated").await
}

#[test(needs(LONG, CONTAINERS))]
async fn an_incomplete_run_is_not_restored_and_displaces_no_complete_one() -> Result<()> {
    let rig = Rig::start(0).await?;
    rig.serve("-v wal:/wal").await?;
    for volume in ["data", "wal"] {
        rig.protect(volume, "--backup-to $S/target --backup-keep 1").await?;
    }
    rig.ok("volume backup data").await?;
    let keys = rig.path("target").join(rig.repository("wal").await?).join("keys");
    fs::rename(&keys, rig.path("keys"))?;
    rig.write("db", "second").await?;
    rig.ok("volume backup data").await?;
    ensure!(walk(&keys).is_empty());
    fs::rename(rig.path("keys"), &keys)?;

    rig.ok("volume restore data wal").await?;
    rig.has("db", "first").await?;
    rig.fails("volume restore data", "name all volumes").await?;
    let alone = rig.run("volume restore data --at 1ms").await?;
    ensure!(alone.stderr.contains("volume wal, which is not restored"), "{alone:?}");
    alone.ok().map(drop)
}

#[test(needs(LONG, CONTAINERS))]
async fn the_volumes_of_a_removed_service_are_saved_moved_and_restored_together() -> Result<()> {
    let rig = Rig::start(1).await?;
    rig.serve("-v wal:/wal").await?;
    for volume in ["data", "wal"] {
        rig.protect(volume, "--backup-to $S/target").await?;
    }
    rig.ok("volume backup data").await?;
    rig.write("db", "second").await?;
    rig.ok("service rm db").await?;
    rig.until("service ls -q", str::is_empty).await?;
    for step in ["backup wal", "move wal --to $0", "backup wal", "restore data wal", "backup wal"] {
        let output = rig.run(&format!("volume {step}")).await?;
        ensure!(!output.stderr.contains("same instant"), "{step}: {output:?}");
        output.ok()?;
    }
    rig.fails("volume restore data", "name all volumes").await?;
    rig.ok("service create -d --name db -v data:/data -v wal:/wal app:1 /bin/app").await?;
    rig.has("db", "second").await
}

#[test(needs(LONG, CONTAINERS))]
async fn commands_that_hang_delay_no_other_backup_and_end_with_their_option() -> Result<()> {
    let rig = Rig::start(0).await?;
    rig.serve("").await?;
    for name in ["one", "two"] {
        rig.ok(&format!(
            "service create --name {name} --monitor 0s -v {name}:/data app:1 /bin/app"
        ))
        .await?;
        let hang = "--backup-pre 'echo hangs >/data/value; sleep 3000'";
        rig.ok(&format!("volume update {name} --backup-to $S/target {hang}")).await?;
        rig.has(name, "hangs").await?;
    }
    rig.protect("data", "--backup-to $S/target").await?;
    rig.ok("volume update one --backup-pre ''").await?;
    rig.ok("volume backup one").await.map(drop)
}

#[test(needs(LONG, CONTAINERS))]
async fn a_new_slot_and_a_restored_snapshot_are_saved_before_the_schedule() -> Result<()> {
    let rig = Rig::start(0).await?;
    let mount = "--mount source=data,target=/data,volume-subpath={{.Task.Index}}";
    rig.ok(&format!("service create --name db --monitor 0s {mount} app:1 /bin/app")).await?;
    rig.protect("data", "--backup-to $S/target --backup-stop --on-node-loss restore:1m").await?;
    rig.ok("service scale -d db=2").await?;
    rig.says("volume backups data --format '{{json .Slots}}'", "[1,2]").await?;

    rig.ok("volume snapshot data").await?;
    rig.ok("volume restore data --slot 1").await?;
    rig.until("volume backups data --format {{.Kind}}", |it| {
        it.ends_with("before restore\nbackup")
    })
    .await?;

    let top = fs::metadata(rig.files("data", 0).await?)?.permissions();
    for about in
        walk(&rig.dir.join("volumes/snapshots")).iter().filter(|it| it.ends_with("snapshot.json"))
    {
        ensure!(fs::metadata(about.with_file_name("data"))?.permissions() == top, "{about:?}");
    }
    Ok(())
}

#[test(needs(LONG, CONTAINERS))]
async fn the_writes_before_a_move_outlive_its_target() -> Result<()> {
    let mut rig = Rig::start(1).await?;
    rig.serve("").await?;
    rig.protect("data", "--backup-to $S/target").await?;
    let kinds = "volume backups data --format {{.Kind}}";
    let keys = rig.path("target").join(rig.repository("data").await?).join("keys");
    for node in ["$0", "$1", "$0"] {
        let before = rig.ok(kinds).await?.matches("backup").count();
        rig.ok(&format!("volume move data --to {node}")).await?;
        rig.until(kinds, |it| it.matches("backup").count() > before).await?;
    }

    // Without the key of its repository, the worker makes no backup after the move.
    fs::rename(&keys, rig.path("keys"))?;
    rig.write("db", "second").await?;
    rig.ok("volume move data --to $1").await?;
    rig.cluster.node(1).lose_machine()?;
    fs::rename(rig.path("keys"), &keys)?;
    rig.says("node ls", "Down").await?;
    let warning = rig.run("volume restore data --node $0").await?.stderr;
    let name = warning.split(' ').find(|it| it.starts_with("moved-")).context(warning.clone())?;
    rig.says("status", &format!("--from {name} --into")).await?;
    rig.ok(&format!("volume restore data --from {name}")).await?;
    rig.has("db", "second").await
}

#[test(needs(LONG, CONTAINERS))]
async fn the_commands_of_status_bring_the_volumes_of_a_task_together() -> Result<()> {
    let mut rig = Rig::start(1).await?;
    let follow = async |rig: &Rig, verb: &str| {
        rig.says("status", &format!("`swarm volume {verb}")).await?;
        let status = rig.run("status").await?.stdout;
        let command = status
            .split('`')
            .find_map(|it| it.strip_prefix("swarm ").filter(|it| it.contains(verb)));
        rig.ok(command.context(status.clone())?).await?;
        rig.has("db", "first").await
    };
    rig.serve("-v wal:/wal").await?;
    rig.ok("service rm db").await?;
    rig.until("service ls -q", str::is_empty).await?;
    rig.ok("volume move wal --to $0").await?;
    rig.ok("service create -d --name db -v data:/data -v wal:/wal app:1 /bin/app").await?;
    follow(&rig, "move").await?;

    for volume in ["data", "wal"] {
        rig.protect(volume, "--backup-to $S/target").await?;
    }
    rig.ok("volume backup data").await?;
    rig.cluster.node(1).lose_machine()?;
    rig.ok("node rm --force $1").await?;
    follow(&rig, "restore").await
}

#[test(needs(LONG, CONTAINERS))]
async fn a_backup_that_ends_after_a_move_is_restored() -> Result<()> {
    let mut rig = Rig::start(2).await?;
    rig.serve("").await?;
    rig.protect("data", "--backup-to $S/target --backup-live --backup-rate 200k").await?;
    let repository = rig.path("target").join(rig.repository("data").await?);
    let count = |kind: &str| walk(&repository.join(kind)).len();
    rig.write("db", "second").await?;
    rig.ok(&noise("slow", 6)).await?;

    let (packs, _backup) = (count("data"), rig.command("volume backup data").start()?);
    wait_until("the backup has begun", LONG, async || (count("data") > packs).then_some(()))
        .await?;
    rig.ok("volume move data --to $1").await?;
    rig.cluster.node(1).lose_machine()?;
    ensure!(count("snapshots") == 1, "the backup has ended before the move");
    rig.says("node ls", "Down").await?;
    rig.until("volume backups data --format {{.Kind}}", |it| it.matches("backup").count() == 2)
        .await?;
    rig.ok("volume restore data --node $0").await?;
    rig.has("db", "second").await
}
