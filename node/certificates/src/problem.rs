//! Why a host lacks the certificate that it should have, and what helps.

use std::path::Path;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use swarm_file::shown::plain;
use swarm_model::units::Timestamp;

/// The first and the longest pause after a failure that counts against a CA's limits.
pub(crate) const PAUSE_MIN: Duration = Duration::from_mins(15);
const PAUSE_MAX: Duration = Duration::from_hours(24);
/// The first pause after a failure that costs nothing. It grows to [`PAUSE_MIN`].
const FREE_PAUSE_MIN: Duration = Duration::from_mins(1);

/// The reason for a promise that is not kept. A text in a variant is what the other side has said.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum Problem {
    /// The check before the order has failed, so the CA was not asked.
    #[error("the name has no address in DNS")]
    NoAddress,
    /// The CA's own lookup has failed.
    #[error("the CA cannot resolve the name: {0}")]
    WrongName(String),
    /// The CA has reached no proxy.
    #[error("the CA cannot reach port 80 or 443: {0}")]
    PortUnreachable(String),
    /// The CA has got a wrong answer to its challenge.
    #[error("another server answers for the name: {0}")]
    WrongServer(String),
    /// A CAA record excludes the CA.
    #[error("a CAA record forbids this CA: {0}")]
    Forbidden(String),
    /// The CA has answered 429.
    #[error("a rate limit of the CA is reached: {0}")]
    RateLimited(String),
    /// The CA does not answer, or has a fault.
    #[error("the CA is not available: {0}")]
    Unavailable(String),
    /// Any other refusal of a request.
    #[error("the CA refuses the request: {0}")]
    Refused(String),
    /// The CA refuses to make the account, or no longer knows it.
    #[error("the CA refuses the account: {0}")]
    Account(String),
    /// The CA's certificate does not fit the order.
    #[error("the CA has sent a wrong certificate: {0}")]
    WrongCertificate(String),
    /// A new certificate is already due for renewal.
    #[error("the clocks of the leader and the CA differ")]
    Clock,
    /// No DNS provider has the domain of a wildcard.
    #[error("a wildcard needs the challenge DNS-01")]
    NeedsDnsProvider,
    /// The TXT record cannot be set, or the CA does not find it.
    #[error("the DNS challenge has failed: {0}")]
    DnsChallenge(String),
    /// An order waits for the proxies.
    #[error("the proxies have not confirmed the challenge")]
    NotPresented,
    /// Work is due, and has neither succeeded nor failed.
    #[error("the certificate is overdue")]
    Overdue,
    /// The user's certificate is outside its period of validity. It is still served.
    #[error("the supplied certificate has expired or is not valid yet")]
    SuppliedInvalid,
}

impl Problem {
    /// What helps.
    pub fn advice(&self) -> &'static str {
        match self {
            Self::NoAddress | Self::WrongName(_) => {
                "check the name's spelling, and give it an A or AAAA record with a public address of the cluster"
            }
            Self::PortUnreachable(_) => {
                "open or forward port 80 to a node, check that all A and AAAA records lead there, or use DNS-01"
            }
            Self::WrongServer(_) => {
                "point all A and AAAA records at the cluster, and check that no other program has port 80"
            }
            Self::Forbidden(_) => "add the CA to the domain's CAA records",
            Self::RateLimited(_) => "wait for the next attempt",
            Self::Unavailable(_) => {
                "check the ACME directory and root, and that managers can reach the CA"
            }
            Self::Refused(_) | Self::WrongCertificate(_) => {
                "use another CA, or supply a certificate"
            }
            Self::Account(_) => "check the e-mail address and the external account binding",
            Self::Clock => "set the clocks of the managers",
            Self::NeedsDnsProvider => "set a DNS provider for the domain, or supply a certificate",
            Self::DnsChallenge(_) => {
                "check the DNS provider's credentials, and the zone's name servers"
            }
            Self::NotPresented => "check that the proxy runs on all nodes",
            Self::Overdue => "check that the cluster has a leader, and that the CA works",
            Self::SuppliedInvalid => {
                "supply a new certificate, or remove it to get one automatically"
            }
        }
    }

    /// Whether an attempt that ends like this uses up none of the CA's limits.
    fn is_free(&self) -> bool {
        matches!(self, Self::NoAddress | Self::Unavailable(_))
    }
}

/// The failures since the last success.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Failures {
    /// The time of the first.
    pub since: Timestamp,
    /// How many of them count against the CA's limits.
    pub count: u32,
    /// The last one.
    pub last: Problem,
}

impl Failures {
    /// Adds a failure, and returns the pause before the next attempt.
    pub(crate) fn add(failures: &mut Option<Self>, last: Problem, now: Timestamp) -> Duration {
        let (since, count) = failures.as_ref().map_or((now, 0), |it| (it.since, it.count));
        let (count, pause) = if last.is_free() {
            (count, now.since(since).clamp(FREE_PAUSE_MIN, PAUSE_MIN))
        } else {
            (count.saturating_add(1), (PAUSE_MIN * (1 << count.min(7))).min(PAUSE_MAX))
        };
        *failures = Some(Self { since, count, last });
        pause
    }
}

/// Makes the text of another server fit for a record and a terminal.
pub(crate) fn quoted(text: impl ToString) -> String {
    plain(Path::new(&text.to_string()))
}
