//! All parts together: a hub of three managers, and three sites behind NAT that are 600 ms away.

use std::time::Duration;

use anyhow::{Result, ensure};
use swarm_chaos::real::{Stopwatch, wait_until};

use super::lab::{Lab, Place};
use crate::support::{IDLE, LONG, fails};

const ROUND_TRIP: Duration = Duration::from_millis(600);
/// The random bytes of the image.
const BALLAST: usize = 16 << 20;
/// The program of the image. With `CUT`, its machine has no route to the hub while it runs.
const PROGRAM: &str = r#"[ "$RELEASE" = bad ] && exit 1
    [ "$CUT" ] && busybox ip route add blackhole $CUT && trap "busybox ip route del $CUT" EXIT
    mkdir /www; echo "$RELEASE $GREETING $SITE" | busybox tee /www/index.html; busybox httpd -p 80 -h /www"#;
const CUTTER: &str =
    "  vpn: {image: 'pos:1', command: /bin/app, network_mode: host, cap_add: [NET_ADMIN],
    environment: {CUT: 192.0.2.0/24}}";
const DEPLOY: &str = "swarm fleet deploy pos -f compose.yaml --override region==de:de.yaml";
const STATUS: &str = "swarm fleet status pos";

struct Stores {
    /// The canary.
    lyon: Place,
    /// Three nodes, where the hub has only tenants.
    berlin: Place,
    porto: Place,
    lab: Lab,
}

#[expect(clippy::print_stderr, reason = "the test takes minutes, and its figures are published")]
fn report(text: &str) {
    eprintln!("{text}");
}

impl Stores {
    async fn start() -> Result<Self> {
        let lab = Lab::start(3, 0).await?;
        lab.delay(ROUND_TRIP)?;
        let berlin = lab.cluster("berlin-7", 1, 2).await?;
        lab.join(&berlin, "kind=store region=de", "--rights tenants").await?;
        let (lyon, porto) = tokio::try_join!(
            lab.site("lyon", "kind=store region=fr ring=canary"),
            lab.site("porto", "kind=store region=pt"),
        )?;
        lab.hub.image("pos:1", &format!("{PROGRAM}\n{IDLE}"), BALLAST).await?;
        lab.file("de.yaml", "services: {till: {environment: {GREETING: hallo}}}")?;
        Ok(Self { lyon, berlin, porto, lab })
    }

