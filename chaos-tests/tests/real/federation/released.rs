//! Stacks and fleets of version 0.12 continue, whether the hub or the site is upgraded first.

use anyhow::{Result, ensure};
use swarm_signature::PrivateKey;
use swarm_testing::needs::RELEASED_0_12;

use super::lab::{Lab, Place};
use super::stacks::SHELL;

const SHOP: &str = r#"services:
  till:
    image: box:1
    command: [/bin/app, sleep 999]
    volumes: ["./data:/data", "./conf:/conf:ro", "./conf/a:/a:ro"]
    secrets: [pin]
  note: {image: "box:$V", command: [/bin/app, sleep 999], stop_grace_period: 0s}
secrets: {pin: {file: conf/a}}
"#;
const TILLS: &str =
    "swarm service ls --format '{{.Name}}' | grep till | xargs -n1 swarm service ps -q";

/// Replaces the cluster with a new one of the old program, whose further nodes are workers.
async fn begin_with_0_12(place: &mut Place) -> Result<()> {
    let old = format!(r#"exec {} "$@""#, RELEASED_0_12.path().display());
    for number in (0..place.cluster.len()).rev() {
        place.output_on(number, "swarm leave --force").await?;
        let (network, node) = (place.enter(number), place.cluster.node(number));
        node.ended().await?;
        node.wrap(["nsenter", &network, "sh", "-c", &old].map(str::to_owned).into());
    }
    place.cluster.node(0).spawn(&["init", "--foreground"])?;
    place.shows("swarm node ls", "0.12").await?;
    for number in 1..place.cluster.len() {
        let token = place.run("swarm join-token --quiet worker").await?;
        let node = place.cluster.node(number);
        node.spawn(&["join", "--foreground", "--token", token.trim(), "10.66.0.1"])?;
        node.serving().await?;
    }
    Ok(())
}

async fn upgrade(place: &mut Place, number: usize) -> Result<()> {
    let (network, node) = (place.enter(number), place.cluster.node(number));
    node.kill()?;
    node.wrap(vec!["nsenter".to_owned(), network]);
    place.restart().await
}

async fn deploy(hub: &Place, program: &str, version: u8) -> Result<()> {
    hub.image(&format!("box:{version}"), SHELL, 100_000).await?;
    hub.run(&format!("V={version} {program} stack deploy shop")).await?;
    hub.run(&format!("V={version} {program} fleet deploy pos -f compose.yaml --sites all"))
        .await
        .map(drop)
}

#[test(needs(RELEASED_0_12, SITE, NFT))]
async fn an_upgrade_and_the_next_releases_restart_no_unchanged_service() -> Result<()> {
    for is_hub_first in [true, false] {
        let mut lab = Lab::start(1, 0).await?;
        let mut site = lab.cluster("berlin-7", 1, 0).await?;
        begin_with_0_12(&mut lab.hub).await?;
        begin_with_0_12(&mut site).await?;
        lab.join(&site, "", "--rights admin").await?;
        lab.file("compose.yaml", SHOP)?;
        lab.file("conf/a", "a")?;
        deploy(&lab.hub, &RELEASED_0_12.path().to_string_lossy(), 1).await?;
        let tasks = [lab.hub.run(TILLS).await?, site.run(TILLS).await?];

        for (version, is_hub) in [(2, is_hub_first), (3, !is_hub_first)] {
            upgrade(if is_hub { &mut lab.hub } else { &mut site }, 0).await?;
            deploy(&lab.hub, "swarm", version).await?;
            site.shows("swarm service ls", &format!("box:{version}")).await?;
            ensure!(
                [lab.hub.run(TILLS).await?, site.run(TILLS).await?] == tasks,
                "{is_hub_first}, {version}"
            );
        }
    }
    Ok(())
}

#[test(needs(RELEASED_0_12, SITE, NFT))]
async fn a_half_upgraded_site_takes_a_trust_rule_and_later_its_repository() -> Result<()> {
    let lab = Lab::start(1, 0).await?;
    let mut site = lab.cluster("berlin-7", 1, 1).await?;
    begin_with_0_12(&mut site).await?;
    upgrade(&mut site, 0).await?;
    lab.join(&site, "", "--rights admin").await?;
    lab.file("key.pub", PrivateKey::generate().public().to_pem())?;
    let line = "swarm namespace create shop --sites all
        swarm trust add key.pub --images 'shop/*' --signatures registry.example/proofs -n shop";
    lab.hub.run(line).await?;

    let rules = "swarm -n shop trust ls --format json";
    let shown = site.shows(rules, "shop/*").await?;
    ensure!(!shown.contains("proofs"), "{shown}");
    upgrade(&mut site, 1).await?;
    site.shows(rules, "registry.example/proofs").await.map(drop)
}
