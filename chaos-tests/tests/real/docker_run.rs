//! Standalone containers and images with Docker's client.

use std::fs::{self, File};
use std::os::unix::fs::FileTypeExt as _;
use std::path::Path;

use anyhow::{Context as _, Result, ensure};
use swarm_chaos::real::{Cluster, Registry, busybox, wait_until};

use crate::docker::Docker;
use crate::reboots::booted;
use crate::support::SOON;

/// The program of the image: counts its starts in a file, and runs until it is stopped.
const PROGRAM: &str = "trap 'exit 7' TERM; echo x >>/starts; echo start $(busybox wc -l </starts); \
    while :; do sleep 0.1; done";
const STATE: &str = "inspect --format {{.State.Status}}:{{.State.ExitCode}}";

/// Starts one node with the image `app:1`.
pub(crate) async fn node() -> Result<(Cluster, Docker)> {
    let cluster = Cluster::start(1, 0).await?;
    let docker = Docker::of(&cluster.nodes()[0].dir, cluster.scratch()).await?;
    let image = busybox(cluster.scratch(), "app", PROGRAM)?;
    docker.run(&format!("import {} app:1", image.display())).await?;
    Ok((cluster, docker))
}

#[test(needs(CONTAINERS, NETWORKS, DOCKER))]
async fn run_connects_the_client_with_the_program() -> Result<()> {
    let (cluster, docker) = node().await?;
    let run = "run --rm --network none";
    let ended = docker
        .try_run(&format!("{run} -e A=1 app:1 sh -c busybox printf $A; echo 2 >&2; exit 3"))
        .await?;
    ensure!((ended.code, &*ended.stdout, &*ended.stderr) == (3, "1", "2\n"), "{ended:?}");
    for (program, code) in [("missing", 127), ("/version", 126)] {
        let ended = docker.try_run(&format!("{run} app:1 {program}")).await?;
        ensure!(ended.code == code && ended.stderr.starts_with("docker: "), "{ended:?}");
    }
    ensure!(docker.run(&format!("{run} -t app:1 sh -c test -t 1 && echo yes")).await? == "yes\r\n");
    let tmpfs = "--tmpfs /run:rw,noexec,nosuid,size=64m";
    let facts =
        docker.run(&format!("{run} {tmpfs} app:1 cat /proc/self/status /proc/mounts")).await?;
    ensure!(
        facts.contains("NoNewPrivs:\t0") && facts.contains("/run tmpfs rw,nosuid,nodev,noexec"),
        "{facts}"
    );

    // More data than all pipes and sockets along the way can buffer.
    let (data, file) = (fs::read("/bin/busybox")?, Path::new("/bin/busybox"));
    for init in ["--init=false", "--init"] {
        let mut command = docker.command(&format!("{run} -i {init} app:1 cat"));
        let output =
            tokio::time::timeout(SOON * 3, command.stdin(File::open(file)?).output()).await??;
        ensure!(
            output.status.success() && output.stdout == data,
            "{init}: {} bytes",
            output.stdout.len()
        );
    }

    docker.shows("ps -aq", &[]).await?;
    let files = cluster.nodes()[0].dir.join("containers");
    wait_until("the files of removed containers are deleted", SOON, async || {
        fs::read_dir(&files).ok()?.next().is_none().then_some(())
    })
    .await?;

    let archive = cluster.scratch().join("saved.tar");
    docker.run("tag app:1 other:2").await?;
    docker.run(&format!("save -o {} other:2", archive.display())).await?;
    docker.run("rmi other:2").await?;
    docker.shows("images --format {{.Repository}}:{{.Tag}}", &["app:1"]).await?;
    ensure!(
        docker.run(&format!("load -i {}", archive.display())).await? == "Loaded image: other:2\n"
    );
    let events = "events --since 0 --until 0s --filter type=image --format {{.Action}}";
    docker.shows(&format!("{events} --filter image=other"), &["tag"]).await?;
    docker.run("rmi app:1 other:2").await?;
    let registry = Registry::start()?;
    let image = registry.image(vec![fs::read(busybox(cluster.scratch(), "pulled", "")?)?]);
    let name = registry.tag(&image, "stable");
    ensure!(docker.try_run(&format!("pull {name}-missing")).await?.code == 1);
    docker.run(&format!("pull {name}")).await?;
    docker.shows(events, &["tag", "untag", "untag", "untag", "delete", "pull"]).await
}

#[test(needs(CONTAINERS, NETWORKS, DOCKER))]
async fn a_container_keeps_its_files_until_it_is_removed() -> Result<()> {
    let (cluster, docker) = node().await?;
    let note = cluster.scratch().join("note");
    fs::write(&note, "before the start")?;
    docker.run("create --name a --stop-timeout 60 app:1 /bin/app").await?;
    docker.shows(&format!("{STATE} a"), &["created:0"]).await?;
    docker.run(&format!("cp {} a:/", note.display())).await?;
    docker.run("start a").await?;
    docker.shows("logs a", &["start 1"]).await?;
    let ended = docker.try_run("exec a sh -c cat /note; exit 4").await?;
    ensure!(ended.code == 4 && ended.stdout == "before the start", "{ended:?}");
    ensure!(docker.run("top a").await?.contains("/bin/app"));
    ensure!(docker.run("stats --no-stream --format {{.Name}}").await? == "a\n");
    ensure!(docker.try_run("rm a").await?.stderr.contains("is running"));
    ensure!(docker.try_run("create --name a app:1 sh").await?.stderr.contains("already in use"));
    ensure!(docker.run("service ls -q").await?.is_empty());

    docker.run("restart a").await?;
    docker.shows("logs a", &["start 1", "start 2"]).await?;
    ensure!(docker.run("logs --tail 1 a").await? == "start 2\n");
    docker.run("stop a").await?;
    ensure!(docker.run(&format!("{STATE} a")).await? == "exited:7\n");
    docker.run(&format!("cp a:/starts {}", note.display())).await?;
    ensure!(fs::read_to_string(&note)? == "x\nx\n");

    docker.run("rename a b").await?;
    docker.run("start b").await?;
    docker.run("pause b").await?;
    docker.run("unpause b").await?;
    // A request that is refused or changes nothing has no event.
    ensure!(docker.try_run("unpause b").await?.code == 1);
    ensure!(docker.try_run("kill --signal NOTHING b").await?.code == 1);
    docker.run("kill b").await?;
    docker.run("stop b").await?;
    ensure!(docker.run("wait b").await? == "137\n");
    docker.run("rm b").await?;
    let events = "events --since 0 --until 0s --filter type=container --format {{.Action}}";
    let expected = "create start kill die stop start restart kill die stop start pause unpause kill die destroy";
    docker.shows(events, &expected.split(' ').collect::<Vec<_>>()).await
}

