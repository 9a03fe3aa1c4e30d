//! A whole site comes back on new machines.

use std::fs;

use anyhow::{Context as _, Result, ensure};
use swarm_chaos::real::seaweed::Seaweed;
use swarm_chaos::real::site::{Site, ip};
use swarm_chaos::real::{Cluster, Output, Swarm, busybox, wait_until};
use swarm_testing::needs::EDGE_TOOLS;

use crate::pages::{commands, page};
use crate::support::{LONG, fails};
use crate::volumes::says;

/// Prints what it finds at its start.
const APP: &str = "echo \"found [$(cat /data/mark)]\"; trap 'exit 0' TERM; sleep 86400 & wait";

struct Machines {
    cluster: Cluster,
    site: Site,
    /// The node that gets the commands.
    manager: usize,
}

impl Machines {
    async fn new() -> Result<Self> {
        let mut new = Self { cluster: Cluster::isolated()?, site: Site::build(5)?, manager: 0 };
        fs::write(new.cluster.scratch().join("password"), "correct horse battery")?;
        busybox(new.cluster.scratch(), "app", APP)
            .and_then(|it| Ok(fs::rename(it, new.cluster.scratch().join("image"))?))?;
        new.start("box1", "init").await?;
        new.ok("image import ~/image app:1").await?;
        Ok(new)
    }

    fn expand(&self, words: &str) -> String {
        words.replace('~', &self.cluster.scratch().to_string_lossy())
    }

    /// Runs a command that becomes the daemon of the next machine.
    async fn start(&mut self, host: &str, words: &str) -> Result<()> {
        let enter =
            format!("--net=/run/netns/{}", self.site.network(&self.cluster.len().to_string()));
        let (words, node) = (self.expand(words) + " --foreground", self.cluster.add_place()?);
        let script = "hostname $0; exec \"$@\"";
        node.wrap(
            ["nsenter", &enter, "unshare", "--uts", "sh", "-ec", script, host]
                .map(str::to_owned)
                .into(),
        );
        node.spawn(&Vec::from_iter(words.split(' ')))?;
        self.logs(
            self.cluster.len() - 1,
            if words.starts_with("backup") { "Restored:" } else { "" },
        )
        .await?;
        self.cluster.node(self.cluster.len() - 1).serving().await
    }

    async fn join(&mut self, host: &str) -> Result<()> {
        let token = self.ok("join-token worker -q").await?;
        self.start(host, &format!("join --token {} 10.66.0.{}", token.trim(), self.manager + 1))
            .await
    }

    fn lose_all(&mut self) -> Result<()> {
        self.manager = self.cluster.len();
        (0..self.manager).try_for_each(|it| self.cluster.node(it).lose_machine())
    }

    async fn run(&self, words: &str) -> Result<Output> {
        let dir = self.cluster.scratch().join(format!("n{}", self.manager));
        Swarm::at(&dir, &Vec::from_iter(self.expand(words).split(' '))).run().await
    }

    async fn ok(&self, words: &str) -> Result<String> {
        self.run(words).await?.ok().context(words.to_owned())
    }

    async fn says(&self, words: &str, text: &str) -> Result<()> {
        says(&self.cluster.nodes()[self.manager].dir, &Vec::from_iter(words.split(' ')), text).await
    }

    async fn logs(&self, number: usize, text: &str) -> Result<()> {
        let node = &self.cluster.nodes()[number];
        let has_it =
            async || fs::read_to_string(node.log_file()).ok()?.contains(text).then_some(());
        wait_until(text, LONG, has_it).await.with_context(|| node.log_end())
    }

