//! What the user does when the faults end. All nodes must return, and the service must run, at the latest after a
//! command that `swarm status` names.

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use swarm_chaos::real::Stopwatch;

use super::database;
use super::feature::{Action, Property as P};
use super::ledger::{Consent, Rule};
use super::setup::STORE;
use super::world::{BOXES, World};

/// Time for a site without faults to reach a state.
pub(super) const PATIENCE: Duration = Duration::from_secs(60);
const ADVICE_TRIES: usize = 2;
pub(super) const RETRY: Duration = Duration::from_secs(2);
/// The exit statuses of a wrong option and of a missing program.
const WRONG_USAGE: [i32; 2] = [2, 127];
/// Tries each key that the user has been shown, the newest first.
const UNLOCK: &str = "swarm node ls -q >/dev/null 2>&1 || \
                      for key in $(grep -o 'SWMKEY[^ ]*' $S/keys | tac); do echo $key | swarm unlock && break; done";

impl World {
    pub(super) async fn heal(&mut self) -> Result<()> {
        let silent = Vec::from_iter(BOXES.into_iter().filter(|it| self.is_silent(*it)));
        let blank = self.end_faults().await?;
        self.finish_all().await?;
        let mut managers = BOXES.to_vec();
        managers.retain(|it| self.role(*it) == "manager" && !blank.contains(it));
        // A silent manager may have been removed.
        managers.sort_by_key(|it| silent.contains(it));
        if self.plan.has(P::Autolock) && managers.iter().all(|it| silent.contains(it)) {
            for &manager in &managers {
                self.run(manager, UNLOCK).await?;
            }
        }

        let desk = self.member_among(&managers).await?;
        let replaced = self.replace_nodes(desk, &blank).await?;
        self.await_nodes(desk).await?;
        self.is_calm = !self.needs_deploy;
        if std::mem::take(&mut self.needs_deploy) {
            self.insist(
                self.deployer(desk),
                &database::deploy(&self.plan, &format!("r{}", self.sent)),
            )
            .await?;
            if self.plan.has(P::Hub) {
                self.await_admission(desk).await?;
            }
            let service = database::service(&self.plan);
            self.insist(desk, &format!("swarm $N service scale -d {service}=1")).await?;
        }
        self.await_transfers(desk).await?;
        self.await_service(desk).await?;
        if self.plan.has(P::Hub) {
            self.await_release(desk).await?;
        }
        if self.plan.has(P::Mirrored) {
            self.await_copies(desk).await?;
        }
        self.ledger.withdraw_consents();
        self.features.insert(Action::Heal.name());

        if self.plan.has(P::ToNode) && replaced.contains(&STORE) {
            self.backups.clear();
            self.protect(desk).await?;
        }
        self.remember_backups(desk).await
    }

    /// Repeats a command that has to succeed on a site without faults.
    pub(super) async fn insist(&mut self, on: usize, line: &str) -> Result<String> {
        let began = Stopwatch::start();
        let mut output = self.run(on, line).await?;
        while output.code != 0 && began.elapsed() < PATIENCE {
            ensure!(!WRONG_USAGE.contains(&output.code), "{line}: {}", output.stderr);
            self.pass(RETRY.max(began.elapsed() / 2)).await?;
            output = self.run(on, line).await?;
        }
        Ok(output
            .ok()
            .map_err(|error| Rule::NoRecovery.broken(format!("`{line}` keeps failing: {error}")))?)
    }

    /// Repeats a question until `is_right` accepts the answer.
    pub(super) async fn await_answer(
        &mut self,
        on: usize,
        line: &str,
        is_right: impl Fn(&str) -> bool,
    ) -> Result<()> {
        let began = Stopwatch::start();
        loop {
            let answer = self.ask(on, line).await?.ok();
            if answer.as_deref().is_ok_and(&is_right) {
                return Ok(());
            }
            if began.elapsed() > PATIENCE {
                let answer = answer.unwrap_or_else(|error| error.to_string());
                return Err(Rule::NoRecovery
                    .broken(format!("`{line}` keeps saying:\n{answer}"))
                    .into());
            }
            self.pass(RETRY).await?;
        }
    }

    /// The first of `managers` that can change the cluster.
    async fn member_among(&mut self, managers: &[usize]) -> Result<usize> {
        let mut last = None;
        for &manager in managers {
            let line = format!("swarm node update --label-add seen={} self", self.sent);
            match self.insist(manager, &line).await {
                Ok(_) => return Ok(manager),
                Err(error) if Rule::of(&error) == Some(Rule::NoRecovery) => last = Some(error),
                Err(error) => return Err(error),
            }
        }
        Err(last.context("no manager is left")?)
    }

