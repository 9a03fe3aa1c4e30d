//! The problems of sites and fleets. All sites with the same trouble are one problem, however many they are.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::time::Duration;

use swarm_model::alert::{AlertProblem, AlertRule, AlertTarget};
use swarm_model::fnv::hash64;
use swarm_model::id::ObjectId;
use swarm_model::namespace::Namespace;
use swarm_model::ordering::OrderBy as _;

use crate::advice::{Advice, Verb};
use crate::policy::Policy;
use crate::problem::{self, CLUSTER, qualified};

/// The number of sites that a problem names.
const NAMED_MAX: usize = 5;
/// The number of problems that sites can cause on their hub.
const GROUPS_MAX: usize = 100;

/// The problem of the sites that have been offline for long. `offline` has the age and name of each offline site.
pub fn sites_offline(
    policy: Policy<'_>,
    mut offline: Vec<(Duration, &str)>,
) -> Option<AlertProblem> {
    let settings = policy.rule(AlertRule::SiteOffline, None);
    offline.retain(|it| it.0 >= settings.delay);
    offline.sort_unstable();
    let names: Vec<_> = offline.iter().map(|it| it.1).collect();
    let step =
        "Check the power and the uplink. A site runs on without its hub, but gets no releases.";
    of_sites(AlertRule::SiteOffline, &names, ["offline", "no link from", step])
        .filter(|it| it.sites >= settings.threshold)
}

/// The problem of the sites whose key is used by several clusters.
pub fn sites_cloned(names: &[&str]) -> Option<AlertProblem> {
    let step = "Pick the original with `swarm site approve`. Until then, neither gets releases or secrets.";
    of_sites(AlertRule::SiteCloned, names, ["cloned", "several clusters use the key of", step])
}

fn of_sites(
    rule: AlertRule,
    names: &[&str],
    [state, cause, step]: [&str; 3],
) -> Option<AlertProblem> {
    let (summary, advice) = match names {
        [] => return None,
        [name] => (format!("Site {name} is {state}"), Verb::InspectSite.of(name)),
        _ => (format!("{} sites are {state}", names.len()), Verb::Sites.alone()),
    };
    let cause = format!("{cause} {}", listed(names));
    Some(shared_by(names, problem::new(rule, CLUSTER, [&summary, &cause, step], advice)))
}

fn listed(names: &[&str]) -> String {
    match names.split_at(names.len().min(NAMED_MAX)) {
        (named, []) => named.join(", "),
        (named, rest) => format!("{} and {} more", named.join(", "), rest.len()),
    }
}

fn shared_by(names: &[&str], problem: AlertProblem) -> AlertProblem {
    AlertProblem { sites: u32::try_from(names.len()).unwrap_or(u32::MAX), ..problem }
}

/// A problem that a site has told its hub. Its texts are untrusted, so it has no command.
#[derive(Debug, Clone, Copy)]
pub struct Told<'a> {
    /// The site.
    pub site: &'a str,
    /// Whether the site has a link.
    pub is_online: bool,
    /// The same for all problems with one cause: see [`group`].
    pub group: &'a str,
    /// Whether the problem is critical.
    pub is_critical: bool,
    /// What is wrong.
    pub summary: &'a str,
    /// Why it is wrong.
    pub cause: &'a str,
}

/// What `problem` has in common with the same trouble on other sites, whose nodes have other names.
pub fn group(problem: &AlertProblem) -> String {
    let object = match (problem.target, &problem.namespace) {
        (AlertTarget::Cluster | AlertTarget::Node(_), _) | (_, None) => problem.part.clone(),
        (_, Some(namespace)) => qualified(namespace, &problem.name),
    };
    format!("{} {object}", problem.key().1.name())
}

