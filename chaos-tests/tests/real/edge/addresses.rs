//! Floating addresses, as a customer at the nodes' switch sees them.

use std::time::Duration;

use anyhow::{Result, ensure};
use swarm_chaos::real::{Storefront, wait_until};

use crate::pages::{commands, page};
use crate::support::LONG;

const ADDRESS: &str = "10.66.0.50";
const INSPECT: &str = "address inspect 10.66.0.50";
const USERS: &str = "address ls --format {{.Address}}={{.UsedBy}}";

async fn refuses(shop: &Storefront, line: &str, reason: &str) -> Result<()> {
    let result = shop.run(0, line).await;
    ensure!(result.as_ref().is_err_and(|it| it.to_string().contains(reason)), "{line}: {result:?}");
    Ok(())
}

async fn with_addresses(nodes: usize) -> Result<Storefront> {
    let shop = Storefront::start(nodes).await?;
    let manual = page("docs/operate/addresses.md")?.replace("192.168.1.", "10.66.0.");
    let lines = commands(&manual, "Create an address")?;
    for line in lines.iter().filter_map(|it| it.strip_prefix("swarm ")) {
        shop.run(0, line).await?;
    }
    shop.run(0, "address create fd66::50").await?;
    Ok(shop)
}

/// Waits until one node other than `old` has the address and both families answer.
async fn holder(shop: &Storefront, old: Option<usize>) -> Result<usize> {
    let holders = shop.holders(ADDRESS, &|it| it.len() == 1 && Some(it[0]) != old).await?;
    shop.serves("10.66.0.50:80", "web").await?;
    shop.serves("[fd66::50]:80", "web").await?;
    Ok(holders[0])
}

/// Waits until both other nodes stand by, and checks that `node` still has the address.
async fn stays(shop: &Storefront, node: usize) -> Result<()> {
    shop.shows(node, INSPECT, "\"Standby\": 2").await?;
    ensure!(holder(shop, None).await? == node, "the address has left node {node}");
    shop.cluster.settled().await
}

#[test(needs(LONG, SITE, NFT))]
async fn an_address_leaves_a_failed_node_and_does_not_return() -> Result<()> {
    let mut shop = with_addresses(3).await?;
    let (ids, dead) = (shop.cluster.ids().await, holder(&shop, None).await?);
    shop.kill(dead)?;
    let drained = holder(&shop, Some(dead)).await?;
    shop.boot(dead).await?;
    stays(&shop, drained).await?;

    shop.cluster.node(drained).stop().await?;
    // Longer than the lifetime of the address.
    tokio::time::sleep(Duration::from_secs(3)).await;
    shop.boot(drained).await?;
    stays(&shop, drained).await?;

    shop.run(0, &format!("node update --availability drain {}", ids[drained])).await?;
    let cut_off = holder(&shop, Some(drained)).await?;
    shop.shows(0, INSPECT, "it is drained").await?;
    shop.run(0, &format!("node update --availability active {}", ids[drained])).await?;
    stays(&shop, cut_off).await?;

    shop.switch(cut_off, "nomaster")?;
    let both = shop.holders(ADDRESS, &|it| it.len() == 2).await?;
    let unplugged = both[usize::from(both[0] == cut_off)];
    shop.serves("10.66.0.50:80", "web").await?;
    shop.switch(cut_off, "master br0")?;
    stays(&shop, unplugged).await?;

    shop.switch(unplugged, "down")?;
    let moved = holder(&shop, Some(unplugged)).await?;
    shop.shows(unplugged, INSPECT, "lan has no carrier").await?;
    shop.switch(unplugged, "up")?;
    stays(&shop, moved).await?;

    // The holder gets a new lease. The floating address is now the first one of its interface.
    let promote = "echo 1 >/proc/sys/net/ipv4/conf/lan/promote_secondaries";
    let old = moved + 1;
    shop.on(
        moved,
        &format!("{promote}; ip a add 10.66.0.99/24 dev lan; ip a del 10.66.0.{old}/24 dev lan"),
    )?;
    shop.shows(moved, &format!("node inspect {}", ids[moved]), "10.66.0.99:").await?;
    let ipv6 = shop.holders("fd66::50", &|it| it.len() == 1).await?[0];
    let sources =
        shop.on(moved, "ip route get 10.66.0.51")? + &shop.on(ipv6, "ip route get fd66::51")?;
    ensure!(!sources.contains(ADDRESS) && !sources.contains("fd66::50"), "{sources}");

    // As at a shutdown of the machine.
    shop.cluster.settled().await?;
    shop.cluster.node(moved).stop().await?;
    shop.run(moved, "daemon --stop-tasks").await?;
    ensure!(!shop.on(moved, "ip address show dev lan")?.contains(ADDRESS), "no handover");
    holder(&shop, Some(moved)).await?;
    shop.boot(moved).await?;

    shop.cluster.settled().await?;
    shop.run(0, "address rm 10.66.0.50 fd66::50").await?;
    for address in [ADDRESS, "fd66::50"] {
        shop.holders(address, &<[usize]>::is_empty).await?;
    }
    Ok(())
}

