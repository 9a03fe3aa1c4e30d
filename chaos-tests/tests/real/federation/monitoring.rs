//! The alerts and metrics of a hub and its sites. `node/alerts/tests` has 10,000 sites on a virtual clock.

use std::fs;

use anyhow::{Result, ensure};

use super::lab::{Lab, Place};
use crate::support::copy_dir;

const RECEIVER: &str =
    "#!/bin/sh\necho \"$(head -c $CONTENT_LENGTH)\" >>../told\nprintf 'Status: 200 OK\\r\\n\\r\\n'";
const SETUP: &str = "swarm update --api-listen on
    swarm alert settings --group 1s --resolve 2s --messages-per-hour 100
    swarm alert channel add hook webhook http://127.0.0.1:8099/cgi-bin/hook
    swarm namespace create shop --sites kind==store
    for it in all shop; do swarm access-token create --for user:$it >$it.token; done
    swarm grant add viewer --to user:all
    swarm grant add viewer --to user:shop -n shop";
const SCRAPE: &str =
    "curl -sf --unix-socket $SWARM_DATA_DIR/swarm.sock http://node/metrics/cluster";

/// The command that reads a route of the hub as a user.
fn get(user: &str, path: &str) -> String {
    let headers =
        format!("-H \"Authorization: Bearer $(cat {user}.token)\" -H 'Swarm-Namespace: *'");
    format!("curl -sk --fail-with-body {headers} https://192.0.2.1:2377{path}")
}

async fn deploy(lab: &Lab, fleet: &str, command: &str) -> Result<()> {
    let service =
        format!("{{image: 'app:1', command: [/bin/app, {command}], stop_grace_period: 1s}}");
    lab.file("app.yaml", format!("services: {{app: {service}}}"))?;
    lab.hub.run(&format!("swarm fleet deploy {fleet} -f app.yaml")).await.map(drop)
}

/// Waits until the receiver has a message with `text`, and checks that it has only one.
async fn told_once(hub: &Place, text: &str) -> Result<()> {
    let all = hub.shows("cat told", text).await?;
    ensure!(all.lines().filter(|it| it.contains(text)).count() == 1, "{all}");
    Ok(())
}

#[test(needs(SITE, NFT, CURL))]
async fn each_trouble_of_sites_and_rollouts_gives_one_message_and_series() -> Result<()> {
    let mut lab = Lab::start(1, 0).await?;
    let (mut site, mut copy) = tokio::try_join!(lab.cluster("a", 1, 0), lab.cluster("b", 1, 0))?;
    let (hub, scrape) = (&lab.hub, &get("all", "/metrics/cluster"));
    ensure!(!hub.run(SCRAPE).await?.contains("swarm_sites"), "it is no hub yet");
    lab.join(&site, "kind=store", "--rights admin").await?;
    lab.file("hook", RECEIVER)?;
    hub.run("install -D hook cgi-bin/hook").await?;
    let _receiver = hub.command(0, "exec /bin/busybox httpd -f -p 127.0.0.1:8099")?.spawn()?;
    hub.run(SETUP).await?;
    Box::pin(bad_release(&lab, &site)).await?;

    site.cluster.node(0).stop().await?;
    let series = hub.shows(scrape, "swarm_sites{state=\"offline\"} 1").await?;
    ensure!(series.contains("swarm_site_last_seen_timestamp_seconds{site=\"a\"} "), "{series}");
    ensure!(!hub.run("swarm alert ls").await?.contains("site-offline"), "its time has not passed");
    hub.run("swarm alert rule set site-offline --for 1s").await?;
    told_once(hub, "Site a is offline").await?;

    copy.kill()?;
    fs::remove_dir_all(&copy.cluster.nodes()[0].dir)?;
    copy_dir(&site.cluster.nodes()[0].dir, &copy.cluster.nodes()[0].dir)?;
    site.restart().await?;
    hub.shows("swarm alert ls --all | grep site-offline", "resolved").await?;
    copy.restart().await?;
    told_once(hub, "Site a is cloned").await?;
    hub.shows(scrape, "swarm_sites{state=\"cloned\"} 1").await?;
    let seen = hub.run(&get("shop", "/v1/alerts?resolved=true")).await?;
    ensure!(seen.trim() == "[]", "a tenant sees {seen}");
    let seen = hub.run("swarm alert ls --all").await?;
    ensure!(!seen.contains("Site local"), "the hub repeats its own alerts: {seen}");
    Box::pin(recover(&mut lab.hub)).await
}

