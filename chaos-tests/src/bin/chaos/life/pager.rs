//! The rule for messages: a broken promise gives one, and its end another. The site sends them to a webhook here.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard};

use anyhow::{Context as _, Result};
use futures::stream::{FuturesUnordered, StreamExt as _};
use serde_json::Value;
use swarm_chaos::real::Stopwatch;
use swarm_chaos::real::site::Site;
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::TcpStream;
use tokio::task::JoinSet;

use super::ledger::Rule;
use super::machine::socket_in;
use super::recovery::{PATIENCE, RETRY};
use super::world::World;

const ADDRESS: &str = "10.66.0.1:9100";

/// What the user has heard.
#[derive(Debug, Default)]
struct Heard {
    /// The keys of the messages. A new leader may send one again.
    keys: BTreeSet<String>,
    /// The rule and the summary of each alert without an end, by fingerprint.
    open: BTreeMap<String, (String, String)>,
    /// The summaries of the alerts that were told while they were open.
    repeated: Vec<String>,
}

impl Heard {
    fn take(&mut self, key: String, message: &Value) {
        if !self.keys.insert(key) {
            return;
        }
        let text = |it: &Value| it.as_str().unwrap_or_default().to_owned();
        for alert in message["alerts"].as_array().into_iter().flatten() {
            let (id, rule) = (text(&alert["fingerprint"]), text(&alert["labels"]["alertname"]));
            let summary = text(&alert["annotations"]["summary"]);
            if alert["status"] == "resolved" {
                self.open.remove(&id);
            // Each side of a partition sends its own alert about the quorum, and may lose its disk before the end.
            } else if rule != "no-quorum" && self.open.insert(id, (rule, summary.clone())).is_some()
            {
                self.repeated.push(summary);
            }
        }
    }
}

#[derive(Debug)]
pub(super) struct Pager {
    heard: Arc<Mutex<Heard>>,
    /// A restored copy of the cluster repeats messages, and so does a clock that jumps.
    pub(super) is_judged: bool,
    /// The steps that may have broken a promise. From the second on, an alert may belong to an earlier one.
    pub(super) disturbances: usize,
    _server: JoinSet<()>,
}

impl Pager {
    /// Listens on the first machine of `lan`.
    pub(super) fn start(lan: &Site) -> Result<Self> {
        let socket = socket_in(&format!("/run/netns/{}", lan.network("0")))?;
        socket.bind(ADDRESS.parse()?)?;
        let (listener, mut server, heard) = (socket.listen(128)?, JoinSet::new(), Arc::default());
        let own = Arc::clone(&heard);
        server.spawn(async move {
            let mut open = FuturesUnordered::new();
            loop {
                tokio::select! {
                    accepted = listener.accept() => open.extend(accepted.map(|it| answer(it.0, &own))),
                    Some(_ended) = open.next() => {}
                }
            }
        });
        Ok(Self { heard, is_judged: true, disturbances: 0, _server: server })
    }

    /// The commands that add the channel, with times that fit into a life.
    pub(super) fn set_up() -> String {
        format!(
            "swarm alert settings --group 5s --resolve 5s --messages-per-hour 1000 && \
             swarm alert rule set node-down --for 5s && swarm alert rule set disk-usage --for 5s && \
             swarm alert channel add pager webhook http://{ADDRESS}/"
        )
    }

    fn heard(&self) -> MutexGuard<'_, Heard> {
        self.heard.lock().expect("no holder panics")
    }
}

async fn answer(stream: TcpStream, heard: &Mutex<Heard>) -> Result<()> {
    let (mut stream, mut head, mut body) = (BufReader::new(stream), String::new(), String::new());
    while stream.read_line(&mut head).await? > 2 {}
    let head = head.to_lowercase();
    let header = |name| head.lines().find_map(|it| it.strip_prefix(name)).context(name);
    if head.starts_with("post") {
        (&mut stream).take(header("content-length: ")?.parse()?).read_to_string(&mut body).await?;
        let (key, message) =
            (header("idempotency-key: ")?.to_owned(), serde_json::from_str(&body)?);
        heard.lock().expect("no holder panics").take(key, &message);
    }
    Ok(stream
        .write_all(b"HTTP/1.1 200 OK\r\nConnection: close\r\nContent-Length: 0\r\n\r\n")
        .await?)
}

