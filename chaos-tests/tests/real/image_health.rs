//! Health checks that take settings from their image. The expected times are those of dockerd 20.10.

use anyhow::{Result, ensure};

use crate::federation::lab::Lab;

/// Notes the seconds since the start of the container.
const CHECK: &str = "echo $(($(busybox date +%s) - $(cat /began))) >>/checks";
const STACK: &str = "
x-base: &base {image: checked:1, stop_grace_period: 0s, deploy: {update_config: {monitor: 100ms}}}
services:
  plain: {<<: *base}
  own: {<<: *base, healthcheck: {test: [CMD, sh, /check]}}
  given: {<<: *base, healthcheck: {test: [CMD, sh, /check], interval: 30s, start_period: 9s, start_interval: 1s}}";

#[test(needs(SITE, NFT))]
async fn the_first_check_waits_for_the_interval_of_the_image() -> Result<()> {
    let lab = Lab::start(1, 0).await?;
    let node = &lab.hub;
    node.image("app:1", "busybox date +%s >/began; exec sleep 9999", 0).await?;
    let recipe = "FROM app:1\nCOPY check /\nHEALTHCHECK --interval=4s CMD sh /check\nCMD /bin/app";
    for (name, text) in [("check", CHECK), ("Dockerfile", recipe), ("compose.yaml", STACK)] {
        lab.file(name, text)?;
    }
    node.run("swarm image build -t checked:1 .; swarm stack deploy -c compose.yaml shop").await?;
    for (name, expected) in [("plain", 3..20), ("own", 3..20), ("given", 0..20)] {
        let checks = node.run(&format!("swarm exec shop_{name} cat /checks")).await?;
        let first: u32 = checks.lines().next().unwrap_or_default().parse()?;
        ensure!(expected.contains(&first), "{name}: {checks}");
    }
    node.shows("swarm exec shop_own busybox wc -l /checks | grep -c '^[3-9] '", "1").await?;
    let checks = node.run("swarm exec shop_given cat /checks").await?;
    ensure!(checks.lines().count() == 1, "Docker's default has become the image's value: {checks}");
    let again = node.run("swarm stack deploy -c compose.yaml shop").await?;
    ensure!(!again.contains("updated"), "{again}");
    Ok(())
}
