//! What users do on one node.

use std::fs;

use anyhow::{Result, ensure};
use swarm_chaos::real::Cluster;

use super::rig::{Rig, restic};
use crate::pages::{commands, page, run};

const COMPOSE: &str =
    "{services: {db: {image: 'app:1', command: /bin/app, volumes: ['data:/data', 'wal:/wal']}},
  volumes: {data: {}, wal: {}}}";
const CLAIM: &str = "
{apiVersion: v1, kind: PersistentVolumeClaim, metadata: {name: files},
  spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}}
---
{apiVersion: apps/v1, kind: Deployment, metadata: {name: web}, spec: {selector: {matchLabels: {app: web}},
  template: {metadata: {labels: {app: web}},
  spec: {volumes: [{name: v, persistentVolumeClaim: {claimName: files}}],
  containers: [{name: app, image: 'app:1', command: [/bin/app], volumeMounts: [{name: v, mountPath: /data}]},
    {name: busy, image: 'app:1', volumeMounts: [{name: v, mountPath: /other}],
     command: [sh, -c, 'trap exit TERM; while echo x >>/other/busy; do busybox usleep 1000; done']}]}}}}";

#[test(needs(CONTAINERS))]
async fn volume_returns_to_a_backup_to_a_snapshot_and_to_the_data_before_the_restore() -> Result<()>
{
    let rig = Rig::on(Cluster::start(1, 0).await?).await?;
    rig.serve("").await?;
    rig.fails("volume restore data", "no snapshot or backup").await?;
    rig.fails("volume backup data", "--backup-to").await?;
    for (options, words) in [
        ("relative/path", "absolute path"),
        ("nobody", "nobody"),
        ("$S/target --backup-keep 0", "above 0"),
        ("$S/target --backup-schedule '0 0 30 2 *'", "never due"),
        ("$S/target --backup-time-zone Mars", "time zone"),
    ] {
        rig.fails(&format!("volume update data --backup-to {options}"), words).await?;
    }
    let password =
        rig.ok("volume update data --backup-to $S/target --backup-schedule '@every 24h'").await?;
    ensure!(password.len() == 32 && rig.ok("volume update data --backup-keep 3").await?.is_empty());
    rig.says("volume ls", " ago").await?;
    let time = rig.ok("volume inspect data --format {{.Status.Backup.LastAt}}").await?;
    rig.write("db", "second").await?;
    rig.ok("volume snapshot data --name two").await?;
    rig.write("db", "third").await?;
    rig.ok(&format!("volume restore data --at {time}")).await?;
    rig.has("db", "first").await?;
    let names = rig.ok("volume backups data -q").await?;
    for (name, value) in [
        ("two", "second"),
        (names.lines().find(|it| it.starts_with("replaced-")).unwrap_or_default(), "third"),
    ] {
        rig.ok(&format!("volume restore data --from {name}")).await?;
        rig.has("db", value).await?;
    }
    rig.ok("volume snapshot data --rm two").await?;
    rig.fails("volume snapshot data --rm two", "no reachable node has").await
}

#[test(needs(LONG, CONTAINERS))]
async fn any_copy_is_restored_into_a_new_volume_while_the_task_runs() -> Result<()> {
    let rig = Rig::start(2).await?;
    rig.serve("").await?;
    rig.protect("data", "--backup-to $0").await?;
    rig.write("db", "second").await?;
    rig.ok("volume snapshot data --name two").await?;
    rig.write("db", "third").await?;
    for (new, options, node, value) in
        [("a", "--node $1", 1, "first"), ("b", "--from two", 2, "second")]
    {
        rig.fails(&format!("volume restore data --into {new} --from none"), "no snapshot").await?;
        rig.ok(&format!("volume restore data --into {new} {options}")).await?;
        rig.fails(&format!("volume restore data --into {new}"), "exists").await?;
        ensure!(fs::read_to_string(rig.files(new, node).await?.join("value"))?.trim() == value);
    }
    ensure!(rig.ok("exec db cat /data/value /data/log").await? == "third\nstart");
    Ok(())
}

