//! Tests servers that listen on published ports of their node: how tasks get and keep these ports, and what
//! happens when a port is taken.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use anyhow::{Context as _, Result, ensure};
use rustix::process::Signal;
use swarm_chaos::real::processes::signal;
use swarm_chaos::real::{Cluster, Swarm, wait_until};
use tokio::io::AsyncReadExt as _;
use tokio::net::{TcpListener, TcpStream};

use crate::support::{SOON, fails};

/// A server that sends its name to each connection on its published port. It exits if the port is taken.
const SERVER: &str = r#"use IO::Socket::INET; my $l = IO::Socket::INET->new(LocalAddr => "127.0.0.1",
    LocalPort => $ENV{PORT}, Listen => 9, ReuseAddr => 1) or die $!;
    while (my $c = $l->accept) { syswrite $c, "$ARGV[0] $ENV{SWARM_PORT_80}"; close $c }"#;

/// Binds a free port at or above `first`. These ports are below the ephemeral range, so they do not conflict with
/// other tests.
async fn take_port(first: u16) -> Result<TcpListener> {
    let own = u16::try_from(std::process::id() % 2000)?;
    for port in (first + own..).take(100) {
        if let Ok(listener) = TcpListener::bind(("127.0.0.1", port)).await {
            return Ok(listener);
        }
    }
    anyhow::bail!("no port from {first} on is free")
}

async fn who_answers(port: u16) -> Option<String> {
    let mut said = String::new();
    let mut connection = TcpStream::connect(("127.0.0.1", port)).await.ok()?;
    connection.read_to_string(&mut said).await.ok()?;
    Some(said)
}

#[test(needs(PERL))]
async fn a_service_with_a_fixed_port_can_be_updated_and_blocks_others_on_it() -> Result<()> {
    let cluster = Cluster::start(1, 0).await?;
    let (dir, port) =
        (cluster.nodes()[0].dir.clone(), take_port(12_000).await?.local_addr()?.port());
    let publish = format!("mode=host,published={port},target=80");
    let run = async |line: &str, program: &[&str]| {
        let words = line.split(' ').chain(program.iter().copied()).collect::<Vec<_>>();
        Swarm::at(&dir, &words).run().await
    };
    let perl = |name: &'static str| ["--", "/usr/bin/perl", "-e", SERVER, name];
    let create = format!("service create --runtime process --publish {publish} --name");
    run(&format!("{create} web --update-monitor 1s"), &perl("old")).await?.ok()?;
    let says = async |name: &str| {
        let expect = format!("{name} {port}");
        let told = async || who_answers(port).await.filter(|said| *said == expect);
        wait_until(&format!("{name} answers"), SOON, told).await
    };
    says("old").await?;
    run("service update web", &perl("new")).await?.ok()?;
    says("new").await?;
    let state = run("service inspect web --format {{.UpdateStatus.State}}", &[]).await?.ok()?;
    ensure!(state.trim() == "completed", "the update is {state}");
    let ports = run("service ls --format {{.Ports}}", &[]).await?.ok()?;
    ensure!(ports.trim() == format!("*:{port}->80/tcp"), "{ports}");

    run(&format!("{create} other --detach"), &perl("other")).await?.ok()?;
    let reason = format!("no suitable node (1 node: port {port}/tcp in use)");
    wait_until("the other service reports why it waits", SOON, async || {
        let told = run("service ps other --no-trunc", &[]).await.ok()?.ok().ok()?;
        told.contains(&reason).then_some(())
    })
    .await?;
    let explained = run("service explain other", &[]).await?.ok()?;
    ensure!(explained.contains(&format!("port {port}/tcp in use")), "{explained}");
    run("service rm web", &[]).await?.ok()?;
    says("other").await?;
    let short = run(&format!("service update other --publish-add {port}:80"), &[]).await?;
    fails(&short, 2, &format!("with {publish}"))
}

#[test(needs(PERL))]
async fn a_port_that_another_program_has_is_named_and_used_when_it_is_free() -> Result<()> {
    let cluster = Cluster::start(1, 0).await?;
    let dir = &cluster.nodes()[0].dir;
    let foreign = take_port(15_000).await?;
    let port = foreign.local_addr()?.port();
    let publish = format!("mode=host,published={port},target=80");
    // On a busy machine, it takes a while until the program tries to listen.
    let create = ["service", "create", "--monitor", "10s", "--publish", &publish];
    let program = ["--name", "web", "--runtime", "process", "--", "/usr/bin/perl", "-e", SERVER];
    let refused = Swarm::at(dir, &[&create[..], &program, &["web"]].concat()).run().await?;
    fails(&refused, 1, &format!("port {port}/tcp is in use by another program of this node"))?;
    drop(foreign);
    let expect = format!("web {port}");
    wait_until(&expect, SOON, async || who_answers(port).await.filter(|said| *said == expect))
        .await
        .map(drop)
}

/// The published port of each task of a service, by task name.
async fn endpoints(dir: &Path, service: &str) -> Result<BTreeMap<String, u16>> {
    let format = "{{.Name}} {{.Port}}";
    let list = Swarm::at(dir, &["service", "endpoints", service, "--format", format]);
    let told = list.run().await?.ok()?;
    let pair = |line: &str| {
        let (name, port) = line.split_once(' ').context("expected a name and a port")?;
        Ok((name.to_owned(), port.parse()?))
    };
    told.lines().map(pair).collect()
}

