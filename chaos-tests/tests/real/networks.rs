//! Networks of containers on several nodes: names, virtual addresses, and isolation.

use std::path::Path;

use anyhow::{Context as _, Result, ensure};
use swarm_chaos::real::site::{Site, ip};
use swarm_chaos::real::{Cluster, Partition, Swarm, all_links, busybox, wait_until};
use swarm_model::node::Role;
use swarm_network::control::{Client, Request, Response};
use swarm_runtime::process::DATA_PLANE;

use crate::support::{SOON, fails};

/// A server that responds with its task's slot number.
const SERVER: &str = "mkdir /www; echo \"web $SWARM_TASK_SLOT\" >/www/index.html; exec busybox httpd -f -p 80 -h /www";

/// A server with a file of 8 MiB and the file's checksum.
const FILE_SERVER: &str = "mkdir /www; busybox head -c 8388608 /dev/urandom >/www/file; \
    busybox md5sum </www/file >/www/sum; exec busybox httpd -f -p 80 -h /www";

/// Runs a command line on a node.
pub(crate) async fn run(dir: &Path, line: &str) -> Result<String> {
    Swarm::at(dir, &line.split(' ').collect::<Vec<_>>()).run().await?.ok()
}

/// Waits until a command in a container prints `expected`.
pub(crate) async fn prints(dir: &Path, line: &str, expected: &str) -> Result<()> {
    let mut last = None;
    let found = wait_until(&format!("`{line}` prints {expected}"), SOON, async || {
        let output = Swarm::at(dir, &line.split(' ').collect::<Vec<_>>()).run().await.ok()?;
        let is_found = output.stdout.trim() == expected;
        last = Some(output);
        is_found.then_some(())
    })
    .await;
    found.map_err(|error| error.context(format!("{last:?}")))
}

fn hostname() -> Result<String> {
    Ok(std::fs::read_to_string("/etc/hostname")?.trim().to_owned())
}

/// Host programs can join networks just like containers.
async fn programs_of_the_host_are_in_networks(dir: &Path) -> Result<()> {
    let program = "service create --name native --runtime process --network shop \
        -- /bin/busybox httpd -f -p 80 -h /etc";
    run(dir, program).await?;
    prints(dir, "exec native hostname", "native-1").await?;
    prints(dir, "exec client busybox wget -qO- http://native/hostname", &hostname()?).await?;
    prints(dir, "exec native /bin/busybox wget -qO- http://web.3/", "web 3").await?;
    let alone = run(dir, "exec native ls /proc/self").await?;
    ensure!(alone.contains("status"), "/proc is not mounted: {alone}");
    Ok(())
}

/// With `--endpoint-mode dnsrr`, the name of a service resolves to the addresses of its tasks. Switching to this
/// mode neither replaces the tasks nor cuts off the clients that know the virtual address.
async fn names_can_have_all_addresses(dir: &Path) -> Result<()> {
    let before = run(dir, "exec client busybox nslookup -type=a web 127.0.0.11").await?;
    let Some(cached) = before.split_whitespace().find(|it| it.starts_with("10.")) else {
        anyhow::bail!("{before}")
    };
    let tasks = run(dir, "service ps -q web").await?;
    run(dir, "service update --endpoint-mode dnsrr web").await?;
    wait_until("the name has three addresses", SOON, async || {
        let found = run(dir, "exec client busybox nslookup -type=a web 127.0.0.11").await.ok()?;
        (found.matches("Address: 10.").count() == 3).then_some(())
    })
    .await?;
    ensure!(run(dir, "service ps -q web").await? == tasks, "the tasks were replaced");
    run(dir, &format!("exec client busybox wget -qO- http://{cached}/")).await?;
    Ok(())
}

