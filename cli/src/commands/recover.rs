//! `swarm recover`: continues the cluster on a surviving manager after the majority was lost.

use std::fmt::Write as _;
use std::io::{BufRead as _, IsTerminal as _};
use std::path::Path;
use std::time::Duration;

use clap::Args;
use serde_json::{Value, json};
use swarm_manifest::duration;
use swarm_native::types::{Info, RecoverRequest, RecoveryMember, RecoveryReport};
use tokio::time::{Instant, sleep};

use crate::args::Global;
use crate::client::Client;
use crate::clock::now;
use crate::exit::{Exit, Failure};
use crate::hosting::{backend, launch};
use crate::output::format::Format;
use crate::output::progress::Progress;
use crate::output::{inspect, line, note, raw, table};

/// How long to wait for the surviving manager to become leader.
const LEADS_WITHIN: Duration = Duration::from_secs(60);
/// How long to wait for a newly started daemon to hear from the other managers.
const HEARS_WITHIN: Duration = Duration::from_secs(10);
/// How long a daemon may stay silent while it restarts itself.
const SILENT_FOR: Duration = Duration::from_secs(2);
/// Pause between two requests.
const LOOK_PAUSE: Duration = Duration::from_millis(50);
/// The word that confirms the recovery.
const WORD: &str = "recover";
/// The texts before and after a list of volumes.
const LOST_VOLUMES: [&str; 2] = [
    "The data of these volumes stays on the excluded managers:",
    "The tasks that used this data wait for `swarm volume import --replace` or `swarm service accept-loss`.",
];
const CHOSEN_COPIES: [&str; 2] = [
    "These mirrored volumes continue with the copy on the named node:",
    "That gives up all writes that the excluded managers have accepted without this copy.",
];

/// Recover the cluster after the permanent loss of most managers
///
/// Makes this manager the only voter and excludes the managers that do not answer. The command first shows this
/// node's state and the changes that would be lost, and asks for confirmation. Running tasks are not restarted.
/// Workers and reachable managers follow this manager automatically. Excluded managers are fenced when they come
/// back, so they cannot form a second cluster.
///
/// Run the command on the surviving manager with the highest revision. The command fails if a majority of the
/// managers answers. If the daemon is stopped, the command starts the daemon and waits ten seconds for it to find
/// other managers.
///
/// --format prints the report as JSON or with a template, and recovers only with --yes.
#[derive(Debug, Args)]
#[command(after_help = "Examples:\n  \
    swarm recover                    # shows what would happen, then asks\n  \
    swarm recover --yes              # does it without asking\n  \
    swarm recover --format json      # the report as JSON; recovers only with --yes")]
pub(crate) struct Recover {
    /// Do not ask for confirmation
    #[arg(short, long)]
    yes: bool,
    /// json (one line) or a template like '{{.Revision}}'
    #[arg(long, value_name = "FORMAT")]
    format: Option<Format>,
}

impl Recover {
    /// Shows the report, asks for confirmation, recovers, and waits until the survivor leads.
    ///
    /// # Errors
    /// A conflict if the cluster still has a quorum, or the reason why this node cannot recover the cluster. In
    /// both cases, nothing is changed.
    pub(crate) async fn run(self, global: &Global) -> Result<(), Failure> {
        let client = global.client()?;
        let held = match answers(&client).await {
            Ok(()) => None,
            Err(silent) if global.names_host() => return Err(silent),
            Err(_silent) => Some(wake(&global.data_dir()?).await?),
        };
        let before: Info = client.get("/v1/info", &[]).await?;
        let mut report = listen(&client, &before).await?;
        // A daemon that has just started does not know when it last heard from the leader. The report then shows
        // the time of the newest change instead. If the daemon gives no such time, use the one that was read from
        // the data directory.
        report.newest_change = report.newest_change.or(held.and_then(|held| held.newest_change));
        self.show(&report)?;
        match (self.yes, self.program()) {
            (true, _) => {}
            (false, None) => confirm()?,
            (false, Some(_)) => return Ok(()),
        }
        let progress = Progress::new(false);
        progress.show("recovering");
        let lost = report.lost.iter().map(|member| member.node_id).collect();
        let _decided: Value = client.post("/v1/recovery", &[], &RecoverRequest { lost }).await?;
        let info = leads(&client, &report, Some(&before)).await?;
        drop(progress);
        self.done(&report, &info)
    }

