//! A cluster with the image `app:1`, and short forms of commands.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, ensure};
use swarm_chaos::real::{Cluster, Output, Swarm, busybox, wait_until};
use tokio::process::Command;

use crate::support::LONG;

const APP: &str =
    "trap 'echo stop >>/data/log; exit' TERM; echo start >>/data/log; sleep 86400 & wait";
const PASSWORD: &str = "correct horse";

pub(super) struct Rig {
    pub(super) cluster: Cluster,
    /// The data directory of the node that gets the commands.
    pub(super) dir: PathBuf,
    /// Stand for `$0`, `$1` and so on in commands. `$S` is the scratch directory.
    ids: Vec<String>,
}

impl Rig {
    /// A manager and `workers`.
    pub(super) async fn start(workers: usize) -> Result<Self> {
        Self::on(Cluster::start(1, workers).await?).await
    }

    pub(super) async fn on(cluster: Cluster) -> Result<Self> {
        let ids = cluster.ids().await.iter().map(ToString::to_string).collect();
        let rig = Self { dir: cluster.nodes()[0].dir.clone(), cluster, ids };
        busybox(rig.cluster.scratch(), "app", APP)?;
        fs::create_dir(rig.path("target"))?;
        fs::write(rig.path("password"), PASSWORD)?;
        rig.ok("image import $S/app.tar app:1").await?;
        Ok(rig)
    }

    pub(super) fn path(&self, name: &str) -> PathBuf {
        self.cluster.scratch().join(name)
    }

    /// The command `line`, in which single quotes group words.
    pub(super) fn command(&self, line: &str) -> Swarm {
        let line = line.replace("$S", &self.cluster.scratch().to_string_lossy());
        let line = self
            .ids
            .iter()
            .enumerate()
            .fold(line, |line, (at, id)| line.replace(&format!("${at}"), id));
        let words = line.split('\'').enumerate().flat_map(|(at, it)| {
            if at % 2 == 0 { it.split_whitespace().collect() } else { vec![it] }
        });
        Swarm::at(&self.dir, &Vec::from_iter(words))
    }

    pub(super) async fn run(&self, line: &str) -> Result<Output> {
        self.command(line).run().await
    }

    pub(super) async fn ok(&self, line: &str) -> Result<String> {
        Ok(self.run(line).await?.ok().context(line.to_owned())?.trim().to_owned())
    }

    pub(super) async fn fails(&self, line: &str, words: &str) -> Result<()> {
        let output = self.run(line).await?;
        ensure!(
            output.code != 0 && output.stderr.contains(words),
            "{line} must fail with {words:?}: {output:?}"
        );
        Ok(())
    }

    pub(super) async fn until(&self, line: &str, is_right: impl Fn(&str) -> bool) -> Result<()> {
        let mut last = None;
        let found = wait_until(line, LONG, async || {
            let is_found = last.insert(self.ok(line).await).as_deref().is_ok_and(&is_right);
            tokio::time::sleep(std::time::Duration::from_millis(if is_found { 0 } else { 200 }))
                .await;
            is_found.then_some(())
        });
        found.await.with_context(|| format!("{last:?}"))
    }

    pub(super) async fn says(&self, line: &str, words: &str) -> Result<()> {
        self.until(line, |it| it.contains(words)).await.context(words.to_owned())
    }

    /// Starts the service `db` with the volume `data` on the last node.
    pub(super) async fn serve(&self, options: &str) -> Result<()> {
        let others = 0..self.ids.len() - 1;
        for node in others.clone() {
            self.ok(&format!("node update --availability pause ${node}")).await?;
        }
        self.ok(&format!(
            "service create --name db --monitor 0s -v data:/data {options} app:1 /bin/app"
        ))
        .await?;
        for node in others {
            self.ok(&format!("node update --availability active ${node}")).await?;
        }
        self.write("db", "first").await
    }

    pub(super) async fn write(&self, task: &str, text: &str) -> Result<()> {
        self.says(&format!("exec {task} sh -c 'echo {text} >/data/value'"), "").await
    }

    pub(super) async fn has(&self, task: &str, text: &str) -> Result<()> {
        self.until(&format!("exec {task} cat /data/value"), |it| it == text)
            .await
            .context(text.to_owned())
    }

    /// Sets up backups that no schedule repeats during the test, and waits for the first.
    pub(super) async fn protect(&self, volume: &str, options: &str) -> Result<()> {
        let usual = "--backup-password-file $S/password --backup-schedule '@every 24h'";
        self.ok(&format!("volume update {volume} {usual} {options}")).await?;
        self.says(
            &format!("volume inspect {volume} --format '{{{{json .Status.Backup}}}}'"),
            "\"LastAt\":\"",
        )
        .await
    }

    /// The path of the newest repository of `volume` in its target.
    pub(super) async fn repository(&self, volume: &str) -> Result<String> {
        let all = self.ok(&format!("volume backups {volume} --format {{{{.Repository}}}}")).await?;
        Ok(all.lines().last().context("no backup")?.to_owned())
    }

    /// The directory of `volume` on a node.
    pub(super) async fn files(&self, volume: &str, node: usize) -> Result<PathBuf> {
        let id = self.ok(&format!("volume inspect {volume} --format {{{{.ID}}}}")).await?;
        Ok(self.cluster.nodes()[node].dir.join(format!("volumes/{id}/data")))
    }
}

pub(super) async fn restic(repository: &Path, line: &str) -> Result<String> {
    let mut command = Command::new("restic");
    command
        .env("RESTIC_PASSWORD", PASSWORD)
        .args(["--no-cache", "--no-lock", "-r"])
        .arg(repository);
    crate::on_machine::output(command.args(line.split(' ')))
        .await?
        .ok()
        .with_context(|| format!("restic {line}"))
}

/// All files below `dir`, which may be changing.
pub(super) fn walk(dir: &Path) -> Vec<PathBuf> {
    let paths = fs::read_dir(dir).into_iter().flatten().flatten().map(|it| it.path());
    paths.flat_map(|it| if it.is_dir() { walk(&it) } else { vec![it] }).collect()
}

/// The command that fills a file of `db` with random MiB.
pub(super) fn noise(file: &str, mib: u32) -> String {
    format!("exec db busybox dd if=/dev/urandom of=/data/{file} bs=1M count={mib} conv=fsync")
}
