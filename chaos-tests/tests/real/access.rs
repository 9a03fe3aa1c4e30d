//! Another machine reaches only the ports that a user has published.

use std::process::Stdio;

use anyhow::{Result, ensure};
use swarm_chaos::real::site::{Site, ip};
use swarm_chaos::real::{BUSYBOX, Cluster, busybox, wait_until};
use tokio::process::Command;

use crate::docker::Docker;
use crate::networks::run;
use crate::support::SOON;

const NODE: &str = "10.66.0.1";
const NODE_IPV6: &str = "fd00:66::1";
/// Succeeds in a container whose server listens.
const LISTENS: &str = "busybox nc 127.0.0.1 8080 -e /bin/busybox true";

/// A node with the image `app:1`, which listens on port 8080, and a second machine.
struct Lab {
    cluster: Cluster,
    docker: Docker,
    site: Site,
}

impl Lab {
    async fn start() -> Result<Self> {
        let (site, mut cluster) = (Site::build(2)?, Cluster::empty()?);
        site.start(&mut cluster, None).await?;
        let docker = Docker::of(&cluster.nodes()[0].dir, cluster.scratch()).await?;
        let image = busybox(cluster.scratch(), "app", "exec busybox httpd -f -p 8080 -h /")?;
        docker.run(&format!("import {} app:1", image.display())).await?;
        Ok(Self { cluster, docker, site })
    }

    /// A busybox command on a machine.
    fn on(&self, machine: &str, words: &[&str]) -> Command {
        let mut command = Command::new("nsenter");
        command.arg(format!("--net=/run/netns/{}", self.site.network(machine)));
        command.arg(BUSYBOX).args(words).stdin(Stdio::null()).kill_on_drop(true);
        command
    }

    /// Whether the second machine can connect to a port of the node.
    async fn is_open(&self, address: &str, port: &str) -> bool {
        let mut connect = self.on("1", &["nc", "-w", "2", address, port, "-e", BUSYBOX, "true"]);
        connect.output().await.is_ok_and(|it| it.status.success())
    }

    async fn opens(&self, address: &str, port: &str) -> Result<()> {
        let what = format!("port {port} of {address} is open");
        wait_until(&what, SOON, async || self.is_open(address, port).await.then_some(())).await
    }

    async fn swarm(&self, line: &str) -> Result<String> {
        run(&self.cluster.nodes()[0].dir, line).await
    }

    /// Waits until a command succeeds in a task of `service`.
    async fn succeeds(&self, service: &str, command: &str) -> Result<()> {
        let line = format!("exec {service} {command}");
        wait_until(&line, SOON, async || self.swarm(&line).await.ok().map(drop)).await
    }
}

#[test(needs(SITE, DOCKER))]
async fn services_without_published_ports_are_closed_and_reach_the_outside() -> Result<()> {
    let lab = Lab::start().await?;
    let _outside = lab.on("1", &["httpd", "-f", "-p", "81", "-h", "/proc/self"]).spawn()?;
    let create = "service create --detach --stop-grace-period 0s --name";
    lab.docker.run(&format!("{create} plain app:1 /bin/app")).await?;
    lab.swarm(&format!("{create} web --publish 80:8080 app:1 /bin/app")).await?;
    lab.opens(NODE, "80").await?;
    lab.succeeds("plain", LISTENS).await?;
    ensure!(!lab.is_open(NODE, "8080").await, "a service of Docker's client is open");
    lab.succeeds("plain", "busybox wget -qO- http://10.66.0.2:81/comm").await?;

    lab.swarm("service update --update-monitor 0s --publish-rm 8080 web").await?;
    lab.succeeds("web", LISTENS).await?;
    ensure!(!lab.is_open(NODE, "8080").await, "removing a port has opened its target");
    Ok(())
}

