//! Only the changes of layers and programs cross a link.

use anyhow::{Result, ensure};

use super::lab::{Lab, Place};
use super::layered::MIB;

const DEPLOY: &str = "swarm fleet deploy pos -f compose.yaml --sites all";
const COMPOSE: &str =
    "services: {app: {image: 'pos:$V', command: [/bin/app], stop_grace_period: 0s,
  deploy: {mode: global, update_config: {monitor: 100ms}}}}";

/// Makes the files of an image with `bytes` that do not compress, as text.
async fn prepare(lab: &Lab, bytes: u64) -> Result<()> {
    let base = swarm_chaos::real::busybox(
        lab.hub.cluster.scratch(),
        "base",
        "echo runs $(cat /a).; sleep 999",
    )?;
    lab.file("compose.yaml", COMPOSE)?;
    let line = format!(
        "mkdir fs; tar -xf {} -C fs; head -c {bytes} /dev/urandom | base64 >fs/big",
        base.display()
    );
    lab.hub.run(&line).await.map(drop)
}

/// Imports a version in which a file has grown, so that all later bytes move.
async fn import(lab: &Lab, version: u32, compressor: &str) -> Result<()> {
    let change = format!("echo {version} >fs/a; head -c 9000 /dev/urandom >>fs/b");
    let line = format!(
        "{change}; tar --sort=name -cC fs . | {compressor} | swarm image import - pos:{version}"
    );
    lab.hub.run(&line).await.map(drop)
}

async fn received(site: &Place, node: usize) -> Result<u64> {
    Ok(site
        .output_on(node, "awk '/lan:/ { print $2 }' /proc/net/dev")
        .await?
        .ok()?
        .trim()
        .parse()?)
}

#[test(needs(SITE, NFT))]
async fn a_site_and_its_metered_node_get_deltas_and_a_damaged_base_costs_the_whole_layer()
-> Result<()> {
    let lab = Lab::start(1, 0).await?;
    let site = lab.cluster("berlin-7", 1, 1).await?;
    lab.join(&site, "", "--rights admin").await?;
    site.run("swarm node update --link metered $(swarm node ls -q --filter role=worker)").await?;
    prepare(&lab, MIB).await?;
    for (version, is_whole) in [(1, true), (2, false), (3, false), (4, true)] {
        if version == 4 {
            let damage = "echo damage | dd of=$0 bs=1 seek=500000 conv=notrunc";
            site.run(&format!(
                "find $SWARM_DATA_DIR/images/blobs -size +1000k -exec sh -c '{damage}' {{}} \\;"
            ))
            .await?;
        }
        import(&lab, version, "gzip").await?;
        let (link, metered) = (site.bytes()?.0, received(&site, 1).await?);
        lab.hub.run(&format!("V={version} {DEPLOY}")).await?;
        site.shows(&format!("swarm service logs pos_app | grep -c 'runs {version}.'"), "2\n")
            .await?;
        let bytes = [site.bytes()?.0 - link, received(&site, 1).await? - metered];
        ensure!(bytes.map(|it| it > MIB / 4) == [is_whole; 2], "release {version}: {bytes:?}");
    }
    Ok(())
}

#[test(needs(LONG, SITE, NFT))]
async fn a_bundle_has_deltas_from_what_the_last_receipt_lists() -> Result<()> {
    let lab = Lab::start(1, 0).await?;
    let (hub, site) = (&lab.hub, lab.cluster("ship", 1, 0).await?);
    hub.run("mkdir 0; swarm site token -q >token").await?;
    site.run("swarm hub join - --name ship --rights admin --bundle 0 <token").await?;
    prepare(&lab, MIB).await?;
    for version in 1..=2 {
        import(&lab, version, "gzip").await?;
        hub.run(&format!("swarm bundle receipts {}; V={version} {DEPLOY}", version - 1)).await?;
        hub.run(&format!("mkdir {version}; swarm bundle create --sites name==ship -o {version}"))
            .await?;
        site.run(&format!("swarm bundle apply {version}")).await?;
        site.shows("swarm service logs pos_app", &format!("runs {version}.")).await?;
    }
    hub.run("du -sk 1 2 >&2; [ $(du -sk 2 | cut -f1) -lt 200 ]").await.map(drop)
}

#[test(needs(LONG, SITE, NFT))]
async fn an_upgrade_sends_only_the_changes_of_the_program() -> Result<()> {
    let lab = Lab::start(1, 0).await?;
    let mut site = lab.cluster("berlin-7", 1, 1).await?;
    super::transfers::detach(&mut site).await?;
    lab.join(&site, "", "--rights admin").await?;
    site.run("swarm node update --link metered $(swarm node ls -q --filter role=worker); cp $(which swarm) new").await?;
    lab.hub.run("echo 1 >>new; swarm site upgrade new --detach").await?;
    lab.hub.shows("swarm fleet status swarm-upgrade", "applying").await?;
    for node in [1, 0] {
        site.shows(&format!("cmp -s new berlin-7-{node}/swarm && echo same"), "same").await?;
    }
    lab.hub.shows("swarm fleet status swarm-upgrade", "complete").await?;
    site.run("echo 2 >>new; swarm upgrade --all new; cmp new berlin-7-1/swarm").await?;
    let bytes = [site.bytes()?.0, received(&site, 1).await?];
    ensure!(bytes.iter().all(|it| *it < 2 * MIB), "{bytes:?}");
    Ok(())
}

#[test(needs(LONG, SITE, NFT))]
async fn fifty_releases_of_50_mb_fit_on_900_mb_and_a_rollback_needs_no_link() -> Result<()> {
    let lab = Lab::start(1, 0).await?;
    let mut site = lab.site("berlin-7", "").await?;
    let (network, node) = (site.enter(0), site.cluster.node(0));
    node.stop().await?;
    let mount = format!(
        "mount -t tmpfs -o size=900000000 none {}/images && exec \"$@\"",
        node.dir.display()
    );
    node.wrap(
        ["nsenter", &network, "unshare", "-m", "sh", "-c", &mount, "sh"].map(str::to_owned).into(),
    );
    site.restart().await?;
    prepare(&lab, 36_000_000).await?;
    for version in 1..=50 {
        import(&lab, version, "cat").await?;
        let done = lab.hub.run(&format!("V={version} {DEPLOY}; swarm image prune --all")).await;
        if let Err(error) = done {
            let status = lab.hub.output("swarm fleet status pos").await?.stdout;
            let own = site.output("swarm hub status; swarm service ps pos_app").await?.stdout;
            let logs = [&lab.hub, &site].map(|it| it.cluster.nodes()[0].log_end()).join("\n");
            return Err(error.context(format!("{status}{own}{logs}")));
        }
    }

    import(&lab, 51, "cat").await?;
    lab.hub.run(&format!("V=51 {DEPLOY} --soak 1h --health-timeout 20s --detach")).await?;
    site.shows("swarm hub status", "soaking").await?;
    site.cut()?;
    site.run("swarm image prune --all; swarm exec pos_app busybox killall sleep || true").await?;
    site.shows("swarm exec pos_app busybox cat /a", "50\n").await.map(drop)
}
