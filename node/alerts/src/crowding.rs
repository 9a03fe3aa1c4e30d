//! Shortens lists of problems, so that one namespace neither hides the others nor fills the table of alerts.
//! What is left out is counted in a problem of its own.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use swarm_model::alert::{AlertProblem, REPORTED_MAX};
use swarm_model::namespace::Namespace;
use swarm_model::ordering::OrderBy as _;

use crate::advice::{Advice, Verb};
use crate::problem::{self, one_line};

/// The problems of Kubernetes objects that one namespace has at most.
const OBJECTS_MAX: usize = 8;

/// What a node reports, the critical problems first. Namespaces take turns.
pub(crate) fn fit_report(mut all: Vec<AlertProblem>, node: &str) -> Vec<AlertProblem> {
    all.order_by_key(|it| Reverse(it.rule.severity()));
    if all.len() <= REPORTED_MAX {
        return all;
    }
    let mut turns = BTreeMap::<Namespace, usize>::new();
    let mut all = Vec::from_iter(all.into_iter().map(|problem| {
        let turn = problem.namespace.clone().map_or(1, |namespace| {
            let count = turns.entry(namespace).or_default();
            *count += 1;
            *count
        });
        (turn, problem)
    }));
    all.order_by_key(|(turn, _)| *turn);
    let mut all = Vec::from_iter(all.into_iter().map(|(_, problem)| problem));
    let mut rest = all.split_off(REPORTED_MAX - 1);
    rest.order_by_key(|it| Reverse(it.rule.severity()));
    all.push(more(&rest, &format!("Node {node}"), None));
    all.order_by_key(|it| Reverse(it.rule.severity()));
    all
}

/// The first problems of each namespace.
pub(crate) fn fit_objects(all: impl Iterator<Item = AlertProblem>) -> Vec<AlertProblem> {
    let mut groups = BTreeMap::<Option<Namespace>, Vec<AlertProblem>>::new();
    all.for_each(|it| groups.entry(it.namespace.clone()).or_default().push(it));
    for (namespace, own) in groups.iter_mut().filter(|(_, own)| own.len() > OBJECTS_MAX) {
        let rest = own.split_off(OBJECTS_MAX - 1);
        let title = namespace.as_ref().map_or("The cluster".into(), |it| format!("Namespace {it}"));
        own.push(more(&rest, &title, namespace.as_ref()));
    }
    groups.into_values().flatten().collect()
}

/// One problem that stands for `rest`, with the rule of the first.
fn more(rest: &[AlertProblem], title: &str, namespace: Option<&Namespace>) -> AlertProblem {
    let first = &rest[0];
    let texts: [&str; _] = [
        &format!("{title} has {} more problems", rest.len()),
        &format!("for example: {}", first.summary),
        "Mend the listed problems, and the next ones appear.",
    ];
    let advice = Advice { namespace, ..Verb::Alerts.alone() };
    let part = one_line(&format!("more of {title}"));
    AlertProblem { part, ..problem::new(first.rule, (first.target, &first.name), texts, advice) }
}
