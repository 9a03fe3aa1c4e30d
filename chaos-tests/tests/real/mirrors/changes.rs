//! The commands that create, convert, grow, move and restore a mirrored volume.

use anyhow::{Context as _, Result};
use rustix::process::Signal;
use swarm_chaos::real::{Boxes, processes, wait_until};

use super::{BOXES, CREATE, SLOW_BOXES, Site};
use crate::other_version::{other_version, restart_as};
use crate::pages::{commands, page};
use crate::support::SOON;

#[test(needs(BOXES))]
async fn copies_that_cannot_be_kept_are_refused() -> Result<()> {
    let site = Site(Boxes::start(2, 0).await?);
    site.refuses("swarm volume create --copies 2 data", "needs a size").await?;
    site.refuses("swarm volume create --size 1g data", "add --copies 2").await?;
    site.refuses("swarm volume create --copies 3 --size 1g data", "only 2 can have one").await?;
    site.run("swarm volume create plain").await?;
    site.refuses(
        "swarm volume update --copies 2 --size 1g --backup-off plain",
        "cannot be used with",
    )
    .await?;
    site.run("swarm node rm --force box2").await?;
    site.refuses(CREATE, "add a witness").await?;
    site.until("swarm node demote box1").await?;
    site.run("swarm node update --link metered box1").await?;
    site.refuses("swarm volume update --copies 2 --size 1g plain", "box1 has a metered link").await
}

#[test(needs(SLOW_BOXES))]
async fn the_example_of_the_manual_gets_its_copies() -> Result<()> {
    let site = Site::empty(2).await?;
    let manual = commands(&page("docs/run/mirrors.md")?, "Create")?.join("\n");
    site.run(&manual.replace("20g", "64m").replace("postgres:17", "app:1 sleep 1000")).await?;
    site.mirrored("pgdata", 2).await.map(drop)
}

#[test(needs(SLOW_BOXES))]
async fn a_volume_is_converted_grown_and_converted_back() -> Result<()> {
    let site = Site::with_writer(2, "").await?;
    let fill = |name, mib| {
        format!("swarm exec db busybox dd if=/dev/urandom of=/data/{name} bs=1M count={mib}")
    };
    site.run(&fill("first", 40)).await?;
    let sum = "swarm exec db busybox md5sum /data/first";
    let before = site.run(sum).await?;
    site.refuses("swarm volume update --copies 2 --size 32m data", "raise --size").await?;
    let manual = commands(&page("docs/operate/witness.md")?, "Keep the database running")?;
    let convert = manual[0].replace("pgdata", "data");
    site.refuses(&convert, "does not fit").await?;
    site.verify().await?;
    assert_eq!(site.runs().await?, 1);

    site.run(&convert.replace("20g", "80m")).await?;
    site.verify().await?;
    assert_eq!(site.runs().await?, 2);
    site.refuses("swarm volume update --size 64m data", "cannot shrink").await?;
    site.refuses("swarm volume update --size 2g data", "cannot grow").await?;
    site.run("swarm volume update --size 160m data").await?;
    site.until("(($(swarm exec db busybox df -m /data | awk 'END { print $(NF-4) }') > 120))")
        .await?;
    site.until(&fill("second", 60)).await?;
    site.verify().await?;

    site.refuses("swarm volume update --copies 1 data", "does not fit").await?;
    site.run("swarm exec db busybox rm /data/second").await?;
    site.until("swarm volume update --copies 1 data").await?;
    site.verify().await?;
    assert_eq!(site.run(sum).await?, before);
    site.until("! find n?/volumes/mirrors -mindepth 1 | grep .").await?;
    site.run("! swarm volume backups data | grep diverged").await.map(drop)
}

#[test(needs(SLOW_BOXES))]
async fn a_drain_and_a_move_change_the_primary() -> Result<()> {
    let site = Site::with_writer(3, CREATE).await?;
    let first = site.mirrored("data", 2).await?;
    site.run("swarm exec db sh -c 'echo unsynced >/data/note'").await?;
    let plan = site.run(&format!("swarm plan node update --availability drain box{first}")).await?;
    assert!(plan.contains("move") && !plan.contains("wait"), "{plan}");
    site.run(&format!("swarm node drain box{first} 2>&1 | tee said; ! grep move-volumes said"))
        .await?;
    site.verify().await?;
    assert_eq!(site.run("swarm exec db cat /data/note").await?, "unsynced");

    let second = site.mirrored("data", 2).await?;
    let third = 3 - first - second;
    site.run(&format!("swarm volume move data --to box{third}")).await?;
    assert_eq!(site.mirrored("data", 2).await?, third);
    site.until(&format!("! find n{first}/volumes/mirrors -mindepth 1 | grep .")).await?;
    site.verify().await?;

    site.run(&format!(
        "swarm node update --availability active box{first}; swarm volume update --copies 3 data"
    ))
    .await?;
    site.mirrored("data", 3).await?;
    assert_eq!(site.runs().await?, 3);
    Ok(())
}