#[test(needs(LONG, SITE, NFT))]
async fn an_address_needs_no_daemon_no_quorum_and_no_peer() -> Result<()> {
    let mut shop = with_addresses(2).await?;
    let first = holder(&shop, None).await?;
    shop.cluster.node(1 - first).kill()?;
    shop.kill(first)?;
    holder(&shop, Some(first)).await?;
    shop.kill(1 - first)?;

    // The second manager boots alone, and a printer has taken the address meanwhile.
    shop.on(2, "ip address add 10.66.0.50/24 dev lan")?;
    shop.boot(1).await?;
    shop.shows(1, "address ls", "in use by the device with the MAC address").await?;
    shop.holders(ADDRESS, &<[usize]>::is_empty).await?;
    shop.on(2, "ip address del 10.66.0.50/24 dev lan")?;
    holder(&shop, Some(0)).await?;
    shop.shows(1, INSPECT, "held on lan").await
}

#[test(needs(LONG, SITE, NFT))]
async fn unusable_addresses_are_refused_with_the_reason() -> Result<()> {
    let shop = Storefront::start(1).await?;
    shop.run(0, "address create 10.66.0.60-10.66.0.69").await?;
    for (line, reason) in [
        ("create 10.66.0.2-10.66.0.9", "in use by the device with the MAC address"),
        ("create fd66::2", "in use by the device with the MAC address"),
        ("create 10.66.0.1", "is the address of node"),
        ("create fd66::1", "in use by an interface of the node"),
        ("create 10.66.0.255", "broadcast address"),
        ("create 10.67.0.50", "Ethernet interface in its subnet"),
        ("create 127.0.0.5", "is reserved"),
        ("create 10.66.0.69-10.66.0.70", "already exists"),
        ("create fd66::100-fd66::ffff:0:0", "at most 256"),
        ("create 10.66.0.9-10.66.0.8", "or a range like"),
        ("rm 10.66.0.61", "remove all of 10.66.0.60-10.66.0.69"),
        ("inspect 10.66.0.59", "not found"),
    ] {
        refuses(&shop, &format!("address {line}"), reason).await?;
    }
    shop.serves("10.66.0.69:80", "web").await?;
    shop.run(0, "service rm web").await?;
    let is_idle =
        async || shop.on(0, "timeout 3 nft monitor || true").ok()?.is_empty().then_some(());
    wait_until("a data plane without tasks leaves the firewall alone", LONG, is_idle).await
}

/// Writes a pod that serves its name, and a LoadBalancer for port 80. Returns the command that applies both.
fn manifest(shop: &Storefront, name: &str, fields: &str) -> Result<String> {
    let path = shop.cluster.scratch().join(format!("{name}.yaml"));
    let text = "{apiVersion: apps/v1, kind: Deployment, metadata: {name: NAME}, spec: {
  selector: {matchLabels: {app: NAME}}, template: {metadata: {labels: {app: NAME}}, spec: {containers: [
    {name: app, image: 'app:1', command: [/bin/app], env: [{name: PAGE, value: NAME}]}]}}}}
---
{apiVersion: v1, kind: Service, metadata: {name: NAME}, spec: {selector: {app: NAME}, ports: [{port: 80}], FIELDS}}";
    std::fs::write(&path, text.replace("NAME", name).replace("FIELDS", fields))?;
    Ok(format!("apply -f {}", path.display()))
}

