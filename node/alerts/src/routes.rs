//! Finds the routed hosts that lack the certificate that they should have.

use std::collections::BTreeSet;

use swarm_model::alert::{AlertProblem, AlertRule};
use swarm_model::units::Timestamp;
use swarm_model::view::View;

use crate::advice::Verb;
use crate::problem::{self, CLUSTER};

const NO_LEADER: &str = "check that the cluster has a leader, and read its log";

/// One problem for each cause, with its first host: a CA that does not answer fails all hosts.
pub(crate) fn of_certificates(view: &View, now: Timestamp) -> Vec<AlertProblem> {
    let hosts = BTreeSet::from_iter(
        view.routed_services().flat_map(|it| &it.spec.routes).map(|it| &it.host),
    );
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
