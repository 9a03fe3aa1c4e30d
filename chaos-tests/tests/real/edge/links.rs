//! Nodes and sites behind NAT, without UDP, and behind a proxy.

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use swarm_chaos::real::{busybox, wait_until};
use swarm_model::node::Role;

use super::internet::Uplink::{Nat, NoUdp, Open, ProxyOnly, RandomPorts};
use super::internet::{Internet, STRICT_PROXY, from_manual};
use crate::federation::lab::Place;
use crate::support::LONG;

const APP: &str = "echo up; busybox httpd -p 80 -h /; trap 'exit 0' TERM; sleep 86400 & wait";

/// Repeats a line on a machine until it succeeds.
async fn works(place: &Place, node: usize, line: &str) -> Result<String> {
    let mut last = String::new();
    let done = wait_until(&format!("n{node}: {line}"), LONG, async || {
        place.output_on(node, line).await.ok()?.ok().map_err(|it| last = it.to_string()).ok()
    })
    .await;
    done.with_context(|| format!("{last}\n{}", place.cluster.nodes()[node].log_end()))
}

/// Runs the service `sN` on each node, from an image that only its neighbour in the list has.
async fn deploy(place: &Place) -> Result<()> {
    place.cluster.settled().await?;
    place.run("swarm network create shop").await?;
    for node in 0..place.cluster.len() {
        let archive = busybox(place.cluster.scratch(), &format!("app{node}"), APP)?;
        let import = format!("swarm image import {} app{node}:1", archive.display());
        works(place, node ^ 1, &import).await?;
        let options = format!("--name s{node} --network shop --constraint node.hostname==n{node}");
        works(place, node ^ 1, &format!("swarm service create -d {options} app{node}:1 /bin/app"))
            .await?;
    }
    for node in 0..place.cluster.len() {
        place.cluster.converged(0, &format!("s{node}"), LONG).await?;
    }
    Ok(())
}

/// `from` reads the logs of the task on `to`, and runs a program there that calls the task on `from`.
async fn talk(place: &Place, from: usize, to: usize) -> Result<()> {
    let line = format!(
        "swarm service logs s{to} | grep up
         swarm exec s{to}.1 busybox timeout 10 busybox wget -qO- http://s{from}/version | grep app{from}"
    );
    works(place, from, &line).await.map(drop)
}

#[test(needs(LONG, SITE, NFT, Program("wirefilter")))]
async fn each_pair_of_uplinks_works_and_a_killed_relay_moves_no_task() -> Result<()> {
    let uplinks = [Open, Nat, RandomPorts, NoUdp, ProxyOnly].map(|it| [it; 2]).concat();
    let mut net = Internet::build(&uplinks, 0)?;
    net.init().await?;
    net.join(Role::Manager, "--listen-tcp 443 hub.test").await?;
    for number in 2..uplinks.len() {
        // One of the two is not the leader.
        net.join(Role::Manager, ["192.0.2.2", "hub.test"][number % 2]).await?;
    }
    let place = &mut net.place;
    deploy(place).await?;
    for from in 0..uplinks.len() {
        for to in (0..uplinks.len()).filter(|it| *it != from) {
            talk(place, from, to).await?;
        }
    }
    for (from, to, via) in [(2, 0, "direct"), (6, 0, "tcp"), (2, 4, "relay n[01]")] {
        works(place, from, &format!("swarm network status | grep 'n{to} .* {via}'")).await?;
    }
    let large = "swarm exec s8.1 busybox timeout 60 busybox wget -qO- http://s4/bin/busybox | cmp - /bin/busybox";
    works(place, 2, large).await?;

    // This port must not take the place of the tunnels' port while a relay's daemon is down.
    works(place, 2, "swarm service create -d --name tls --replicas 0 -p 443:80 app2:1 /bin/app")
        .await?;
    let tasks = "swarm service ps -q s2 s3 s4 s5 s6 s7 s8 s9 | sort";
    let before = works(place, 2, tasks).await?;
    for relay in [0, 1] {
        place.cluster.node(relay).kill()?;
        works(place, 2, &format!("swarm node ls | grep -i ' n{relay} .*down'")).await?;
        for from in 2..uplinks.len() {
            talk(place, from, 2 + (from + 1) % 8).await?;
        }
        // Longer than the idle timeout of a session.
        tokio::time::sleep(Duration::from_secs(12)).await;
        place.restart().await?;
        for to in 2..uplinks.len() {
            talk(place, relay, to).await?;
        }
        ensure!(works(place, 2, tasks).await? == before, "the loss of n{relay} has moved tasks");
    }
    for node in [4, 9] {
        place.cluster.node(node).stop().await?;
        place.restart().await?;
        talk(place, node, 6).await?;
        talk(place, 3, node).await?;
    }
    Ok(())
}

