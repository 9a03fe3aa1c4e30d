//! Default policies, and the backups of folders.

use std::fs;

use anyhow::{Context as _, Result, ensure};

use super::rig::{Rig, walk};

const ALL: &str = "volume update --all --backup-password-file $S/password --backup-to $S/target";
const DEPLOY: &str = "stack deploy -c $S/shop/compose.yaml shop";
const STACK: &str = "
services:
  db:
    image: app:1
    command: /bin/app
    network_mode: none
    volumes: [./db:/data, log:/log, ./one.txt:/one, ./cache:/cache]
    x-swarm-scratch: [/cache]
    deploy: {update_config: {monitor: 1ms}}
volumes:
  log: {x-swarm-backup: {keep: 9}}";
const SET: &str = "$S/shop/db $S/shop/one.txt shop_log";

async fn deploy(rig: &Rig) -> Result<()> {
    fs::create_dir(rig.path("shop"))?;
    fs::write(rig.path("shop/compose.yaml"), STACK)?;
    fs::write(rig.path("shop/one.txt"), "")?;
    rig.fails(DEPLOY, "swarm volume update --all").await?;
    rig.ok(ALL).await?;
    rig.ok(DEPLOY).await?;
    for name in SET.split(' ') {
        rig.says(&format!("volume backups {name}"), "backup ").await?;
    }
    write(rig, "first").await?;
    rig.ok("volume backup shop_log").await?;
    write(rig, "second").await
}

async fn write(rig: &Rig, text: &str) -> Result<()> {
    rig.ok(&format!(
        "exec shop_db sh -c 'for f in /data/value /log/value /one; do echo {text} >$f; done'"
    ))
    .await
    .map(drop)
}

async fn is_restored(rig: &Rig) -> Result<()> {
    rig.until("exec shop_db cat /data/value /log/value /one", |it| it == "first\nfirst\nfirst")
        .await
}

#[test(needs(CONTAINERS))]
async fn one_policy_saves_later_volumes_and_folders_as_of_one_instant() -> Result<()> {
    let rig = Rig::start(0).await?;
    deploy(&rig).await?;
    ensure!(!rig.ok("status").await?.contains("no backup of"));
    ensure!(rig.run("volume backups shop_log").await?.stderr.contains("Keep: last=9"));
    rig.fails("volume backups $S/shop/cache", "no service has data").await?;

    let restored = rig.run(&format!("volume restore {SET}")).await?;
    ensure!(restored.code == 0 && !restored.stderr.contains("same instant"), "{restored:?}");
    is_restored(&rig).await?;
    let old = walk(&rig.path("shop"))
        .into_iter()
        .filter(|it| fs::read(it).is_ok_and(|it| it == b"second\n"));
    ensure!(old.count() == 2, "the replaced files must stay");

    rig.ok("volume restore $S/shop/db --into copy").await?;
    ensure!(fs::read(rig.files("copy", 0).await?.join("value"))? == b"first\n");
    Ok(())
}

#[test(needs(LONG, CONTAINERS))]
async fn folders_are_restored_on_another_node_and_a_bare_mount_point_is_not_saved() -> Result<()> {
    let mut rig = Rig::start(1).await?;
    rig.ok("node update --availability pause $0").await?;
    deploy(&rig).await?;
    rig.ok("node update --availability active $0").await?;
    rig.ok("service scale shop_db=0").await?;
    fs::remove_dir_all(rig.path("shop/db"))?;
    fs::create_dir(rig.path("shop/db"))?;
    rig.fails("volume backup $S/shop/db", "has vanished").await?;

    rig.cluster.node(1).stop().await?;
    rig.ok("service scale -d shop_db=1").await?;
    rig.says("status", "`swarm volume restore").await?;
    let status = rig.ok("status").await?;
    let advice =
        status.split('`').find(|it| it.starts_with("swarm volume restore")).context("no advice")?;
    let restore = advice.replacen("swarm", "", 1).replace("NODE", "$0");
    rig.ok("node rm --force $1").await?;
    rig.fails(&restore, "may be newer").await?;
    fs::remove_dir_all(rig.path("shop"))?;
    rig.ok(&restore).await?;
    is_restored(&rig).await
}