    fn write(&self, release: &str, more: &str) -> Result<()> {
        let text = format!(
            "volumes: {{data: }}\nservices:\n  till: {{image: 'pos:1', command: /bin/app, volumes: ['data:/data'],
    deploy: {{mode: global}}, environment: {{RELEASE: {release}, GREETING: hello, SITE: '${{site.name}}'}}}}
{more}"
        );
        self.lab.file("compose.yaml", text).map(drop)
    }

    async fn all_run(&self, release: &str) -> Result<()> {
        for (site, greeting) in [("lyon", "hello"), ("berlin-7", "hallo"), ("porto", "hello")] {
            let line = format!(
                "task=$(swarm --site {site} service ps -q -f desired-state=running pos_till | tail -1)
                 swarm --site {site} exec $task cat /www/index.html"
            );
            self.lab.hub.shows(&line, &format!("{release} {greeting} {site}")).await?;
        }
        Ok(())
    }

    /// The first site is cut off in the middle of its download, until its link has ended.
    async fn each_site_downloads_once(&self) -> Result<()> {
        let (hub, sites) = (&self.lab.hub, [&self.lyon, &self.berlin, &self.porto]);
        self.write("one", "")?;
        let options =
            "--sites kind==store --waves 1,10%,100% --soak 3s --export till --to kind==store";
        hub.run(&format!("{DEPLOY} {options} --detach")).await?;
        let has = |site: &Place, bytes: usize| site.bytes().is_ok_and(|it| it.0 > bytes as u64);
        let half = async || sites.into_iter().find(|it| has(it, BALLAST / 2));
        let first = wait_until("half of a download", LONG, half).await?;
        first.cut()?;
        ensure!(!has(first, BALLAST), "the cut came too late");
        ensure!(
            sites.iter().filter(|it| has(it, 1 << 20)).count() == 1,
            "a site is ahead of its wave"
        );
        hub.shows(&format!("swarm site ls | grep '^{} '", first.name), "offline").await?;
        first.heal()?;
        let watch = Stopwatch::start();
        for done in 1..=3 {
            hub.shows(&format!("{STATUS} | grep Sites"), &format!("{done} done")).await?;
            report(&format!("{done} sites are done {:?} after the cut", watch.elapsed()));
        }
        self.all_run("one").await?;
        let status = hub.shows(STATUS, "complete").await?;
        ensure!(!status.contains("drifted"), "{status}");
        let image = std::fs::metadata(hub.cluster.scratch().join("pos-1.tar"))?.len();
        for site in sites {
            let (name, received) = (&site.name, site.bytes()?.0);
            report(&format!("{name} has received {received} bytes for an image of {image}"));
            ensure!(has(site, BALLAST) && received < image * 13 / 10, "{name}: not one download");
        }
        Ok(())
    }

    async fn commands_pass_each_manager(&self) -> Result<()> {
        let hub = &self.lab.hub;
        for manager in 0..3 {
            let watch = Stopwatch::start();
            let logs =
                hub.output_on(manager, "swarm --site berlin-7 service logs pos").await?.ok()?;
            report(&format!("`service logs` took {:?}", watch.elapsed()));
            ensure!(watch.elapsed() > ROUND_TRIP, "the link has no delay");
            ensure!(logs.matches("one hallo berlin-7").count() == 3, "{logs}");
        }
        let services = hub.run("swarm --sites kind==store service ls").await?;
        ensure!(services.matches("pos_till").count() == 3, "{services}");
        Ok(())
    }

    async fn each_node_calls_other_sites(&self, release: &str) -> Result<()> {
        let tasks =
            self.berlin.run("swarm -n hub service ps -q -f desired-state=running pos_till").await?;
        ensure!(tasks.lines().count() == 3, "{tasks}");
        for task in tasks.lines() {
            let get = format!("swarm -n hub exec {task} busybox wget -qO- http://till");
            let watch = Stopwatch::start();
            self.berlin
                .shows(&format!("{get}.porto.sites.internal"), &format!("{release} hello porto"))
                .await?;
            report(&format!("a request to another site took {:?}", watch.elapsed()));
            ensure!(self.berlin.run(&format!("{get}.sites.internal")).await?.contains("berlin-7"));
        }
        let back = "swarm exec pos_till busybox wget -qO- http://till.berlin-7.sites.internal";
        self.lyon.shows(back, "hallo berlin-7").await.map(drop)
    }

    async fn later_tasks(&self) -> Result<String> {
        let berlin = self.berlin.run("swarm -n hub stack ps -q pos").await?;
        Ok(berlin + &self.porto.run("swarm stack ps -q pos").await?)
    }

    async fn bad_releases_stay_in_the_first_wave(&self) -> Result<()> {
        let (hub, before) = (&self.lab.hub, self.later_tasks().await?);
        let deploy = format!("{DEPLOY} --waves ring==canary,100% --health-timeout 20s");
        self.write("bad", "")?;
        fails(&hub.output(&deploy).await?, 1, "halted in wave 1")?;
        self.all_run("one").await?;

        self.write("cutting", CUTTER)?;
        hub.run(&format!("{deploy} --detach")).await?;
        self.lyon.shows("ip route", "blackhole").await?;
        let watch = Stopwatch::start();
        self.lyon.shows("ip route | grep blackhole || echo restored", "restored").await?;
        report(&format!("the site undid the cut after {:?}", watch.elapsed()));
        self.all_run("one").await?;
        report(&hub.shows(STATUS, "Release 3 of pos: halted, wave 1").await?);
        ensure!(self.later_tasks().await? == before, "a bad release has reached the second wave");
        Ok(())
    }

    async fn a_site_reboots_without_the_hub(&mut self) -> Result<()> {
        let each = |script: &str| {
            format!(
                "for task in $(swarm -n hub service ps -q -f desired-state=running pos_till); do
                    swarm -n hub exec $task sh -c '{script}'; done"
            )
        };
        self.berlin.run(&each("echo kept >/data/sales")).await?;
        self.lab.hub.kill()?;
        self.berlin.reboot().await?;
        let check = each("cat /data/sales; busybox wget -qO- http://till.sites.internal");
        let expected = "kept\none hallo berlin-7\n".repeat(3);
        self.berlin.shows(&check, &expected).await?;
        // The site also corrects drift by itself.
        self.berlin.run("swarm -n hub service rm pos_till").await?;
        self.berlin.shows(&check, &expected).await?;
        self.lab.hub.restart().await?;
        self.all_run("one").await
    }

    async fn a_rollout_outlives_the_leader(&mut self) -> Result<()> {
        let (leader, before) = (self.lab.hub.cluster.leader().await?, self.berlin.bytes()?.0);
        self.write("two", "")?;
        self.lab.hub.run(&format!("{DEPLOY} --health-timeout 5m --detach")).await?;
        self.lyon.shows("swarm exec pos_till cat /www/index.html", "two").await?;
        self.lab.hub.cluster.node(leader).kill()?;
        let watch = Stopwatch::start();
        self.all_run("two").await?;
        self.lab.hub.shows(STATUS, "Release 4 of pos: complete").await?;
        report(&format!("the rollout was complete {:?} after the leader's end", watch.elapsed()));
        ensure!(self.berlin.bytes()?.0 - before < 1 << 20, "the image was downloaded again");
        self.each_node_calls_other_sites("two").await
    }
}

#[test(needs(LONG, SITE, NFT))]
async fn three_distant_sites_behind_nat_work_as_one_fleet() -> Result<()> {
    let mut stores = Box::pin(Stores::start()).await?;
    stores.each_site_downloads_once().await?;
    stores.commands_pass_each_manager().await?;
    stores.each_node_calls_other_sites("one").await?;
    stores.bad_releases_stay_in_the_first_wave().await?;
    stores.a_site_reboots_without_the_hub().await?;
    stores.a_rollout_outlives_the_leader().await
}
