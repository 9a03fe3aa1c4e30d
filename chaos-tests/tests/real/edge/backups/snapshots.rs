//! Snapshots and the switch of a restore: power cuts, standalone containers, and the storage quota.

use std::fs;
use std::path::Path;

use anyhow::{Result, ensure};
use swarm_chaos::real::{Cluster, Disk, wait_until};
use tokio::process::Command;

use super::rig::{Rig, noise, walk};
use crate::support::LONG;

/// Runs `line`, and cuts the power after `step` changes of the names below `dir`. Returns whether the command had
/// succeeded by then.
async fn interrupt(rig: &mut Rig, line: &str, dir: &Path, step: usize) -> Result<bool> {
    let (mut seen, mut changes) = (walk(dir), 0);
    let mut command = rig.command(line).start()?;
    while changes < step && command.try_wait()?.is_none() {
        changes += usize::from(std::mem::replace(&mut seen, walk(dir)) != seen);
    }
    let status = command.try_wait()?;
    ensure!(status.is_none_or(|it| it.success()), "{:?}", command.wait_with_output().await?);
    command.start_kill().ok();
    rig.cluster.cut_power(&[0])?;
    rig.cluster.power_on(&[0])?;
    rig.cluster.settled().await?;
    rig.until("volume inspect data", |it| !it.contains("IsMove")).await?;
    rig.says("exec db cat /data/value", "").await?;
    Ok(status.is_some())
}

#[test(needs(LONG, SITE, NFT, POWER_CUTS))]
async fn power_cut_at_each_step_of_snapshot_and_restore_leaves_whole_data() -> Result<()> {
    let mut rig =
        Rig::on(Cluster::start_on(1, 0, &[], |at| Disk::ext4(at, 700).map(Some)).await?).await?;
    rig.serve("--stop-signal KILL").await?;
    let (data, volumes) = (rig.files("data", 0).await?, rig.dir.join("volumes"));
    let copies = || {
        let files = walk(&volumes).into_iter().filter(|it| it.ends_with("table"));
        Vec::from_iter(files.flat_map(fs::read))
    };
    rig.ok(&noise("table", 1)).await?;
    rig.ok("volume snapshot data --name saved").await?;
    let saved = fs::read(data.join("table"))?;
    for step in 1.. {
        let (line, before) = (format!("volume snapshot data --name s{step}"), copies().len());
        let is_done = interrupt(&mut rig, &line, &volumes, step).await?;
        ensure!(copies().iter().all(|it| *it == saved), "a copy is torn after step {step}");
        if is_done {
            ensure!(copies().len() == before + 1, "the snapshot is lost");
            println!("{step} power cuts of a snapshot");
            break;
        }
    }
    for step in 1.. {
        rig.says(&noise("table", 1), "").await?;
        let old = fs::read(data.join("table"))?;
        let is_done =
            interrupt(&mut rig, "volume restore data --from saved", &volumes, step).await?;
        let now = fs::read(data.join("table"))?;
        ensure!(now == saved || now == old && !is_done, "wrong data after step {step}");
        ensure!(copies().contains(&old), "the old data are lost after step {step}");
        if is_done {
            println!("{step} power cuts of a restore");
            break;
        }
    }
    Ok(())
}

#[test(needs(LONG, CONTAINERS, RESTIC))]
async fn tenant_hides_no_data_from_its_quota_in_snapshots() -> Result<()> {
    let rig = Rig::start(1).await?;
    let shop = async |line: &str| rig.ok(&format!("-n shop {line}")).await;
    let is_full = async || {
        wait_until("the quota is used up", LONG, async || {
            shop("volume snapshot third --rm probe").await.ok();
            let error = shop("volume snapshot third --name probe").await.err()?;
            format!("{error:#}").contains("quota").then_some(())
        })
        .await
    };
    rig.ok("namespace create shop").await?;
    for volume in ["first", "second", "third"] {
        shop(&format!("volume import --node $0 {volume} $S/app.tar")).await?;
    }
    let ids = shop("volume inspect first second --format {{.ID}}").await?;
    for (volume, id) in ["first", "second"].into_iter().zip(ids.lines()) {
        shop(&format!("volume snapshot {volume} --name small")).await?;
        fs::write(rig.dir.join(format!("volumes/{id}/data/large")), vec![1; 40 << 20])?;
        shop(&format!("volume restore {volume} --from small")).await?;
    }
    // The old data of the first restore count, even though their volume has left the node.
    shop("volume move first").await?;
    rig.ok("namespace update shop --quota storage=32m").await?;
    is_full().await?;
    shop("volume rm first").await?;
    wait_until("the snapshots of the removed volume are gone", LONG, async || {
        let left = walk(&rig.dir.join("volumes/snapshots").join(ids.lines().next()?));
        left.is_empty().then_some(())
    })
    .await?;
    rig.says("-n shop volume snapshot third", "").await
}

#[test(needs(LONG, CONTAINERS, RESTIC, DOCKER))]
async fn restore_restarts_a_container_once_and_deletes_none() -> Result<()> {
    let rig = Rig::start(0).await?;
    let docker = async |line: &str| {
        let mut command = Command::new("docker");
        command.arg(format!("--host=unix://{}/docker.sock", rig.dir.display()));
        crate::on_machine::output(command.args(line.split(' '))).await?.ok()
    };
    rig.serve("").await?;
    docker("run -d --name quick -v data:/data app:1 /bin/app").await?;
    docker("run -d --name slow --stop-signal CONT --stop-timeout 3 -v data:/data app:1 /bin/app")
        .await?;
    docker("run -d --name once --rm -v data:/data app:1 /bin/app").await?;
    rig.ok("volume snapshot data").await?;
    rig.write("db", "second").await?;
    rig.fails("volume restore data", "once runs with --rm").await?;
    docker("rm -f once").await?;
    rig.ok("volume restore data").await?;
    wait_until("the container runs", LONG, async || {
        docker("exec quick cat /data/value").await.ok().filter(|it| it.trim() == "first")
    })
    .await?;
    let tasks = rig.ok("service ps -q quick").await?;
    ensure!(tasks.lines().count() <= 2, "{tasks}");
    Ok(())
}

#[test(needs(LONG, CONTAINERS, RESTIC, DOCKER))]
async fn a_restore_takes_no_data_away_from_the_only_container_that_uses_them() -> Result<()> {
    let (rig, mut docker) = (Rig::start(1).await?, Command::new("docker"));
    docker.arg(format!("--host=unix://{}/docker.sock", rig.dir.display()));
    docker.args("run -d --name db -v data:/data app:1 /bin/app".split(' '));
    crate::on_machine::output(&mut docker).await?.ok()?;
    rig.protect("data", "--backup-to $S/target").await?;
    rig.fails("volume restore data --node $1", "swarm service rm db").await?;
    rig.ok("service rm db").await?;
    rig.ok("volume restore data --node $1").await.map(drop)
}
