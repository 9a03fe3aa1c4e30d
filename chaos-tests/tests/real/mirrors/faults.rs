//! Lost machines, links and processes.

use anyhow::{Context as _, Result};
use rustix::process::Signal;
use swarm_chaos::real::processes;

use super::{BOXES, CREATE, SLOW_BOXES, Site};
use crate::pages::{commands, page};

#[test(needs(BOXES))]
async fn the_writer_survives_the_power_cut_of_its_box() -> Result<()> {
    let (mut site, primary, other) = Site::start().await?;
    site.cut_power(&[primary])?;
    site.verify().await?;
    site.run(&format!(
        "swarm volume ls | grep 'box{other} (primary), box{primary} (behind, down)'"
    ))
    .await?;
    site.boot(&[primary]).await?;
    assert_eq!(site.mirrored("data", 2).await?, other);

    site.run("swarm service rm db").await?;
    site.until("swarm volume rm data").await?;
    site.until("! find n?/volumes/mirrors -mindepth 1 | grep . && ! swarm volume ls | grep data")
        .await?;
    assert_eq!([site.mirror_process(0)?, site.mirror_process(1)?], [None; 2]);
    Ok(())
}

#[test(needs(SLOW_BOXES))]
async fn the_writer_goes_on_without_its_secondary_and_without_its_daemon() -> Result<()> {
    let (mut site, primary, other) = Site::start().await?;
    site.cut_power(&[other])?;
    site.until("swarm volume ls | grep 'behind, down'").await?;
    site.verify().await?;
    site.boot(&[other]).await?;
    site.mirrored("data", 2).await?;

    site.cluster.node(primary).kill()?;
    let is_down = format!("\"$PROGRAM\" --data-dir n{other} node ls | grep box{primary}.*Down");
    site.until(&is_down).await?;
    // Longer than any silence that leads to a failover.
    let before = site.run("wc -l <acks/log").await?;
    site.until(&format!("(($(wc -l <acks/log) > {before} + 300))")).await?;
    site.cluster.node(primary).restart()?;
    assert_eq!(site.mirrored("data", 2).await?, primary);
    site.verify().await?;
    assert_eq!(site.runs().await?, 1);
    Ok(())
}

#[test(needs(SLOW_BOXES))]
async fn a_box_that_is_cut_off_freezes_its_writer_before_the_next_one_starts() -> Result<()> {
    let (mut site, primary, other) = Site::start().await?;
    site.cluster.node(primary).kill()?;
    site.unplug(primary, true)?;
    site.until("(($(sort -u acks/alive | wc -l) == 2))").await?;
    site.verify().await?;
    site.unplug(primary, false)?;
    site.cluster.node(primary).restart()?;
    assert_eq!(site.mirrored("data", 2).await?, other);
    site.verify().await?;
    assert_eq!(site.run("uniq acks/alive | wc -l").await?, "2", "the two writers have taken turns");
    Ok(())
}

#[test(needs(SLOW_BOXES))]
async fn no_flush_hangs_without_a_daemon_and_a_secondary() -> Result<()> {
    let (mut site, primary, other) = Site::start().await?;
    let mounts = swarm_volumes::mount_points::directory(&site.cluster.node(primary).dir);
    let flush =
        format!("dd if=/dev/zero count=1 conv=fsync of=$(echo {}/*.mirror)/file", mounts.display());
    site.on(primary, &flush).await?;
    site.cluster.node(primary).kill()?;
    site.cut_power(&[other])?;
    site.on(primary, &format!("! {flush}")).await?;
    site.cluster.node(primary).restart()?;
    site.verify().await
}

#[test(needs(SLOW_BOXES))]
async fn the_copies_go_on_without_a_quorum_also_after_a_reboot() -> Result<()> {
    let (mut site, primary, other) = Site::start().await?;
    // Within five seconds, each node stores that the copies are committed.
    site.until("(($(wc -l <acks/log) > 150))").await?;
    site.cut_power(&[0, 1, 2])?;
    site.on(other, "nft add table ip mesh '{ chain in { type filter hook input priority 0; udp dport 2377 drop; }; }'")
        .await?;
    site.boot(&[0, 1]).await?;
    site.writes().await?;
    site.on(other, "nft delete table ip mesh").await?;
    site.boot(&[2]).await?;
    site.verify().await?;
    assert_eq!(site.mirrored("data", 2).await?, primary);
    Ok(())
}

