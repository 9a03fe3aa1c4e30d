//! The limits of tenants' channels, in a network without a way out.

use anyhow::{Result, ensure};
use tokio::process::Child;

use super::receiver::QUICK;
use crate::federation::lab::Lab;

const RECEIVER: &str = "#!/bin/sh\necho \"$QUERY_STRING $(head -c ${CONTENT_LENGTH:-0})\" >>../told
    printf 'Status: 200 OK\\r\\n\\r\\n'";
const HOOK: &str = "http://192.0.2.254:8099/cgi-bin/hook";

/// A node with the tenant `shop`, and an outside server that adds a line to the file `told` for each request.
async fn start() -> Result<(Child, Lab)> {
    let lab = Lab::start(1, 0).await?;
    let node = &lab.hub;
    lab.file("hook", RECEIVER)?;
    node.run("install -D hook cgi-bin/hook; touch told").await?;
    let serve = format!("exec nsenter {} /bin/busybox httpd -f -p 8099", node.enter("switch"));
    let server = node.command(0, &serve)?.spawn()?;
    node.shows(": </dev/tcp/192.0.2.254/8099 && echo listens", "listens").await?;
    node.run(&format!("{QUICK}; swarm namespace create shop")).await?;
    Ok((server, lab))
}

#[test(needs(SITE, NFT))]
async fn a_tenants_tests_wait_for_their_turns() -> Result<()> {
    let (_server, lab) = start().await?;
    let script = format!(
        "channel='swarm -n shop alert channel'; $channel add own webhook {HOOK}?own >/dev/null
        SECONDS=0; for _ in $(seq 12); do $channel test own 2>&1 & done; wait; echo $SECONDS"
    );
    let said = lab.hub.run(&script).await?;
    let seconds: usize = said.lines().last().unwrap_or_default().parse()?;
    let sent = lab.hub.run("cat told").await?.lines().count();
    ensure!((2..=seconds / 2 + 1).contains(&sent), "{sent} tests were sent: {said}");
    ensure!(said.matches("at most one test").count() == 12 - sent, "{sent} were sent: {said}");
    Ok(())
}

#[test(needs(SITE, NFT))]
async fn a_tenant_that_replaces_its_channels_waits_for_their_loops() -> Result<()> {
    let (_server, lab) = start().await?;
    let add = |tenant: &str, name: &str| {
        format!("swarm -n {tenant} alert channel add beat heartbeat {HOOK}?{name}")
    };
    // After its call, the loop of a heartbeat pauses for a minute.
    for name in (1..=8).map(|it| format!("beat-{it}")) {
        lab.hub.run(&add("shop", &name)).await?;
        lab.hub.shows("cat told", &name).await?;
        lab.hub.run("swarm -n shop alert channel rm beat").await?;
    }
    let (ninth, other) = (add("shop", "ninth"), add("blog", "other"));
    lab.hub.run(&format!("{ninth}; swarm namespace create blog; {other}")).await?;
    let told = lab.hub.shows("cat told", "other").await?;
    ensure!(!told.contains("ninth"), "{told}");
    Ok(())
}

#[test(needs(SITE, NFT))]
async fn a_new_tenant_hears_nothing_of_a_former_one_with_its_name() -> Result<()> {
    let (_server, lab) = start().await?;
    let node = &lab.hub;
    node.image("app:1", "exit 0", 0).await?;
    let fails = |name: &str| {
        format!(
            "swarm image save app:1 >app.tar; swarm -n shop image load <app.tar
            swarm -n shop service create -d --name {name} --constraint node.labels.none==1 app:1 /bin/app"
        )
    };
    node.run(&format!("swarm alert channel add admin webhook {HOOK}?admin")).await?;
    node.run(&format!("swarm alert settings --resolve 1h; {}", fails("former"))).await?;
    node.shows("grep ^admin told", "shop/former").await?;
    node.run("swarm -n shop service rm former; swarm namespace rm shop").await?;
    node.run(&format!("swarm namespace create shop; {}", fails("present"))).await?;
    node.shows("grep ^admin told", "shop/present").await?;
    node.run(&format!("swarm -n shop alert channel add own webhook {HOOK}?own")).await?;
    let before = node.run("cat told").await?;
    ensure!(!before.contains("resolved"), "the former alert is no longer open: {before}");

    node.run("swarm -n shop service rm present; swarm alert settings --resolve 2s").await?;
    node.shows("grep ^admin told | grep resolved", "shop/former").await?;
    let told = node.shows("grep ^own told", "shop/present").await?;
    ensure!(!told.contains("former"), "{told}");
    Ok(())
}
