//! `swarm doctor`: checks this machine for problems that affect a node, and says how to fix them.

use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;

use clap::Args;
use serde_json::json;
use swarm_gate::remote::finding::{Finding, PeerClock, Verdict};
use swarm_model::alert::{AlertProblem, AlertRule, AlertTarget};
use swarm_model::id::NodeId;
use swarm_native::types::{ClusterStatus, Info, Risk, RiskKind};
use swarm_node::config::NodeConfig;
use swarm_node::doctor::{self, Inputs};
use swarm_options::address::DEFAULT_PORT;

use super::status::further_problems;
use crate::args::Global;
use crate::client::Client;
use crate::clock::now;
use crate::data_dir::{SYSTEM_DATA_DIR, needs_sudo};
use crate::exit::Failure;
use crate::output::escape::one_line;
use crate::output::format::Format;
use crate::output::{inspect, line, table, warning};

/// Check whether this machine is ready for a node, and show how to fix problems
///
/// Checks the kernel, cgroups, the disk of the data directory (by writing and syncing a few KiB), the node's port,
/// the packet size of the network, the clock, and whether the node's certificate has expired. The command works
/// with or without a daemon, even before `init` or `join`. Run it as the daemon's user. The exit code is 1 if a
/// finding is BAD.
///
/// With a daemon, the command also names the problems of the cluster, its lost data and images, and its single
/// points of loss.
#[derive(Debug, Args)]
#[command(after_help = "Examples:\n  \
    swarm doctor\n  \
    sudo swarm doctor --data-dir /mnt/ssd/swarm     # before a node is made there\n  \
    swarm doctor --format '{{.Check}} {{.Verdict}}'")]
pub(crate) struct Doctor {
    /// json (one object a line) or a template like '{{.Check}} {{.Fix}}'
    #[arg(long, value_name = "FORMAT")]
    format: Option<Format>,
}

impl Doctor {
    /// Runs all checks and shows the findings.
    ///
    /// # Errors
    /// When a finding is bad, or the template is invalid.
    pub(crate) async fn run(self, global: &Global) -> Result<(), Failure> {
        if global.names_host() {
            return Err(Failure::usage(
                "doctor checks this machine: run it on the other machine, without --host",
            ));
        }
        let status = status(&global.client()?).await;
        // A locked node becomes a finding.
        swarm_node::autolock::resume(&global.data_dir()?).ok();
        let mut findings = doctor::examine(&inputs(global, status.as_ref()).await?);
        if let Some(status) = &status {
            add_cluster(&mut findings, status);
        }
        if needs_sudo(&global.data_dir()?) {
            advise_sudo(&mut findings);
        }
        match self.format {
            Some(format) if format != Format::Table => {
                for finding in &findings {
                    inspect::one(&json!(finding), &format)?;
                }
            }
            Some(_) | None => line(&screen(&findings))?,
        }
        let bad = findings.iter().filter(|it| it.verdict == Verdict::Bad).count();
        match bad {
            0 => Ok(()),
            1 => Err(Failure::failed("1 check is BAD: fix the problem first")),
            bad => Err(Failure::failed(format!("{bad} checks are BAD: fix the problems first"))),
        }
    }
}

/// Prints the problems of this machine on stderr, after `init` or `join` has started a node in `data_dir`.
pub(super) fn warn_about_machine(data_dir: &Path) {
    for Finding { check, found, fix, .. } in doctor::problems_of_new_node(data_dir, now()) {
        warning(&format!("{check}: {found}\nto fix: {fix}"));
    }
}

/// Points to the node of root. That node has the default port, so a taken port is no problem.
fn advise_sudo(findings: &mut Vec<Finding>) {
    findings.retain(|it| it.check != "port" || it.verdict == Verdict::Ok);
    findings.push(Finding {
        check: "node".to_owned(),
        verdict: Verdict::Warn,
        found: format!("this user has no node, but {SYSTEM_DATA_DIR} exists"),
        fix: "run `sudo swarm doctor` to check the node of root".to_owned(),
    });
}

/// Adds the risks and the problems of the cluster to the `findings` about this machine, each once.
fn add_cluster(findings: &mut Vec<Finding>, status: &ClusterStatus) {
    let node = status.info.node_id;
    let is_found = |risk: &Risk| {
        let problems = status.problems.iter().map(|it| &it.problem);
        let mut same =
            problems.filter(|it| !it.cause.is_empty() && risk.message.contains(&it.cause));
        same.any(|problem| findings.iter().any(|own| is_about(own, problem, node)))
    };
    let mut risks = Vec::from_iter(status.risks.iter().filter(|it| !is_found(it)).map(of_risk));
    // The cluster also reports the firewall of this machine.
    risks.retain(|risk| risk.fix.is_empty() || findings.iter().all(|own| own.fix != risk.fix));
    findings.extend(risks);
    further_problems(status).for_each(|it| add_problem(findings, &it.problem, node));
}

/// The list of problems overrules a check of the same promise, unless that has found the machine unfit.
fn add_problem(findings: &mut Vec<Finding>, problem: &AlertProblem, node: NodeId) {
    match findings.iter_mut().find(|own| is_about(own, problem, node)) {
        Some(own) if own.verdict == Verdict::Bad || own.found == problem.cause => {}
        Some(own) => *own = Finding { check: own.check.clone(), ..of_problem(problem) },
        None => findings.push(of_problem(problem)),
    }
}