    /// Creates a service with a volume of the same name, and marks the data of each task with its node's name.
    async fn service(&self, name: &str, options: &str) -> Result<()> {
        let common = "--monitor 0s -e HOST={{.Node.Hostname}}";
        self.ok(&format!(
            "service create --name {name} {common} {options} -v {name}:/data app:1 /bin/app"
        ))
        .await?;
        for task in self.ok(&format!("service ps -q {name}")).await?.lines() {
            self.ok(&format!("exec {task} sh -c echo\t{name}-$HOST>/data/mark")).await?;
        }
        Ok(())
    }

    /// The tasks of `name` have found the data of `hosts`, and none has started without data.
    async fn has_data(&self, name: &str, hosts: &[&str]) -> Result<()> {
        let logs = async || Some(self.run(&format!("service logs {name}")).await.ok()?.stdout);
        let has_all = |logs: &String| {
            hosts.iter().all(|host| logs.contains(&format!("found [{name}-{host}]")))
        };
        let found = wait_until(name, LONG, async || logs().await.filter(has_all)).await;
        let tasks = self.ok(&format!("service ps --no-trunc {name}")).await?;
        ensure!(!found.context(tasks)?.contains("found []"), "{name} has started empty");
        Ok(())
    }
}

#[test(needs(SITE, NFT, EDGE_TOOLS, CURL))]
async fn one_command_brings_a_site_back_from_a_bucket() -> Result<()> {
    let tools = EDGE_TOOLS.path();
    let mut site = Machines::new().await?;
    let weed = Seaweed::start(&tools, &site.site, 4).await?;
    site.join("box2").await?;
    site.ok("node update --label-add disk=fast box2").await?;
    site.service("db", "--constraint node.labels.disk==fast").await?;
    site.service("agent", "--mode global").await?;
    site.service("unsaved", "--mode global").await?;
    let (endpoint, key) = (&weed.endpoint, weed.credentials.display());
    let page = page("docs/operate/site-recovery.md")?.replace("./password", "~/password");
    let block = commands(&page, "First steps")?;
    let lines = block.iter().filter_map(|it| it.strip_prefix("swarm "));
    let manual = Vec::from_iter(
        lines.map(|it| format!("{it} --s3-endpoint {endpoint} --s3-credentials-file {key}")),
    );
    for volume in ["db", "agent"] {
        site.ok(&manual[1].replace("pgdata", volume)).await?;
        site.ok(&format!("volume backup {volume}")).await?;
    }
    fs::write(site.expand("~/password"), site.ok(&manual[0]).await?)?;
    site.says("backup ls", "box1").await?;
    site.ok("exec db.1 sh -c echo\tdb-later>/data/mark").await?;
    site.ok("volume backup db").await?;
    site.lose_all()?;

    site.start("box1", &format!("{} --nodes 2", manual[2])).await?;
    site.logs(2, "swarm join --token").await?;
    site.says("service ps --no-trunc agent", "volume agent was on a removed node").await?;
    site.join("box2").await?;
    site.logs(2, "volumes that have backups are restored").await?;
    site.has_data("db", &["later"]).await?;
    site.has_data("agent", &["box1", "box2"]).await?;
    site.logs(2, "volume unsaved has no backups").await?;
    ensure!(!site.run("service logs unsaved").await?.stdout.contains("found"));
    site.ok("service accept-loss unsaved").await?;
    site.cluster.converged(2, "unsaved", LONG).await?;
    site.ok("backup now").await?;
    site.ok("volume backup db").await.map(drop)
}

