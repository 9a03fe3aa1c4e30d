//! `swarm status`: an overview of the cluster on one screen.

use std::fmt::Write as _;
use std::time::Duration;

use clap::Args;
use serde_json::Value;
use swarm_manifest::duration;
use swarm_model::alert::AlertRule;
use swarm_model::units::{Bytes, Timestamp};
use swarm_native::json;
use swarm_native::types::{AlertEntry, ClusterStatus, Risk, ShortService};

use crate::client::Client;
use crate::clock::now;
use crate::exit::Failure;
use crate::output::escape::one_line;
use crate::output::format::Format;
use crate::output::{advice, inspect, line, table};

/// Maximum number of problems, and of risks, on the screen.
const RISKS_MAX: usize = 10;

/// Show the cluster on one screen
///
/// Without a quorum, no leader is shown, and nodes that this node cannot reach are Unknown. LAG is unknown for
/// replicas that do not answer. Disk writes are averaged over the last hour. Lines with Problem name the promises
/// that are not kept, as `swarm alert ls` does. Lines with Missing name lost data and images. Lines with At risk
/// name images on one node, and data outside a volume.
#[derive(Debug, Args)]
#[command(after_help = "Examples:\n  \
    swarm status\n  \
    swarm status --format '{{.Quorum}} {{.Info.Leader}}'")]
pub(crate) struct Status {
    /// json (one line) or a template like '{{.Quorum}}'
    #[arg(long, value_name = "FORMAT")]
    format: Option<Format>,
}

impl Status {
    /// Shows the overview.
    ///
    /// # Errors
    /// When no node answers, or the template is invalid.
    pub(crate) async fn run(self, client: &Client) -> Result<(), Failure> {
        let object: Value = client.get("/v1/status", &[]).await?;
        match self.format {
            Some(format) if format != Format::Table => inspect::one(&object, &format),
            Some(_) | None => {
                let status: ClusterStatus = json::from_value(&object).map_err(|error| {
                    Failure::failed(format!("the node's answer is not understood: {error}"))
                })?;
                line(screen(&status, now()).trim_end())
            }
        }
    }
}

fn nodes(status: &ClusterStatus) -> String {
    let text = format!("{} ready, {} down", status.nodes_ready, status.nodes_down);
    match status.nodes_unknown {
        0 => text,
        unknown => format!("{text}, {unknown} unknown"),
    }
}

fn quorum(status: &ClusterStatus) -> String {
    let (reachable, voters) = (status.voters_reachable, status.voters);
    let state = match (status.quorum, reachable * 2 > voters) {
        (true, true) => "yes",
        // When a voter returns, Raft may reach it before gossip reports it as reachable.
        (true, false) => return format!("yes ({voters} voters; gossip reaches only {reachable})"),
        (false, true) => "no leader yet: only reads are answered",
        (false, false) => "LOST: only reads are answered",
    };
    format!("{state} ({reachable} of {voters} voters)")
}

/// The step of the timing, and what it means. The step of a node without a vote does not affect the failover.
fn timing(status: &ClusterStatus) -> Option<String> {
    let timing = status.timing?;
    let source = if timing.pinned { "pinned" } else { "measured" };
    let effect = if status.info.voter || timing.pinned {
        let failover = Duration::from_millis(timing.failover_ms).as_secs_f32();
        format!("failover in about {failover:.1} s")
    } else {
        "only for this node, which does not vote".to_owned()
    };
    Some(format!("{} ({source}), {effect}", timing.step))
}

/// The lines for the first risks.
fn risks(all: &[Risk]) -> impl Iterator<Item = (&'static str, String)> {
    let title = |risk: &Risk| if risk.kind.is_loss() { "Missing" } else { "At risk" };
    let more = all.len().saturating_sub(RISKS_MAX);
    let more = (more > 0).then(|| ("At risk", format!("{more} more: see `swarm doctor`")));
    all.iter().take(RISKS_MAX).map(move |risk| (title(risk), risk.message.clone())).chain(more)
}

