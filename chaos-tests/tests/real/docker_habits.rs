//! Behaviour of dockerd that scripts and tools rely on.

use std::fs;
use std::process::Stdio;
use std::time::{Duration, UNIX_EPOCH};

use anyhow::{Context as _, Result, ensure};
use http::Method;
use swarm_chaos::real::{Client, Swarm, wait_until};
use tokio::io::{AsyncBufReadExt as _, BufReader};
use tokio::time::timeout;

use crate::docker_run::node;
use crate::support::{SOON, fails};

#[test(needs(CONTAINERS, NETWORKS, DOCKER))]
async fn background_processes_of_exec_run_until_the_container_ends() -> Result<()> {
    let (_cluster, docker) = node().await?;
    // The duration identifies the job among the processes of this machine.
    let seconds = 43_000_000 + std::process::id();
    let command = format!("sleep\0{seconds}\0").into_bytes();
    let jobs = || {
        let all = fs::read_dir("/proc").ok()?.flatten();
        let commands = all.filter_map(|it| fs::read(it.path().join("cmdline")).ok());
        Some(commands.filter(|it| *it == command).count())
    };
    for pids in ["", "host"] {
        docker
            .run(&format!("run -d --name web --network none --pid={pids} app:1 /bin/app"))
            .await?;
        // As with dockerd, the session waits a moment for the output of a job.
        docker
            .shows("exec web sh -c (sleep 0.5; echo soon) & echo begun", &["begun", "soon"])
            .await?;
        // This job writes to the output of a session that has ended.
        let job = format!(
            "(until test -e /go; do sleep 0.1; done; echo late; echo on >/on; sleep {seconds}) &"
        );
        ensure!(docker.run(&format!("exec web sh -c {job} echo begun")).await? == "begun\n");
        docker.run("exec web sh -c : >/go").await?;
        docker.shows("exec web cat /on", &["on"]).await?;
        wait_until("the job runs", SOON, async || (jobs()? > 0).then_some(())).await?;
        let execs = "inspect --format {{range.ExecIDs}}x{{end}}. web";
        docker.run("exec -d web sleep 1000").await?;
        docker.shows(execs, &["x."]).await?;
        docker.run("rm -f web").await?;
        wait_until("the job has ended", SOON, async || (jobs()? == 0).then_some(())).await?;
    }
    Ok(())
}

