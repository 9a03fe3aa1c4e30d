//! Behaviour of dockerd that scripts and tools rely on.

use anyhow::{Result, ensure};
use http::Method;
use swarm_chaos::real::{Client, Swarm, wait_until};

use crate::docker_run::{NEEDS, node};
use crate::support::{SOON, fails, skip};

#[tokio::test(flavor = "multi_thread")]
async fn background_processes_of_exec_run_until_the_container_ends() -> Result<()> {
    let Some((cluster, docker)) = node().await? else { return skip(NEEDS) };
    let jobs = || {
        let all = cluster.nodes()[0].task_processes().ok()?;
        Some(all.iter().filter(|it| it.command.contains("sleep 43212")).count())
    };
    for pids in ["", "host"] {
        docker
            .run(&format!("run -d --name web --network none --pid={pids} app:1 /bin/app"))
            .await?;
        // The job writes to the output of a session that has ended.
        let job = "(until test -e /go; do sleep 0.1; done; echo late; echo on >/on; sleep 43212) &";
        ensure!(docker.run(&format!("exec web sh -c {job} echo begun")).await? == "begun\n");
        docker.run("exec web sh -c : >/go").await?;
        docker.shows("exec web cat /on", &["on"]).await?;
        wait_until("the job runs", SOON, async || (jobs()? > 0).then_some(())).await?;
        docker.run("rm -f web").await?;
        wait_until("the job has ended", SOON, async || (jobs()? == 0).then_some(())).await?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn an_image_can_be_removed_right_after_its_container() -> Result<()> {
    let Some((cluster, docker)) = node().await? else { return skip(NEEDS) };
    // Starting the client between two requests would hide the race.
    let socket = cluster.nodes()[0].dir.join("docker.sock");
    let mut client = Client::new(&socket, cluster.tasks().clone()).with_patience(SOON);
    docker.run("create --name base --network none app:1 /bin/app").await?;
    for _round in 0..10 {
        docker.run("commit base other:1").await?;
        docker.run("run -d --name web --network none other:1").await?;
        for target in ["/containers/web?force=1", "/images/other:1"] {
            let reply = client.send(Method::DELETE, target, Vec::new()).await?;
            ensure!(reply.status.is_success(), "{target}: {:?}", reply.body);
        }
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn the_log_driver_none_stores_no_output() -> Result<()> {
    let Some((cluster, docker)) = node().await? else { return skip(NEEDS) };
    for (driver, stored) in [("local", "private\n"), ("none", "")] {
        let options = format!("--name {driver} --network none --log-driver {driver}");
        ensure!(
            docker.run(&format!("run {options} app:1 sh -c echo private")).await? == "private\n"
        );
        let logs = Swarm::at(&cluster.nodes()[0].dir, &["service", "logs", "--raw", driver]);
        assert_eq!(logs.run().await?.ok()?, stored);
    }
    fails(&docker.try_run("logs none").await?, 1, "does not support reading")
}
