//! Turns problems into transitions and messages.
//!
//! The engine remembers only for how long it has seen or missed a problem. A new leader therefore starts these
//! times again, which also gives a site time to start after a power cut.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::time::Duration;

use swarm_model::alert::{
    Alert, AlertKey, AlertMessage, AlertProblem, AlertRule, AlertSeverity, AlertStep, AlertTarget,
    Alerts, HOUR,
};
use swarm_model::namespace::Namespace;
use swarm_model::ordering::{IntoMap as _, OrderBy as _};
use swarm_model::units::{Timestamp, millis};

use crate::policy::Policy;
use crate::problem::{one_line, qualified};

/// Precedes the services that the stored alert of a lost node names.
const AFFECTED: &str = "; affected: ";

/// The number of transitions in one command.
const CHANGES_MAX: usize = 200;
/// The number of alerts that one message lists, and that it counts.
const LISTED_MAX: usize = 50;
const TOLD_MAX: usize = 10_000;
/// The number of alerts that the messages of one command list for all tenants.
const EXCERPTED_MAX: usize = 200;
/// The time between two digests.
const DIGEST: Duration = Duration::from_secs(900);
/// The time in which sites dial a hub that has just started.
const REDIAL: Duration = Duration::from_secs(360);

/// The uptimes since which a key has had a problem without a break.
#[derive(Debug, Clone, Copy)]
struct Onset {
    any: Duration,
    critical: Option<Duration>,
    unsilenced: Option<Duration>,
    caused_by: Option<AlertTarget>,
}

/// Decides the steps of one table.
#[derive(Debug, Default)]
pub struct Engine {
    onsets: BTreeMap<AlertKey, Onset>,
    /// The uptime since which the problem of a firing alert has been absent.
    quiet: BTreeMap<AlertKey, Duration>,
    /// The uptime of the first step.
    began: Option<Duration>,
}

/// The wall clock may have been set back.
fn apart(a: Timestamp, b: Timestamp) -> Duration {
    a.since(b).max(b.since(a))
}

fn before(now: Timestamp, span: Duration) -> Timestamp {
    Timestamp::from_millis(now.as_millis().saturating_sub(millis(span)))
}

impl Engine {
    /// The step that is due, if any. `uptime` comes from a monotonic clock. A step that is not applied is
    /// returned again by the next call.
    pub fn step(
        &mut self,
        table: &Alerts,
        problems: &[AlertProblem],
        now: Timestamp,
        uptime: Duration,
    ) -> Option<AlertStep> {
        let (earlier, policy) = (std::mem::take(self), Policy(table));
        let began = *self.began.insert(earlier.began.unwrap_or(uptime));
        let present = problems.iter().map(|it| (it.key(), it)).into_map();
        let mut changed = Vec::new();
        for (key, problem) in present.iter().filter(|it| needs_alert(table, it.1)) {
            let old = earlier.onsets.get(key).filter(|it| it.caused_by == problem.caused_by);
            let onset = Onset {
                caused_by: problem.caused_by,
                any: old.map_or(uptime, |it| it.any),
                critical: (problem.rule.severity() == AlertSeverity::Critical)
                    .then(|| old.and_then(|it| it.critical).unwrap_or(uptime)),
                unsilenced: policy
                    .silenced_until(problem, now)
                    .is_none()
                    .then(|| old.and_then(|it| it.unsilenced).unwrap_or(uptime)),
            };
            self.onsets.insert(*key, onset);
            changed.extend(fire(table, problem, onset, now, (began, uptime)));
        }
        changed.truncate(CHANGES_MAX);
        changed.iter_mut().for_each(|it| name_affected(&mut it.problem, problems));
        for alert in table.firing().filter(|it| !present.contains_key(&it.problem.key())) {
            let since = earlier.quiet.get(&alert.problem.key()).copied().unwrap_or(uptime);
            self.quiet.insert(alert.problem.key(), since);
            if uptime - since >= policy.resolve() && changed.len() < CHANGES_MAX {
                let ended_at = Some(before(now, uptime - since));
                changed.push(Alert { ended_at, changed_at: Some(now), ..alert.clone() });
            }
        }
        let mut step = AlertStep { base: table.steps, changed, ..AlertStep::default() };
        tell(table, &mut step, now);
        (!step.changed.is_empty() || !step.told.is_empty()).then_some(step)
    }
}

