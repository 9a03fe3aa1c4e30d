//! Builds the site of a plan with the commands of the manual.

use std::fs;

use anyhow::{Result, ensure};
use swarm_chaos::real::Stopwatch;

use super::database::{self, PORT};
use super::feature::Property as P;
use super::pager::Pager;
use super::recovery::PATIENCE;
use super::world::{BOXES, HUB, World};

/// The machine that stores the backups with `to-node`.
pub(super) const STORE: usize = 1;

impl World {
    pub(super) async fn set_up(&mut self) -> Result<()> {
        database::write_files(&self.plan, &self.shared(""))?;
        fs::write(self.shared("password"), "the password of a life")?;
        fs::create_dir(self.shared("share"))?;
        for number in BOXES {
            self.boot(number).await?;
        }

        self.must(0, &format!("swarm init --advertise-addr {}", self.machines[0].address)).await?;
        self.must(0, &Pager::set_up()).await?;
        if self.plan.has(P::Tenant) {
            let mib = if self.plan.has(P::Mirrored) { 400 } else { 200 };
            let limits = format!("--quota storage={mib}m --allow port={PORT}");
            self.must(0, &format!("swarm namespace create shop {limits}")).await?;
        }
        if self.plan.has(P::AbsoluteFolder) {
            self.must(0, "mkdir /mnt/db").await?;
        }
        self.import_image(0).await?;
        if self.plan.has(P::Hub) {
            self.set_up_hub().await?;
        }
        self.must(self.deployer(0), &database::deploy(&self.plan, "first")).await?;
        ensure!(self.serves(PATIENCE).await?, "the service does not start");

        for number in 1..BOXES.len() {
            self.join(number, 0).await?;
        }
        self.await_nodes(0).await?;
        if self.plan.has(P::Mirrored) {
            self.mirror().await?;
        }
        if self.plan.has(P::Autolock) {
            self.insist(0, "swarm update --autolock peers --attended >>$S/keys").await?;
        }
        if self.plan.has(P::Hub) {
            self.must(HUB, "swarm backup now").await?;
        }
        self.protect(0).await
    }

    /// Converts the volumes. A Compose file does so with its next deploy.
    async fn mirror(&mut self) -> Result<()> {
        if self.plan.has(P::Compose) {
            database::write_file(&self.plan, &self.shared(""), true)?;
            self.must(self.deployer(0), &database::deploy(&self.plan, "mirrored")).await?;
        } else {
            for volume in database::volumes(&self.plan) {
                let line = format!("swarm $N volume update --copies 2 --size 32m {volume}");
                self.must(0, &line).await?;
            }
        }
        self.await_copies(0).await?;
        ensure!(self.serves(PATIENCE).await?, "the service does not start with its copies");
        Ok(())
    }

    pub(super) async fn boot(&mut self, number: usize) -> Result<()> {
        self.machines[number].power_on().await?;
        self.set_clock(number, "+0")
    }

    pub(super) async fn import_image(&mut self, on: usize) -> Result<()> {
        self.insist(on, "swarm $N image import $S/image.tar database:1").await.map(drop)
    }

    pub(super) async fn join(&mut self, number: usize, manager: usize) -> Result<()> {
        self.insist(manager, &format!("swarm join-token -q {} >$S/token", self.role(number)))
            .await?;
        let (own, other) = (&self.machines[number].address, &self.machines[manager].address);
        let join = format!("swarm join --token $(cat $S/token) --advertise-addr {own} {other}");
        self.insist(number, &join).await?;
        if self.role(number) != "witness" {
            self.import_image(number).await?;
        }
        Ok(())
    }

    /// The value of `--backup-to`.
    pub(super) fn target(&self) -> String {
        if let Some(bucket) = &self.bucket {
            bucket.target()
        } else if self.plan.has(P::ToNode) {
            self.machines[STORE].name.clone()
        } else if self.plan.has(P::ToDisks) {
            "/mnt/backups".to_owned()
        } else {
            "$S/share".to_owned()
        }
    }

    /// Sets up the backups of the volumes, and makes one.
    pub(super) async fn protect(&mut self, desk: usize) -> Result<()> {
        let period = if self.plan.has(P::Scheduled) { "1m" } else { "24h" };
        let mut options = format!(
            "--backup-to {} --backup-password-file $S/password --backup-schedule '@every {period}'",
            self.target()
        );
        for (property, option) in [
            (P::Failover, " --on-node-loss restore:5s"),
            (P::BackupStop, " --backup-stop"),
            (P::SlowBackups, " --backup-rate 200k"),
            (P::TwoTargets, " --backup-to another-node"),
        ] {
            // A folder cannot fail over, so the option would be refused.
            let is_refused = property == P::Failover && self.plan.has(P::Folder);
            options += if self.plan.has(property) && !is_refused { option } else { "" };
        }
        let volumes = database::volumes(&self.plan);
        for &volume in volumes {
            let volume = if self.plan.has(P::DefaultPolicy) { "--all" } else { volume };
            self.insist(desk, &format!("swarm $N volume update {volume} {options}")).await?;
        }
        if !volumes.is_empty() {
            let rows = self.ledger.in_service().clone();
            self.insist(desk, "swarm $N volume backup --init data").await?;
            self.ledger.backed_up(rows);
        }
        self.protected = Stopwatch::start();
        self.remember_backups(desk).await
    }
}
