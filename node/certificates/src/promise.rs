//! The state of a host as users see it. It has no I/O and no clock.

use std::fmt;
use std::time::Duration;

use swarm_model::units::Timestamp;

use crate::problem::Problem;
use crate::record::{Record, Source, Stage};
use crate::settings::Demand;

/// How long work may be due without a result before it counts as a failure.
const PATIENCE: Duration = Duration::from_mins(15);

/// Whether a routed host has the certificate that it should have, and will go on having it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Promise {
    /// It has.
    Kept {
        /// Where the certificate comes from.
        source: Source,
        /// When it expires.
        until: Timestamp,
    },
    /// The first certificate is on its way, and nothing has failed.
    Pending {
        /// Since when.
        since: Timestamp,
    },
    /// It has not, or its renewal fails. [`Record::served`] tells what clients get meanwhile.
    NotKept {
        /// Since when.
        since: Timestamp,
        /// Why, and what helps.
        problem: Problem,
    },
}

impl Record {
    /// The state of a host that has a route.
    pub fn promise(&self, demand: &Demand<'_>, now: Timestamp) -> Promise {
        let not_kept = |since, problem| Promise::NotKept { since, problem };
        let served = self.served(demand, now);
        if let Some(settings) = demand.acme_for(&self.host) {
            if settings.methods(&self.host).is_empty() {
                return not_kept(self.wanted_since, Problem::NeedsDnsProvider);
            }
            let renewal = self.renewal(settings);
            if renewal.is_none_or(|time| time <= now)
                && let Some(promise) = self.while_ordering(renewal, now)
            {
                return promise;
            }
        }
        match served {
            Some((Source::Supplied, it)) if now < it.not_before => {
                not_kept(self.wanted_since, Problem::SuppliedInvalid)
            }
            Some((source, it)) if now < it.not_after => {
                Promise::Kept { source, until: it.not_after }
            }
            Some((Source::Supplied, it)) => not_kept(it.not_after, Problem::SuppliedInvalid),
            Some((Source::Acme | Source::Local, it)) => not_kept(it.not_after, Problem::Overdue),
            None if now.since(self.wanted_since) > PATIENCE => {
                not_kept(self.wanted_since, Problem::Overdue)
            }
            None => Promise::Pending { since: self.wanted_since },
        }
    }

    /// The state while an ACME certificate is due; `None` for a renewal that is on time.
    fn while_ordering(&self, renewal: Option<Timestamp>, now: Timestamp) -> Option<Promise> {
        if let Some(failures) = &self.failures {
            return Some(Promise::NotKept {
                since: failures.since,
                problem: failures.last.clone(),
            });
        }
        let since = renewal.unwrap_or_default().max(self.wanted_since);
        if now.since(since) <= PATIENCE {
            return renewal.is_none().then_some(Promise::Pending { since });
        }
        let is_offered =
            self.order.as_ref().is_some_and(|it| matches!(it.stage, Stage::Offered(_)));
        let waits_for_proxies = is_offered && self.challenge().is_some();
        let problem = if waits_for_proxies { Problem::NotPresented } else { Problem::Overdue };
        Some(Promise::NotKept { since, problem })
    }
}

impl fmt::Display for Promise {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Kept { until, .. } => write!(f, "valid until {until}"),
            Self::Pending { since } => write!(f, "requested at {since}"),
            Self::NotKept { since, problem } => {
                write!(f, "failing since {since}: {problem} ({})", problem.advice())
            }
        }
    }
}