/// The problems that no other problem causes, and that the quorum, a risk or a node's announcement does not show.
pub(super) fn further_problems(status: &ClusterStatus) -> impl Iterator<Item = &AlertEntry> {
    status.problems.iter().filter(|AlertEntry { problem, .. }| {
        let risks = status.risks.iter().map(|it| &it.message);
        let disks = status.full_disks.iter().map(|it| &it.reason);
        let mut shown = risks.chain(disks).chain(status.quarantined.iter().map(|it| &it.reason));
        let is_shown = !problem.cause.is_empty() && shown.any(|it| it.contains(&problem.cause));
        problem.caused_by.is_none() && problem.rule != AlertRule::NoQuorum && !is_shown
    })
}

/// The lines for the first problems.
fn problems(status: &ClusterStatus) -> Vec<(&'static str, String)> {
    let (mut all, mut lines) = (further_problems(status), Vec::new());
    for AlertEntry { problem, .. } in all.by_ref().take(RISKS_MAX) {
        lines.push(("Problem", problem.summary.clone()));
        lines.extend((!problem.cause.is_empty()).then(|| ("  Cause", problem.cause.clone())));
        lines.push((
            "  Next step",
            format!("{} ({})", problem.next_step, advice::command(&problem.command)),
        ));
    }
    let more = all.count();
    lines.extend((more > 0).then(|| ("Problem", format!("{more} more: see `swarm alert ls`"))));
    lines
}

/// The id and the host name of the leader.
fn leader(status: &ClusterStatus) -> String {
    let Some(leader) = status.info.leader else { return "none known".to_owned() };
    let name = status.replicas.iter().find(|replica| replica.node_id == leader);
    format!("{} {}", leader.short(), name.map_or("", |replica| replica.hostname.as_str()))
}

fn short_row(short: &ShortService) -> Vec<String> {
    let name = match &short.namespace {
        namespace if namespace.is_default() => short.name.clone(),
        namespace => format!("{} (-n {namespace})", short.name),
    };
    vec![name, format!("{}/{}", short.running, short.desired), short.reason.clone()]
}

