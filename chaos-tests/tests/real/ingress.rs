//! Ports that are published on every node, as seen by a client that can only reach one node.

use std::fs::File;
use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::os::fd::AsFd as _;
use std::path::Path;

use anyhow::{Context as _, Result, ensure};
use rustix::thread::{LinkNameSpaceType, move_into_link_name_space};
use swarm_chaos::real::site::{Site, ip};
use swarm_chaos::real::{BUSYBOX, Cluster, Swarm, busybox, wait_until};
use swarm_model::node::Role;
use tokio::process::{Child, Command};
use tokio::sync::oneshot;

use crate::networks::run;
use crate::support::{SOON, fails};

/// A server that responds with its task's slot number and the client's address.
const SERVER: &str = "mkdir -p /www/cgi-bin; cd /www/cgi-bin
    printf '#!/bin/sh\necho; echo \"%s $REMOTE_ADDR\"' \"$SWARM_TASK_SLOT\" >who; chmod +x who
    exec busybox httpd -f -p 0.0.0.0:8080 -h /www";
const CLIENT: &str = "10.99.0.9";

#[test(needs(SITE))]
async fn every_node_answers_at_an_ingress_port_and_tasks_see_the_client() -> Result<()> {
    let site = Site::build(3)?;
    let mut cluster = Cluster::empty()?;
    for role in [None, Some(Role::Manager), Some(Role::Manager)] {
        site.start(&mut cluster, role).await?;
    }
    cluster.settled().await?;
    let dir = cluster.nodes()[0].dir.clone();
    let image = busybox(cluster.scratch(), "app", SERVER)?;
    run(&dir, &format!("image import {} app:1", image.display())).await?;
    let other = on(&site, 2, &["httpd", "-f", "-p", "80", "-h", "/proc/self"]).spawn()?;
    wait_until("the other program listens", SOON, async || {
        let asked = on(&site, 2, &["wget", "-qO-", "http://127.0.0.1/comm"]).output().await;
        asked.ok()?.status.success().then_some(())
    })
    .await?;
    the_node_of_the_program_refuses_its_port(&cluster.nodes()[2].dir).await?;
    // The drain delay is longer than the nodes need to learn that a task is stopping, even on a busy machine.
    let create = "service create --name web --replicas 2 --publish 80:8080 --health-tcp 8080 --drain-delay 5s";
    run(&dir, &format!("{create} app:1 /bin/app")).await?;
    let networks = run(&dir, "network ls -q --filter name=ingress").await?;
    ensure!(networks.lines().count() == 1, "{networks}");
    let ports = run(&dir, "service ls --format {{.Ports}}").await?;
    ensure!(ports.trim() == "*:80->8080/tcp", "{ports}");
    let refused = "service create --publish 80:81 --detach --name other app:1 /bin/app";
    let refused = Swarm::at(&dir, &refused.split(' ').collect::<Vec<_>>()).run().await?;
    fails(&refused, 4, "port 80/tcp is in use by service web")?;
    a_program_keeps_its_port(&dir, other).await?;
    a_port_without_a_number_is_open_on_all_nodes(&site, &dir).await?;

    // The client is outside the cluster's network and has a direct link, `door`, to one machine at a time. No
    // other machine has a route to the client.
    for machine in 0..3 {
        let (own, client) = (site.network(&machine.to_string()), format!("client{machine}"));
        let _outside = Outside::build(&own, &site.network(&client))?;
        for slot in 1..=2 {
            let expected = format!("{slot} {CLIENT}");
            let mut last = String::new();
            let answered = wait_until("a task answers", SOON, async || {
                last = ask(&site.network(&client)).await.ok()?;
                (last == expected).then_some(())
            });
            let answered = answered.await;
            answered.map_err(|error| error.context(format!("machine {machine}: {last}")))?;
        }
    }
    neighbours_are_apart(&dir).await?;
    updates_lose_no_request(&site, &dir).await
}

/// A busybox command on a machine. The command is killed when its child handle is dropped.
pub(crate) fn on(site: &Site, machine: usize, words: &[&str]) -> Command {
    let mut command = Command::new("nsenter");
    command.arg(format!("--net=/run/netns/{}", site.network(&machine.to_string())));
    command.arg(BUSYBOX).args(words).kill_on_drop(true);
    command
}

/// `dir` is the data directory of the node on which another program listens on port 80.
async fn the_node_of_the_program_refuses_its_port(dir: &Path) -> Result<()> {
    run(dir, "network create early").await?;
    let create =
        "service create --detach --network early --publish 80:81 --runtime process -- /bin/true";
    let refused = Swarm::at(dir, &create.split(' ').collect::<Vec<_>>()).run().await?;
    fails(&refused, 4, "port 80/tcp is in use by busybox (process ")
}

