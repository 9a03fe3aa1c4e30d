//! The user's commands. Any of them may fail or be refused: the rules are about the data.

use std::time::Duration;

use anyhow::Result;

use super::database;
use super::feature::{Action as A, Property as P};
use super::hub::save_cluster;
use super::ledger::Rule;
use super::plan::Step;
use super::recovery::PATIENCE;
use super::world::{BOXES, LAPTOP, World};

/// The time between two steps that do not overlap.
const REST: Duration = Duration::from_secs(2);
/// Long enough for a failover.
const FAULT_ACTS: Duration = Duration::from_secs(20);

impl World {
    pub(super) async fn take(&mut self, step: Step) -> Result<()> {
        self.note(&format!("# {step}"));
        let holders = BOXES.into_iter().filter(|it| database::runs_on(&self.machines[*it]));
        self.holder = holders.min_by_key(|it| self.is_silent(*it)).unwrap_or(self.holder);

        self.pager.is_judged &=
            !step.action.shifts_clock() && !matches!(step.action, A::Drill | A::RestoreSite);
        let is_harmless = matches!(step.action, A::Backup | A::Check | A::Snapshot);
        self.pager.disturbances += usize::from(!is_harmless);
        match step.action {
            A::Heal => return self.heal().await,
            A::RestoreHub => return self.restore_hub().await,
            A::RestoreSite => return self.restore_site().await,
            _ => {}
        }
        let was_calm = self.is_calm;
        self.is_calm &= is_harmless;
        if step.action.is_fault() {
            self.inject(step, was_calm).await?;
            // Only the link could have shown the restore that the machine of a dead daemon still runs.
            if self.is_restoring() && self.faults.contains(&(self.holder, A::KillDaemon)) {
                self.turn_off_cut_holder()?;
            }
            let lasts = !step.overlaps && step.action.has_victim();
            self.pass(if lasts { FAULT_ACTS } else { REST / 2 }).await?;
            let silent = BOXES.into_iter().find(|it| self.is_silent(*it));
            let full = BOXES.into_iter().find(|it| self.faults.contains(&(*it, A::FullDisk)));
            let due = silent.map(|it| (it, "node-down")).or(full.map(|it| (it, "disk-usage")));
            if let Some((victim, rule)) = due.filter(|_| was_calm && lasts && self.desk().is_some())
            {
                self.await_message(victim, rule).await?;
            }
            // Tasks need no leader. With a failover, a node that is cut off may have to stop them.
            let must_serve = was_calm && step.action == A::CutLink && !self.plan.has(P::Failover);
            if must_serve && !self.serves(PATIENCE).await? {
                return Err(Rule::NoRecovery
                    .broken("a cut link alone has stopped the service")
                    .into());
            }
            return Ok(());
        }
        let Some(desk) = self.desk() else { return Ok(()) };
        if step.action == A::Drill {
            return self.drill(desk).await;
        }
        let deploys = matches!(step.action, A::Redeploy | A::BadDeploy | A::Rollback | A::Recreate);
        let desk = if deploys { self.deployer(desk) } else { desk };
        if !self.machines[desk].is_on() {
            return Ok(());
        }
        if step.action == A::Recreate && self.needs_deploy {
            // A prune that is under way would rightly delete the volumes of the removed service.
            self.finish_all().await?;
        }
        let Some(line) = self.prepare(step.action) else { return Ok(()) };
        if step.action.consent().is_some() {
            self.turn_off_cut_holder()?;
        }
        let id = self.begin(desk, &line, step.action)?;
        if step.overlaps {
            // The next step meets the command in one of its phases.
            return self.pass(REST * (1 + self.sent % 8) / 8).await;
        }
        self.finish(id).await?;
        self.pass(REST).await
    }

    /// The manual demands this before a restore by hand: nothing tells a cut link from a power cut.
    fn turn_off_cut_holder(&mut self) -> Result<()> {
        if self.faults.contains(&(self.holder, A::CutLink)) {
            self.note(&format!("the user turns {} off", self.machines[self.holder].name));
            self.machines[self.holder].cut_power()?;
            self.faults.insert((self.holder, A::PowerCut));
        }
        Ok(())
    }