#[test(needs(LONG, SITE, NFT, Program("wirefilter")))]
async fn relays_and_tunnels_work_with_a_round_trip_of_300_ms() -> Result<()> {
    let mut net = Internet::build(&[Open, NoUdp, RandomPorts, ProxyOnly], 75)?;
    net.init().await?;
    for _ in 1..4 {
        net.join(Role::Manager, "hub.test").await?;
    }
    deploy(&net.place).await?;
    for (from, to) in [(0, 1), (1, 2), (2, 3), (3, 1)] {
        talk(&net.place, from, to).await?;
    }
    Ok(())
}

#[test(needs(LONG, SITE, NFT, Program("wirefilter")))]
async fn a_node_behind_nat_follows_the_name_of_its_manager_and_survives_the_loss_of_udp()
-> Result<()> {
    let mut net = Internet::build(&[Open, RandomPorts], 0)?;
    net.init().await?;
    works(&net.place, 0, "swarm join-token worker | grep ' hub.test'").await?;
    net.join(Role::Worker, "hub.test").await?;
    deploy_process(&net.place, "first").await?;
    net.place.lan.give(0, "192.0.2.77")?;
    net.name_hub("192.0.2.77")?;
    deploy_process(&net.place, "moved").await?;
    works(&net.place, 0, "swarm node inspect n0 | grep 192.0.2.77").await?;
    net.on_router(1, "nft add rule ip edge filter ip protocol udp drop")?;
    deploy_process(&net.place, "blocked").await
}

#[test(needs(LONG, SITE, NFT, Program("wirefilter")))]
async fn the_return_of_the_only_relay_moves_no_task() -> Result<()> {
    let mut net = Internet::build(&[Open, Nat, RandomPorts, NoUdp, ProxyOnly], 0)?;
    net.init().await?;
    for _ in 1..5 {
        net.join(Role::Worker, "hub.test").await?;
    }
    let place = &mut net.place;
    place.cluster.settled().await?;
    place
        .run("swarm service create --name web --runtime process --replicas 5 -- sleep 86400")
        .await?;
    let before = place.run("swarm service ps -q web | sort").await?;
    place.cluster.node(0).kill()?;
    // The workers begin to report each other as down.
    tokio::time::sleep(Duration::from_secs(15)).await;
    place.restart().await?;
    works(place, 0, "for n in 1 2 3 4 5; do swarm exec web.$n true; done; sleep 12").await?;
    ensure!(place.run("swarm service ps -q web | sort").await? == before, "tasks have moved");
    Ok(())
}

async fn deploy_process(place: &Place, name: &str) -> Result<()> {
    let options = format!("--name {name} --runtime process --constraint node.hostname==n1");
    place.run(&format!("swarm service create -d {options} -- sleep 86400")).await?;
    works(place, 0, &format!("swarm exec {name}.1 true")).await.map(drop)
}

#[test(needs(SITE, NFT))]
async fn a_proxy_that_demands_a_login_is_named_and_the_login_is_kept() -> Result<()> {
    let mut net = Internet::build(&[Open, ProxyOnly], 0)?;
    net.init().await?;
    let join = from_manual(2)?.replace("TOKEN", &net.place.cluster.token(Role::Worker).await?);
    net.add()?;
    for (login, expected) in [("", "it requires a login"), ("me:wrong@", "it refuses the login")] {
        let joined = net.start(1, &join, &format!("http://{login}{STRICT_PROXY}")).await;
        let said = joined.err().context("the node has joined")?.to_string();
        ensure!(said.contains(&format!("proxy http://{STRICT_PROXY}: {expected}")), "{said}");
        ensure!(!said.contains("wrong"), "{said}");
        net.place.cluster.node(1).ended().await?;
    }
    let proxy = net.proxy_of(1);
    net.start(1, &join, &proxy).await?;
    net.place.cluster.node(1).stop().await?;
    net.place.restart().await?;
    deploy_process(&net.place, "web").await
}

#[test(needs(LONG, SITE, NFT, Program("wirefilter")))]
async fn sites_reach_their_hub_over_tcp_and_through_a_proxy_and_return_to_udp() -> Result<()> {
    let mut net = Internet::build(&[Open, ProxyOnly, NoUdp], 0)?;
    net.init().await?;
    for _ in 1..3 {
        let site = net.add()?;
        let proxy = net.proxy_of(site);
        net.start(site, "init", &proxy).await?;
        let token = net.place.run("swarm site token -q --address hub.test").await?;
        let join = format!("swarm hub join {} --name site{site} --rights admin", token.trim());
        works(&net.place, site, &join).await?;
        works(&net.place, site, "swarm hub status | grep 'hub.test:443 over TCP'").await?;
        works(&net.place, 0, &format!("swarm --site site{site} node ls | grep n{site}")).await?;
    }
    net.on_router(2, "nft flush chain ip edge filter")?;
    works(&net.place, 2, "swarm hub status | grep 'online (hub.test:3377)'").await?;
    net.place.cluster.node(0).kill()?;
    net.place.cluster.node(0).restart()?;
    works(&net.place, 0, "swarm --site site1 node ls | grep n1").await.map(drop)
}