#[test(needs(LONG, SITE, NFT, KUBECTL))]
async fn load_balancers_get_addresses_and_tenants_only_their_own() -> Result<()> {
    const ANY: &str = "type: LoadBalancer";
    let shop = with_addresses(2).await?;
    let at = |last: u8| format!("{ANY}, loadBalancerIP: 10.66.0.{last}");
    shop.run(0, &manifest(&shop, "early", ANY)?).await?;
    shop.run(0, "address create 10.66.0.60-10.66.0.61").await?;
    shop.run(0, &manifest(&shop, "fixed", &at(61))?).await?;
    shop.run(0, &manifest(&shop, "late", ANY)?).await?;
    for (last, page) in [(50, "web"), (60, "early"), (61, "fixed")] {
        shop.serves(&format!("10.66.0.{last}:80"), page).await?;
    }
    let config = shop.cluster.scratch().join("kubeconfig");
    std::fs::write(&config, shop.run(0, "kubeconfig").await?)?;
    let listed = shop
        .on(0, &format!("kubectl --kubeconfig {} --cache-dir= get services", config.display()))?;
    ensure!(
        ["10.66.0.60", "10.66.0.61", "<pending>"].iter().all(|it| listed.contains(it)),
        "{listed}"
    );
    refuses(&shop, &manifest(&shop, "early", &at(61))?, "in use by Service default/fixed").await?;
    refuses(&shop, "address rm 10.66.0.60-10.66.0.61", "in use by Service default/early").await?;
    shop.run(0, &manifest(&shop, "early", "type: ClusterIP")?).await?;
    shop.serves("10.66.0.60:80", "late").await?;

    shop.run(0, "address create 10.66.0.70-10.66.0.72").await?;
    shop.run(
        0,
        "namespace create bank --allow port=9000-9009,address=10.66.0.50,address=10.66.0.71",
    )
    .await?;
    let image = shop.cluster.scratch().join("app.tar");
    shop.run(0, &format!("-n bank image import {} app:1", image.display())).await?;
    for last in [50, 60, 70] {
        refuses(
            &shop,
            &format!("-n bank {}", manifest(&shop, "bank", &at(last))?),
            "is not allowed",
        )
        .await?;
    }
    shop.run(0, &format!("-n bank {}", manifest(&shop, "bank", ANY)?)).await?;
    shop.serves("10.66.0.71:80", "bank").await?;
    shop.shows(0, USERS, "Service bank/bank").await?;
    shop.shows(0, "-n bank exec bank busybox wget -qO- http://10.66.0.61/", "fixed").await?;
    refuses(&shop, "-n bank image pull 10.66.0.50:5000/app", "a tenant may not connect").await?;
    let native = r#"-n bank balancer create own --network default --selector {"app":"bank"} --address 10.66.0.70"#;
    refuses(&shop, native, "is not allowed").await?;
    shop.run(0, "namespace update bank --allow-rm address=10.66.0.71").await?;
    shop.serves("10.66.0.71:80", "web").await
}

#[test(needs(LONG, SITE, NFT))]
async fn a_metered_node_gets_keys_and_frames_only_for_traffic() -> Result<()> {
    let mut shop = with_addresses(2).await?;
    let id = shop.cluster.ids().await[1];
    shop.run(0, &format!("node demote {id}")).await?;
    shop.run(0, &format!("node update --link metered {id}")).await?;
    shop.holders(ADDRESS, &|it| it == [0]).await?;
    let far = format!(
        "--name far --constraint node.id=={id} --network shop -p 81:80 -e PAGE=far app:1 /bin/app"
    );
    shop.run(0, &format!("service create {far}")).await?;
    // After a reboot, only the other node has keys.
    shop.kill(1)?;
    shop.boot(1).await?;
    shop.serves("10.66.0.50:81", "far").await?;
    let count = |hook| {
        format!("chain {hook} {{ type filter hook {hook} priority 0; udp dport 4789 counter; }};")
    };
    shop.on(1, &format!("nft 'table inet frames {{ {} {} }}'", count("input"), count("output")))?;
    wait_until("12 s without a frame", LONG, async || {
        let before = shop.on(1, "nft list table inet frames").ok()?;
        tokio::time::sleep(Duration::from_secs(12)).await;
        (shop.on(1, "nft list table inet frames").ok()? == before).then_some(())
    })
    .await
}