#[test(needs(SLOW_BOXES))]
async fn backups_follow_a_failover_and_a_restore_is_mirrored_again() -> Result<()> {
    let (mut site, primary, other) = Site::start().await?;
    let note =
        |text| format!("swarm exec db sh -c 'echo {text} >/data/note; busybox sync /data/note'");
    site.run("mkdir target; echo sesame >password").await?;
    site.run("swarm volume update data --backup-to $PWD/target --backup-password-file password")
        .await?;
    site.cut_power(&[primary])?;
    site.verify().await?;
    site.boot(&[primary]).await?;
    site.mirrored("data", 2).await?;
    site.run(&note("saved")).await?;
    site.until("swarm volume backup now data").await?;
    site.run(&note("replaced")).await?;

    site.refuses("swarm volume restore data --discard-old", "has copies").await?;
    site.run("swarm volume restore data").await?;
    assert_eq!(site.mirrored("data", 2).await?, other);
    assert_eq!(site.until("swarm exec db cat /data/note").await?, "saved");
    let name =
        site.until("swarm volume backups data | grep -o 'replaced-[a-z0-9]*' | tail -1").await?;
    site.run("! swarm volume backups data | grep diverged").await?;
    site.until(&format!("grep -x replaced n{other}/volumes/snapshots/*/*/data/note # {name}"))
        .await?;

    site.run("swarm service scale db=0; mkdir files; echo imported >files/note; tar -C files -cf files.tar .").await?;
    site.until("swarm volume import --replace data files.tar").await?;
    site.cut_power(&[other])?;
    site.until("swarm service scale db=1").await?;
    assert_eq!(site.until("swarm exec db cat /data/note").await?, "imported");
    Ok(())
}

#[test(needs(SLOW_BOXES))]
async fn copies_count_against_the_quota_of_a_tenant() -> Result<()> {
    let site = Site::empty(2).await?;
    site.run(
        "swarm namespace create --quota storage=100m guest; swarm -n guest image import app.tar app:1
        swarm -n guest volume create --copies 2 --size 64m data
        swarm -n guest service create --name db --monitor 0s -v data:/data app:1 sleep 1000",
    )
    .await?;
    site.until("swarm -n guest volume ls | grep current").await?;
    site.refuses("swarm -n guest volume update --size 200m data", "storage quota").await
}

#[test(needs(SLOW_BOXES))]
async fn a_tenant_supplies_files_and_never_a_file_system() -> Result<()> {
    let site = Site::empty(2).await?;
    site.run(
        "swarm namespace create guest; swarm -n guest image import app.tar app:1
        mkdir files; /usr/sbin/mkfs.ext4 -q -L foreign files/volume.ext4 4m; tar -C files -cf files.tar .
        swarm -n guest volume create --copies 2 --size 64m data; swarm -n guest volume import data files.tar
        swarm -n guest service create --name db --monitor 0s -v data:/data app:1 sleep 1000",
    )
    .await?;
    site.until("swarm -n guest volume ls | grep current").await?;
    assert_eq!(site.run("swarm -n guest exec db busybox ls -A /data").await?, "volume.ext4");
    let labels =
        "for it in n?/volumes/mirrors/*/volume.ext4; do echo \"[$(/usr/sbin/e2label $it)]\"; done";
    assert_eq!(site.run(labels).await?, "[]\n[]");
    let options = "volume-opt=copies=2,volume-opt=size=64m,volume-opt=type=ext4,volume-opt=device=$PWD/files/volume.ext4";
    let create = format!(
        "swarm -n guest service create --name own --mount source=own,target=/own,{options} app:1"
    );
    site.refuses(&create, "no other").await
}

#[test(needs(SLOW_BOXES))]
async fn a_box_without_mkfs_is_named() -> Result<()> {
    let mut site = Site(Boxes::start(2, 0).await?);
    let hide = r#"mount --bind /dev/null "$(realpath /usr/sbin/mkfs.ext4)"; exec "$@""#;
    let words = ["nsenter", &site.enter(1), "unshare", "--mount", "sh", "-c", hide, "sh"];
    let node = site.cluster.node(1);
    node.wrap(words.map(str::to_owned).into());
    node.stop().await?;
    node.restart()?;
    site.until("swarm node inspect box1 | grep mkfs").await?;
    site.refuses(CREATE, "box1 lacks mkfs.ext4: install e2fsprogs").await
}