#[test(needs(CONTAINERS, MACHINES))]
async fn a_restore_from_a_moved_directory_continues_after_a_failure() -> Result<()> {
    let mut site = Machines::new().await?;
    let home = site.cluster.scratch().to_owned();
    fs::create_dir(home.join("usb"))?;
    site.service("db", "--replicas 1").await?;
    site.ok("volume update db --backup-to ~/usb").await?;
    site.ok("volume backup db").await?;
    site.ok("backup update --backup-password-file ~/password --backup-to ~/usb").await?;
    site.says("backup ls", "box1").await?;
    site.lose_all()?;
    fs::rename(home.join("usb"), home.join("disk"))?;
    fs::rename(home.join("disk/volumes"), home.join("away"))?;
    fs::write(home.join("wrong"), "another password")?;

    let restore = "backup restore --all-lost --passphrase-file ~/password ~/disk";
    fails(
        &site.run(&restore.replace("~/password", "~/wrong")).await?,
        1,
        "password of the backup repository is wrong",
    )?;
    fails(&site.run(&restore.replace("~/disk", "~/away")).await?, 1, "no backup of a cluster")?;
    fails(&site.run(&format!("{restore} --at 24h")).await?, 1, "no such backup")?;
    site.start("other", restore).await?;
    site.logs(1, "repeat this command").await?;
    fails(&site.run(restore).await?, 1, "volume db is not restored")?;
    fs::rename(home.join("away"), home.join("disk/volumes"))?;
    site.ok(restore).await?;
    site.has_data("db", &["box1"]).await?;
    site.ok("image inspect app:1").await.map(drop)
}

#[test(needs(LONG, SITE, NFT))]
async fn a_site_starts_no_task_on_a_volume_and_a_folder_of_different_instants() -> Result<()> {
    let mut site = Machines::new().await?;
    fs::create_dir(site.cluster.scratch().join("usb"))?;
    site.ok("volume update --all --backup-to ~/usb --backup-schedule @yearly").await?;
    let service = "{image: 'app:1', command: /bin/app, volumes: ['./files:/files', 'db:/data']}";
    let stack = format!("services: {{db: {service}}}\nvolumes: {{db: }}\n");
    fs::write(site.expand("~/compose.yaml"), stack)?;
    site.ok("stack deploy -c ~/compose.yaml a").await?;
    site.says("exec a_db.1 sh -c echo\ta_db-box1>/data/mark", "").await?;
    site.says(&site.expand("volume backups ~/files"), "backup ").await?;
    for words in [
        "volume update a_db --backup-to ~/usb --backup-schedule @monthly",
        "volume backup ~/files",
        "volume backup a_db",
        "volume update a_db --backup-schedule @yearly",
        "backup update --backup-password-file ~/password --backup-to ~/usb",
        "backup now",
    ] {
        site.ok(words).await?;
    }
    site.lose_all()?;

    let restore = "backup restore --all-lost --passphrase-file ~/password ~/usb";
    site.start("box1", restore).await?;
    site.logs(1, "repeat this command").await?;
    let refused = site.run(restore).await?;
    fails(&refused, 1, "different instants")?;
    ensure!(!site.run("service logs a_db").await?.stdout.contains("found"), "db has started");
    let advice = refused.stderr.split('`').find_map(|it| it.strip_prefix("swarm volume restore"));
    let arguments = advice.context("no advice")?.replace("TIME", "0s");
    site.ok(&format!("volume restore{arguments}")).await?;
    site.has_data("a_db", &["box1"]).await?;
    site.ok(restore).await.map(drop)
}

#[test(needs(LONG, SITE, NFT))]
async fn a_volume_that_got_its_first_data_after_the_clusters_backup_is_restored() -> Result<()> {
    let mut site = Machines::new().await?;
    fs::create_dir(site.cluster.scratch().join("usb"))?;
    for words in [
        "node update --availability pause self",
        "service create -d --name db -v db:/data app:1 /bin/app",
        "volume update db --backup-to ~/usb",
        "backup update --backup-password-file ~/password --backup-to ~/usb",
        "backup now",
        "backup update --backup-off",
        "node update --availability active self",
    ] {
        site.ok(words).await?;
    }
    site.says("exec db.1 sh -c echo\tdb-late>/data/mark", "").await?;
    site.ok("volume backup db").await?;
    site.lose_all()?;
    site.start("box1", "backup restore --all-lost --passphrase-file ~/password ~/usb").await?;
    site.has_data("db", &["late"]).await
}

