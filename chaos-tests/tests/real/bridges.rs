//! The bridge networks of Docker's client, which behave like those of dockerd on one node.

use anyhow::{Context as _, Result, ensure};

use swarm_model::node::Role;

use crate::docker::Docker;
use crate::docker_run::node;
use crate::support::fails;

#[test(needs(CONTAINERS, NETWORKS, DOCKER))]
async fn published_ports_answer_at_the_gateway() -> Result<()> {
    let (_cluster, docker) = node().await?;
    docker.run("network create other").await?;
    docker.run("run -d --name web -p 80 app:1 busybox httpd -f -p 80 -h /").await?;
    let port = docker.run("port web 80").await?;
    let port = port.trim().rsplit(':').next().context("no port")?;
    let gateway = docker.run("inspect --format {{.NetworkSettings.Gateway}} web").await?;
    for network in ["bridge", "other"] {
        let format = "{{(index\t.IPAM.Config\t0).Gateway}}";
        let shown = docker.run(&format!("network inspect --format {format} {network}")).await?;
        ensure!(shown == gateway, "{network}: {shown} is not {gateway}");
        let ask = format!("busybox wget -qO- http://{}:{port}/version", gateway.trim());
        docker.shows(&format!("run --rm --network {network} app:1 {ask}"), &["app"]).await?;
    }
    Ok(())
}

#[test(needs(CONTAINERS, NETWORKS, DOCKER))]
async fn a_recreated_container_gets_the_old_address() -> Result<()> {
    let (_cluster, docker) = node().await?;
    docker.run("network create --subnet 172.30.36.0/24 shop").await?;
    let create = |name: &str| format!("create --name {name} --network shop app:1 /bin/app");
    let names = ["c2", "c3", "c4", "c5", "c6", "c7"];
    for name in names {
        docker.run(&create(name)).await?;
    }
    // Compose starts its containers at the same time.
    let starts = names.map(|name| format!("start {name}"));
    futures::future::try_join_all(starts.iter().map(|line| docker.run(line))).await?;
    let address = "inspect --format {{.NetworkSettings.Networks.shop.IPAddress}}";
    let all = docker.run(&format!("{address} {}", names.join(" "))).await?;
    let mut sorted: Vec<_> = all.lines().collect();
    sorted.sort_unstable();
    ensure!(sorted == [2, 3, 4, 5, 6, 7].map(|last| format!("172.30.36.{last}")), "{all}");

    // Compose creates the new container before it removes the old one.
    let before = docker.run(&format!("{address} c4")).await?;
    for line in [create("new").as_str(), "rm -f c4", "start new"] {
        docker.run(line).await?;
    }
    let after = docker.run(&format!("{address} new")).await?;
    ensure!(after == before, "{before} became {after}");
    Ok(())
}

#[test(needs(CONTAINERS, NETWORKS, DOCKER))]
async fn a_bridge_network_is_a_lan() -> Result<()> {
    let (_cluster, docker) = node().await?;
    docker.run("network create --subnet 172.30.37.0/24 lan").await?;
    let run = "run -d --cap-add NET_ADMIN";
    let answers = "--sysctl net.ipv4.icmp_echo_ignore_broadcasts=0";
    docker.run(&format!("{run} {answers} --name vpn --network lan app:1 /bin/app")).await?;
    docker.run("exec vpn busybox ip address add 192.0.2.1/32 dev lo").await?;
    // The client joins while it runs.
    docker.run(&format!("{run} --name client app:1 /bin/app")).await?;
    docker.run("network connect lan client").await?;
    let route = "busybox ip route add 192.0.2.0/24 via 172.30.37.2 && echo added";
    docker.shows(&format!("exec client sh -c {route}"), &["added"]).await?;
    for to in ["192.0.2.1", "172.30.37.255"] {
        let ping = format!("busybox ping -c 1 -W 1 {to} >/dev/null && echo answered");
        docker.shows(&format!("exec client sh -c {ping}"), &["answered"]).await?;
    }
    docker.run("network disconnect lan client").await?;
    docker.shows("exec client sh -c busybox ip address | busybox grep -c 172.30.37", &["0"]).await
}

#[test(needs(CONTAINERS, NETWORKS, DOCKER))]
async fn each_node_has_its_own_containers_and_networks_of_one_name() -> Result<()> {
    let (mut cluster, one) = node().await?;
    let at = cluster.join(Role::Manager).await?;
    let two = Docker::of(&cluster.nodes()[at].dir, cluster.scratch()).await?;
    let up = async |docker: &Docker| {
        docker.run("network create p_default").await?;
        docker.run("run -d --name p-web-1 --network p_default app:1 /bin/app").await
    };
    cluster.settled().await?;
    let archive = cluster.scratch().join("saved.tar");
    one.run(&format!("save -o {} app:1", archive.display())).await?;
    two.run(&format!("load -i {}", archive.display())).await?;
    let (first, second) = tokio::try_join!(up(&one), up(&two))?;
    let address = "inspect --format {{.NetworkSettings.Networks.p_default.IPAddress}} p-web-1";
    for (docker, id) in [(&one, &first), (&two, &second)] {
        docker.shows("ps --format {{.Names}}:{{.Networks}}", &["p-web-1:p_default"]).await?;
        docker.shows("network ls -f type=custom --format {{.Name}}", &["p_default"]).await?;
        assert_eq!(docker.run("inspect --format {{.Id}} p-web-1").await?, *id);
        let own = docker.run(address).await?;
        let found =
            docker.run("run --rm --network p_default app:1 busybox ping -c1 p-web-1").await?;
        ensure!(found.contains(&format!("({})", own.trim())), "{own} is not in {found}");
        fails(&docker.try_run("network create p_default").await?, 1, "already exists")?;
        let again = docker.try_run("create --name p-web-1 app:1 sh").await?;
        ensure!(again.stderr.contains("already in use"), "{again:?}");
        // Compose gives a recreated container its name in this way.
        docker.run("rename p-web-1 old").await?;
        docker.run("rename old p-web-1").await?;
    }
    for docker in [&one, &two] {
        docker.run("rm -f p-web-1").await?;
    }
    one.run("system prune -f").await?;
    one.shows("network ls -f type=custom -q", &[]).await?;
    fails(&one.try_run("network rm p_default").await?, 1, "not found")?;
    two.run("network rm p_default").await?;
    Ok(())
}