#[test(needs(SLOW_BOXES))]
async fn a_killed_process_and_a_lost_image_cost_no_write() -> Result<()> {
    let (mut site, primary, other) = Site::start().await?;
    processes::signal(site.mirror_process(primary)?.context("no process")?, Signal::KILL)?;
    site.until("(($(sort -u acks/alive | wc -l) == 2))").await?;
    site.verify().await?;
    assert_eq!(site.mirrored("data", 2).await?, primary);

    site.cluster.node(primary).lose_machine()?;
    site.run(&format!("rm -r n{primary}/volumes/mirrors")).await?;
    site.cluster.node(primary).restart()?;
    site.until(&format!("swarm volume ls | grep 'box{other} (primary)'")).await?;
    site.mirrored("data", 2).await?;
    site.verify().await
}

#[test(needs(SLOW_BOXES))]
async fn only_a_person_chooses_a_copy_that_is_behind() -> Result<()> {
    let (mut site, primary, other) = Site::start().await?;
    let manual = commands(&page("docs/run/mirrors.md")?, "Failures")?;
    let force = manual[0].replace("box2", &format!("box{other}")).replace("pgdata", "data");
    site.refuses(&force, "leave out --force").await?;
    site.cut_power(&[other])?;
    site.until("swarm volume ls | grep 'behind, down'").await?;
    site.run("swarm exec db sh -c 'echo late | busybox dd conv=fsync of=/data/late'").await?;
    site.cut_power(&[primary])?;
    site.boot(&[other]).await?;
    site.until(&format!("swarm volume ls 2>&1 | grep -F -- '{force}'")).await?;
    assert_eq!(site.runs().await?, 1);

    site.run(&format!("{force} 2>&1 | grep 'lacks the latest writes'")).await?;
    site.writes().await?;
    site.run("! swarm exec db cat /data/late").await?;
    site.boot(&[primary]).await?;
    assert_eq!(site.mirrored("data", 2).await?, other);
    let name = site.until("swarm volume backups data | grep -o 'diverged-[a-z0-9]*'").await?;
    site.run(&format!("swarm volume restore data --from {name} --into old")).await?;
    assert_eq!(
        site.run("swarm volume export old -o old.tar; tar -xOf old.tar ./late").await?,
        "late"
    );
    Ok(())
}

#[test(needs(SLOW_BOXES))]
async fn the_last_box_goes_on_after_a_recovery() -> Result<()> {
    let (mut site, primary, other) = Site::start().await?;
    site.cut_power(&[primary, 2])?;
    let report = site.until("swarm recover --yes").await?;
    assert!(report.contains(&format!("box{other}: data\nThat gives up all writes")), "{report}");
    assert!(!report.contains("stays on the excluded managers"), "{report}");
    site.verify().await?;
    site.run("swarm volume ls 2>&1 | grep 'no further node'").await.map(drop)
}

#[test(needs(SLOW_BOXES))]
async fn a_removed_box_is_replaced_and_two_volumes_fail_over_together() -> Result<()> {
    let mut site = Site::with_writer(3, CREATE).await?;
    let wal = "type=volume,source=wal,target=/wal,volume-opt=copies=2,volume-opt=size=32m";
    site.run(&format!("swarm service update --update-monitor 0s --mount-add {wal} db")).await?;
    let primary = site.mirrored("data", 2).await?;
    assert_eq!(site.mirrored("wal", 2).await?, primary);
    site.cut_power(&[primary])?;
    site.verify().await?;

    site.run(&format!("swarm node rm --force box{primary}")).await?;
    assert_eq!(site.mirrored("data", 2).await?, site.mirrored("wal", 2).await?);
    site.verify().await
}

/// Shuts these boxes down at the same time.
async fn shut_down(site: &mut Site, boxes: &[usize]) -> Result<()> {
    for number in boxes {
        site.cluster.node(*number).stop().await?;
    }
    let stops = boxes.iter().map(|it| site.on(*it, "swarm daemon --stop-tasks"));
    futures::future::try_join_all(stops).await?;
    assert_eq!(site.mirror_process(boxes[0])?, None);
    site.cut_power(boxes)
}

