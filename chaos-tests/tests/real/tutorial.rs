//! Follows `docs/tutorial.md` on three machines, with real nginx and PostgreSQL, and compares each output.
//!
//! The machines have no way out, so the images are loaded instead of pulled, and a local server stands in for ntfy.

pub(crate) mod images;
mod machines;
mod output;

use std::collections::BTreeMap;

use anyhow::{Context as _, Result, bail, ensure};
use swarm_chaos::real::{Stopwatch, wait_until};

use self::machines::Machines;
use crate::alerts::receiver::Receiver;
use crate::pages::page;
use crate::support::LONG;

/// The machine whose power is cut.
const LOST: &str = "box3";
/// Parts of the commands that change nothing. Like a reader, the test repeats them until the cluster has caught up.
const READS: [&str; 7] = [
    "curl ",
    " route ca",
    " node ls",
    " service ps ",
    " stack services ",
    " volume backups ",
    "\"select ",
];
/// Keeps the state of the test's host out of the alerts.
const IGNORE_HOST: &str = "for rule in disk-usage disk-filling memory-usage doctor; do
    swarm alert rule set $rule --off; done";

#[test(needs(SITE, SERVERS, CURL))]
async fn the_tutorial_shows_what_happens() -> Result<()> {
    let steps = steps(&page("docs/tutorial.md")?)?;
    ensure!(steps.contains(&Step::PowerOff), "the page loses no machine");
    ensure!(steps.iter().any(|step| matches!(step, Step::Alert(_))), "the page shows no alert");

    let machines = Machines::build()?;
    let phone = machines.receiver()?;
    let values = BTreeMap::from([("https://ntfy.example".to_owned(), phone.url.clone())]);
    let mut reader = Reader { machines, phone, values, clock: Stopwatch::start() };
    for step in &steps {
        reader.follow(step).await?;
    }
    Ok(())
}

/// What the page asks of its reader.
#[derive(Debug, PartialEq)]
enum Step {
    Command { machine: String, line: String, shown: String },
    ComposeFile(String),
    PowerOff,
    PowerOn,
    Alert(String),
}

fn steps(page: &str) -> Result<Vec<Step>> {
    let mut steps = Vec::new();
    let mut parts = page.split("```");
    while let Some(prose) = parts.next() {
        if prose.contains(&format!("**Cut the power of {LOST}.**")) {
            steps.push(Step::PowerOff);
        }
        if prose.contains(&format!("**Switch {LOST} on again.**")) {
            steps.push(Step::PowerOn);
        }
        let Some(block) = parts.next() else { break };
        match block.split_once('\n') {
            Some(("shell-session", text)) => steps.extend(commands(text)?),
            Some(("yaml", text)) => steps.push(Step::ComposeFile(text.to_owned())),
            Some(("text", text)) => steps.push(Step::Alert(text.to_owned())),
            _ => bail!("a block of an unknown kind: {block}"),
        }
    }
    Ok(steps)
}

fn commands(block: &str) -> Result<Vec<Step>> {
    let mut steps = Vec::new();
    for text in block.split_inclusive('\n') {
        match (text.split_once("# "), steps.last_mut()) {
            (Some((machine, line)), _) if machines::NAMES.contains(&machine) => {
                let (machine, line) = (machine.to_owned(), line.trim_end().to_owned());
                steps.push(Step::Command { machine, line, shown: String::new() });
            }
            (_, Some(Step::Command { shown, .. })) => shown.push_str(text),
            _ => bail!("output without a command: {text}"),
        }
    }
    Ok(steps)
}

struct Reader {
    machines: Machines,
    phone: Receiver,
    /// What to type in place of the page's tokens, ids and URLs.
    values: BTreeMap<String, String>,
    clock: Stopwatch,
}

impl Reader {
    async fn follow(&mut self, step: &Step) -> Result<()> {
        match step {
            Step::Command { machine, line, shown } => self.enter(machine, line, shown).await,
            Step::ComposeFile(text) => {
                std::fs::write(self.machines.home("box1").join("compose.yaml"), text)?;
                let archive = images::archive(self.machines.scratch())?;
                let script = format!("{IGNORE_HOST}; swarm image load -i '{}'", archive.display());
                self.machines.run("box1", &script).await.map(drop)
            }
            Step::PowerOff => {
                self.await_web_server(LOST).await?;
                self.machines.power_off(LOST).await
            }
            Step::PowerOn => self.machines.power_on(LOST).await,
            Step::Alert(shown) => self.await_alert(shown).await,
        }
    }

    #[expect(clippy::print_stdout, reason = "the transcript helps to update the page")]
    async fn enter(&mut self, machine: &str, line: &str, shown: &str) -> Result<()> {
        let typed =
            self.values.iter().fold(line.to_owned(), |line, (from, to)| line.replace(from, to));
        let attempt = async || {
            let mut printed = self.machines.run(machine, &typed).await?;
            if line.starts_with("swarm init") || line.starts_with("swarm join") {
                // These commands also report what the host lacks.
                let is_advice =
                    |line: &str| line.starts_with("warning: ") || line.contains("to fix: ");
                printed = printed.split_inclusive('\n').filter(|line| !is_advice(line)).collect();
            }
            let values = output::compare(shown, &printed, &self.machines.running())?;
            println!("[{:.0?}] {machine}# {typed}\n{printed}", self.clock.elapsed());
            Ok(values)
        };
        let is_read = READS.iter().any(|part| line.contains(part));
        let values = if is_read { eventually(attempt).await } else { attempt().await };
        self.values.extend(values.with_context(|| format!("{machine}# {line}"))?);
        Ok(())
    }

    /// On a busy host, a machine may have seemed down before. Its loss would then show no failover.
    async fn await_web_server(&self, machine: &str) -> Result<()> {
        let script = format!(
            "swarm node ps --filter desired-state=running {machine} | grep 'shop_web.*Running.*Running' ||
             {{ swarm rebalance; false; }}"
        );
        eventually(async || self.machines.run("box1", &script).await).await.map(drop)
    }

    async fn await_alert(&self, shown: &str) -> Result<()> {
        eventually(async || {
            let messages = self.phone.got("/shop", 200, 1).await?;
            let has_arrived =
                messages.iter().any(|message| output::compare(shown, &message.body, &[]).is_ok());
            ensure!(has_arrived, "the page shows\n{shown}but the phone has {messages:#?}");
            Ok(())
        })
        .await
    }
}

/// Repeats `attempt` until it succeeds. After the deadline, the result is that of a last attempt.
async fn eventually<T>(attempt: impl AsyncFn() -> Result<T>) -> Result<T> {
    match wait_until("a success", LONG, async || attempt().await.ok()).await {
        Ok(value) => Ok(value),
        Err(_timeout) => attempt().await,
    }
}