    /// Lets the machines join that have lost their disk or were removed, and returns them. Ends all drains.
    async fn replace_nodes(&mut self, desk: usize, blank: &[usize]) -> Result<Vec<usize>> {
        let members =
            self.insist(desk, "swarm node ls --format '{{.Hostname}} {{.Availability}}'").await?;
        let mut replaced = Vec::new();
        for number in BOXES {
            let name = self.machines[number].name.clone();
            let is_member = members.contains(&name);
            if is_member && blank.contains(&number) {
                self.insist(desk, &format!("swarm node rm --force {name}")).await?;
            }
            // No peer unlocks a removed node, which has to set its data aside before it can join again.
            if !is_member && !blank.contains(&number) && self.plan.has(P::Autolock) {
                self.run(number, UNLOCK).await?;
            }
            if !is_member || blank.contains(&number) {
                self.join(number, desk).await?;
                replaced.push(number);
            } else if members.contains(&format!("{name} Drain")) && self.role(number) != "witness" {
                self.insist(desk, &format!("swarm node update --availability active {name}"))
                    .await?;
            }
        }
        Ok(replaced)
    }

    /// Waits until all nodes are ready, and all managers and witnesses vote.
    pub(super) async fn await_nodes(&mut self, desk: usize) -> Result<()> {
        let followers = if self.plan.has(P::Workers) { 0 } else { BOXES.len() - 1 };
        self.await_answer(desk, "swarm node ls", |it| {
            it.matches(" Ready ").count() == BOXES.len()
                && it.matches("Reachable").count() == followers
        })
        .await
    }

    /// Waits until each volume has a current secondary. A copy may pause for two minutes before it catches up.
    pub(super) async fn await_copies(&mut self, desk: usize) -> Result<()> {
        let count = database::volumes(&self.plan).len();
        let is_whole =
            |list: &str| list.lines().filter(|it| it.contains("(current)")).count() == count;
        let mut waited = Ok(());
        for _ in 0..3 {
            waited = self.await_answer(desk, "swarm $N volume ls 2>&1", is_whole).await;
            if waited.as_ref().err().and_then(Rule::of) != Some(Rule::NoRecovery) {
                break;
            }
        }
        waited
    }

    /// A move or a restore outlives its command.
    async fn await_transfers(&mut self, desk: usize) -> Result<()> {
        for volume in database::volumes(&self.plan) {
            let line = format!("swarm $N volume inspect {volume} --format '{{{{json .Status}}}}'");
            self.await_answer(desk, &line, |it| !it.contains(r#""Transfers":[{"#)).await?;
        }
        Ok(())
    }

    pub(super) fn next_advice<'a>(&self, status: &'a str, tried: &[String]) -> Option<&'a str> {
        let is_restorable = !self.backups.is_empty() && !self.plan.has(P::Folder);
        advice(status).find(|command| {
            tried.iter().filter(|it| it == command).count() < ADVICE_TRIES
                && !command.contains("snapshot --rm")
                && !(is_restorable && command.contains("accept-loss"))
        })
    }

    /// Runs an advised command, and returns whether it has succeeded.
    pub(super) async fn follow(&mut self, on: usize, command: &str) -> Result<bool> {
        if command.contains("accept-loss") {
            self.ledger.allow(Consent::Loss);
        } else if command.contains("volume restore") {
            self.ledger.allow(Consent::Newest);
        } else if command.contains("volume move --force") {
            self.ledger.allow(Consent::Earlier);
        }
        let output = self.run(on, command).await?;
        Ok(output.code == 0 || self.accept_outdated(on, &output.stderr).await?)
    }

    /// If a restore was refused because the last backup is lost, restores the earlier one that `refusal` names.
    pub(super) async fn accept_outdated(&mut self, on: usize, refusal: &str) -> Result<bool> {
        let before = refusal.split_once(" is outdated").map(|it| it.0);
        let Some(name) = before.and_then(|it| it.rsplit(' ').next()) else { return Ok(false) };
        let volumes = database::volumes(&self.plan).join(" ");
        let line = format!("swarm $N volume restore {volumes} --from {name}");
        Ok(self.run(on, &line).await?.code == 0)
    }

    async fn await_service(&mut self, desk: usize) -> Result<()> {
        let mut tried: Vec<String> = Vec::new();
        let mut patience = PATIENCE;
        while !self.serves(patience).await? {
            let status = self.ask(desk, "swarm status 2>&1").await?.stdout;
            let Some(command) = self.next_advice(&status, &tried) else {
                let tasks = format!(
                    "swarm $N service ps --no-trunc {} 2>&1",
                    database::service(&self.plan)
                );
                let tasks = self.ask(desk, &tasks).await?.stdout;
                let why = format!(
                    "the service is down, and no command of `swarm status` helps:\n{status}{tasks}"
                );
                return Err(Rule::NoRecovery.broken(why).into());
            };
            patience = if self.follow(desk, command).await? { PATIENCE } else { RETRY };
            tried.push(command.to_owned());
        }
        Ok(())
    }
}

/// The quoted commands that have no placeholder like `FILE`.
fn advice(status: &str) -> impl Iterator<Item = &str> {
    let is_plain =
        |it: char| it.is_ascii_lowercase() || it.is_ascii_digit() || " -_./=:".contains(it);
    status
        .split('`')
        .skip(1)
        .step_by(2)
        .filter(move |it| it.starts_with("swarm ") && it.chars().all(is_plain))
}