    /// The template or JSON format, if one was given. With such a format, stdout contains only the report.
    fn program(&self) -> Option<&Format> {
        self.format.as_ref().filter(|format| **format != Format::Table)
    }

    fn show(&self, report: &RecoveryReport) -> Result<(), Failure> {
        match self.program() {
            Some(format) => inspect::one(&json!(report), format),
            None => line(text(report).trim_end()),
        }
    }

    fn done(&self, report: &RecoveryReport, info: &Info) -> Result<(), Failure> {
        let text = done(report, info);
        match self.program() {
            Some(_) => {
                note(&text);
                Ok(())
            }
            None => line(&text),
        }
    }
}

/// Fails if no daemon answers.
async fn answers(client: &Client) -> Result<(), Failure> {
    let end = Instant::now() + SILENT_FOR;
    loop {
        match client.get::<Value>("/v1/ping", &[]).await {
            Ok(_answer) => return Ok(()),
            Err(silent) if Instant::now() >= end => return Err(silent),
            Err(_silent) => sleep(LOOK_PAUSE).await,
        }
    }
}

/// Starts the stopped node, because only a running node can tell whether other managers are reachable. Returns the
/// report that was made from the data directory before the start.
async fn wake(data_dir: &Path) -> Result<RecoveryReport, Failure> {
    // If it is already clear that the recovery will be refused, the daemon stays stopped.
    let held = backend::examine(data_dir)?;
    note("The node's daemon is stopped. It is started to find out which managers answer.");
    start(data_dir).await.map_err(|failure| {
        let hint = format!(
            "{failure}; nothing was recovered. If the other managers are lost for good, `swarm init \
             --force-new-cluster` continues the cluster with the stopped node, without checking \
             for them"
        );
        Failure::new(failure.exit, hint)
    })?;
    Ok(held)
}

/// The report of the running manager, after the other managers have had time to answer.
async fn listen(client: &Client, info: &Info) -> Result<RecoveryReport, Failure> {
    let end = Instant::now() + HEARS_WITHIN.saturating_sub(now().since(info.started_at));
    loop {
        let report = client.get("/v1/recovery", &[]).await?;
        if Instant::now() >= end {
            return Ok(report);
        }
        sleep(LOOK_PAUSE).await;
    }
}

/// The message after a recovery.
pub(crate) fn done(report: &RecoveryReport, info: &Info) -> String {
    let text = format!(
        "\nThe cluster continues as epoch {} at revision {}; this node is its only voter.\n\
         Excluded: {}. Add managers with `swarm node promote NODE` or `swarm join-token manager`.\n\
         To add an excluded node again, first export its volumes there (`swarm volume export`).\n\
         Then run `swarm leave --force` on it, which deletes the volumes, and `swarm join`.",
        info.epoch,
        info.revision,
        match report.lost.len() {
            0 => "nobody".to_owned(),
            count => format!("{count} of the managers"),
        }
    );
    match rotation_advice(report.lost.len()) {
        Some(advice) => format!("{text}\n{advice}"),
        None => text,
    }
}

/// The advice to replace the CA after `excluded` managers were left out; `None` if no manager was left out.
///
/// The remaining nodes have to be back first. A node that misses the replacement asks the managers that its
/// replica lists to confirm the new CA, and most of these managers are excluded.
pub(crate) fn rotation_advice(excluded: usize) -> Option<&'static str> {
    (excluded > 0).then_some(
        "Excluded managers keep the CA's key and the join tokens: if anyone else has access to their\n\
         disks, run `swarm ca --rotate`. First wait until `swarm node ls` shows all remaining nodes as\n\
         Ready, because a node that is still off may have to join again. Keep the excluded managers off\n\
         afterwards: a cluster with a new CA cannot fence them.",
    )
}