/// Whether a check of the machine of `node` concerns the same promise as `problem`.
fn is_about(own: &Finding, problem: &AlertProblem, node: NodeId) -> bool {
    let is_own = problem.target == AlertTarget::Node(node) && problem.part.is_empty();
    let snapshot = problem.part.split(' ').next().unwrap_or_default();
    own.found == problem.cause
        || match (own.check.as_str(), problem.rule) {
            ("disk room", AlertRule::DiskUsage)
            | ("disk sync", AlertRule::DiskFault)
            | ("certificate", AlertRule::Certificate) => is_own,
            ("volumes", AlertRule::DataDiverged) => own.fix.contains(&format!("--rm {snapshot} ")),
            _ => false,
        }
}

/// The finding for a broken promise. It is a warning, because the exit code tells whether this machine is fit.
fn of_problem(problem: &AlertProblem) -> Finding {
    let AlertProblem { rule, summary, cause, next_step, command, .. } = problem;
    let found = if cause.is_empty() { summary.clone() } else { format!("{summary}: {cause}") };
    Finding::warn(rule.name(), found, format!("{next_step} ({command})"))
}

/// The finding for a risk. Its message has the form `what: remedy`.
fn of_risk(risk: &Risk) -> Finding {
    let (found, fix) = risk.message.rsplit_once(": ").unwrap_or((&risk.message, ""));
    let verdict = if risk.kind.is_loss() { Verdict::Bad } else { Verdict::Warn };
    let check = match risk.kind {
        RiskKind::LostData | RiskKind::UnkeptData => "data",
        RiskKind::LostImage | RiskKind::SingleImage => "images",
        RiskKind::ClosedFirewall => "firewalls",
        RiskKind::SingleVoter => "managers",
        RiskKind::StaysLocked => "autolock",
    };
    Finding { check: check.to_owned(), verdict, found: found.to_owned(), fix: fix.to_owned() }
}

async fn inputs(global: &Global, status: Option<&ClusterStatus>) -> Result<Inputs, Failure> {
    let data_dir = global.data_dir()?;
    let client = global.client()?;
    let is_running = client.get::<serde_json::Value>("/v1/ping", &[]).await.is_ok();
    let (peers, info) = match is_running {
        true => (clocks(&client).await, client.get::<Info>("/v1/info", &[]).await.ok()),
        false => (Vec::new(), None),
    };
    let (impersonated, rival) = info.map(|it| (it.impersonated, it.rival)).unwrap_or_default();
    let lacks_quorum = status.is_some_and(|status| !status.quorum);
    let reaches_majority = status.is_some_and(reaches_majority);
    // The default listen address applies if there is no node yet or its settings cannot be read. The node itself
    // reports unreadable settings when it starts.
    let listen = NodeConfig::load(&data_dir)
        .map_or_else(|_| SocketAddr::from((Ipv4Addr::UNSPECIFIED, DEFAULT_PORT)), |it| it.listen);
    Ok(Inputs {
        data_dir,
        listen,
        is_running,
        lacks_quorum,
        reaches_majority,
        now: now(),
        peers,
        impersonated,
        rival,
    })
}

/// Whether gossip reaches a majority of the voters, not counting those in quarantine.
fn reaches_majority(status: &ClusterStatus) -> bool {
    let votes = |id| status.replicas.iter().any(|replica| replica.voter && replica.node_id == id);
    let unable = status.quarantined.iter().filter(|node| votes(node.node_id)).count();
    let unable = u32::try_from(unable).unwrap_or(u32::MAX);
    status.voters_reachable.saturating_sub(unable) * 2 > status.voters
}

/// The state of the cluster according to the daemon.
async fn status(client: &Client) -> Option<ClusterStatus> {
    client.get("/v1/status", &[("stale", "true")]).await.ok()
}

/// The clocks of the other nodes. The list is empty if the request fails, as it does with an older daemon.
async fn clocks(client: &Client) -> Vec<PeerClock> {
    client.get("/v1/clocks", &[]).await.unwrap_or_default()
}

/// A table of the findings, followed by advice on how to fix them.
fn screen(findings: &[Finding]) -> String {
    let rows: Vec<Vec<String>> = findings
        .iter()
        .map(|it| vec![it.check.clone(), it.verdict.to_string(), it.found.clone()])
        .collect();
    let table = table::render(&["CHECK", "VERDICT", "FOUND"], &rows);
    let fixes = findings
        .iter()
        .filter(|it| !it.fix.is_empty())
        .map(|it| format!("\n{}: {}", it.check, one_line(&it.fix)));
    let fixes: String = fixes.collect();
    if fixes.is_empty() { table } else { format!("{table}\n\nTo fix:{fixes}") }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fixes_are_listed_below_the_findings() {
        let finding = |check: &str, verdict, fix: &str| Finding {
            check: check.into(),
            verdict,
            found: format!("{check} seen"),
            fix: fix.into(),
        };
        let well = [finding("kernel", Verdict::Ok, "")];
        assert_eq!(screen(&well), "CHECK    VERDICT   FOUND\nkernel   ok        kernel seen");
        let ill = [finding("port", Verdict::Bad, "end it"), finding("mtu", Verdict::Ok, "")];
        let want = "CHECK   VERDICT   FOUND\nport    BAD       port seen\nmtu     ok        mtu seen\n\n\
                    To fix:\nport: end it";
        assert_eq!(screen(&ill), want);
    }

    #[test]
    fn a_user_is_told_to_use_sudo_instead_of_stopping_the_daemon() {
        let (check, found, fix) = ("port".to_owned(), String::new(), "stop it".to_owned());
        let mut findings = vec![Finding { check, verdict: Verdict::Bad, found, fix }];
        advise_sudo(&mut findings);
        assert!(matches!(&findings[..], [only] if only.fix.contains("sudo")), "{findings:?}");
    }
}