#[test(needs(CONTAINERS, NETWORKS, DOCKER))]
async fn containers_have_names_ports_and_health() -> Result<()> {
    let (_cluster, docker) = node().await?;
    docker.run("network create shop").await?;
    let options =
        "--network shop --network-alias www -p 80 --health-cmd cat\t/well --health-interval 100ms";
    docker.run(&format!("run -d --name web {options} app:1 busybox httpd -f -p 80 -h /")).await?;
    // An unhealthy container is not stopped, and keeps its name.
    let health = "inspect --format {{.State.Health.Status}} web";
    docker.shows(health, &["unhealthy"]).await?;
    docker
        .shows("run --rm --network shop app:1 busybox wget -qO- http://www/version", &["app"])
        .await?;
    docker.run("exec web busybox touch /well").await?;
    docker.shows(health, &["healthy"]).await?;
    let port = docker.run("port web 80").await?;
    let port = port.trim().strip_prefix("0.0.0.0:").with_context(|| port.clone())?;
    docker
        .shows(
            &format!(
                "run --rm --network host app:1 busybox wget -qO- http://127.0.0.1:{port}/version"
            ),
            &["app"],
        )
        .await?;
    let refused = docker.try_run(&format!("run -d -p {port}:80 app:1 sh")).await?;
    ensure!(refused.stderr.contains("did not start"), "{refused:?}");

    // Each start takes a free port of a range. The first port is that of `web`.
    let first: u16 = port.parse()?;
    for name in ["a", "b"] {
        let range = format!("127.0.0.1:{first}-{}:80", first + 20);
        docker.run(&format!("create --name {name} -p {range} app:1 /bin/app")).await?;
    }
    tokio::try_join!(docker.run("start a"), docker.run("start b"))?;
    let chosen = [docker.run("port a 80").await?, docker.run("port b 80").await?];
    let is_in_range = |it: &String| (1..=20).any(|n| *it == format!("127.0.0.1:{}\n", first + n));
    ensure!(chosen[0] != chosen[1] && chosen.iter().all(is_in_range), "{chosen:?}");
    Ok(())
}

#[test(needs(CONTAINERS, NETWORKS, DOCKER))]
async fn restart_policies_survive_a_reboot() -> Result<()> {
    let (mut cluster, docker) = node().await?;
    let run = "run -d --network none";
    docker
        .run(&format!("{run} --name fails --restart on-failure:2 app:1 sh -c echo try; exit 5"))
        .await?;
    // The program's first run exits successfully, but the container is restarted anyway.
    let twice = "test -e /again && exec /bin/app; echo >/again";
    docker.run(&format!("{run} --name always --restart always app:1 sh -c {twice}")).await?;
    docker.run(&format!("{run} --name once app:1 /bin/app")).await?;
    docker.run(&format!("{run} --name stopped --restart unless-stopped app:1 /bin/app")).await?;
    docker.run("kill stopped").await?;
    docker.shows("logs always", &["start 1"]).await?;
    docker.shows(&format!("{STATE} fails"), &["exited:5"]).await?;
    docker.shows("logs fails", &["try"; 3]).await?;

    cluster.node(0).lose_machine()?;
    let id = cluster.scratch().join("boot_id");
    fs::write(&id, "5f2d4f2c-6f0e-4a63-9f0b-000000000003\n")?;
    cluster.node(0).wrap(booted(&id.display().to_string()));
    cluster.node(0).restart()?;
    docker.shows("exec always cat /starts", &["x", "x"]).await?;
    docker.shows(&format!("{STATE} once stopped"), &["exited:255", "exited:137"]).await
}

#[test(needs(CONTAINERS, NETWORKS, DOCKER))]
async fn a_copy_of_a_whole_container_has_the_files_behind_pipes_and_devices() -> Result<()> {
    let (cluster, docker) = node().await?;
    docker.run("run -d --name a --network none app:1 sleep 1000").await?;
    let long = "z.".repeat(60);
    docker
        .run(&format!(
            "exec a sh -c busybox mkfifo /m; echo last >/{long}; busybox ln -s {long} /link"
        ))
        .await?;
    for (from, to) in [("/.", "contents"), ("/", "root")] {
        let copy = cluster.scratch().join(to);
        docker.run(&format!("cp a:{from} {}", copy.display())).await?;
        ensure!(fs::read_to_string(copy.join("link")).context(from)? == "last\n");
        ensure!(fs::symlink_metadata(copy.join("m"))?.file_type().is_fifo());
        ensure!(fs::read_dir(copy.join("proc"))?.next().is_none(), "/proc was copied");
    }
    Ok(())
}