#[test(needs(SITE, NFT))]
async fn a_drill_that_reaches_the_live_site_leaves_it_alone() -> Result<()> {
    let mut site = Machines::new().await?;
    fs::create_dir(site.cluster.scratch().join("usb"))?;
    site.ok("address create 10.66.0.50").await?;
    site.ok("backup update --backup-password-file ~/password --backup-to ~/usb").await?;
    site.says("backup ls", "box1").await?;
    let (ca, network) = (site.ok("ca").await?, site.site.network("0"));
    ip(&format!("-n {network} route add blackhole 10.66.0.2"))?;

    site.manager = 1;
    site.start("drill", "backup restore --drill --all-lost --password-file ~/password ~/usb")
        .await?;
    site.logs(1, "volumes that have backups are restored").await?;
    ip(&format!("-n {network} route del blackhole 10.66.0.2"))?;
    // A leader calls the excluded nodes as soon as it starts.
    site.cluster.node(1).stop().await?;
    site.cluster.node(1).restart()?;
    site.cluster.node(1).serving().await?;
    site.says("node ls", "Leader").await?;
    site.join("second").await?;
    site.says("node ls", "second").await?;
    ensure!(site.ok("ca").await? != ca, "the drill has the site's CA");
    ensure!(!site.ok("address ls").await?.contains("10.66.0.50"), "the drill has the address");

    site.manager = 0;
    site.ok("node update --label-add still=live box1").await?;
    site.says("address ls", "10.66.0.50").await
}

#[test(needs(LONG, SITE, NFT))]
async fn a_restored_copy_of_a_running_site_never_passes_for_the_site() -> Result<()> {
    let mut site = Machines::new().await?;
    let usb = site.cluster.scratch().join("usb");
    fs::create_dir(&usb)?;
    site.service("db", "--replicas 1").await?;
    site.ok("volume update db --backup-to ~/usb").await?;
    site.ok("volume backup db").await?;
    site.ok("backup update --backup-password-file ~/password --backup-to ~/usb").await?;
    site.ok("backup now").await?;
    let restore = "backup restore --all-lost --passphrase-file ~/password ~/usb";
    ip(&format!("-n {} route add blackhole 10.66.0.2/31", site.site.network("0")))?;

    site.manager = 1;
    site.start("drill", &format!("{restore} --drill")).await?;
    site.has_data("db", &["box1"]).await?;
    site.ok("volume update db --backup-keep 1").await?;
    for words in ["backup now", "volume backup db"] {
        let said = site.run(words).await?;
        ensure!(said.code != 0 && said.stderr.contains("a drill only reads"), "{said:?}");
    }
    for dir in ["cluster", "volumes/default/db"] {
        ensure!(fs::read_dir(usb.join(dir))?.count() == 1, "the drill has written to {dir}");
    }

    site.start("copy", restore).await?;
    site.manager = 0;
    site.ok("volume backup db").await?;
    site.manager = 2;
    site.has_data("db", &["box1"]).await?;
    for words in ["exec db.1 sh -c echo\tdb-copy>/data/mark", "volume backup db", "backup now"] {
        site.ok(words).await?;
    }
    // So far, only the backup of a volume shows that the site has lived on.
    site.manager = 0;
    fails(&site.run(restore).await?, 1, "have both made backups")?;
    let name = site.ok("backup now").await?;
    site.lose_all()?;
    fails(&site.run(restore).await?, 1, "have both made backups")?;
    site.start("box1", &format!("{restore} --from {}", name.trim())).await?;
    site.has_data("db", &["box1"]).await?;

    // The successor of a lost site is no such copy.
    site.ok("exec db.1 sh -c echo\tdb-next>/data/mark").await?;
    site.ok("volume backup db").await?;
    site.ok("backup now").await?;
    site.lose_all()?;
    site.start("box1", restore).await?;
    site.has_data("db", &["next"]).await
}
