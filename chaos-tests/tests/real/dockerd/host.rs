//! A machine on which Docker runs PostgreSQL and nginx beside a node, and a client that keeps inserting rows.

use std::collections::BTreeSet;
use std::fs;
use std::os::unix::fs::symlink;
use std::path::PathBuf;
use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use swarm_chaos::real::site::Site;
use swarm_chaos::real::{Cluster, Dockerd, Swarm, wait_until};
use tokio::process::{Child, Command};

use crate::support::LONG;

/// Both engines run this file. The routing mesh of Docker needs IPVS, so the database has a host port.
const SHOP: &str = r#"
version: "3.8"
services:
  db:
    image: postgres:17
    restart: always
    environment: {POSTGRES_PASSWORD_FILE: /run/secrets/password}
    secrets: [password]
    volumes: ["pg:/var/lib/postgresql/data"]
    ports: [{target: 5432, published: 5432, mode: host}]
    deploy: {endpoint_mode: dnsrr}
  web:
    image: nginx:1.27
    restart: unless-stopped
    depends_on: [db]
    configs: [{source: page, target: /usr/share/nginx/html/index.html}]
    ports: ["8080:80"]
volumes: {pg: {}}
secrets: {password: {file: ./password}}
configs: {page: {file: ./page}}
"#;

/// Writes the number and the time of each acknowledged row into the file `acks`.
const WRITER: &str = r#"row=0; while :; do
    row=$((row + 1))
    if psql -qc "insert into orders values ($row)"; then echo $row $(date +%s%3N) >>acks; fi
    sleep 0.1
done"#;

/// How Docker runs the shop.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Form {
    Project,
    Stack,
}

pub(super) struct Host {
    writer: Option<Child>,
    dockerd: Option<Dockerd>,
    cluster: Cluster,
    site: Site,
}

impl Host {
    /// Starts the shop in Docker, with `ballast` rows of 1 KB besides the client's.
    pub(super) async fn start(form: Form, ballast: u32) -> Result<Self> {
        let (site, cluster) = (Site::build(1)?, Cluster::isolated()?);
        let mut host = Self { writer: None, dockerd: None, cluster, site };
        host.cluster.add_place()?;
        host.boot_docker().await?;

        let images = crate::tutorial::images::archive(host.cluster.scratch())?;
        for (name, content) in [("shop.yaml", SHOP), ("password", "hunter2"), ("page", "open")] {
            fs::write(host.cluster.scratch().join(name), content)?;
        }
        host.sh(&format!("docker load -i {}", images.display())).await?;
        host.sh(match form {
            Form::Project => "docker-compose -p shop -f shop.yaml up -d",
            Form::Stack => {
                "docker swarm init --advertise-addr 10.66.0.1
                docker stack deploy --resolve-image never -c shop.yaml shop"
            }
        })
        .await?;

        host.sql("create table orders (id int primary key)").await?;
        // A crash empties an unlogged table, so its rows also prove a clean stop.
        let rows = format!("select repeat(md5(i::text), 32) from generate_series(1, {ballast}) i");
        host.sql(&format!("create unlogged table ballast as {rows}; checkpoint")).await?;
        host.start_node().await?;
        let mut writer = host.shell(WRITER);
        host.writer = Some(writer.stderr(Stdio::null()).spawn()?);
        host.writes().await?;
        Ok(host)
    }

    /// The node sees the engine's files at Docker's default path.
    async fn start_node(&mut self) -> Result<()> {
        let lib = self.cluster.scratch().join("lib");
        fs::create_dir(&lib)?;
        symlink(self.cluster.scratch().join("dockerd/data"), lib.join("docker"))?;
        let enter = format!("--net=/run/netns/{}", self.site.network("0"));
        let mount = format!("mount --bind {} /var/lib && exec \"$@\"", lib.display());
        let node = self.cluster.node(0);
        let words = ["nsenter", &enter, "unshare", "--mount", "sh", "-c", &mount, "sh"];
        node.wrap(words.map(str::to_owned).into());
        node.spawn(&["init", "--foreground"])?;
        node.serving().await
    }