#[test(needs(SITE, NFT))]
async fn a_hub_reports_what_its_sites_could_not_start_again() -> Result<()> {
    let lab = Lab::start(1, 0).await?;
    let (hub, site) = (&lab.hub, lab.site("berlin", "kind=store").await?);
    site.image("app:1", "exec /bin/busybox sleep 9999", 0).await?;
    site.run(
        "swarm alert settings --group 1s; swarm alert rule set cannot-restart --for 1s; touch till.conf
        swarm service create --name till --network none --update-monitor 100ms \
            --mount type=bind,src=$PWD/till.conf,dst=/till.conf,readonly app:1 /bin/app; rm till.conf",
    )
    .await?;
    hub.shows("swarm alert ls", "Site berlin: Service till could not start again").await?;
    let advice =
        hub.run("swarm alert ls --format '{{.Problem.Command}}' | grep -m1 berlin").await?;
    ensure!(hub.run(&advice).await?.contains("till.conf no longer exists"), "{advice}");

    hub.image("app:1", "exec /bin/busybox sleep 9999", 0).await?;
    deploy(&lab, "pos -d --sites kind==store", "good").await?;
    hub.run("swarm site update berlin --label-rm kind --confirm 1").await?;
    hub.shows("swarm alert ls", "Fleet pos runs on no site").await?;
    site.run("touch till.conf").await?;
    hub.shows("swarm alert ls | grep till | grep -vc Ended || true", "0\n").await.map(drop)
}

#[test(needs(SITE, NFT))]
async fn a_lost_node_under_a_fleet_is_one_problem_of_the_hub() -> Result<()> {
    let lab = Lab::start(1, 0).await?;
    let (hub, mut site) = (&lab.hub, lab.cluster("berlin", 1, 1).await?);
    lab.join(&site, "kind=store", "--rights admin").await?;
    site.run("swarm alert settings --group 1s; swarm alert rule set node-down --for 1s").await?;
    hub.image("app:1", "exec /bin/busybox sleep 9999", 0).await?;
    let place = "deploy: {placement: {constraints: [node.role==worker]}}";
    lab.file(
        "app.yaml",
        format!("services: {{app: {{image: 'app:1', command: [/bin/app], {place}}}}}"),
    )?;
    hub.run("swarm fleet deploy pos -f app.yaml --sites kind==store --soak 0s").await?;

    site.cluster.node(1).lose_machine()?;
    let shown = hub.shows("swarm alert ls", "affected: pos_app").await?;
    ensure!(shown.lines().filter(|it| it.contains("berlin")).count() == 1, "{shown}");
    hub.shows("swarm fleet status pos", "a task of pos_app is on node").await?;
    let shown = hub.run("swarm alert ls").await?;
    ensure!(!shown.contains("fleet-unhealthy"), "{shown}");
    Ok(())
}

#[test(needs(SITE, NFT))]
async fn a_hub_with_rights_in_its_tenants_hears_nothing_of_the_sites_own_services() -> Result<()> {
    let lab = Lab::start(1, 0).await?;
    let (hub, site) = (&lab.hub, lab.site("berlin", "kind=store").await?);
    site.run(
        "swarm alert settings --group 1s; swarm alert rule set service-down --for 1s
        swarm service create -d --name private --constraint node.labels.none==1 --runtime process true",
    )
    .await?;
    hub.shows("swarm alert ls", "Site berlin: Service private").await?;
    site.run("swarm hub update --rights tenants").await?;
    hub.shows("swarm alert ls | grep private | grep -vc Ended || true", "0\n").await?;
    site.shows("swarm alert ls | grep private", "firing").await.map(drop)
}