#[test(needs(SITE, DOCKER, Program("sysctl")))]
async fn ports_of_containers_follow_their_networks_and_addresses() -> Result<()> {
    let lab = Lab::start().await?;
    for (machine, address) in [("0", NODE_IPV6), ("1", "fd00:66::2")] {
        ip(&format!("-n {} addr add {address}/64 dev lan nodad", lab.site.network(machine)))?;
    }
    let mut forward = lab.on("0", &["sysctl", "-w", "net.ipv6.conf.all.forwarding=1"]);
    ensure!(forward.output().await?.status.success(), "cannot forward IPv6");
    lab.docker.run("network create --internal back").await?;
    lab.docker.run("network create --ipv6 front").await?;
    let start = "run --detach --stop-timeout 0 --name";
    let line = format!("{start} db --network back -p 5432:8080 app:1 /bin/app");
    let said = lab.docker.try_run(&line).await?;
    let ports = "-p 0.0.0.0:80:8080 -p 81:8080";
    lab.docker.run(&format!("{start} web --network front {ports} app:1 /bin/app")).await?;

    lab.opens(NODE, "80").await?;
    lab.opens(NODE_IPV6, "81").await?;
    ensure!(!lab.is_open(NODE_IPV6, "80").await, "a port on 0.0.0.0 is open over IPv6");
    let listens = format!("exec db {LISTENS}");
    wait_until(&listens, SOON, async || lab.docker.run(&listens).await.ok()).await?;
    ensure!(!lab.is_open(NODE, "5432").await, "a port of an internal network is open");
    ensure!(said.stderr.contains("is not published while"), "{said:?}");
    ensure!(lab.docker.run("port db").await?.is_empty(), "a closed port is listed");
    lab.docker.run("network connect front db").await?;
    lab.opens(NODE, "5432").await
}

#[test(needs(SITE, DOCKER, NFT))]
async fn the_firewall_of_another_node_is_named_until_its_remedy_is_applied() -> Result<()> {
    let mut lab = Lab::start().await?;
    lab.site.start(&mut lab.cluster, Some(swarm_model::node::Role::Worker)).await?;
    let inside = format!("netns exec {}", lab.site.network("1"));
    ip(&format!("{inside} nft add table inet own"))?;
    ip(&format!(
        "{inside} nft add chain inet own pass {{ type filter hook forward priority 0 ; policy drop ; }}"
    ))?;
    let dir = lab.cluster.nodes()[0].dir.clone();
    let create = "service create --name web --network ingress --publish 8081:8080 \
                  --constraint node.role==manager app:1 /bin/app";
    lab.swarm(create).await?;
    let status = wait_until("status names the firewall", SOON, async || {
        lab.swarm("status").await.ok().filter(|it| it.contains("drops packets"))
    })
    .await?;
    // A node that answers late is left out.
    let mut port = 9000;
    wait_until("a new port gets the warning", SOON, async || {
        port += 1;
        let line = format!("service update --detach --publish-add {port}:8080 web");
        let words: Vec<_> = line.split(' ').collect();
        let said = swarm_chaos::real::Swarm::at(&dir, &words).run().await.ok()?.stderr;
        said.contains("inet own pass drops packets").then_some(())
    })
    .await?;
    let remedy = status.split('`').find(|it| it.starts_with("nft insert"));
    for command in remedy.ok_or_else(|| anyhow::anyhow!("{status}"))?.split(" && ") {
        ip(&format!("{inside} {command}"))?;
    }
    lab.opens("10.66.0.2", "8081").await?;
    // A second closed chain proves that the node has answered.
    ip(&format!("{inside} nft add table inet next"))?;
    ip(&format!(
        "{inside} nft add chain inet next pass {{ type filter hook forward priority 0 ; policy drop ; }}"
    ))?;
    let status = wait_until("status names the second firewall", SOON, async || {
        lab.swarm("status").await.ok().filter(|it| it.contains("inet next pass"))
    })
    .await?;
    ensure!(!status.contains("inet own pass"), "{status}");
    Ok(())
}