#[test(needs(CONTAINERS, NETWORKS, DOCKER))]
async fn an_image_can_be_removed_right_after_its_container() -> Result<()> {
    let (cluster, docker) = node().await?;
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

#[test(needs(CONTAINERS, NETWORKS, DOCKER))]
async fn the_log_driver_none_stores_no_output() -> Result<()> {
    let (cluster, docker) = node().await?;
    for (driver, stored) in [("local", "private\n"), ("none", "")] {
        let options = format!("--name {driver} --network none --log-driver {driver}");
        ensure!(
            docker.run(&format!("run {options} app:1 sh -c echo private")).await? == "private\n"
        );
        let logs = Swarm::at(&cluster.nodes()[0].dir, &["service", "logs", "--raw", driver]);
        assert_eq!(logs.run().await?.ok()?, stored);
        let job = format!("service create --mode replicated-job --name job-{driver}");
        docker.run(&format!("{job} --log-driver {driver} app:1 sh -c echo private")).await?;
        assert_eq!(docker.run(&format!("service logs --raw job-{driver}")).await?, stored);
    }
    fails(&docker.try_run("logs none").await?, 1, "does not support reading")
}

#[test(needs(CONTAINERS, NETWORKS, DOCKER))]
async fn the_task_of_a_service_has_container_events() -> Result<()> {
    let (_cluster, docker) = node().await?;
    let format = "{{.Action}}:{{.Actor.Attributes.name}}:{{.Actor.Attributes.exitCode}}";
    let mut events = docker.command(&format!("events --since 0 -f label=a=b --format {format}"));
    let mut events = events.stdout(Stdio::piped()).spawn()?;
    let mut lines = BufReader::new(events.stdout.take().context("no output")?).lines();
    let mut next = async || timeout(SOON, lines.next_line()).await??.context("the events ended");
    let options = "--name web --mode global --network host --container-label a=b";
    docker.run(&format!("service create -d {options} app:1 /bin/app")).await?;
    let created = next().await?;
    let name = docker.run("ps --format {{.Names}}").await?.trim().to_owned();
    assert_eq!(created, format!("create:{name}:<no value>"));
    assert_eq!(next().await?, format!("start:{name}:<no value>"));
    docker.shows(&format!("logs {name}"), &["start 1"]).await?;
    docker.run("service rm web").await?;
    assert_eq!(next().await?, format!("die:{name}:7"));
    assert_eq!(next().await?, format!("destroy:{name}:<no value>"));
    Ok(())
}

#[test(needs(CONTAINERS, NETWORKS, DOCKER))]
async fn the_client_can_squash_a_build() -> Result<()> {
    let (cluster, docker) = node().await?;
    let context = cluster.scratch().join("context");
    fs::create_dir(&context)?;
    fs::write(context.join("Dockerfile"), "FROM app:1\nCOPY Dockerfile /a\nCOPY Dockerfile /b\n")?;
    let mut build = docker.command(&format!("build --squash -t app:2 {}", context.display()));
    let built = timeout(SOON, build.env("DOCKER_BUILDKIT", "0").output()).await??;
    ensure!(built.status.success(), "{}", String::from_utf8_lossy(&built.stderr));
    // One character for each layer.
    docker.shows("image inspect --format {{range.RootFS.Layers}}x{{end}} app:2", &["xx"]).await?;

    // The filter `ancestor` includes derived images.
    docker.run("create --name base --network none app:1 sh").await?;
    docker.run("create --name built --network none app:2 sh").await?;
    docker.run("commit base app:3").await?;
    docker.run("create --name committed --network none app:3 sh").await?;
    let list = "ps -a --format {{.Names}} --filter ancestor";
    docker.shows(&format!("{list}=app:1"), &["committed", "built", "base"]).await?;
    docker.shows(&format!("{list}=app:2"), &["built"]).await
}

#[test(needs(CONTAINERS, NETWORKS, DOCKER))]
async fn a_refusal_waits_for_the_body_of_its_request() -> Result<()> {
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

    let (cluster, _docker) = node().await?;
    let mut stream =
        tokio::net::UnixStream::connect(cluster.nodes()[0].dir.join("docker.sock")).await?;
    // The socket cannot buffer this body, so the write fails unless the node reads it.
    let body = " ".repeat(1 << 20);
    let head = "POST /swarm/join HTTP/1.1\r\nHost: docker\r\nConnection: close";
    stream
        .write_all(format!("{head}\r\nContent-Length: {}\r\n\r\n{body}", body.len()).as_bytes())
        .await?;
    let mut answer = String::new();
    timeout(SOON, stream.read_to_string(&mut answer)).await??;
    ensure!(answer.contains("swarm join"), "{answer}");
    Ok(())
}

#[test(needs(CONTAINERS, NETWORKS, DOCKER))]
async fn stack_takes_no_volume_from_a_container_of_compose() -> Result<()> {
    let (cluster, docker) = node().await?;
    let create = "create --name db --network none --label com.docker.compose.project=shop";
    docker.run(&format!("{create} -v shop_db:/db app:1 /bin/app")).await?;
    let file = cluster.scratch().join("compose.yaml");
    fs::write(
        &file,
        "version: '3.8'\nservices: {db: {image: 'app:1', command: /bin/app, volumes: ['db:/db']}}\n\
         volumes: {db: {}}",
    )?;
    let deploy = format!("stack deploy --detach -c {} shop", file.display());
    let dir = &cluster.nodes()[0].dir;
    let refused = crate::networks::run(dir, &deploy).await;
    ensure!(format!("{refused:?}").contains("in use by the Docker Compose project"), "{refused:?}");
    let refused =
        docker.run(&format!("stack deploy --resolve-image never -c {} shop", file.display())).await;
    ensure!(format!("{refused:?}").contains("in use by the Docker Compose project"), "{refused:?}");
    docker.run("network rm shop_default").await?;
    docker.run("rm db").await?;
    crate::networks::run(dir, &deploy).await.map(drop)
}

#[test(needs(CONTAINERS, NETWORKS, DOCKER))]
async fn compose_can_read_the_output_of_a_restarted_container() -> Result<()> {
    let (_cluster, docker) = node().await?;
    let run = "run -d --network none --label com.docker.compose.project=shop";
    let mut events = docker.command("events --since 0 -f event=die --format {{.TimeNano}}");
    let mut events = events.stdout(Stdio::piped()).spawn()?;
    let mut lines = BufReader::new(events.stdout.take().context("no output")?).lines();
    let mut next = async || timeout(SOON, lines.next_line()).await??.context("the events ended");
    docker.run(&format!("{run} --restart on-failure:1 app:1 sh -c exit 1")).await?;
    next().await?;
    // Compose stops reading at the last `die`.
    let died = UNIX_EPOCH + Duration::from_nanos(next().await?.parse()?);
    let delay = died.elapsed()?;

    // Compose reads the log from `StartedAt` on, which must not be the time of the next start.
    docker.run(&format!("{run} --name web --restart always app:1 sh -c echo up; exit 1")).await?;
    let started = wait_until("the container waits for a restart", SOON, async || {
        let format = "{{.State.Status}}@{{.State.FinishedAt}}@{{.State.StartedAt}}";
        let state = docker.run(&format!("inspect --format {format} web")).await.ok()?;
        Some(state.trim().strip_prefix("restarting@")?.to_owned())
    })
    .await?;
    let (finished, started) = started.split_once('@').context("no times")?;
    ensure!(
        started <= finished && delay >= Duration::from_millis(400),
        "ran from {started} to {finished}; `die` came after {delay:?}"
    );
    Ok(())
}

#[test(needs(CONTAINERS, NETWORKS, DOCKER))]
async fn leaving_removes_nothing_that_another_client_has_made() -> Result<()> {
    let (cluster, docker) = node().await?;
    let swarm = async |line: &str| {
        let words = Vec::from_iter(line.split(' '));
        Swarm::at(&cluster.nodes()[0].dir, &words).run().await?.ok()
    };
    let file = cluster.scratch().join("content");
    fs::write(&file, "content")?;
    for kind in ["secret", "config"] {
        swarm(&format!("{kind} create native {}", file.display())).await?;
        docker.run(&format!("{kind} create own {}", file.display())).await?;
        let labels = docker.run(&format!("{kind} inspect -f {{{{.Spec.Labels}}}} own")).await?;
        assert_eq!(labels, "map[]\n");
    }
    swarm("service create -d --name native --replicas 0 app:1 /bin/app").await?;
    docker.run("service create -d --name own --replicas 0 app:1 /bin/app").await?;

    fails(&docker.try_run("swarm leave --force").await?, 1, "service native was not made by")?;
    assert_eq!(swarm("service ls -q").await?.lines().count(), 2);
    swarm("service rm native").await?;
    docker.run("swarm leave --force").await?;
    for kind in ["secret", "config"] {
        swarm(&format!("{kind} inspect native")).await?;
        ensure!(swarm(&format!("{kind} inspect own")).await.is_err(), "the {kind} is left");
    }
    Ok(())
}

#[test(needs(LONG, CONTAINERS, NETWORKS, DOCKER))]
async fn leaving_removes_the_network_of_a_task_that_does_not_stop() -> Result<()> {
    let (_cluster, docker) = node().await?;
    docker.run("network create -d overlay shop").await?;
    // As process 1, `sleep` ignores its stop signal.
    let options = "--name slow --network shop --stop-grace-period 1h";
    docker.run(&format!("service create -q {options} app:1 sleep 86400")).await?;
    docker.run("swarm leave --force").await?;
    let left = docker.run("network ls --format {{.Name}}").await?;
    ensure!(!left.contains("shop"), "{left}");
    Ok(())
}

#[test(needs(CONTAINERS, NETWORKS, DOCKER))]
async fn a_connected_container_has_an_address_of_the_range_at_once() -> Result<()> {
    let (_cluster, docker) = node().await?;
    docker.run("network create --subnet 172.30.41.0/24 --ip-range 172.30.41.64/30 shop").await?;
    docker.run("run -d --name web app:1 /bin/app").await?;
    let pid = docker.run("inspect -f {{.State.Pid}} web").await?;
    let has_address = || -> Result<bool> {
        let routes = fs::read_to_string(format!("/proc/{}/net/fib_trie", pid.trim()))?;
        Ok(routes.contains("172.30.41.65\n"))
    };
    for _round in 0..3 {
        docker.run("network connect shop web").await?;
        ensure!(has_address()?, "the address is missing");
        docker.run("network disconnect shop web").await?;
        ensure!(!has_address()?, "the address is left");
    }
    Ok(())
}

#[test(needs(CONTAINERS, NETWORKS, DOCKER))]
async fn a_long_name_of_compose_run_is_shortened() -> Result<()> {
    let (_cluster, docker) = node().await?;
    docker.run("network create shop").await?;
    let name = format!("{}-run-0123456789ab", "a".repeat(60));
    let options = format!("--name {name} --network shop --network-alias {name} app:1 /bin/app");
    ensure!(docker.try_run(&format!("create {options}")).await?.code != 0, "a user's name is cut");
    let id = docker.run(&format!("create -l com.docker.compose.oneoff=True {options}")).await?;
    let shown = docker.run(&format!("inspect -f {{{{.Name}}}} {}", id.trim())).await?;
    assert_eq!(shown, format!("/{}-run-0123456789ab\n", "a".repeat(46)));
    Ok(())
}