/// Whether `problem` is a cause, or a node's effect on a service of a tenant that has a channel. That channel
/// hears nothing of nodes.
fn needs_alert(table: &Alerts, problem: &AlertProblem) -> bool {
    let Some(cause) = problem.caused_by else { return true };
    matches!((cause, problem.target), (AlertTarget::Node(_), AlertTarget::Service(_)))
        && table.receivers().any(|it| it.tenant() == problem.namespace.as_ref())
        && table.open.get(&problem.key()).is_none_or(|it| it.problem.caused_by.is_some())
}

/// The alert for `problem`, if it is new, more severe than before, or due for a repeat.
fn fire(
    table: &Alerts,
    problem: &AlertProblem,
    onset: Onset,
    now: Timestamp,
    (began, uptime): (Duration, Duration),
) -> Option<Alert> {
    let policy = Policy(table);
    let delay = policy.rule(problem.rule, problem.target.service()).delay;
    let has_lasted = if problem.rule == AlertRule::SiteOffline {
        // Each of its sites has been offline for the rule's time already, but the hub may have been, too.
        uptime - began >= REDIAL.min(delay * 2)
    } else if problem.rule == AlertRule::Restarts && problem.target.service().is_none() {
        // The daemon may be this one, and end again before the delay has passed.
        true
    } else {
        uptime - onset.critical.unwrap_or(onset.any) >= delay
    };
    let new = || Alert {
        problem: problem.clone(),
        since: before(now, uptime - onset.any),
        ended_at: None,
        changed_at: Some(now),
        told_at: None,
        first_rule: None,
    };
    let Some(old) = table.open.get(&problem.key()) else { return has_lasted.then(new) };
    let is_worse = problem.rule.severity() > old.problem.rule.severity()
        || has_spread(old, problem, now)
        || old.problem.caused_by.is_some() && problem.caused_by.is_none();
    let outgrows_silence = policy.silenced_until(&old.problem, now).is_some()
        && onset.unsilenced.is_some_and(|it| uptime - it >= delay);
    let is_repeated =
        old.changed_at.is_none() && old.told_at.is_some_and(|it| apart(it, now) >= policy.repeat());
    if has_lasted && (is_worse || outgrows_silence) || is_repeated {
        let is_replaced = old.told_at.is_some() && old.problem.rule != problem.rule;
        let first_rule = is_replaced.then_some(old.problem.rule);
        return Some(Alert { since: old.since, told_at: old.told_at, first_rule, ..new() });
    }
    // No message has called the alert resolved yet, so it simply goes on.
    let changed_at = old.changed_at.filter(|_| old.told_at.is_none());
    old.ended_at.map(|_| Alert { changed_at, ended_at: None, ..Alert::clone(old) })
}

/// Whether enough further sites have the problem for another message: twice as many, or any more after an hour.
/// The stored number falls only with a repeat, so sites that come and go cause no writes.
fn has_spread(old: &Alert, new: &AlertProblem, now: Timestamp) -> bool {
    let is_old = old.changed_at.or(old.told_at).is_some_and(|it| apart(it, now) >= HOUR);
    new.sites > old.problem.sites && (new.sites / 2 >= old.problem.sites || is_old)
}

/// `problem` as a reader of only some namespaces may see it; `None` unless it concerns all users.
/// Other problems of a node can name any task or path.
pub fn for_everyone(problem: &AlertProblem) -> Option<AlertProblem> {
    let cause = problem.cause.split_once(AFFECTED).map_or(&*problem.cause, |(own, _)| own);
    [AlertRule::NoQuorum, AlertRule::NodeDown]
        .contains(&problem.rule)
        .then(|| AlertProblem { cause: cause.to_owned(), ..problem.clone() })
}

