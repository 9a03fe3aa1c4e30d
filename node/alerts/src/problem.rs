//! Creates problems, and has those of the quorum and of backups.

use swarm_control::backups::{Standing, standing};
use swarm_model::alert::{AlertProblem, AlertRule, AlertTarget, Alerts, HOUR, TEXT_MAX};
use swarm_model::backup::BackupPlan;
use swarm_model::id::ObjectId;
use swarm_model::namespace::Namespace;
use swarm_model::units::Timestamp;
use swarm_model::view::View;

use crate::advice::{Advice, Verb};
use crate::policy::Policy;

/// The cluster as the object of a problem.
pub(crate) const CLUSTER: (AlertTarget, &str) = (AlertTarget::Cluster, "cluster");
const CHECK_TARGET: &str = "Check the target and the node, then try again.";
const ASK_ADMINISTRATOR: &str = "An administrator sees the cause in the volume's list of backups.";

/// `text` as one short line, without characters that control a terminal or the direction of writing.
pub fn one_line(text: &str) -> String {
    let is_control =
        |c: char| c.is_control() || matches!(c, '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}');
    text[..text.floor_char_boundary(TEXT_MAX)].replace(is_control, " ").trim().to_owned()
}

/// A problem from its summary, cause and next step. It belongs to the namespace of its advice.
pub(crate) fn new(
    rule: AlertRule,
    (target, name): (AlertTarget, &str),
    texts: [&str; 3],
    advice: Advice<'_>,
) -> AlertProblem {
    let [summary, cause, next_step] = texts.map(one_line);
    AlertProblem {
        rule,
        target,
        name: one_line(name),
        namespace: advice.namespace.cloned(),
        summary,
        cause,
        task: None,
        exit_code: None,
        last_line: None,
        next_step,
        command: one_line(&advice.to_string()),
        caused_by: None,
        sites: 0,
        part: String::new(),
    }
}

/// The name of an object, with its namespace unless that is the default one.
pub fn qualified(namespace: &Namespace, name: &str) -> String {
    if namespace.is_default() { name.to_owned() } else { format!("{namespace}/{name}") }
}

/// The problem of a node that hears no leader. `silent` has the names of the voters that it cannot reach.
pub fn no_quorum(observer: &str, voters: usize, silent: &[String]) -> AlertProblem {
    let reached = voters.saturating_sub(silent.len());
    let mut cause = format!("it hears no leader, and reaches {reached} of {voters} voters");
    if !silent.is_empty() {
        cause = format!("{cause}; unreachable: {}", silent.join(", "));
    }
    // The node cannot know whether the others still have a quorum.
    let summary = format!("Node {observer} has no quorum: it is cut off, or managers are down");
    let step = "Check the other managers and the network to them. Tasks keep running.";
    new(AlertRule::NoQuorum, CLUSTER, [&summary, &cause, step], Verb::Status.alone())
}

/// The problem with the scheduled backups of a volume or of the cluster.
pub(crate) fn of_plan(
    view: &View,
    id: ObjectId,
    plan: &BackupPlan,
    now: Timestamp,
) -> Option<AlertProblem> {
    let Standing { good_at, overdue_at, error } = standing(view, id, plan);
    let is_on = |rule| Policy(&view.alerts).rule(rule, None).enabled;
    let (rule, state) = if overdue_at.is_some_and(|it| it <= now) && is_on(AlertRule::BackupOverdue)
    {
        (AlertRule::BackupOverdue, "is overdue")
    } else if error.is_some() && is_on(AlertRule::BackupFailed) {
        (AlertRule::BackupFailed, "has a problem")
    } else {
        return None;
    };
    let last = good_at
        .map_or("there is none yet".to_owned(), |it| format!("the last good one is of {it}"));
    let cause = error.unwrap_or(&last);
    let is_dump = cause.contains(crate::data::DUMP_FAILED);
    let step = match is_dump {
        true => {
            "Try the command of --backup-pre in the task with `swarm exec`. Correct it or what it needs, then \
             back up again."
        }
        false => CHECK_TARGET,
    };
    let volume =
        view.objects.get(&id).map(|it| ("volume", it.spec.name().to_string(), it.spec.namespace()));
    let folder = plan.policy.folder().map(|it| ("folder", it.to_string(), &it.namespace));
    let Some((kind, name, namespace)) = volume.or(folder) else {
        // The plans that are derived from a default have its problems.
        if id != swarm_model::backup::CLUSTER {
            return None;
        }
        let summary = format!("The backup of the cluster {state}");
        return Some(new(rule, CLUSTER, [&summary, cause, step], Verb::BackUpCluster.alone()));
    };
    // An error names the target, which tenants must not learn.
    let (cause, step) = match view.is_tenant(namespace) {
        true => (&*last, if is_dump { step } else { ASK_ADMINISTRATOR }),
        false => (cause, step),
    };
    let summary = format!("The backup of {kind} {} {state}", qualified(namespace, &name));
    let advice = Verb::BackUpVolume.within(namespace, &name);
    Some(new(rule, (AlertTarget::Volume(id), &name), [&summary, cause, step], advice))
}

/// A cluster that has never had a backup has no problem with it.
pub(crate) fn of_backups(table: &Alerts, now: Timestamp) -> Option<AlertProblem> {
    let (last, policy) = (table.backup_at?, Policy(table));
    let overdue = policy.rule(AlertRule::BackupOverdue, None);
    let (rule, summary, cause) =
        if !table.backup_error.is_empty() && policy.rule(AlertRule::BackupFailed, None).enabled {
            (AlertRule::BackupFailed, "The last backup failed", table.backup_error.clone())
        } else if overdue.enabled && now.since(last) >= HOUR * 24 * overdue.threshold {
            (
                AlertRule::BackupOverdue,
                "A backup is overdue",
                format!("the last one was made at {last}"),
            )
        } else {
            return None;
        };
    let step = "Make a backup on a manager.";
    Some(new(rule, CLUSTER, [summary, &cause, step], Verb::CreateBackup.alone()))
}