#[test(needs(LONG, CONTAINERS, RESTIC))]
async fn volumes_of_files_keep_their_policy_and_share_one_instant() -> Result<()> {
    let rig = Rig::start(0).await?;
    for (text, deploy, volume, task) in [
        (COMPOSE, "stack deploy -c $S/file.yaml shop", "shop_data", "shop_db"),
        (CLAIM, "apply -f $S/file.yaml", "files", "web"),
    ] {
        fs::write(rig.path("file.yaml"), text)?;
        rig.ok(deploy).await?;
        rig.write(task, "first").await?;
        rig.protect(volume, "--backup-to $S/target --backup-pre 'echo dump >/data/value'").await?;
        let changed = text.replace("data: {}", "data: {labels: {a: b}}");
        fs::write(
            rig.path("file.yaml"),
            changed.replace("{name: files}", "{name: files, labels: {a: b}}"),
        )?;
        rig.ok(deploy).await?;
        rig.write(task, "second").await?;
        rig.ok(&format!("volume restore {volume}")).await?;
        rig.has(task, "dump").await?;
    }
    rig.protect("shop_wal", "--backup-to $S/target").await?;
    rig.until("volume inspect shop_data shop_wal --format {{.Status.Backup.LastAt}}", |it| {
        it.lines().next() == it.lines().last()
    })
    .await?;
    rig.ok("volume snapshot shop_data shop_wal --name both").await?;
    rig.ok("volume restore shop_data shop_wal --from both").await.map(drop)
}

#[test(needs(LONG, CONTAINERS, RESTIC))]
async fn tasks_are_stopped_or_left_alone_and_backups_outlive_their_volume() -> Result<()> {
    let rig = Rig::start(1).await?;
    rig.serve("--restart-condition on-failure").await?;
    rig.protect("data", "--backup-to $S/target --backup-stop").await?;
    let repository = rig.path("target").join(rig.repository("data").await?);
    ensure!(restic(&repository, "dump latest /data/log").await? == "start\nstop\n");
    rig.says("exec db cat /data/log", "stop\nstart").await?;
    rig.ok("volume update data --backup-live").await?;
    let name = rig.ok("volume backup data").await?;
    rig.says("volume backups data", "live backup").await?;
    rig.ok("volume update data --backup-pre 'echo no room >&2; exit 3'").await?;
    rig.fails("volume backup data", "exit code 3 (no room)").await?;

    rig.ok("service rm db").await?;
    rig.says("volume rm data", "").await?;
    rig.ok("volume create data").await?;
    let drawn = rig.run("volume update data --backup-to $S/target").await?;
    ensure!(drawn.stderr.contains("password of the backup repository is wrong"), "{drawn:?}");
    rig.fails("volume restore data", "is wrong").await?;
    rig.ok("volume update data --backup-password-file $S/password").await?;
    rig.ok(&format!("volume restore data --from {name}")).await?;
    rig.ok("service create --name db --monitor 0s -v data:/data app:1 /bin/app").await?;
    rig.has("db", "first").await
}

#[test(needs(LONG, CONTAINERS, RESTIC))]
async fn the_page_works() -> Result<()> {
    let rig = Rig::start(1).await?;
    rig.serve("-v uploads:/uploads").await?;
    let page = page("docs/operate/backups.md")?
        .replace("pgdata", "data")
        .replace("/mnt/nas/backups", &rig.path("target").to_string_lossy())
        .replace("14:00", "0s");
    for line in [commands(&page, "First steps")?, commands(&page, "Snapshots")?].concat() {
        run(&rig.dir, &line).await?;
        rig.until("volume ls", |it| it.matches(" ago").count() == 2).await?;
    }
    rig.has("db", "first").await
}