/// Names the services that get no alert of their own because of `cause`.
fn name_affected(cause: &mut AlertProblem, all: &[AlertProblem]) {
    let name = |it: &AlertProblem| {
        it.target.service().and(Some(qualified(it.namespace.as_ref()?, &it.name)))
    };
    let names: Vec<_> =
        all.iter().filter(|it| it.caused_by == Some(cause.target)).filter_map(name).collect();
    if !names.is_empty() && cause.rule == AlertRule::NodeDown && !cause.cause.contains(AFFECTED) {
        cause.cause = one_line(&format!("{}{AFFECTED}{}", cause.cause, names.join(", ")));
    }
}

/// Adds the message that is due to `step`, and closes the resolved alerts that need none.
fn tell(table: &Alerts, step: &mut AlertStep, now: Timestamp) {
    let (policy, mut waiting) = (Policy(table), Vec::new());
    for (key, alert) in table.open.iter().filter(|it| it.1.changed_at.is_some()) {
        // A receiver that has heard of an alert hears of its end, even during a silence.
        let is_wanted = alert.ended_at.and(alert.told_at).is_some()
            || policy.silenced_until(&alert.problem, now).is_none();
        if step.changed.iter().any(|it| it.problem.key() == *key) {
            continue;
        } else if is_wanted && table.receivers().any(|it| it.gets(alert)) {
            waiting.push(&**alert);
        } else if alert.ended_at.is_some() && step.told.len() < TOLD_MAX {
            step.told.push(*key);
        }
    }
    let recent = table.sent.iter().filter(|it| apart(**it, now) < HOUR).count();
    let is_digest = recent >= policy.messages_per_hour() as usize;
    let is_first_of_tenant = |new: &Alert| {
        let is_told = |it: &Alert| {
            it.problem.namespace == new.problem.namespace
                && it.told_at.is_some_and(|at| apart(at, now) < HOUR)
        };
        table.receivers().any(|it| it.owner.is_some() && it.gets(new))
            && !table.open.values().chain(&table.resolved).any(|it| is_told(it))
    };
    // Noisy services and fleets must not delay the news that a node is down, or that a quiet tenant has a problem.
    let is_urgent = |it: &Alert| {
        it.told_at.or(it.ended_at).is_none()
            && it.problem.rule.severity() == AlertSeverity::Critical
            && (it.problem.namespace.is_none() || is_first_of_tenant(it))
    };
    let is_held = is_digest && table.sent.last().is_some_and(|it| apart(*it, now) < DIGEST);
    let is_grouped = |it: &Alert| it.changed_at.is_some_and(|at| apart(at, now) >= policy.group());
    if !waiting.iter().any(|it| is_grouped(it) && (!is_held || is_urgent(it))) {
        return;
    }
    waiting.order_by_key(|it| (it.ended_at.is_some(), Reverse(it.problem.rule.severity())));
    waiting.truncate(TOLD_MAX);
    step.told.extend(waiting.iter().map(|it| it.problem.key()));
    address(table, step, waiting, (now, is_digest));
}

/// Adds the cluster's message about `alerts` to `step`, and one for each tenant that they concern.
fn address(
    table: &Alerts,
    step: &mut AlertStep,
    mut alerts: Vec<&Alert>,
    (at, is_digest): (Timestamp, bool),
) {
    let message = |tenant: Option<&Namespace>, alerts: Vec<&Alert>, most: usize| AlertMessage {
        number: table.steps + 1,
        at,
        truncated: alerts.len().saturating_sub(most) as u64,
        alerts: alerts.into_iter().take(most).cloned().collect(),
        is_digest,
        tenant: tenant.cloned(),
    };
    let mut tenants = BTreeMap::<&Namespace, Vec<&Alert>>::new();
    for &alert in &alerts {
        let mut owners = table.receivers().filter(|it| it.gets(alert)).filter_map(|it| it.tenant());
        if let Some(tenant) = owners.next() {
            tenants.entry(tenant).or_default().push(alert);
        }
    }
    let most = (EXCERPTED_MAX / tenants.len().max(1)).clamp(1, LISTED_MAX);
    step.excerpts = tenants.into_iter().map(|(it, own)| message(Some(it), own, most)).collect();
    alerts.retain(|it| it.problem.caused_by.is_none());
    step.message = (!alerts.is_empty()).then(|| message(None, alerts, LISTED_MAX));
}