    /// Records what the user agrees to, and returns the command. Returns `None` if no machine suits the action.
    fn prepare(&mut self, action: A) -> Option<String> {
        let (volumes, service) =
            (database::volumes(&self.plan).join(" "), database::service(&self.plan));
        let name = |number: usize| self.machines[number].name.clone();
        let holder = name(self.holder);
        let mut others = [1, 2].map(|it| (self.holder + it) % BOXES.len()).into_iter();
        let other = others.find(|it| self.role(*it) != "witness" && !self.is_silent(*it)).map(name);
        let deploy = database::deploy(&self.plan, &format!("r{}", self.sent));
        // A disk that a machine has not used before has no repository.
        let init = if self.plan.has(P::ToDisks) { " --init" } else { "" };

        let line = match action {
            A::Backup => format!("swarm $N volume backup{init} data"),
            A::Check => format!("swarm $N volume backup now{init} --check data"),
            A::Snapshot => format!("swarm $N volume snapshot --name s{} {volumes}", self.sent),
            A::Restore => format!("swarm $N volume restore {volumes}"),
            A::RestoreEarlier => {
                let ago = self.protected.elapsed() * 2 / 3;
                format!("swarm $N volume restore --at {}ms {volumes}", ago.as_millis())
            }
            A::RestoreElsewhere => format!("swarm $N volume restore --node {} {volumes}", other?),
            A::Move => format!("swarm $N volume move -q --to {} data", other?),
            A::Drain => format!(
                "swarm node drain --move-volumes {holder} && \
                 swarm node update --availability active {holder}"
            ),
            A::Redeploy => deploy,
            A::Rollback => database::rollback(&self.plan).to_owned(),
            A::BadDeploy if self.plan.has(P::Hub) => format!(
                "{}; sleep 3; {}",
                database::deploy(&self.plan, "broken"),
                database::rollback(&self.plan)
            ),
            A::BadDeploy => {
                let broken = database::deploy(&self.plan, "broken");
                format!("{broken}; sleep 3; swarm $N service rollback -d {service}")
            }
            A::Recreate => format!("{}; {deploy}", database::remove(&self.plan)),
            // Without its service, a volume is unused, and the user would agree to its deletion.
            A::Prune if self.needs_deploy => return None,
            A::Prune => format!(
                "swarm $N service scale -d {service}=0; sleep 2; swarm $N volume prune -f; \
                 swarm $N service scale -d {service}=1"
            ),
            A::Rebalance => "swarm rebalance".to_owned(),
            A::RotateCa => "swarm ca --rotate -q".to_owned(),
            A::RotateKey => "swarm unlock-key --rotate >>$S/keys".to_owned(),
            A::RemoveNode => {
                format!("swarm node rm {}", name(BOXES.into_iter().find(|it| self.is_silent(*it))?))
            }
            _ => return None,
        };
        if let Some(consent) = action.consent() {
            self.ledger.allow(consent);
        }
        self.needs_deploy |= matches!(action, A::BadDeploy | A::Rollback | A::Recreate | A::Prune);
        Some(line)
    }

    /// Restores the site on a laptop that reaches only the target, and then connects the laptop to the site.
    async fn drill(&mut self, desk: usize) -> Result<()> {
        let target = self.target();
        if self.run(desk, &save_cluster(&target)).await?.code != 0 {
            return Ok(());
        }
        self.machines[LAPTOP].cut_power()?;
        self.machines[LAPTOP].replace_disk()?;
        self.boot(LAPTOP).await?;

        self.set_laptop_apart(true)?;
        let restore = format!(
            "swarm backup restore --drill --all-lost --passphrase-file $S/password --advertise-addr {} {target}",
            self.machines[LAPTOP].address
        );
        let id = self.begin(LAPTOP, &restore, A::Drill)?;
        self.finish(id).await?;
        self.set_laptop_apart(false)?;
        self.pass(FAULT_ACTS).await
    }

    fn set_laptop_apart(&mut self, is_apart: bool) -> Result<()> {
        self.note(if is_apart {
            "the laptop reaches only the target"
        } else {
            "the laptop reaches the site"
        });
        let others = BOXES.map(|it| self.machines[it].address.as_str());
        self.machines[LAPTOP].set_blocked(&others, is_apart)
    }
}