/// Starts the daemon of a stopped node. If the start fails, the data directory is kept. Only a new node's
/// directory is removed after a failed start.
pub(crate) async fn start(data_dir: &Path) -> Result<Client, Failure> {
    let mut daemon = launch::start(data_dir, true)?;
    launch::wait_until_serving(&mut daemon, data_dir).await
}

/// Waits until the surviving manager is the leader in a new epoch. Each recovery begins a new epoch. `before` is
/// the node's information from before the recovery. It is used to detect that the daemon has restarted without
/// recovering the cluster.
pub(crate) async fn leads(
    client: &Client,
    report: &RecoveryReport,
    before: Option<&Info>,
) -> Result<Info, Failure> {
    let end = Instant::now() + LEADS_WITHIN;
    while Instant::now() < end {
        sleep(LOOK_PAUSE).await;
        let Ok(info) = client.get::<Info>("/v1/info", &[]).await else { continue };
        if info.epoch > report.epoch && info.leader == Some(info.node_id) {
            return Ok(info);
        }
        let reborn = before.is_some_and(|before| before.started_at != info.started_at);
        if reborn && info.epoch == report.epoch {
            let message = "the cluster was not recovered, and the node runs as before: its log (daemon.log) \
                 says why";
            return Err(Failure::failed(message));
        }
    }
    let message = "the node was recovered, but does not lead yet: see its log (daemon.log)";
    Err(Failure::new(Exit::TimedOut, message))
}

fn confirm() -> Result<(), Failure> {
    let stdin = std::io::stdin();
    if !stdin.is_terminal() {
        return Err(Failure::usage(
            "nothing was changed: add --yes to recover without confirmation",
        ));
    }
    raw(format!("\nType \"{WORD}\" to recover, anything else to cancel: ").as_bytes())?;
    let mut answer = String::new();
    let read = stdin.lock().read_line(&mut answer);
    read.map_err(|error| Failure::failed(format!("cannot read the answer: {error}")))?;
    match answer.trim() == WORD {
        true => Ok(()),
        false => Err(Failure::failed("nothing was changed")),
    }
}

/// The report: what the survivor has and what would be lost.
pub(crate) fn text(report: &RecoveryReport) -> String {
    let silent = report.leader_silent_ms.map_or_else(
        || report.newest_change.map_or_else(|| "unknown".to_owned(), |at| format!("before {at}")),
        |millis| format!("{} ago", duration::format(Duration::from_millis(millis))),
    );
    let count = |number: usize, one: &str| match number {
        1 => format!("1 {one}"),
        number => format!("{number} {one}s"),
    };
    let lost_voters = report.lost.iter().filter(|member| member.voter).count();
    let facts = [
        ("This node", report.node_id.short()),
        ("Epoch", format!("{} ends", report.epoch)),
        ("Holds", format!("revision {}, term {}", report.revision, report.term)),
        ("Uncommitted", count_records(report.uncommitted)),
        ("Last leader", silent),
        ("Voters", format!("{lost_voters} of {} lost", report.voters)),
        ("Services", report.services.to_string()),
        (
            "Tasks",
            format!(
                "{} run here and continue; {} ran on lost nodes and start elsewhere",
                report.tasks_here, report.tasks_lost
            ),
        ),
        ("Kept", count(report.kept.len(), "node")),
        ("Excluded", count(report.lost.len(), "manager")),
    ];
    let mut text = String::new();
    for (name, value) in facts {
        // Writing to a `String` cannot fail.
        let _infallible = writeln!(text, "{:<15}{value}", format!("{name}:"));
    }
    let rows = |members: &[RecoveryMember], fate: &str| -> Vec<Vec<String>> {
        let row = |member: &RecoveryMember| {
            let role = member.role.to_string();
            vec![
                member.node_id.short(),
                member.hostname.clone(),
                role,
                member.addr.clone(),
                fate.to_owned(),
            ]
        };
        members.iter().map(row).collect()
    };
    let all = [rows(&report.kept, "stays"), rows(&report.lost, "excluded permanently")].concat();
    text.push('\n');
    text.push_str(&table::render(&["ID", "HOSTNAME", "ROLE", "ADDRESS", "FATE"], &all));
    text.push_str(&paragraph(&report.lost, |it| &it.volumes, LOST_VOLUMES));
    text.push_str(&paragraph(&report.kept, |it| &it.copies, CHOSEN_COPIES));
    text.push_str(
        "\n\nChanges since this node last heard from a leader are lost if only the excluded managers\n\
         have stored them. Make sure that these managers are off or disconnected: a manager that\n\
         still runs is fenced only when it hears of the recovery.",
    );
    text
}

