//! All that is stored about one host. It has no I/O and no clock.

use serde::{Deserialize, Serialize};
use swarm_model::units::Timestamp;

use crate::certificate::{Certificate, Identity};
use crate::host::Host;
use crate::problem::{Failures, Problem};
use crate::secret::Secret;

/// The certificates of one host, and the work on the next one. It contains private keys.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Record {
    /// The host.
    pub host: Host,
    /// The certificate of the local CA.
    pub local: Option<Issued>,
    /// The certificate of the ACME CA.
    pub acme: Option<Issued>,
    /// When the ACME CA wants that certificate renewed.
    pub window: Option<Window>,
    /// When the CA is asked for the window again.
    pub next_window_check: Timestamp,
    /// The open order.
    pub order: Option<Order>,
    /// The directory of the last step. A pause and the failures apply only to its CA.
    pub directory: String,
    /// No order begins or continues before this time.
    pub next_attempt: Timestamp,
    /// The failures since the last certificate.
    pub failures: Option<Failures>,
    /// TXT records that are no longer needed, and may still exist.
    pub leftovers: Vec<Leftover>,
    /// When the demand last changed. Work is not overdue before this time.
    pub wanted_since: Timestamp,
}

/// A certificate and who has issued it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Issued {
    /// The certificate.
    pub certificate: Certificate,
    /// The URL of the ACME directory, or a digest of the local CA.
    pub issuer: String,
}

/// Where a certificate comes from. Browsers trust all but [`Self::Local`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Source {
    /// From the user.
    Supplied,
    /// From the ACME CA.
    Acme,
    /// From the local CA.
    Local,
}

/// A renewal window of RFC 9773.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Window {
    /// Its start.
    pub start: Timestamp,
    /// Its end.
    pub end: Timestamp,
}

/// An order, from before the CA knows it until its certificate is stored.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Order {
    /// The URL of the account that owns it.
    pub account: String,
    /// The key of the future certificate.
    pub key: Secret,
    /// The challenges that have not failed yet. The first is in use.
    pub methods: Vec<Method>,
    /// Why the first challenge has failed.
    pub setback: Option<Problem>,
    /// Its URL, once the CA has answered.
    pub url: Option<String>,
    /// How far it is.
    pub stage: Stage,
    /// When it reached that stage.
    pub since: Timestamp,
}

/// A kind of challenge.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Method {
    /// HTTP-01.
    Http,
    /// TLS-ALPN-01.
    Alpn,
    /// DNS-01.
    Dns,
}

/// What the CA's own state of an order does not tell.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Stage {
    /// No challenge is chosen, or none is needed any more.
    Open,
    /// The CA must not validate yet.
    Offered(Challenge),
    /// The DNS provider has the record, but its servers may not.
    Published(Txt),
    /// The CA may validate.
    Presented(Challenge),
    /// The CA has been asked to. Some CAs show no difference until they are done.
    Validating(Challenge),
}

/// The proof that the cluster controls a host.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all_fields = "PascalCase")]
pub enum Challenge {
    /// HTTP-01, for the proxies.
    Http {
        /// The last segment of the path.
        token: String,
        /// The body of the response.
        answer: String,
    },
    /// TLS-ALPN-01, for the proxies.
    Alpn(Identity),
    /// DNS-01. The proxies have no part in it.
    Dns(Txt),
}

/// One value of a TXT record. Names have no final dot.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Txt {
    /// The zone that holds the name.
    pub zone: String,
    /// The full name, at the end of all CNAMEs.
    pub name: String,
    /// The value, in base64url.
    pub value: String,
}

/// A TXT record that has to be removed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Leftover {
    /// The record.
    pub txt: Txt,
    /// The failed removals.
    pub failures: Option<Failures>,
    /// The time of the next one.
    pub next_attempt: Timestamp,
}

impl Stage {
    fn challenge(&self) -> Option<&Challenge> {
        match self {
            Self::Offered(it) | Self::Presented(it) | Self::Validating(it) => Some(it),
            Self::Open | Self::Published(_) => None,
        }
    }
}

impl Record {
    /// The record of a host that has got its first route.
    pub fn new(host: Host, now: Timestamp) -> Self {
        Self {
            host,
            local: None,
            acme: None,
            window: None,
            next_window_check: Timestamp::default(),
            order: None,
            directory: String::new(),
            next_attempt: Timestamp::default(),
            failures: None,
            leftovers: Vec::new(),
            wanted_since: now,
        }
    }

    /// The challenge that the proxies have to answer.
    pub fn challenge(&self) -> Option<&Challenge> {
        self.order.as_ref()?.stage.challenge().filter(|it| !matches!(it, Challenge::Dns(_)))
    }

    /// Notes that all reachable proxies answer `challenge`. The confirmation of an earlier one changes nothing.
    #[must_use]
    pub fn presented(mut self, challenge: &Challenge, now: Timestamp) -> Self {
        let is_offered = |it: &Order| matches!(&it.stage, Stage::Offered(own) if own == challenge);
        if self.challenge().is_some() && self.order.as_ref().is_some_and(is_offered) {
            self.enter(Stage::Presented(challenge.clone()), now);
        }
        self
    }

    /// Ends the pause after a failure, because the user has asked or has changed what is wanted. A rate limit
    /// still holds.
    #[must_use]
    pub fn retried(mut self, now: Timestamp) -> Self {
        if !matches!(self.failures, Some(Failures { last: Problem::RateLimited(_), .. })) {
            self.next_attempt = Timestamp::default();
        }
        Self { wanted_since: now, ..self }
    }

    /// The TXT record that the open order needs.
    pub(crate) fn txt(&self) -> Option<&Txt> {
        let stage = &self.order.as_ref()?.stage;
        match (stage, stage.challenge()) {
            (Stage::Published(txt), _) | (_, Some(Challenge::Dns(txt))) => Some(txt),
            _no_record => None,
        }
    }

    /// Moves the open order to a stage. Only this function changes stages, so no TXT record is forgotten.
    pub(crate) fn enter(&mut self, stage: Stage, now: Timestamp) {
        let before = self.txt().cloned();
        if let Some(order) = self.order.as_mut().filter(|order| order.stage != stage) {
            (order.stage, order.since) = (stage, now);
        }
        let needed = self.txt().cloned();
        let next_attempt = Timestamp::default();
        self.leftovers.extend(before.map(|txt| Leftover { txt, failures: None, next_attempt }));
        self.leftovers.retain(|it| Some(&it.txt) != needed.as_ref());
    }

    pub(crate) fn close_order(&mut self, now: Timestamp) -> Option<Order> {
        self.enter(Stage::Open, now);
        self.order.take()
    }
}