#[test(needs(SITE, NFT))]
async fn a_hub_with_rights_in_its_tenants_hears_of_a_lost_node_and_a_lost_quorum() -> Result<()> {
    let lab = Lab::start(1, 0).await?;
    let (hub, mut site) = (&lab.hub, lab.cluster("berlin", 3, 0).await?);
    lab.join(&site, "kind=store", "--rights admin").await?;
    let ids = site.cluster.ids().await;
    let leader = site.run("swarm status --format '{{.Info.Leader}}'").await?;
    ensure!(leader.trim() == ids[0].to_string(), "the founder does not lead: {leader}");
    site.run(&format!(
        "swarm alert settings --group 1s
        for rule in node-down no-quorum; do swarm alert rule set $rule --for 3s; done
        swarm service create --name private --update-monitor 100ms --constraint node.id=={} \
            --runtime process sleep 9999",
        ids[2]
    ))
    .await?;

    site.cluster.node(2).lose_machine()?;
    hub.shows("swarm alert ls | grep 'is down'", "affected: private").await?;
    site.run("swarm hub update --rights tenants").await?;
    hub.shows("swarm alert ls | grep -v private", "is down").await?;

    site.cluster.node(1).lose_machine()?;
    hub.shows("swarm alert ls | grep 'Site berlin'", "has no quorum").await?;
    hub.shows("swarm site ls | grep 'berlin.*degraded'", "1/3").await?;
    site.restart().await?;
    hub.shows("swarm alert ls | grep quorum | grep -vc Ended || true", "0\n").await.map(drop)
}

async fn bad_release(lab: &Lab, site: &Place) -> Result<()> {
    const POS: &str = r#"{namespace="default",fleet="pos""#;
    let hub = &lab.hub;
    hub.image("app:1", "[ $1 = good ] && exec /bin/busybox sleep 9999; exit 3", 0).await?;
    deploy(lab, "pos --sites kind==store", "good").await?;
    site.shows(SCRAPE, &format!("swarm_release_failed{POS}}} 0")).await?;
    deploy(lab, "pos --sites kind==store -d --soak 1m --health-timeout 3s", "bad").await?;
    told_once(hub, "The rollout of fleet pos has halted").await?;
    site.shows("swarm alert ls", "Release 2 of fleet pos has failed on this site").await?;
    site.shows(SCRAPE, &format!("swarm_release_failed{POS}}} 1")).await?;
    let series = hub.run(&get("all", "/metrics/cluster")).await?;
    for line in [
        format!("swarm_fleet_phase{POS},phase=\"halted\"}} 1"),
        format!("swarm_fleet_sites{POS},state=\"failed\"}} 1"),
        format!("swarm_fleet_completed_release{POS}}} 1"),
    ] {
        ensure!(series.contains(&line), "{line} is missing: {series}");
    }
    let series = hub.run(&get("shop", "/metrics/cluster")).await?;
    ensure!(!series.contains("fleet") && !series.contains("site"), "a tenant sees {series}");
    for (user, sees) in [("all", true), ("shop", false)] {
        ensure!(hub.run(&get(user, "/v1/alerts")).await?.contains("rollout-halted") == sees);
    }

    deploy(lab, "pos --sites kind==store --soak 0s --health-timeout 5m", "good").await?;
    hub.shows("swarm alert ls --all | grep rollout-halted", "resolved").await?;
    site.shows(SCRAPE, &format!("swarm_release_failed{POS}}} 0")).await.map(drop)
}

async fn recover(hub: &mut Place) -> Result<()> {
    hub.kill()?;
    let mut daemon =
        hub.command(0, "exec swarm init --force-new-cluster --foreground &>log")?.spawn()?;
    hub.output_on(0, "until swarm node ls; do sleep 0.2; done").await?.ok()?;
    daemon.kill().await?;
    hub.restart().await?;
    told_once(hub, "The hub was restored").await?;
    hub.run("swarm fleet resume -d pos").await?;
    hub.shows("swarm alert ls --all | grep hub-restored", "resolved").await.map(drop)
}