/// Whether `listed` has a firing alert that continues the one that was told. The backups of a volume have one
/// alert, whose rule may change.
fn goes_on(rule: &str, summary: &str, listed: &str) -> bool {
    let mut firing = listed.lines().filter_map(|it| it.strip_prefix("firing ")?.split_once(": "));
    let backup = |summary: &str| {
        let subject =
            summary.strip_suffix(" is overdue").or(summary.strip_suffix(" has a problem"));
        subject.filter(|it| it.starts_with("The backup of")).map(str::to_owned)
    };
    match backup(summary) {
        Some(told) => firing.any(|it| backup(it.1).as_ref() == Some(&told)),
        None => rule != "node-down" && firing.any(|it| it.0 == rule),
    }
}

impl World {
    /// Waits for the message about the only fault of a site, and checks that no other one has come. Backups and
    /// diverged data are promises of their own.
    pub(super) async fn await_message(&mut self, victim: usize, rule: &str) -> Result<()> {
        let (began, node) = (Stopwatch::start(), format!("Node {} ", self.machines[victim].name));
        while self.pager.is_judged {
            let (expected, others): (Vec<_>, Vec<_>) = (self.pager.heard().open.values())
                .filter(|(own, _)| !own.starts_with("backup-") && own != "data-diverged")
                .cloned()
                .partition(|(own, summary)| own == rule && summary.starts_with(&node));
            let why = match (expected.len(), others.len()) {
                (1, more) if more == 0 || self.pager.disturbances > 1 => break,
                (0, _) if began.elapsed() < PATIENCE => {
                    self.pass(RETRY).await?;
                    continue;
                }
                _ => {
                    format!("{node}needs one {rule}, but the messages are {expected:?} {others:?}")
                }
            };
            return Err(Rule::WrongMessages.broken(why).into());
        }
        Ok(())
    }

    /// Needs a site without faults. Waits for the end of each alert whose problem the site no longer lists.
    pub(super) async fn await_ends(&mut self, desk: usize) -> Result<()> {
        let began = Stopwatch::start();
        while self.pager.is_judged {
            let line =
                "swarm alert ls --format '{{.State}} {{.Problem.Rule}}: {{.Problem.Summary}}'";
            let listed = self.ask(desk, line).await?.stdout;
            let (mut open, repeated) = {
                let heard = self.pager.heard();
                (heard.open.clone(), heard.repeated.clone())
            };
            open.retain(|_, (rule, summary)| !goes_on(rule, summary, &listed));
            let why = match (repeated.is_empty(), open.is_empty()) {
                (false, _) => format!("told twice: {repeated:?}"),
                (true, true) => break,
                (true, false) if began.elapsed() > PATIENCE => {
                    format!("no end was told: {open:?}; listed: {listed}")
                }
                (true, false) => {
                    self.pass(RETRY).await?;
                    continue;
                }
            };
            return Err(Rule::WrongMessages.broken(why).into());
        }
        let count = self.pager.heard().keys.len();
        self.note(&format!("the user has got {count} messages"));
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_the_same_volume_continues_the_alert_about_a_backup() {
        let listed = "firing backup-failed: The backup of volume data has a problem\n";
        assert!(goes_on("backup-overdue", "The backup of volume data is overdue", listed));
        assert!(!goes_on("backup-failed", "The backup of volume log has a problem", listed));
    }

    #[test]
    fn a_second_message_about_an_open_alert_is_noticed() {
        let mut heard = Heard::default();
        for (key, status, open, repeated) in [
            ("a", "firing", 1, 0),
            ("a", "firing", 1, 0),
            ("b", "resolved", 0, 0),
            ("c", "firing", 1, 0),
            ("d", "firing", 1, 1),
        ] {
            heard.take(key.into(), &json!({"alerts": [{"status": status, "fingerprint": "1"}]}));
            assert_eq!((heard.open.len(), heard.repeated.len()), (open, repeated), "{key}");
        }
    }
}