/// One problem for each group of `told`, the worst and widest first.
pub fn of_told(told: &[Told<'_>]) -> Vec<AlertProblem> {
    let mut groups = BTreeMap::<&str, Vec<&Told<'_>>>::new();
    told.iter().for_each(|it| groups.entry(it.group).or_default().push(it));
    let mut all = Vec::from_iter(groups.values().filter_map(|members| {
        let sample = members.iter().min_by_key(|it| (!it.is_critical, !it.is_online))?;
        let (mut names, site) = (Vec::from_iter(members.iter().map(|it| it.site)), sample.site);
        names.dedup();
        let (summary, cause) = match names.len() {
            1 => (format!("Site {site}: {}", sample.summary), sample.cause.to_owned()),
            count => (
                format!("{count} sites, such as {site}: {}", sample.summary),
                format!("on {}; {site}: {}", listed(&names), sample.cause),
            ),
        };
        let rule =
            if sample.is_critical { AlertRule::SiteCritical } else { AlertRule::SiteWarning };
        let advice = match sample.is_online {
            true => Advice { site: Some(site), ..Verb::Alerts.alone() },
            false => Verb::InspectSite.of(site),
        };
        let found = problem::new(rule, CLUSTER, [&summary, &cause, "Look at the site."], advice);
        Some(shared_by(&names, AlertProblem { part: problem::one_line(sample.group), ..found }))
    }));
    all.order_by_key(|it| Reverse((it.rule.severity(), it.sites)));
    all.truncate(GROUPS_MAX);
    all
}

/// The problem of a restored hub, until none of its `fleets` is paused for that reason.
pub fn hub_restored(fleets: usize) -> Option<AlertProblem> {
    let texts: [&str; _] = [
        "The hub was restored, and has paused its fleets",
        &format!("sites may run newer releases than the hub knows; paused fleets: {fleets}"),
        "Compare each fleet with its sites, then use `swarm fleet resume`.",
    ];
    (fleets > 0).then(|| problem::new(AlertRule::HubRestored, CLUSTER, texts, Verb::Fleets.alone()))
}

/// The problem of a hub whose rollout has halted.
pub fn rollout_halted(namespace: &Namespace, fleet: &str, cause: &str) -> AlertProblem {
    let texts: [&str; _] = [
        &format!("The rollout of fleet {} has halted", qualified(namespace, fleet)),
        cause,
        "Deploy a corrected release, roll back, or resume.",
    ];
    of_fleet(AlertRule::RolloutHalted, namespace, fleet, texts)
}

/// The problem of a fleet whose services are not healthy on some sites.
pub fn fleet_unhealthy(namespace: &Namespace, fleet: &str, cause: &str) -> AlertProblem {
    let texts: [&str; _] = [
        &format!("Fleet {} is not healthy", qualified(namespace, fleet)),
        cause,
        "Look at the services with `swarm --site SITE`, or roll back.",
    ];
    of_fleet(AlertRule::FleetUnhealthy, namespace, fleet, texts)
}

/// The problem of a fleet that runs nowhere.
pub fn fleet_empty(namespace: &Namespace, fleet: &str) -> AlertProblem {
    let texts: [&str; _] = [
        &format!("Fleet {} runs on no site", qualified(namespace, fleet)),
        "no approved site matches its selector",
        "Correct its --sites or the labels of the sites, or remove the fleet.",
    ];
    of_fleet(AlertRule::FleetEmpty, namespace, fleet, texts)
}

/// The problem of a site that has given up a release.
pub fn release_failed(
    namespace: &Namespace,
    fleet: &str,
    number: u64,
    cause: &str,
) -> AlertProblem {
    let texts: [&str; _] = [
        &format!(
            "Release {number} of fleet {} has failed on this site",
            qualified(namespace, fleet)
        ),
        cause,
        "Deploy a corrected release on the hub. The site keeps its previous release, if it has one.",
    ];
    let found = of_fleet(AlertRule::ReleaseFailed, namespace, fleet, texts);
    AlertProblem { command: Verb::HubStatus.alone().to_string(), ..found }
}

fn of_fleet(rule: AlertRule, namespace: &Namespace, name: &str, texts: [&str; 3]) -> AlertProblem {
    let id = ObjectId::from_raw(hash64(format!("{namespace}/{name}").bytes()).into());
    problem::new(
        rule,
        (AlertTarget::Fleet(id), name),
        texts,
        Verb::FleetStatus.within(namespace, name),
    )
}