#[test(needs(SLOW_BOXES))]
async fn a_move_fails_no_backup_and_status_prefers_a_current_copy_to_one() -> Result<()> {
    let (mut site, first, second) = Site::start().await?;
    site.run("echo sesame >password").await?;
    site.run("swarm volume update data --backup-to another-node --backup-password-file password")
        .await?;
    site.until("swarm volume backup now data").await?;
    site.run(&format!("swarm volume move data --to box{second}; swarm volume backup now data"))
        .await?;
    site.run(&format!("! grep 'directory is missing' n{second}.log")).await?;

    site.mirrored("data", 2).await?;
    site.run(&format!("swarm node update --availability drain box{first}")).await?;
    site.cut_power(&[second])?;
    let status = site
        .until("swarm status >said 2>&1 || true; grep -q 'make that node active' said; cat said")
        .await?;
    assert!(!status.contains("volume restore"), "{status}");
    Ok(())
}

#[test(needs(SLOW_BOXES))]
async fn idle_primaries_take_little_memory() -> Result<()> {
    let site = Site::empty(2).await?;
    let mounts = String::from_iter((0..6).map(|it| format!("-v data{it}:/data{it} ")));
    site.run(&format!(
        "for it in 0 1 2 3 4 5; do swarm volume create --copies 2 --size 32m data$it; done
        swarm service create --name db --monitor 0s {mounts} app:1 sleep 1000"
    ))
    .await?;
    let primary = site.mirrored("data0", 2).await?;
    site.until("(($(swarm volume ls | grep -c '(current)') == 6))").await?;
    let process = site.mirror_process(primary)?.context("no process")?;
    let own = processes::usage(process)?.own;
    assert!(own < 12 << 20, "{own} bytes");
    Ok(())
}

#[test(needs(SLOW_BOXES))]
async fn large_writes_reuse_their_memory() -> Result<()> {
    let (site, primary, _other) = Site::start().await?;
    let process = site.mirror_process(primary)?.context("no process")?;
    let faults = format!("awk '{{ print $10 }}' /proc/{process}/stat");
    let before: u64 = site.run(&faults).await?.parse()?;
    site.run("swarm exec db busybox dd if=/dev/zero of=/data/file bs=1M count=32 conv=fsync")
        .await?;
    let added = site.run(&faults).await?.parse::<u64>()? - before;
    assert!(added < 4000, "{added} page faults");
    Ok(())
}

#[test(needs(SLOW_BOXES))]
async fn a_snapshot_and_an_export_wait_for_the_mount() -> Result<()> {
    let (mut site, primary, other) = Site::start().await?;
    let mounts = swarm_volumes::mount_points::directory(&site.cluster.nodes()[primary].dir);
    // The next process serves only once it has dropped the silent secondary.
    site.cut_power(&[other])?;
    processes::signal(site.mirror_process(primary)?.context("no process")?, Signal::KILL)?;
    site.until(&format!("! grep -F {} /proc/mounts", mounts.display())).await?;
    let export = "swarm volume export data -o data.tar; tar -tf data.tar ./log";
    tokio::try_join!(site.run("swarm volume snapshot data"), site.run(export)).map(drop)
}

#[test(needs(SLOW_BOXES))]
async fn a_box_that_leaves_keeps_no_mount_and_no_process() -> Result<()> {
    let site = Site::with_writer(3, CREATE).await?;
    let primary = site.mirrored("data", 2).await?;
    site.writes().await?;
    let mounts = swarm_volumes::mount_points::directory(&site.cluster.nodes()[primary].dir);
    let is_mounted = format!("grep -F {} /proc/mounts", mounts.display());
    site.run(&is_mounted).await?;
    site.on(primary, "swarm leave --force").await?;
    site.until(&format!("! {is_mounted}")).await?;
    wait_until("the process ends", SOON, async || {
        site.mirror_process(primary).ok()?.is_none().then_some(())
    })
    .await?;
    site.writes().await
}

#[test(needs(SLOW_BOXES))]
async fn an_upgrade_of_all_daemons_interrupts_no_write() -> Result<()> {
    let (mut site, primary, other) = Site::start().await?;
    let next = other_version(site.cluster.scratch())?;
    for machine in [2, other, primary] {
        let enter = site.enter(machine);
        restart_as(site.cluster.node(machine), &enter, &next).await?;
        assert_eq!(site.mirrored("data", 2).await?, primary);
        site.verify().await?;
    }
    // The writer numbers its attempts, and logs those that succeed.
    site.run("awk -F- '$NF != NR { print; exit 1 }' acks/log").await?;
    assert_eq!(site.runs().await?, 1);
    Ok(())
}