/// The whole screen.
fn screen(status: &ClusterStatus, now: Timestamp) -> String {
    let info = &status.info;
    let certificate = match info.certificate_expires_at.since(now) {
        left if left.is_zero() => "EXPIRED: renewed as soon as a manager is reached".to_owned(),
        left => format!("ends in {}", duration::in_words(left).to_lowercase()),
    };
    let facts = [
        ("Cluster", info.cluster_id.short()),
        ("Quorum", quorum(status)),
        ("Leader", leader(status)),
        ("Term", format!("{}, revision {}, epoch {}", info.term, info.revision, info.epoch)),
        ("Nodes", nodes(status)),
        ("Services", format!("{}, {} short", status.services, status.services_short.len())),
        ("This node", format!("{} {} ({})", info.node_id.short(), info.hostname, info.role)),
        ("Certificate", certificate),
        (
            "Disk writes",
            status.disk_bytes_per_day.map_or_else(
                || format!("{} since the start", Bytes(info.disk_bytes_written)),
                |bytes| format!("{} a day, based on the last hour", Bytes(bytes)),
            ),
        ),
    ];
    let timing = timing(status).map(|text| ("Timing", text));
    let trouble = [("Rival", &info.rival), ("Differs", &info.difference), ("Lost", &info.lost)];
    let trouble = trouble.into_iter().filter_map(|(name, what)| Some((name, what.clone()?)));
    let quarantined = status.quarantined.iter().map(|node| {
        let text = format!("{} {}: {}", node.node_id.short(), node.hostname, node.reason);
        ("Quarantine", text)
    });
    let full = status.full_disks.iter().map(|disk| {
        ("Disk", format!("{} {}: {}", disk.node_id.short(), disk.hostname, disk.reason))
    });
    let mut text = String::new();
    let findings = timing
        .into_iter()
        .chain(trouble)
        .chain(quarantined)
        .chain(full)
        .chain(problems(status))
        .chain(risks(&status.risks));
    for (name, value) in facts.into_iter().chain(findings) {
        // Writing to a `String` cannot fail.
        let _infallible = writeln!(
            text,
            "{:<13}{}",
            format!("{name}:"),
            one_line(&advice::direct_to_site(&value))
        );
    }
    let replica = |replica: &swarm_native::types::ReplicaStatus| {
        vec![
            replica.node_id.short(),
            replica.hostname.clone(),
            if replica.voter { "yes" } else { "no" }.to_owned()
                + if replica.witness { " (witness)" } else { "" },
            replica.lag.map_or_else(|| "unknown".to_owned(), |lag| lag.to_string()),
        ]
    };
    let rows: Vec<_> = status.replicas.iter().map(replica).collect();
    text.push('\n');
    text.push_str(&table::render(&["REPLICA", "HOSTNAME", "VOTES", "LAG"], &rows));
    if !status.services_short.is_empty() {
        let rows = Vec::from_iter(status.services_short.iter().map(short_row));
        text.push_str("\n\n");
        text.push_str(&table::render(&["SHORT SERVICE", "REPLICAS", "REASON"], &rows));
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_screen_shows_problems_beside_the_state() {
        let id = "0".repeat(24);
        let problem = |rule, cause| {
            serde_json::json!({"ID": "", "State": "firing", "Severity": "warning", "Problem": {
                "Rule": rule, "Target": "Cluster", "Name": "", "Summary": "It fails", "Cause": cause,
                "NextStep": "Check it.", "Command": "swarm log-sink ls"
            }})
        };
        let status: ClusterStatus = serde_json::from_value(serde_json::json!({
            "Info": {
                "NodeID": format!("{id}1"), "ClusterID": format!("{id}2"),
                "NodeAddr": "10.0.0.1:2377", "Hostname": "alpha", "Role": "manager",
                "DaemonPID": 1, "ControlAvailable": true, "Leader": format!("{id}1"), "Term": 3,
                "Revision": 40, "Epoch": 2, "Rival": "node 9", "Lost": "revisions 3 to 4",
                "Voter": true, "DataDir": "/d",
                "Version": "0.1.0",
                "CertificateExpiresAt": "2026-01-04T00:00:00Z", "Cgroup": "none", "Managers": 1,
                "Nodes": 2, "DiskBytesWritten": 1, "StartedAt": "2026-01-01T00:00:00Z"
            },
            "Quorum": true, "Voters": 1, "VotersReachable": 1,
            "Timing": {"Step": "lan", "Pinned": false, "FailoverMs": 900},
            "Replicas": [{"NodeID": format!("{id}1"), "Hostname": "alpha", "Voter": true, "Lag": 0}],
            "NodesReady": 1, "NodesDown": 1, "NodesUnknown": 2, "Services": 2,
            "FullDisks": [{
                "NodeID": format!("{id}3"), "Hostname": "beta", "Reason": "/srv has 3 KiB left"
            }],
            "ServicesShort": [{"Name": "web", "Namespace": "shop", "Running": 1, "Desired": 3, "Reason": "no node fits"}],
            "Problems": [problem("disk-usage", "/srv has 3 KiB left"), problem("sink-failing", "refused")],
            "DiskBytesPerDay": 2_097_152
        }))
        .expect("is a status");
        let now = Timestamp::parse_rfc3339("2026-01-01T00:00:00Z").expect("is a time");
        let want = "\
Cluster:     000000000000
Quorum:      yes (1 of 1 voters)
Leader:      000000000000 alpha
Term:        3, revision 40, epoch 2
Nodes:       1 ready, 1 down, 2 unknown
Services:    2, 1 short
This node:   000000000000 alpha (manager)
Certificate: ends in 3 days
Disk writes: 2MiB a day, based on the last hour
Timing:      lan (measured), failover in about 0.9 s
Rival:       node 9
Lost:        revisions 3 to 4
Disk:        000000000000 beta: /srv has 3 KiB left
Problem:     It fails
  Cause:     refused
  Next step: Check it. (swarm log-sink ls)

REPLICA        HOSTNAME   VOTES   LAG
000000000000   alpha      yes     0

SHORT SERVICE   REPLICAS   REASON
web (-n shop)   1/3        no node fits";
        assert_eq!(screen(&status, now), want);

        let status = ClusterStatus { quorum: false, ..status };
        assert!(
            screen(&status, now).contains("\nQuorum:      no leader yet: only reads are answered")
        );
        let status = ClusterStatus { voters_reachable: 0, ..status };
        assert!(screen(&status, now).contains("\nQuorum:      LOST: only reads are answered"));
        let status = ClusterStatus { quorum: true, voters: 3, voters_reachable: 1, ..status };
        assert_eq!(quorum(&status), "yes (3 voters; gossip reaches only 1)");
    }
}