/// `service ps` must name the program that occupies a port of the service. The program is killed afterwards.
async fn a_program_keeps_its_port(dir: &Path, mut program: Child) -> Result<()> {
    let process = program.id().context("the other program has exited")?;
    let wanted = format!("does not publish port 80/tcp: busybox (process {process}) is using it");
    let mut last = String::new();
    let named = wait_until("service ps names the program", SOON, async || {
        last = Swarm::at(dir, &["service", "ps", "web"]).run().await.ok()?.stderr;
        last.contains(&wanted).then_some(())
    });
    let named = named.await;
    named.map_err(|error| error.context(last))?;
    Ok(program.kill().await?)
}

/// Containers cannot reach each other if they share only the `ingress` network, which serves their published
/// ports.
async fn neighbours_are_apart(dir: &Path) -> Result<()> {
    let address = run(dir, "exec web.2 busybox hostname -i").await?;
    let reach = ["exec", "web.1", "busybox", "nc", address.trim(), "8080"];
    let reached = Swarm::at(dir, &reach).run().await?;
    ensure!(reached.stderr.contains("No route to host"), "{address}: {reached:?}");
    Ok(())
}

/// Sends requests continuously while all tasks are replaced.
async fn updates_lose_no_request(site: &Site, dir: &Path) -> Result<()> {
    let client = site.network("client");
    let _outside = Outside::build(&site.network("0"), &client)?;
    let update = run(dir, "service update --force web");
    let mut update = std::pin::pin!(update);
    let mut answered = 0;
    loop {
        tokio::select! {
            biased;
            done = &mut update => {
                done?;
                ensure!(answered > 0, "there was no request during the update");
                return Ok(());
            }
            answer = ask(&client) => {
                let answer = answer?;
                ensure!(answer.contains(CLIENT), "request {answered} has the answer {answer:?}");
                answered += 1;
            }
        }
    }
}

/// The response that a client gets from port 80. The client connects to the machine at the other end of its `door`
/// link.
async fn ask(client: &str) -> Result<String> {
    let network = File::open(format!("/run/netns/{client}"))?;
    let ask = move || {
        move_into_link_name_space(network.as_fd(), Some(LinkNameSpaceType::Network))?;
        let mut stream = TcpStream::connect_timeout(&"10.99.0.1:80".parse()?, SOON)?;
        stream.set_read_timeout(Some(SOON))?;
        stream.write_all(b"GET /cgi-bin/who HTTP/1.0\r\n\r\n")?;
        let mut answer = String::new();
        stream.read_to_string(&mut answer)?;
        Ok(answer.lines().last().unwrap_or_default().to_owned())
    };
    // Use a new thread. The thread stays in the client's network namespace, so it cannot be reused.
    let (tell, told) = oneshot::channel();
    std::thread::spawn(move || tell.send(ask()));
    told.await?
}

/// A machine outside the cluster's network, with a link to only one of the cluster's machines.
struct Outside(String);

impl Outside {
    fn build(machine: &str, client: &str) -> Result<Self> {
        ip(&format!("netns add {client}"))?;
        let outside = Self(client.to_owned());
        ip(&format!("-n {client} link add door type veth peer name door netns {machine}"))?;
        for (network, address) in [(client, CLIENT), (machine, "10.99.0.1")] {
            ip(&format!("-n {network} addr add {address}/24 dev door"))?;
            ip(&format!("-n {network} link set door up"))?;
        }
        Ok(outside)
    }
}

impl Drop for Outside {
    fn drop(&mut self) {
        // Delete the link explicitly: the kernel removes the interfaces of a deleted namespace with a delay, and
        // the next client of this machine reuses the name `door`.
        ip(&format!("-n {} link del door", self.0)).ok();
        ip(&format!("netns del {}", self.0)).ok();
    }
}

async fn a_port_without_a_number_is_open_on_all_nodes(site: &Site, dir: &Path) -> Result<()> {
    run(dir, "service create --name any --publish 8080 --detach app:1 /bin/app").await?;
    let ports = run(dir, "service ls --filter name=any --format {{.Ports}}").await?;
    let port = ports.trim().strip_prefix("*:").and_then(|it| it.strip_suffix("->8080/tcp"));
    let url = format!("http://127.0.0.1:{}/cgi-bin/who", port.with_context(|| ports.clone())?);
    for machine in 0..3 {
        wait_until(&format!("machine {machine} answers at {url}"), SOON, async || {
            let asked = on(site, machine, &["wget", "-qO-", &url]).output().await;
            asked.ok()?.stdout.starts_with(b"1 ").then_some(())
        })
        .await?;
    }
    run(dir, "service rm any").await.map(drop)
}