    /// Starts Docker's daemon, as after a power cut if it runs.
    pub(super) async fn boot_docker(&mut self) -> Result<()> {
        self.dockerd = None;
        let home = self.cluster.scratch().join("dockerd");
        let started = Dockerd::start_on(&self.site.network("0"), &home)?;
        self.dockerd = Some(started.context("dockerd is not in PATH")?);
        self.until("docker ps").await.map(drop)
    }

    fn socket(&self) -> PathBuf {
        self.cluster.scratch().join("dockerd/socket")
    }

    fn shell(&self, script: &str) -> Command {
        let mut command = Command::new("nsenter");
        command.arg(format!("--net=/run/netns/{}", self.site.network("0")));
        command.args(["sh", "-ec", script]).current_dir(self.cluster.scratch());
        command.env("DOCKER_HOST", format!("unix://{}", self.socket().display()));
        command.env("DOCKER_CONFIG", self.cluster.scratch()).env_remove("DOCKER_CONTEXT");
        command
            .env("NODE", format!("unix://{}/docker.sock", self.cluster.nodes()[0].dir.display()));
        command.envs([("PGHOST", "10.66.0.1"), ("PGUSER", "postgres"), ("PGPASSWORD", "hunter2")]);
        command.env("PGCONNECT_TIMEOUT", "2").stdin(Stdio::null()).kill_on_drop(true);
        command
    }

    /// Runs a script on the machine. `docker` reaches Docker, and `docker -H $NODE` the node.
    pub(super) async fn sh(&self, script: &str) -> Result<String> {
        let done = self.shell(script).output().await?;
        ensure!(done.status.success(), "{script}: {}", String::from_utf8_lossy(&done.stderr));
        Ok(String::from_utf8(done.stdout)?.trim().to_owned())
    }

    /// Repeats a script until it succeeds.
    pub(super) async fn until(&self, script: &str) -> Result<String> {
        match wait_until(script, LONG, async || self.sh(script).await.ok()).await {
            Ok(output) => Ok(output),
            Err(_elapsed) => self.sh(script).await,
        }
    }

    pub(super) async fn sql(&self, query: &str) -> Result<String> {
        self.until(&format!("psql -Atc '{query}'")).await
    }

    /// A command for the node, in which `FILE` is the shop's file. `adopt` gets Docker's socket.
    pub(super) fn swarm(&self, line: &str) -> Swarm {
        let mut line =
            line.replace("FILE", &self.cluster.scratch().join("shop.yaml").to_string_lossy());
        if line.contains("adopt docker") {
            line = format!("{line} --socket {}", self.socket().display());
        }
        Swarm::at(&self.cluster.nodes()[0].dir, &Vec::from_iter(line.split(' ')))
    }

    /// The acknowledged rows, each with its time in milliseconds.
    fn acks(&self) -> Vec<(u64, u64)> {
        let text = fs::read_to_string(self.cluster.scratch().join("acks")).unwrap_or_default();
        let pairs = text.lines().filter_map(|line| line.split_once(' '));
        pairs.filter_map(|(row, at)| row.parse().ok().zip(at.parse().ok())).collect()
    }

    /// Waits for further acknowledged rows.
    pub(super) async fn writes(&self) -> Result<()> {
        let wanted = self.acks().len() + 3;
        wait_until("new rows", LONG, async || (self.acks().len() >= wanted).then_some(())).await
    }

    /// Requires that the database takes writes, and has every acknowledged row and its ballast. Returns the longest
    /// time without a write.
    pub(super) async fn check_rows(&self, ballast: u32) -> Result<Duration> {
        self.writes().await?;
        let acks = self.acks();
        let stored = self.sql("select id from orders").await?;
        let stored: BTreeSet<u64> = stored.lines().filter_map(|it| it.parse().ok()).collect();
        let lost = Vec::from_iter(acks.iter().filter(|(row, _)| !stored.contains(row)));
        ensure!(lost.is_empty(), "rows are lost: {lost:?}");
        assert_eq!(self.sql("select count(*) from ballast").await?, ballast.to_string());
        let gaps = acks.windows(2).map(|pair| pair[1].1.saturating_sub(pair[0].1));
        Ok(Duration::from_millis(gaps.max().unwrap_or_default()))
    }

    /// Ends the client.
    pub(super) fn stop_writing(&mut self) {
        self.writer = None;
    }
}
