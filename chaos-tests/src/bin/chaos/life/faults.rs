//! Begins and ends the faults of machines, links and targets.

use std::fs;

use anyhow::Result;

use super::database;
use super::feature::{Action as A, Property as P, Victim};
use super::ledger::{Consent, Rows};
use super::plan::Step;
use super::setup::STORE;
use super::world::{BOXES, HUB, LAPTOP, World};

const FILL: &str = "fallocate -l $(($(stat -fc '%a*%S' /mnt) / 100 * 99)) /mnt/filler; \
                    cat /dev/zero >>/mnt/filler 2>/dev/null; sync -f /mnt";
/// The machine sees only its own processes.
const KILL: &str = "kill -9 $(grep -lszx 'daemo[n]' /proc/[0-9]*/cmdline | cut -d/ -f3)";

impl World {
    /// Does nothing if the fault cannot happen now. With `was_calm`, all copies are current.
    pub(super) async fn inject(&mut self, step: Step, was_calm: bool) -> Result<()> {
        let distance = match step.victim {
            Victim::Holder => 0,
            Victim::Next => 1,
            Victim::Last => 2,
        };
        let victim = (self.holder + distance) % BOXES.len();
        let is_present = |fault| self.faults.iter().any(|(_, it)| *it == fault);
        match step.action {
            A::Blackout => {
                for number in BOXES {
                    self.machines[number].cut_power()?;
                    self.faults.insert((number, A::PowerCut));
                }
            }
            A::HubOutage => self.machines[HUB].cut_power()?,
            A::TargetOutage if !is_present(A::TargetOutage) => self.set_outage(true)?,
            _ if !self.machines[victim].is_on() => return Ok(()),
            A::KillDaemon if self.run(victim, KILL).await?.code == 0 => {}
            A::PowerCut => self.machines[victim].cut_power()?,
            A::CutLink => self.machines[victim].set_link(false)?,
            A::FullDisk => drop(self.run(victim, FILL).await?),
            A::ClockAhead => self.set_clock(victim, "+2d")?,
            A::ClockBack => self.set_clock(victim, "-2h")?,
            // The cluster keeps a majority of its voters, also if a silent one was removed.
            A::DestroyDisk
                if !(BOXES.iter().any(|it| self.is_silent(*it))
                    || victim == 0 && self.plan.has(P::Workers)) =>
            {
                self.destroy(victim, was_calm)?;
            }
            _ => return Ok(()),
        }

        if step.action.has_victim() {
            self.note(&format!("{} hits {}", step.action, self.machines[victim].name));
        }
        let hides_machine =
            matches!(step.action, A::PowerCut | A::Blackout | A::CutLink | A::DestroyDisk);
        // The victim may become the holder through a move that is under way.
        if hides_machine && self.plan.has(P::Failover) {
            self.ledger.allow(Consent::Failover);
        }
        self.faults.insert((victim, step.action));
        self.features.insert(step.action.name());
        Ok(())
    }

    fn destroy(&mut self, victim: usize, was_calm: bool) -> Result<()> {
        let mut gone = database::rows_below(&self.machines[victim].path("/mnt")?);
        if self.plan.has(P::ToDisks) || self.plan.has(P::ToNode) && victim == STORE {
            // The content of the backups on this disk is unknown.
            gone.extend(0..=self.sent);
            self.ledger.backed_up(Rows::new());
            self.backups.clear();
        }
        if self.plan.has(P::Mirrored) && !was_calm {
            // The victim may have the only current copy.
            gone.extend(0..=self.sent);
        }
        for other in BOXES.into_iter().filter(|it| *it != victim) {
            let machine = &self.machines[other];
            for copies in ["volumes/snapshots", "volumes/kept"] {
                gone = &gone - &database::rows_below(&machine.path(machine.data_dir.join(copies))?);
            }
            if database::runs_on(machine) {
                gone = &gone - self.ledger.in_service();
            }
        }
        self.ledger.destroyed(&gone);
        self.machines[victim].cut_power()?;
        self.machines[victim].replace_disk()
    }

    pub(super) fn set_clock(&self, number: usize, offset: &str) -> Result<()> {
        let run = self.machines[number].path("/run")?;
        fs::write(run.join("clock.new"), offset)?;
        Ok(fs::rename(run.join("clock.new"), run.join("clock"))?)
    }

    /// A share fails as if it was unmounted: its path is an empty directory.
    fn set_outage(&self, is_failing: bool) -> Result<()> {
        if let Some(bucket) = &self.bucket {
            bucket.set_failing(is_failing);
            return Ok(());
        }
        let (share, other) = (self.shared("share"), self.shared("mount-point"));
        fs::create_dir_all(&other)?;
        let (here, exchange) = (rustix::fs::CWD, rustix::fs::RenameFlags::EXCHANGE);
        Ok(rustix::fs::renameat_with(here, share, here, other, exchange)?)
    }

    /// Returns the machines whose disks are new.
    pub(super) async fn end_faults(&mut self) -> Result<Vec<usize>> {
        self.machines[LAPTOP].cut_power()?;
        for number in BOXES {
            if !self.machines[number].is_on() {
                self.boot(number).await?;
            }
        }
        let (mut blank, mut stopped) = (Vec::new(), Vec::new());
        for (number, fault) in std::mem::take(&mut self.faults) {
            match fault {
                A::TargetOutage => self.set_outage(false)?,
                A::HubOutage if self.machines[HUB].is_on() => {}
                A::HubOutage => {
                    self.boot(HUB).await?;
                    stopped.push(HUB);
                }
                A::CutLink => self.machines[number].set_link(true)?,
                A::FullDisk => drop(self.must(number, "rm -f /mnt/filler; sync -f /mnt").await?),
                A::ClockAhead | A::ClockBack => self.set_clock(number, "+0")?,
                A::DestroyDisk => blank.push(number),
                _ => stopped.push(number),
            }
        }
        stopped.dedup();
        for number in stopped.into_iter().filter(|it| !blank.contains(it)) {
            self.begin(number, "swarm start", A::Heal)?;
        }
        Ok(blank)
    }
}
