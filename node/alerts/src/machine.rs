//! The rules that each node evaluates for its own machine.
//!
//! A node reports only when a summary changes, so the texts have thresholds and no measurements.

use std::time::Duration;

use swarm_model::alert::{AlertProblem, AlertRule, AlertTarget, Alerts};
use swarm_model::id::NodeId;
use swarm_model::units::{Bytes, Timestamp};

use crate::policy::Policy;
use crate::problem;

/// A reported usage must fall this many percentage points below its threshold to count as normal.
const HYSTERESIS: u32 = 2;
/// The percentage of a certificate's lifetime after which it is overdue. Nodes renew at 60.
const OVERDUE: u32 = 75;
/// How long a loss of log lines counts as a problem.
const LOSS_SHOWN: Duration = Duration::from_secs(600);

/// What a node knows about its machine.
#[derive(Debug, Clone, Default)]
pub struct MachineFacts {
    /// The total and the available bytes of the data directory's disk.
    pub disk: Option<(u64, u64)>,
    /// When the disk will be full at its recent growth.
    pub disk_full_in: Option<Duration>,
    /// The total and the available bytes of memory.
    pub memory: Option<(u64, u64)>,
    /// When the node's certificate was issued, and when it expires.
    pub certificate: Option<(Timestamp, Timestamp)>,
    /// Name, finding and remedy of a failed check of `swarm doctor`.
    pub failed_check: Option<[String; 3]>,
    /// The time of the newest loss of log lines, and its cause.
    pub log_loss: Option<(Timestamp, String)>,
}

/// The problems of the machine of the node `id`, which is called `name`.
pub fn machine_problems(
    table: &Alerts,
    (id, name): (NodeId, &str),
    facts: &MachineFacts,
    now: Timestamp,
) -> Vec<AlertProblem> {
    let threshold = |rule| Policy(table).rule(rule, None).threshold;
    let is_reported = |rule| table.reports.get(&id).into_iter().flatten().any(|it| it.rule == rule);
    let usage = |rule, space: Option<(u64, u64)>| {
        let (total, available) = space.filter(|it| it.0 > 0)?;
        let limit = threshold(rule).saturating_sub(HYSTERESIS * u32::from(is_reported(rule)));
        (u128::from(total.saturating_sub(available)) * 100 >= u128::from(total) * u128::from(limit))
            .then(|| format!("{}% or more of {} are in use", threshold(rule), Bytes(total)))
    };
    let mut all = Vec::new();
    let mut add = |rule, summary: &str, [cause, step, command]: [&str; 3]| {
        if Policy(table).rule(rule, None).enabled {
            let texts: [&str; _] = [&format!("Node {name} {summary}"), cause, step, command];
            all.push(problem::new(rule, AlertTarget::Node(id), name, texts));
        }
    };
    let (free, df) = ("Free space on that node.", "swarm system df");
    if let Some(cause) = usage(AlertRule::DiskUsage, facts.disk) {
        add(AlertRule::DiskUsage, "is running out of disk space", [&cause, free, df]);
    }
    let hours = threshold(AlertRule::DiskFilling);
    let horizon =
        Duration::from_secs(if is_reported(AlertRule::DiskFilling) { 5400 } else { 3600 });
    if facts.disk_full_in.is_some_and(|it| it <= horizon * hours) {
        let summary = format!("will have a full disk within {hours} hours");
        add(AlertRule::DiskFilling, &summary, ["its disk usage keeps growing", free, df]);
    }
    if let Some(cause) = usage(AlertRule::MemoryUsage, facts.memory) {
        let step = "Limit the memory of its largest tasks, or move some to other nodes.";
        add(AlertRule::MemoryUsage, "is running out of memory", [&cause, step, "swarm top"]);
    }
    if let Some((issued, expires)) = facts.certificate
        && now.since(issued) * 100 >= expires.since(issued) * OVERDUE
    {
        let cause = format!("the certificate expires at {expires}");
        let texts: [&str; _] =
            [&cause, "Check the clock and the log of that node.", "swarm doctor"];
        add(AlertRule::Certificate, "has not renewed its certificate", texts);
    }
    if let Some([check, found, fix]) = &facts.failed_check {
        let texts: [&str; _] = [found, &format!("On that node: {fix}."), "swarm doctor"];
        add(AlertRule::Doctor, &format!("fails a check: {check}"), texts);
    }
    if let Some((_, cause)) = facts.log_loss.as_ref().filter(|it| now.since(it.0) < LOSS_SHOWN) {
        add(
            AlertRule::LogsLost,
            "has lost log lines",
            [cause.as_str(), "Check the sink.", "swarm log-sink ls"],
        );
    }
    all.dedup_by_key(|it| it.key());
    all
}