/// The process id of `web.1`.
async fn first_process(dir: &Path) -> Result<i32> {
    let words = ["service", "ps", "web", "--filter", "name=web.1", "--format", "{{.PID}}"];
    let pids = Swarm::at(dir, &words).run().await?.ok()?;
    Ok(pids.lines().next().context("web.1 has no process")?.trim().parse()?)
}

#[test(needs(PERL))]
async fn each_task_gets_a_free_port_and_keeps_it() -> Result<()> {
    let mut cluster = Cluster::start(1, 0).await?;
    let dir = cluster.nodes()[0].dir.clone();
    let run = async |line: &str, program: &[&str]| {
        let words = line.split(' ').chain(program.iter().copied()).collect::<Vec<_>>();
        Swarm::at(&dir, &words).run().await?.ok()
    };
    let create = "service create --runtime process --name web --replicas 3 --restart-delay 500ms \
                  --update-monitor 1s --publish mode=host,target=80";
    run(create, &["--", "/usr/bin/perl", "-e", SERVER, "web"]).await?;
    let first = endpoints(&dir, "web").await?;
    ensure!(first.keys().eq(["web.1", "web.2", "web.3"]), "{first:?}");
    let ports: BTreeSet<u16> = first.values().copied().collect();
    ensure!(ports.len() == 3, "two tasks have the same port: {first:?}");
    let all_answer = async |ports: &BTreeMap<String, u16>| {
        for port in ports.values() {
            let expect = format!("web {port}");
            wait_until(&expect, SOON, async || {
                who_answers(*port).await.filter(|said| *said == expect)
            })
            .await?;
        }
        anyhow::Ok(())
    };
    all_answer(&first).await?;
    let listed = run("service ls --format {{.Ports}}", &[]).await?;
    let (low, high) = (
        ports.first().context("the service has no ports")?,
        ports.last().context("the service has no ports")?,
    );
    ensure!(listed.contains(&low.to_string()) && listed.contains(&high.to_string()), "{listed}");
    let shown = run("service ps web --no-trunc", &[]).await?;
    ensure!(ports.iter().all(|port| shown.contains(&format!("*:{port}->80/tcp"))), "{shown}");

    cluster.node(0).kill()?;
    cluster.node(0).restart()?;
    cluster.node(0).serving().await?;
    cluster.converged(0, "web", SOON).await?;
    ensure!(endpoints(&dir, "web").await? == first, "a restart changed the ports");

    let runs_again = async |pid: i32| {
        wait_until("web.1 runs again", SOON, async || {
            let found = endpoints(&dir, "web").await.ok().filter(|found| found.len() == 3)?;
            let shown = run("service ps web --format {{.PID}}", &[]).await.ok()?;
            (!shown.lines().any(|line| line.trim() == pid.to_string())).then_some(found)
        })
        .await
    };
    let pid = first_process(&dir).await?;
    signal(pid, Signal::KILL)?;
    let crashed = runs_again(pid).await?;
    ensure!(crashed == first, "a crash changed the ports: {crashed:?}, {first:?}");
    all_answer(&first).await?;

    // Another program takes the port before the task is restarted. Freezing the daemon delays the restart.
    let pid = first_process(&dir).await?;
    cluster.node(0).freeze()?;
    signal(pid, Signal::KILL)?;
    let foreign = wait_until("the port is free", SOON, async || {
        TcpListener::bind(("127.0.0.1", first["web.1"])).await.ok()
    });
    let foreign = foreign.await?;
    cluster.node(0).thaw()?;
    let moved = wait_until("web.1 has another port", SOON, async || {
        let found = endpoints(&dir, "web").await.ok()?;
        (found.get("web.1").is_some_and(|port| *port != first["web.1"])).then_some(found)
    });
    let moved = moved.await?;
    ensure!(moved["web.2"] == first["web.2"], "{moved:?}, {first:?}");
    all_answer(&moved).await?;
    drop(foreign);
    Ok(())
}

#[test(needs(PERL))]
async fn two_services_swap_their_host_ports() -> Result<()> {
    let cluster = Cluster::start(1, 0).await?;
    let dir = &cluster.nodes()[0].dir;
    let one = take_port(22_000).await?.local_addr()?.port();
    let two = take_port(24_200).await?.local_addr()?.port();
    let publish = |port| format!("mode=host,published={port},target=80");
    let run = async |line: String, program: &[&str]| {
        let words = line.split(' ').chain(program.iter().copied()).collect::<Vec<_>>();
        Swarm::at(dir, &words).run().await?.ok()
    };
    let services = [("a", one, two), ("b", two, one)];
    for (name, old, _) in services {
        let create = "service create --runtime process --update-monitor 1s";
        let create = format!("{create} --publish {} --name {name}", publish(old));
        run(create, &["--", "/usr/bin/perl", "-e", SERVER, name]).await?;
    }
    for (name, old, new) in services {
        let new = publish(new);
        run(format!("service update -d --publish-rm {old} --publish-add {new} {name}"), &[])
            .await?;
    }
    for (name, _, new) in services {
        let expected = format!("{name} {new}");
        let answers = async || who_answers(new).await.filter(|said| *said == expected);
        wait_until(&format!("{name} has its new port"), SOON, answers).await?;
    }
    Ok(())
}
