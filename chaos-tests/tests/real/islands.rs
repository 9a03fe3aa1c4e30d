//! A node without a leader keeps its tasks alive, and tells the truth about them.

use std::fs;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use swarm_chaos::real::site::Site;
use swarm_chaos::real::{Cluster, Swarm, busybox, wait_until};
use swarm_model::node::Role;

use crate::ingress::on;
use crate::networks::{prints, run};
use crate::reboots::booted;
use crate::support::SOON;

/// A server whose page has its secret, its address, and an `x` for each run that has seen its scratch volume.
const SERVER: &str = "printf x >>/scratch/runs; busybox mkdir /www || exit 9; echo started
    echo $(cat /run/secrets/key) $(hostname -i) $(cat /scratch/runs) >/www/index.html
    exec busybox httpd -f -p 8080 -h /www";

/// Waits until the published port of the worker shows a page that ends with `runs`. Returns the rest of the page.
async fn serves(site: &Site, runs: &str) -> Result<String> {
    let ask = ["timeout", "1", "wget", "-qO-", "http://10.66.0.2/"];
    wait_until(&format!("the page ends with {runs}"), SOON, async || {
        let page = String::from_utf8(on(site, 1, &ask).output().await.ok()?.stdout).ok()?;
        Some(page.trim().strip_suffix(&format!(" {runs}"))?.to_owned())
    })
    .await
}

/// Waits until the log of `web` on the node in `dir` has exactly `starts` starts.
async fn has_logged(dir: &Path, starts: usize) -> Result<()> {
    let mut last = String::new();
    wait_until(&format!("the log has {starts} starts"), SOON, async || {
        last = run(dir, "service logs web").await.ok()?;
        (last.matches("started").count() == starts).then_some(())
    })
    .await
    .map_err(|error| error.context(last))
}

/// Kills the program of `service` on the node in `dir`.
async fn crash(dir: &Path, service: &str) -> Result<()> {
    let pid = run(dir, &format!("service ps {service} --stale --format {{{{.PID}}}}")).await?;
    let pid = rustix::process::Pid::from_raw(pid.trim().parse()?).context("no process")?;
    Ok(rustix::process::kill_process(pid, rustix::process::Signal::KILL)?)
}

#[test(needs(SITE))]
async fn a_worker_alone_restarts_a_container_after_a_crash_and_after_a_reboot() -> Result<()> {
    let (site, mut cluster) = (Site::build(2)?, Cluster::empty()?);
    site.start(&mut cluster, None).await?;
    site.start(&mut cluster, Some(Role::Worker)).await?;
    cluster.settled().await?;
    let (manager, worker) = (cluster.nodes()[0].dir.clone(), cluster.nodes()[1].dir.clone());
    let image = busybox(cluster.scratch(), "app", SERVER)?;
    run(&manager, &format!("image import {} app:1", image.display())).await?;
    Swarm::at(&manager, &["secret", "create", "key", "-"]).run_with(b"sesame").await?.ok()?;
    run(&manager, "network create shop").await?;
    let create = "service create --name web --constraint node.role==worker --secret key --network shop \
        --publish 80:8080 --mount type=volume,target=/scratch app:1 /bin/app";
    run(&manager, create).await?;
    let page = serves(&site, "x").await?;
    ensure!(page.starts_with("sesame 10."), "{page}");
    let task = run(&worker, "service ps web -q --no-trunc").await?;

    // The crash comes before the worker has noticed the loss.
    cluster.node(0).lose_machine()?;
    crash(&worker, "web").await?;
    ensure!(serves(&site, "xx").await? == page, "the secret or the address has changed");
    // A line that is still in its pipe would be lost with the machine.
    has_logged(&worker, 2).await?;

    cluster.node(1).lose_machine()?;
    let id = cluster.scratch().join("boot_id");
    fs::write(&id, "5f2d4f2c-6f0e-4a63-9f0b-000000000002\n")?;
    let enter = ["nsenter".to_owned(), format!("--net=/run/netns/{}", site.network("1"))];
    cluster.node(1).wrap([enter.to_vec(), booted(&id.display().to_string())].concat());
    cluster.node(1).restart()?;
    ensure!(serves(&site, "xxx").await? == page, "the secret or the address has changed");
    prints(&worker, "exec web.1 cat /scratch/runs", "xxx").await?;
    has_logged(&worker, 3).await?;

    cluster.node(0).restart()?;
    prints(&manager, "service ps web --format {{.State}}/{{.Restarts}}", "Running/1").await?;
    ensure!(run(&manager, "service ps web -q --no-trunc").await? == task, "the task was replaced");
    serves(&site, "xxx").await.map(drop)
}

#[test]
async fn a_manager_without_a_majority_follows_the_restart_policy_and_shows_it() -> Result<()> {
    let mut cluster = Cluster::start(3, 0).await?;
    let dir = cluster.nodes()[0].dir.clone();
    let node = cluster.nodes()[0].info().await?.node_id;
    let create = format!("service create --constraint node.id=={node} --runtime process");
    run(&dir, &format!("{create} --name late --restart-delay 1h -- /bin/sleep 600")).await?;
    let once = format!("{create} --name once --restart-max-attempts 1 -- /bin/sh -c");
    let script = "printf x >>runs; echo run $(cat runs); exec sleep 600";
    let words: Vec<_> = once.split(' ').chain([script]).collect();
    Swarm::at(&dir, &words).run().await?.ok()?;
    let follow = Swarm::at(&dir, &["service", "logs", "--follow", "once.1"]);
    let mut follower = follow.start()?;
    for number in [1, 2] {
        cluster.node(number).lose_machine()?;
    }
    crash(&dir, "late").await?;
    crash(&dir, "once").await?;

    let show = "--format {{.State}}/{{.Restarts}}/{{.Error}}";
    prints(&dir, &format!("service ps late {show}"), "Restarting/1/ended by SIGKILL").await?;
    prints(&dir, "service ls --filter name=late --format {{.Replicas}}", "0/1").await?;
    let refused = Swarm::at(&dir, &["exec", "late.1", "true"]).run().await?;
    ensure!(refused.stderr.contains("is being restarted: ended by SIGKILL"), "{refused:?}");
    prints(&dir, &format!("service ps once {show}"), "Running/1/").await?;
    let output = follower.stdout.take().context("stdout is not a pipe")?;
    tokio::time::timeout(SOON, shows(output, "run xx"))
        .await
        .context("the follower got no line")??;
    crash(&dir, "once").await?;
    prints(&dir, "service ps once --format {{.State}}", "Failed").await?;

    // The leader learns that the only attempt is used up.
    for number in [1, 2] {
        cluster.node(number).restart()?;
    }
    let other = cluster.nodes()[1].dir.clone();
    wait_until("the cluster knows of the attempts", Duration::from_secs(60), async || {
        let tasks = run(&other, "service ps once --no-trunc").await.ok()?;
        (tasks.contains("restarts are used up") && tasks.lines().count() == 2).then_some(())
    })
    .await
}

/// Reads `output` up to a line with `text`.
async fn shows(output: tokio::process::ChildStdout, text: &str) -> Result<()> {
    let mut lines = tokio::io::AsyncBufReadExt::lines(tokio::io::BufReader::new(output));
    while !lines.next_line().await?.context("the output has ended")?.contains(text) {}
    Ok(())
}