/// A paragraph that names the `volumes` of each member; empty if they have none.
fn paragraph(
    members: &[RecoveryMember],
    volumes: fn(&RecoveryMember) -> &[String],
    [before, after]: [&str; 2],
) -> String {
    let holders = members.iter().filter(|member| !volumes(member).is_empty());
    let lines: Vec<_> =
        holders.map(|it| format!("  {}: {}", it.hostname, volumes(it).join(", "))).collect();
    if lines.is_empty() {
        return String::new();
    }
    format!("\n\n{before}\n{}\n{after}", lines.join("\n"))
}

fn count_records(number: u64) -> String {
    match number {
        0 => "nothing".to_owned(),
        1 => "1 record, which the recovery commits".to_owned(),
        number => format!("{number} records, which the recovery commits"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use swarm_model::id::NodeId;
    use swarm_model::meta::{Revision, Term};
    use swarm_model::node::Role;

    fn member(id: u128, hostname: &str) -> RecoveryMember {
        RecoveryMember {
            node_id: NodeId::from_raw(id),
            hostname: hostname.to_owned(),
            role: Role::Manager,
            addr: format!("10.0.0.{id}:2377"),
            voter: true,
            volumes: Vec::new(),
            copies: Vec::new(),
        }
    }

    #[test]
    fn the_report_shows_what_the_node_has_and_what_would_be_lost() {
        let report = RecoveryReport {
            node_id: NodeId::from_raw(1),
            epoch: 1,
            revision: Revision(40),
            uncommitted: 2,
            term: Term(3),
            newest_change: None,
            leader_silent_ms: Some(90_000),
            voters: 3,
            services: 1,
            tasks: 3,
            tasks_here: 1,
            tasks_lost: 2,
            kept: vec![member(1, "alpha")],
            lost: vec![
                RecoveryMember { volumes: vec!["pgdata".to_owned()], ..member(2, "beta") },
                member(3, "gamma"),
            ],
        };
        let text = text(&report);
        for part in [
            "revision 40, term 3",
            "2 records, which the recovery commits",
            "1m30s ago",
            "2 of 3 lost",
            "1 run here and continue; 2 ran on lost nodes",
            "2 managers",
            "gamma",
            "excluded permanently",
            "managers:\n  beta: pgdata\nThe tasks that used this data wait for `swarm volume import",
        ] {
            assert!(text.contains(part), "{part:?} is not in\n{text}");
        }
    }

    #[test]
    fn a_new_ca_is_advised_only_if_managers_were_excluded() {
        assert_eq!(rotation_advice(0), None);
        assert!(rotation_advice(1).is_some_and(|advice| advice.contains("`swarm ca --rotate`")));
    }

    #[test]
    fn one_record_is_singular() {
        assert!(count_records(1).starts_with("1 record, "));
    }

    #[test]
    fn managers_without_volumes_cause_no_warning() {
        assert_eq!(paragraph(&[member(2, "beta")], |it| &it.volumes, LOST_VOLUMES), "");
    }
}
