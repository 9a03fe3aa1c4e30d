//! Finds the access tokens that are about to expire, and have no successor.

use std::collections::BTreeMap;
use std::time::Duration;

use swarm_model::access::{Credential, CredentialKind, Grantee};
use swarm_model::alert::{AlertProblem, AlertRule, Alerts, HOUR};
use swarm_model::units::Timestamp;
use swarm_model::view::View;

use crate::advice::{Advice, Verb};
use crate::policy::Policy;
use crate::problem::{self, CLUSTER};

/// A token that was created this long before the end of another one, with the same description, replaces it.
const RENEWAL: Duration = Duration::from_secs(30 * 24 * 3600);

/// Whether the end of a credential is near, or has just passed. A short-lived credential is meant to expire.
pub(crate) fn is_due(table: &Alerts, (start, end): (Timestamp, Timestamp), now: Timestamp) -> bool {
    let notice = HOUR * 24 * Policy(table).rule(AlertRule::TokenExpiring, None).threshold;
    end.since(start) > notice * 2 && end.since(now).max(now.since(end)) <= notice
}

/// The state and the validity of a credential that is due, as predicates.
pub(crate) fn words(end: Timestamp, now: Timestamp) -> (&'static str, String) {
    let (state, verb) = if end <= now { ("has expired", "was") } else { ("expires soon", "is") };
    (state, format!("{verb} valid until {end}"))
}

/// One problem for each account.
pub(crate) fn of_tokens(view: &View, now: Timestamp) -> impl Iterator<Item = AlertProblem> {
    let (access, mut due) = (&view.access, BTreeMap::new());
    for old in access.credentials().values().filter(|it| it.kind != CredentialKind::Invitation) {
        let Some(end) = old.expires_at else { continue };
        let replaces = |new: &Credential| {
            (new.kind, &new.description) == (old.kind, &old.description)
                && end.since(new.created_at) <= RENEWAL
                && new.expires_at.is_none_or(|it| it > end.max(now))
        };
        if is_due(&view.alerts, (old.created_at, end), now)
            && access.login_of(old).is_none()
            && !access.credentials_of(old.account).any(replaces)
        {
            due.entry(old.account).or_insert((old.id, end));
        }
    }

    due.into_iter().filter_map(move |(account, (token, end))| {
        let namespace = access.accounts().get(&account)?.name.namespace.as_ref();
        let holder = access.subject(Grantee::Account(account));
        let (state, validity) = words(end, now);
        let texts: [&str; _] = [
            &format!("An access token of {holder} {state}"),
            &format!("token {} {validity}", token.short()),
            "Give its user a new token, and remove this one.",
        ];
        let advice = Advice { namespace, ..Verb::Tokens.alone() };
        let found = problem::new(AlertRule::TokenExpiring, CLUSTER, texts, advice);
        Some(AlertProblem { part: holder, ..found })
    })
}
