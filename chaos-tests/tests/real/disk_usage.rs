//! `swarm system df` and Docker's commands show what takes the space on a node's disk.

use anyhow::{Result, ensure};
use swarm_chaos::real::{Cluster, Swarm, busybox, wait_until};

use crate::docker::Docker;
use crate::support::SOON;

#[test(needs(CONTAINERS, DOCKER))]
async fn layers_volumes_and_logs_have_their_sizes_until_they_are_removed() -> Result<()> {
    let cluster = Cluster::start(1, 0).await?;
    let dir = cluster.nodes()[0].dir.clone();
    let run =
        async |line: &str| Swarm::at(&dir, &line.split(' ').collect::<Vec<_>>()).run().await?.ok();
    let script = "fill() { busybox head -c $((1048576 * $1)) /dev/zero; }\n\
                  fill 3 >/file; fill 5 >/data/file; busybox seq 40000; exec sleep 86400";
    let files = busybox(cluster.scratch(), "app", script)?;
    run(&format!("image import {} app:1", files.display())).await?;
    run("service create -d --name web --stop-grace-period 1s -v d:/data app:1 /bin/app").await?;
    let mib = async |item: &str| {
        let all = run("system df -v --format {{.Type}}/{{.Name}}={{.Size}}").await.ok()?;
        let size = all.lines().find_map(|line| line.strip_prefix(item)?.strip_prefix('='))?;
        size.parse::<u64>().ok().map(|bytes| bytes >> 20)
    };
    wait_until("the task has written", SOON, async || mib("logs/web.1").await.filter(|it| *it > 0))
        .await?;
    assert_eq!((mib("containers/web.1").await, mib("volumes/d").await), (Some(3), Some(5)));
    ensure!(mib("images/app:1").await > Some(0) && mib("state/log").await > Some(0));
    let has_inodes = rustix::fs::statvfs(&dir)?.f_files > 0;
    assert_eq!(run("system df").await?.trim_end().ends_with(" inodes"), has_inodes);
    let docker = Docker::of(&dir, cluster.scratch()).await?;
    let (list, all) = (docker.run("ps -s").await?, docker.run("system df").await?);
    ensure!(list.contains(" 3.1") && list.contains("MB (virtual "), "{list}");
    ensure!(all.contains(" 3.1") && all.contains(" 5.2"), "{all}");

    // The program ignores its stop signal, so it runs until its grace period ends.
    run("service scale web=0").await?;
    ensure!(cluster.nodes()[0].task_processes()?.is_empty(), "scale has not waited");
    run("service scale --monitor 0s web=1").await?;
    run("service rm web").await?;
    ensure!(cluster.nodes()[0].task_processes()?.is_empty(), "rm has not waited");
    let all = run("system df --format {{.Type}}={{.Active}}").await?;
    ensure!(all.contains("volumes=0") && all.contains("containers=0"), "{all}");
    Ok(())
}