#[test(needs(SLOW_BOXES))]
async fn a_shutdown_keeps_unsynced_writes_and_does_not_hang_without_a_secondary() -> Result<()> {
    // Its stop takes longer than a secondary waits by itself.
    let script = "trap 'sleep 9; echo stopped >>/data/stops; exit' TERM; sleep 9999 & wait";
    let mut site = Site::empty(2).await?;
    site.run(&format!(
        "{CREATE}
        swarm service create --name db --monitor 0s --stop-grace-period 1h -v data:/data app:1 sh -c \"{script}\""
    ))
    .await?;
    let (first, stops) =
        (site.mirrored("data", 2).await?, "swarm exec db busybox wc -l /data/stops");
    shut_down(&mut site, &[first]).await?;
    assert_eq!(site.until(stops).await?, "1 /data/stops");

    site.boot(&[first]).await?;
    site.mirrored("data", 2).await?;
    shut_down(&mut site, &[0, 1]).await?;
    site.boot(&[0, 1]).await?;
    assert_eq!(site.until(stops).await?, "2 /data/stops");

    let primary = site.mirrored("data", 2).await?;
    site.run("swarm exec db sh -c 'echo unsynced >/data/note'").await?;
    site.cut_power(&[1 - primary, 2])?;
    let error = shut_down(&mut site, &[primary]).await.expect_err("it has lost writes");
    assert!(error.to_string().contains("keeps only its synced writes"), "{error}");
    assert_eq!(site.mirror_process(primary)?, None);
    site.cut_power(&[primary])?;
    site.boot(&[0, 1, 2]).await?;
    site.until(stops).await.map(drop)
}

#[test(needs(SLOW_BOXES))]
async fn after_a_restore_of_the_cluster_a_person_chooses_the_copy_of_a_worker() -> Result<()> {
    let mut site = Site::empty(3).await?;
    let create = "swarm service create --name db --monitor 0s -v data:/data -v $PWD/acks:/acks app:1 /bin/app";
    site.run(&format!("swarm node update --availability drain box0; {CREATE}; {create}")).await?;
    let first = site.mirrored("data", 2).await?;
    site.until("swarm node demote box1").await?;
    site.until("swarm node demote box2").await?;
    site.run("echo sesame >password; swarm backup create --password-file password saved").await?;
    // The backup names another primary than the last one.
    site.run(&format!("swarm volume move data --to box{}", 3 - first)).await?;
    site.verify().await?;

    site.cluster.node(0).lose_machine()?;
    site.run("find n0 -mindepth 1 -delete").await?;
    let [password, saved] =
        ["password", "saved"].map(|it| site.cluster.scratch().join(it).display().to_string());
    let restore = ["backup", "restore", "--foreground", "--password-file", &password, &saved];
    site.cluster.node(0).spawn(&restore)?;
    site.until("swarm volume ls 2>&1 | grep 'no copy is known to be current'").await?;
    let list = "swarm volume backups data | grep diverged-";
    site.until(&format!("(($({list} | wc -l) == 2))")).await?;
    let name = format!("$({list} | grep box{} | grep -o 'diverged-[a-z0-9]*')", 3 - first);
    site.run(&format!("swarm volume restore data --from {name}")).await?;
    site.until("swarm volume ls | grep '(primary), .* (current)'").await?;
    site.verify().await
}

#[test(needs(SLOW_BOXES))]
async fn a_box_that_a_recovery_has_excluded_unmounts_its_volume() -> Result<()> {
    let (mut site, primary, _other) = Site::start().await?;
    let mounts = swarm_volumes::mount_points::directory(&site.cluster.node(primary).dir);
    let is_mounted = format!("grep -F {} /proc/mounts", mounts.display());
    site.cut_power(&[2])?;
    site.unplug(primary, true)?;
    site.until("swarm recover --yes").await?;
    site.run(&is_mounted).await?;
    site.unplug(primary, false)?;
    site.until(&format!("! {is_mounted}")).await?;
    site.run(&format!("test -s n{primary}/volumes/mirrors/*/volume.ext4")).await.map(drop)
}

#[test(needs(SLOW_BOXES))]
async fn the_weekly_comparison_repairs_a_secondary_and_raises_a_problem() -> Result<()> {
    let (mut site, primary, other) = Site::start().await?;
    let (copy, block) = ("volumes/mirrors/*", "bs=64k count=1");
    site.run(&format!(
        "dd if=/dev/urandom of=$(echo n{other}/{copy}/volume.ext4) {block} seek=1000 conv=notrunc,fsync
        echo '\"2020-01-01T00:00:00.000Z\"' >$(echo n{primary}/{copy})/audited"
    ))
    .await?;
    site.cluster.node(primary).stop().await?;
    site.cluster.node(primary).restart()?;
    site.until("swarm volume ls 2>&1 | grep '1 blocks on box. differed'").await?;
    site.until("swarm alert ls >said; grep 'no-failover.*data' said").await?;
    site.until(&format!("cmp -i 64000k -n 64k n?/{copy}/volume.ext4")).await?;
    site.verify().await
}
