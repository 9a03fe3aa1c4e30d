//! Finds the problems of a hub and of a site, whenever the node's alerting asks. It has no timer of its own.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::Arc;

use swarm_alerts::federation::{self as problems, Told};
use swarm_alerts::{Policy, qualified};
use swarm_fleet::agent::Installed;
use swarm_fleet::{FleetId, FleetPhase, LOCAL, Reports as _, SiteAdmission, SiteProblem, Stage};
use swarm_gate::alerts::source::FindProblems;
use swarm_model::access::hub::HubTerms;
use swarm_model::alert::{AlertProblem, AlertRule, Alerts};

use crate::federation::Federation;
use crate::hub;

/// The rules that need the links to sites, which only managers know.
const OF_LINKS: [AlertRule; 4] = [
    AlertRule::SiteOffline,
    AlertRule::FleetUnhealthy,
    AlertRule::SiteCritical,
    AlertRule::SiteWarning,
];

/// Offers the problems to the node until the future is dropped.
pub(crate) async fn run(fed: Federation) {
    let backend = fed.host().backend().clone();
    let find: Arc<FindProblems> = Arc::new(move |table: &Alerts| {
        let mut all = of_releases(&fed);
        if fed.hub().settings().is_some() {
            all.extend(of_sites(&fed, table).into_iter().flatten());
            all.extend(of_fleets(&fed));
            if fed.host().is_manager() {
                all.extend(of_services(&fed));
                all.extend(told_by_sites(&fed));
            } else {
                // A worker knows no links, so it repeats what the leader has found.
                let firing = table.firing().map(|it| &it.problem);
                all.extend(firing.filter(|it| OF_LINKS.contains(&it.rule)).cloned());
            }
        }
        all
    });
    if let Some(source) = backend.problem_source() {
        source.set(&find);
    }
    std::future::pending::<()>().await;
}

fn of_sites(fed: &Federation, table: &Alerts) -> [Option<AlertProblem>; 2] {
    let (hub, reports, now) = (fed.hub(), hub::reports(fed), fed.host().now());
    let (mut cloned, mut offline) = (Vec::new(), Vec::new());
    for (name, site) in hub.sites() {
        match site.admission {
            SiteAdmission::Cloned => cloned.push(name.as_str()),
            SiteAdmission::Approved if !site.by_files && !reports.is_online(name) => {
                offline.push((now.since(reports.seen(name).unwrap_or(site.joined)), name.as_str()));
            }
            SiteAdmission::Approved | SiteAdmission::Pending => {}
        }
    }
    let offline =
        problems::sites_offline(Policy(table), offline).filter(|_| fed.host().is_manager());
    [problems::sites_cloned(&cloned), offline]
}

fn of_fleets(fed: &Federation) -> Vec<AlertProblem> {
    let hub = &*fed.hub();
    let fleets = |phase: FleetPhase| hub.fleets().filter(move |it| hub.phase(it.1) == phase);
    let is_used = |id| hub.sites().any(|(site, _)| hub.selects(id, site));
    let empty = fleets(FleetPhase::Rolling).chain(fleets(FleetPhase::Complete));
    let empty = empty.filter(|(id, _)| !is_used(id));
    fleets(FleetPhase::Halted)
        .map(|(id, fleet)| problems::rollout_halted(&id.namespace, id.name.as_str(), &fleet.reason))
        .chain(empty.map(|(id, _)| problems::fleet_empty(&id.namespace, id.name.as_str())))
        .chain(problems::hub_restored(fleets(FleetPhase::Restored).count()))
        .collect()
}

