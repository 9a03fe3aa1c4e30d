//! Finds the routed hosts that lack the certificate that they should have, and the routes that cannot work.

use std::collections::BTreeSet;

use swarm_model::alert::{AlertProblem, AlertRule};
use swarm_model::feature::Feature;
use swarm_model::route::Routed;
use swarm_model::units::Timestamp;
use swarm_model::view::View;

use crate::advice::Verb;
use crate::problem::{self, CLUSTER};

const NO_LEADER: &str = "check that the cluster has a leader, and read its log";

/// One problem for each service with a route that cannot work. An Ingress has a rule of its own.
pub(crate) fn of_services(view: &View) -> impl Iterator<Item = AlertProblem> {
    let all = view.routed_with(Feature::Routed).into_iter();
    all.filter(|it| matches!(it, Routed::Service(_))).filter_map(|holder| {
        let blocked = |route| Some((route, view.route_obstacle(holder, route)?));
        let (route, cause) = holder.routes().iter().find_map(blocked)?;
        let name = problem::qualified(holder.namespace(), holder.name());
        let summary = format!("The route {} of {name} is not served", route.address());
        let texts: [&str; _] = [&summary, &cause, "Give it what it lacks, or remove the route."];
        let found = problem::new(AlertRule::ObjectPending, CLUSTER, texts, Verb::Routes.alone());
        Some(AlertProblem { part: problem::one_line(&name), ..found })
    })
}

/// One problem for each cause, with its first host: a CA that does not answer fails all hosts.
pub(crate) fn of_certificates(view: &View, now: Timestamp) -> Vec<AlertProblem> {
    let hosts = BTreeSet::from_iter(view.routes().map(|(_, it)| it.certificate_host()));
    let failing = Vec::from_iter(hosts.into_iter().filter_map(|host| {
        let (cause, advice) = match view.route_certificate(host) {
            Some(it) if !it.problem.is_empty() => (it.problem, it.advice),
            Some(it) if it.expires_at.is_some_and(|end| now < end) => return None,
            Some(_) => ("its certificate has expired".to_owned(), NO_LEADER.to_owned()),
            None => ("it has no certificate".to_owned(), NO_LEADER.to_owned()),
        };
        Some((host, cause, advice))
    }));

    let mut seen = BTreeSet::new();
    let first = failing.iter().filter(|(_, _, advice)| seen.insert(advice));
    let problems = first.map(|(host, cause, advice)| {
        let summary = match failing.iter().filter(|(_, _, other)| other == advice).count() {
            1 => format!("The certificate of {host} cannot be issued or renewed"),
            count => format!(
                "The certificates of {host} and {} more cannot be issued or renewed",
                count - 1
            ),
        };
        let (initial, rest) = advice.split_at_checked(1).unwrap_or_default();
        let texts: [&str; _] = [&summary, cause, &format!("{}{rest}.", initial.to_uppercase())];
        let found = problem::new(AlertRule::RouteCertificate, CLUSTER, texts, Verb::Routes.alone());
        AlertProblem { part: problem::one_line(host), ..found }
    });
    problems.collect()
}
