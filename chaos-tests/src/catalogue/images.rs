//! Scenarios in which images or mounts of containers are missing for a while.

use std::fs;
use std::time::Duration;

use anyhow::{Context as _, Result};
use swarm_testing::needs::CONTAINERS;
use tokio::time::sleep;

use super::stage::PATIENCE;
use super::verdict::invalid;
use super::{Ask, Run, Scenario, Sheet, Stage};
use crate::invariants::removed_services_are_gone;
use crate::real::{Outage, Registry, Stopwatch, Swarm, busybox, wait_until};
use crate::sim::chance::Chance;

const MANAGERS: usize = 3;
/// Size of a layer that takes a while to pull, in random 64-bit words.
const NOISE: usize = 500_000;
/// The kinds of outages. Each round of the scenario uses the next kind.
const OUTAGES: [Outage; 3] = [Outage::Closed, Outage::Silent, Outage::Cut(1 << 20)];

pub(super) const ALL: [Scenario; 2] = [
    Scenario {
        number: 65,
        name: "registry-out",
        injects: "a registry that hangs up, is silent or cuts layers while 6 tasks pull, and a \
                  daemon killed meanwhile; 3 managers",
        figure: "all tasks run ≤ 60 s after the registry works again",
        needs: &[CONTAINERS],
        run: Run::Real(|ask| Box::pin(registry_out(ask))),
    },
    Scenario {
        number: 66,
        name: "mount-missing",
        injects: "6 containers whose mounted directory is missing for 10 s; 3 managers",
        figure: "all tasks run ≤ 60 s after the directory exists",
        needs: &[CONTAINERS],
        run: Run::Real(|ask| Box::pin(mount_missing(ask))),
    },
];

impl Stage {
    /// Runs a command on the first node.
    async fn command(&self, words: &[&str]) -> Result<String> {
        Swarm::at(&self.cluster.nodes()[0].dir, words).run().await?.ok()
    }

    /// Waits until all tasks of a service run, and removes the service.
    async fn recovers(&mut self, name: &str, what: &str) -> Result<()> {
        let watch = Stopwatch::start();
        self.cluster.converged(0, name, 2 * PATIENCE).await.with_context(|| what.to_owned())?;
        self.sheet.at_most(what, watch.elapsed(), PATIENCE);
        self.command(&["service", "rm", name]).await?;
        removed_services_are_gone(&self.cluster, name).await.context("Z")
    }
}

async fn registry_out(ask: Ask) -> Result<Sheet> {
    let mut stage = Stage::start(&ask, MANAGERS, 0).await?;
    let mut chance = Chance::new(ask.seed, "registry-out");
    let registry = Registry::start()?;
    let files = busybox(stage.cluster.scratch(), "files", "exec sleep 86400")?;
    let files = fs::read(files)?;
    for round in 0..ask.rounds(9, 3) {
        let outage = OUTAGES[round % OUTAGES.len()];
        // Each round uses a new image, so that no node has it yet.
        let noise = stage.cluster.scratch().join("noise");
        let words = (0..NOISE).flat_map(|_| chance.wide().to_le_bytes());
        fs::write(&noise, words.collect::<Vec<u8>>())?;
        let mut layer = std::process::Command::new("tar");
        let layer = layer.arg("-c").arg("-C").arg(stage.cluster.scratch()).arg("noise").output()?;
        let image = registry.image(vec![files.clone(), layer.stdout]);
        registry.set(outage);
        let name = format!("pulled-{round}");
        let create = ["service", "create", "-d", "--replicas", "6", "--name", &name, &image];
        stage.command(&create).await?;
        sleep(chance.millis(500, 4000)).await;
        let number = chance.between(0, 2) as usize;
        stage.kill(number)?;
        stage.restart(number).await?;
        sleep(Duration::from_secs(2)).await;
        let spoiled = registry.set(Outage::None);
        if spoiled == 0 {
            return Err(invalid("no node pulled during the outage"));
        }
        stage.sheet.injected(&format!("answers spoiled: {outage:?}"), spoiled);
        stage.recovers(&name, "all tasks run after the outage").await?;
        stage.heals().await?;
    }
    stage.finish().await
}

async fn mount_missing(ask: Ask) -> Result<Sheet> {
    let mut stage = Stage::start(&ask, MANAGERS, 0).await?;
    let files = busybox(stage.cluster.scratch(), "files", "exec sleep 86400")?;
    stage.command(&["image", "import", &files.to_string_lossy(), "app:1"]).await?;
    for round in 0..ask.rounds(5, 2) {
        let (name, data) = (format!("data-{round}"), stage.cluster.scratch().join("data"));
        let mount = format!("type=bind,source={},target=/data", data.display());
        let create = ["service", "create", "-d", "--replicas", "6", "--name", &name];
        let create = [&create[..], &["--mount", &mount, "app:1", "/bin/app"]].concat();
        stage.command(&create).await?;
        wait_until("`service ps` reports the missing directory", PATIENCE, async || {
            let shown = stage.command(&["service", "ps", "--no-trunc", &name]).await.ok()?;
            shown.contains("does not exist on this node").then_some(())
        })
        .await?;
        sleep(ask.seconds(10, 5)).await;
        stage.sheet.injected("mount with a missing source", 6);
        fs::create_dir(&data)?;
        stage.recovers(&name, "all tasks run after the directory exists").await?;
        fs::remove_dir(&data)?;
    }
    stage.finish().await
}