#[test(needs(CONTAINERS, NETWORKS))]
async fn services_reach_each_other_by_name_on_all_nodes_and_only_in_their_network() -> Result<()> {
    let mut cluster = Cluster::start(3, 0).await?;
    let dir = cluster.nodes()[0].dir.clone();
    let image = busybox(cluster.scratch(), "app", SERVER)?;
    run(&dir, &format!("image import {} app:1", image.display())).await?;
    run(&dir, "network create shop").await?;
    run(&dir, "network create other --subnet 10.9.0.0/24").await?;
    let refused =
        Swarm::at(&dir, &["network", "create", "third", "--subnet", "10.9.0.0/16"]).run().await?;
    fails(&refused, 2, "overlaps with 10.9.0.0/24 of network other")?;

    run(&dir, "service create --name web --replicas 3 --network shop,alias=site app:1 /bin/app")
        .await?;
    run(&dir, "service create --name client --network shop app:1 sleep 86400").await?;
    run(&dir, "service create --name stranger --network other app:1 sleep 86400").await?;
    // One task runs on the client's node, and the other tasks run on other nodes.
    for slot in 1..=3 {
        prints(
            &dir,
            &format!("exec client busybox wget -qO- http://web.{slot}/"),
            &format!("web {slot}"),
        )
        .await?;
    }
    for slot in 1..=3 {
        prints(&dir, "exec client busybox wget -qO- http://site/", &format!("web {slot}")).await?;
    }
    // Tasks have host names, which other tasks can resolve.
    prints(&dir, "exec client hostname", "client-1").await?;
    prints(&dir, "exec client busybox wget -qO- http://web-2/", "web 2").await?;
    // Names in `swarm.internal` are never forwarded to this machine's DNS servers.
    let stranger = ["exec", "stranger", "busybox", "wget", "-qO-", "http://web.swarm.internal/"];
    let outside = Swarm::at(&dir, &stranger).run().await?;
    ensure!(
        outside.stderr.contains("bad address"),
        "another network resolves the name: {outside:?}"
    );
    fails(&Swarm::at(&dir, &["network", "rm", "shop"]).run().await?, 4, "in use by service")?;

    programs_of_the_host_are_in_networks(&dir).await?;
    names_can_have_all_addresses(&dir).await?;
    // Restarted daemons reconnect to their running data planes.
    for at in 0..cluster.len() {
        cluster.node(at).kill()?;
        cluster.node(at).restart()?;
    }
    cluster
        .settled()
        .await
        .context("the cluster does not recover after all daemons were killed")?;
    prints(&dir, "exec client busybox wget -qO- http://web/", "web 2").await?;

    for service in ["web", "client", "stranger", "native"] {
        run(&dir, &format!("service rm {service}")).await?;
    }
    for network in ["shop", "other"] {
        wait_until("the network is unused", SOON, async || {
            run(&dir, &format!("network rm {network}")).await.ok()
        })
        .await?;
    }
    let ids = run(&dir, "node ls -q").await?;
    let left = async || {
        let names = std::fs::read_dir("/run/netns").ok()?.filter_map(Result::ok);
        let is_own = |name: &str| ids.lines().any(|id| name == format!("swarm-{}", &id[..8]));
        let count = names.filter(|entry| is_own(&entry.file_name().to_string_lossy())).count();
        (count == 0).then_some(())
    };
    wait_until("the nodes remove their networks", SOON, left).await
}

#[test(needs(CONTAINERS, NETWORKS))]
async fn a_starting_daemon_replaces_keys_that_its_peer_no_longer_uses() -> Result<()> {
    let mut cluster = Cluster::start(1, 1).await?;
    let worker_id = cluster.nodes()[1].info().await?.node_id;
    let manager = Client::new(&cluster.nodes()[0].dir.join(DATA_PLANE));
    let worker = Client::new(&cluster.nodes()[1].dir.join(DATA_PLANE));
    let path = || match worker.ask(&Request::Measure, SOON) {
        Ok(Response::Status(status)) => status.peers.into_values().next(),
        Ok(_) | Err(_) => None,
    };
    run(&cluster.nodes()[0].dir, "network create shop").await?;
    wait_until("the manager answers", SOON, async || path()?.round_trip_us).await?;

    // A data plane encrypts its frames with keys from a ticket that the receiver has issued. Give the manager a
    // ticket that the worker's data plane has not issued. In practice, this happens if a clone of the worker has
    // connected to the manager.
    cluster.node(1).kill()?;
    let silent = wait_until("the worker cannot read the manager's frames", SOON, async || {
        let offer = manager.ask(&Request::Offer(worker_id), SOON).ok()?;
        let Response::Hello(foreign) = offer else { return None };
        manager.ask(&Request::Accept(worker_id, foreign), SOON).ok()?;
        path().filter(|path| path.is_silent)
    })
    .await?;

    cluster.node(1).restart()?;
    wait_until("the manager answers again", SOON, async || {
        path().filter(|path| path.received_bytes > silent.received_bytes).map(drop)
    })
    .await
}