#[test(needs(LONG, CONTAINERS))]
async fn claims_and_their_templates_vary_the_default() -> Result<()> {
    const CLAIM: &str = "{apiVersion: v1, kind: PersistentVolumeClaim, spec: {},
      metadata: {name: data, annotations: {swarm/backup-keep: daily=3}}}";
    const SET: &str = "{apiVersion: apps/v1, kind: StatefulSet, metadata: {name: db}, spec: {
      selector: {matchLabels: {a: b}},
      volumeClaimTemplates: [{metadata: {name: log, annotations: {swarm/backup-keep: daily=4}}, spec: {}}],
      template: {metadata: {labels: {a: b}}, spec: {hostNetwork: true,
        volumes: [{name: data, persistentVolumeClaim: {claimName: data}}],
        containers: [{name: db, image: 'app:1', command: [/bin/app],
          volumeMounts: [{name: data, mountPath: /data}, {name: log, mountPath: /log}]}]}}}}";
    let (rig, apply) = (Rig::start(0).await?, "apply -f $S/db.yaml");
    rig.ok(ALL).await?;
    fs::write(rig.path("db.yaml"), format!("---\n{}", CLAIM.replace("keep", "pre")))?;
    rig.fails(apply, "set it on the workload").await?;
    for (text, days) in
        [(format!("{CLAIM}\n---\n{SET}"), [3, 4]), (CLAIM.replace('3', "5"), [5, 4])]
    {
        fs::write(rig.path("db.yaml"), format!("---\n{text}"))?;
        rig.ok(apply).await?;
        let names = rig.ok("volume ls --format {{.Name}}").await?;
        ensure!(names.lines().count() == 2, "{names}");
        for (name, days) in names.lines().zip(days) {
            let is_kept = async || {
                rig.run(&format!("volume backups {name}"))
                    .await
                    .ok()
                    .filter(|it| it.stderr.contains(&format!("Keep: daily={days}")))
            };
            swarm_chaos::real::wait_until(name, crate::support::LONG, is_kept).await?;
        }
    }
    Ok(())
}

#[test(needs(LONG, CONTAINERS))]
async fn a_volume_leaves_and_rejoins_the_default_and_no_password_is_forgotten() -> Result<()> {
    let rig = Rig::start(0).await?;
    rig.ok("volume import data $S/app.tar").await?;
    rig.protect("data", "--backup-to $S/target").await?;
    rig.fails("volume update data --backup-default", "no default policy").await?;
    rig.ok("volume update --all --backup-to $S/target").await?;
    for change in ["--backup-default", "--backup-off", "--backup-default"] {
        rig.ok(&format!("volume update data {change}")).await?;
        let is_off = change == "--backup-off";
        rig.until("volume backups -q data", |it| it.is_empty() == is_off).await?;
    }
    rig.ok("volume backup --check data").await?;
    rig.ok("volume rm data").await?;
    rig.says(
        "backup passwords --format {{.Directory}}={{.Password}}",
        "volumes/default/data=correct horse",
    )
    .await?;

    fs::create_dir(rig.path("own"))?;
    rig.ok("namespace create shop").await?;
    rig.ok("volume update --all-in shop --backup-to $S/own").await?;
    rig.ok("-n shop volume import data $S/app.tar").await?;
    rig.says("-n shop volume backups data --format {{.Target}}", "/own").await
}

#[test(needs(LONG, CONTAINERS))]
async fn a_default_names_the_volumes_that_keep_another_target() -> Result<()> {
    let rig = Rig::start(0).await?;
    rig.serve("").await?;
    rig.protect("data", "--backup-to $S/target").await?;
    let changed = rig.run("volume update --all --backup-to another-node").await?;
    ensure!(changed.stderr.contains("--backup-default: data"), "{changed:?}");
    Ok(())
}
