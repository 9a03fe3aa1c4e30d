//! Decides what is served for a host, and what is due next. It has no I/O and no clock.

use std::time::Duration;

use ring::digest::{SHA256, digest};
use swarm_model::units::Timestamp;

use crate::certificate::Certificate;
use crate::local::LocalCa;
use crate::record::{Challenge, Record, Source, Stage};
use crate::settings::{Demand, Settings};

/// The longest time that a CA can make a host wait. A later time comes from a clock that was wrong.
pub(crate) const WAIT_MAX: Duration = Duration::from_hours(8 * 24);

/// What the caller has to do for a host. It stores the result, and asks again.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Due {
    /// Call [`LocalCa::sign`].
    Sign,
    /// Call [`Acme::step`](crate::Acme::step).
    Step(Step),
    /// Wait until all reachable proxies answer this challenge, and call [`Record::presented`].
    Present(Challenge),
    /// Store this record.
    Store(Box<Record>),
    /// Delete the record.
    Forget,
    /// Nothing until this time, or until the demand changes.
    Wait(Option<Timestamp>),
}

/// Work that needs the network. Each step may be repeated.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Step {
    /// Checks DNS, and makes the key. The CA is not asked.
    Prepare,
    /// Moves the open order on.
    Advance,
    /// Asks the CA for the renewal window.
    AskWindow,
    /// Removes a TXT record.
    CleanUp,
}

impl Record {
    /// The certificate for the proxies. One that has expired is served until a new one replaces it.
    pub fn served<'a>(
        &'a self,
        demand: &Demand<'a>,
        now: Timestamp,
    ) -> Option<(Source, &'a Certificate)> {
        let is_wanted = demand.acme_for(&self.host).is_some();
        let acme = self.acme.as_ref().map(|it| &it.certificate);
        let acme = acme.filter(|it| is_wanted || now < it.not_after || self.local.is_none());
        (demand.supplied.map(|it| (Source::Supplied, it)))
            .or(acme.map(|it| (Source::Acme, it)))
            .or(self.local.as_ref().map(|it| (Source::Local, &it.certificate)))
    }

    /// What is due now, or when to ask again.
    pub fn due(&self, demand: &Demand<'_>, local: &LocalCa, now: Timestamp) -> Due {
        let settings = demand.acme_for(&self.host);
        let methods = settings.map(|it| it.methods(&self.host)).unwrap_or_default();
        let order = self.order.as_ref();
        if order.is_some_and(|order| !order.methods.iter().all(|it| methods.contains(it))) {
            let mut next = self.clone();
            next.close_order(now);
            return Due::Store(Box::new(next));
        }

        // In the order of their priority.
        let mut work = Vec::new();
        let has_acme = self.acme.is_some() && settings.is_some();
        if demand.is_routed && demand.supplied.is_none() && !has_acme {
            work.push((local.renewal(self.local.as_ref(), now), Due::Sign));
        }
        let leftovers = self.leftovers.iter().map(|it| plausible(it.next_attempt, now));
        let clean_up = leftovers.min().filter(|_| demand.acme.is_some());
        work.extend(clean_up.map(|time| (time, Due::Step(Step::CleanUp))));
        if let Some(settings) = settings.filter(|_| !methods.is_empty()) {
            work.extend(self.acme_work(settings, now));
        }
        if !demand.is_routed && clean_up.is_none() {
            // A route that returns must not cost a new certificate, or shorten a pause.
            let expiry = self.acme.as_ref().map_or(now, |it| it.certificate.not_after);
            work.push((expiry.max(plausible(self.next_attempt, now)), Due::Forget));
        }

        let next = work.iter().map(|(time, _due)| *time).min();
        work.into_iter().find(|(time, _due)| *time <= now).map_or(Due::Wait(next), |(_, due)| due)
    }

    fn acme_work(&self, settings: &Settings, now: Timestamp) -> Vec<(Timestamp, Due)> {
        let is_same_ca = self.directory == settings.directory;
        let attempt = if is_same_ca { plausible(self.next_attempt, now) } else { now };
        if let Some(order) = &self.order {
            return match (&order.stage, self.challenge()) {
                (Stage::Offered(_), Some(challenge)) => {
                    vec![(now, Due::Present(challenge.clone()))]
                }
                _waits_for_no_proxy => vec![(attempt, Due::Step(Step::Advance))],
            };
        }
        let prepare = Due::Step(Step::Prepare);
        match self.renewal(settings) {
            None => vec![(attempt, prepare)],
            Some(renewal) if renewal <= now => vec![(attempt, prepare)],
            Some(renewal) => vec![
                (plausible(self.next_window_check, now), Due::Step(Step::AskWindow)),
                (renewal.max(attempt), prepare),
            ],
        }
    }

    /// When the ACME certificate is renewed; `None` if there is none from the CA of these settings.
    pub fn renewal(&self, settings: &Settings) -> Option<Timestamp> {
        let issued = self.acme.as_ref().filter(|it| it.issuer == settings.directory)?;
        let certificate = &issued.certificate;
        let Some(window) = self.window else { return Some(certificate.after_share(2, 3)) };
        // RFC 9773 asks for a random time. With a digest, all leaders choose the same one.
        let share = digest(&SHA256, certificate.identity.chain.as_bytes()).as_ref()[0];
        let chosen = window.start.after(window.end.since(window.start) * share.into() / 256);
        Some(chosen.min(certificate.after_share(9, 10)))
    }
}

/// A stored time of an attempt, or now if only a wrong clock explains it.
pub(crate) fn plausible(time: Timestamp, now: Timestamp) -> Timestamp {
    if time.since(now) > WAIT_MAX { now } else { time }
}