#[test(needs(CONTAINERS, NETWORKS))]
async fn a_new_data_plane_gets_keys_from_a_node_without_a_daemon() -> Result<()> {
    let mut cluster = Cluster::start(1, 1).await?;
    let dir = cluster.nodes()[0].dir.clone();
    let manager = Client::new(&dir.join(DATA_PLANE));
    let answers = async || match manager.ask(&Request::Measure, SOON) {
        Ok(Response::Status(status)) => status.peers.into_values().next()?.round_trip_us,
        Ok(_) | Err(_) => None,
    };
    run(&dir, "network create shop").await?;
    wait_until("the worker answers", SOON, answers).await?;
    cluster.node(1).kill()?;
    cluster.node(0).kill()?;
    manager.ask(&Request::End, SOON)?;
    let has_ended = async || (!swarm_network::is_running(&dir.join(DATA_PLANE))).then_some(());
    wait_until("the data plane has ended", SOON, has_ended).await?;
    cluster.node(0).restart()?;
    wait_until("the worker answers again", SOON, answers).await.map(drop)
}

/// Downloads the file of each server. One of the two servers is on the other node.
async fn downloads_are_intact(dir: &Path) -> Result<()> {
    for slot in 1..=2 {
        let get = format!("busybox timeout 25 busybox wget -qO- http://files.{slot}");
        let script = format!("{get}/sum; {get}/file | busybox md5sum");
        wait_until(&format!("the file of task {slot} arrives intact"), 2 * SOON, async || {
            let output =
                Swarm::at(dir, &["exec", "client", "sh", "-c", &script]).run().await.ok()?;
            let (expected, got) = output.stdout.trim().split_once('\n')?;
            (expected == got).then_some(())
        })
        .await?;
    }
    Ok(())
}

#[test(needs(CONTAINERS, NETWORKS, NFT))]
async fn containers_talk_through_the_mesh_while_only_quic_passes() -> Result<()> {
    let cluster = Cluster::start(1, 1).await?;
    let dir = &cluster.nodes()[0].dir;
    let paths_are = async |expected: &str| {
        for node in cluster.nodes() {
            prints(&node.dir, "network status --format {{.State}},{{.Via}}", expected).await?;
        }
        anyhow::Ok(())
    };
    let image = busybox(cluster.scratch(), "app", FILE_SERVER)?;
    run(dir, &format!("image import {} app:1", image.display())).await?;
    run(dir, "network create shop").await?;
    run(dir, "service create --name files --replicas 2 --network shop app:1 /bin/app").await?;
    run(dir, "service create --name client --network shop app:1 sleep 86400").await?;
    paths_are("up,direct").await?;

    // Drops the UDP datagrams whose first byte lacks the QUIC bit.
    let addresses: Vec<_> = cluster.nodes().iter().map(|node| node.addr).collect();
    let filter =
        Partition::matching(all_links(&addresses), "meta l4proto udp @th,64,8 & 0x40 == 0")?;
    downloads_are_intact(dir).await?;
    paths_are("up,mesh").await?;
    ensure!(filter.hit()? > 0, "the filter dropped no packet");
    let bytes = run(dir, "network status --format {{.SentBytes}},{{.ReceivedBytes}}").await?;
    let total: u64 = bytes.trim().split(',').filter_map(|count| count.parse::<u64>().ok()).sum();
    ensure!(total > 8 << 20, "no file has passed between the nodes: {bytes}");

    drop(filter);
    paths_are("up,direct").await?;
    downloads_are_intact(dir).await
}

#[test(needs(SITE))]
async fn new_networks_avoid_the_routes_of_another_node() -> Result<()> {
    let site = Site::build(2)?;
    let mut cluster = Cluster::empty()?;
    for role in [None, Some(Role::Worker)] {
        site.start(&mut cluster, role).await?;
    }
    cluster.settled().await?;
    let dir = cluster.nodes()[0].dir.clone();
    ip(&format!("-n {} route add 10.128.0.0/24 dev lan", site.network("1")))?;
    // The worker is only asked once gossip has found it.
    wait_until("a named subnet gets a warning", SOON, async || {
        let create = ["network", "create", "named", "--subnet", "10.128.0.0/24"];
        let made = Swarm::at(&dir, &create).run().await.ok()?;
        run(&dir, "network rm named").await.ok()?;
        made.stderr.contains("route to 10.128.0.0/24 through lan on node").then_some(())
    })
    .await?;
    run(&dir, "network create shop").await?;
    let shown = run(&dir, "network inspect shop").await?;
    ensure!(shown.contains("10.128.16.0/20"), "{shown}");
    // `net` is an alias of `network`.
    prints(&dir, "net status --format {{.State}}", "up").await
}