/// The fleets whose services are down on sites with a link. The other sites have their own alert.
fn of_services(fed: &Federation) -> Vec<AlertProblem> {
    let (hub, reports, mut unhealthy) = (fed.hub(), hub::reports(fed), BTreeMap::new());
    let upgrade = FleetId::upgrade();
    for (name, _) in hub.sites() {
        let all = reports.summary(name).filter(|it| !it.held).into_iter().flat_map(|it| &it.fleets);
        // An upgrade has no services. It is unhealthy while a node is down, which the site tells anyway.
        let all = all.filter(|it| it.running.is_some() && it.needs_alert() && it.fleet != upgrade);
        for report in all.filter(|it| it.stage != Stage::Applying) {
            if reports.is_online(name) && hub.selects(&report.fleet, name) {
                let (count, ..) =
                    unhealthy.entry(&report.fleet).or_insert((0, name, &report.message));
                *count += 1;
            }
        }
    }
    let problem = |(id, (count, site, why)): (&FleetId, _)| {
        problems::fleet_unhealthy(
            &id.namespace,
            id.name.as_str(),
            &format!("on {count} of its sites; {site}: {why}"),
        )
    };
    unhealthy.into_iter().map(problem).collect()
}

/// The alerts of sites, and the failures that have not halted a rollout. The last word of an offline site
/// still counts.
fn told_by_sites(fed: &Federation) -> Vec<AlertProblem> {
    let (hub, reports) = (fed.hub(), hub::reports(fed));
    let going = hub.fleets().filter(|(_, it)| hub.phase(it) != FleetPhase::Halted);
    let releases = BTreeMap::from_iter(going.map(|(id, it)| (id, it.release)));
    let mut all = Vec::new();
    for (name, _) in hub.sites().filter(|(_, it)| it.admission == SiteAdmission::Approved) {
        // The hub is its own first site, and has that site's problems already.
        let Some(summary) = reports.summary(name).filter(|_| name.as_str() != LOCAL) else {
            continue;
        };
        let failed = summary.fleets.iter().filter(|it| {
            matches!(it.stage, Stage::Restoring | Stage::Failed | Stage::Refused)
                && releases.get(&it.fleet) == Some(&it.number)
        });
        let failed = failed.map(|it| SiteProblem {
            group: format!("release {}", it.fleet),
            critical: false,
            summary: format!(
                "Release {} of fleet {} has failed",
                it.number,
                qualified(&it.fleet.namespace, it.fleet.name.as_str())
            ),
            cause: it.message.clone(),
        });
        all.extend(
            summary
                .problems
                .iter()
                .map(Cow::Borrowed)
                .chain(failed.map(Cow::Owned))
                .map(|it| (name, it)),
        );
    }
    let told = all.iter().map(|(site, it)| Told {
        site: site.as_str(),
        is_online: reports.is_online(site),
        group: &it.group,
        is_critical: it.critical,
        summary: &it.summary,
        cause: &it.cause,
    });
    problems::of_told(&Vec::from_iter(told))
}

fn of_releases(fed: &Federation) -> Vec<AlertProblem> {
    let problem = |(id, fleet): &(FleetId, Installed)| {
        let (number, cause) = (fleet.attempt.order.number, failure(fleet)?);
        Some(problems::release_failed(&id.namespace, id.name.as_str(), number, cause))
    };
    installed(fed).iter().filter_map(problem).collect()
}

/// The fleets of this site, each under the namespace that it has here. Empty unless the cluster has a hub.
pub fn installed(fed: &Federation) -> Vec<(FleetId, Installed)> {
    let view = fed.host().view();
    let Some(terms) = HubTerms::of(&view) else { return Vec::new() };
    let mut state = crate::site::records::load(&view);
    state.fleets.retain(|_, it| it.running.is_some() || failure(it).is_some());
    let here = |id: FleetId| FleetId { namespace: terms.namespace(&id.namespace), ..id };
    state.fleets.into_iter().map(|(id, fleet)| (here(id), fleet)).collect()
}

/// Why the site has given up the last release that it tried.
pub fn failure(fleet: &Installed) -> Option<&str> {
    fleet.failure.as_deref().filter(|_| matches!(fleet.stage, Stage::Restoring | Stage::Failed))
}
