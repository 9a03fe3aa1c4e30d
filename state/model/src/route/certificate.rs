//! The readable part of the [records](crate::record) in which the leader keeps the certificates of routes.

use serde::{Deserialize, Serialize};

use crate::units::Timestamp;
use crate::view::View;

/// Begins the keys `route/host/HOST`, whose values are a [`RouteCertificate`] as JSON.
pub const HOSTS: &str = "route/host/";
/// The key of the local CA, whose value is its certificate as PEM.
pub const LOCAL_CA: &str = "route/ca";

/// The state of a host's certificate.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(rename_all = "PascalCase", default)]
pub struct RouteCertificate {
    /// Whether the certificate that clients get is from ACME, and not from the local CA.
    pub is_acme: bool,
    /// Whether it is the user's own.
    pub is_supplied: bool,
    /// When it expires.
    pub expires_at: Option<Timestamp>,
    /// Whether the first certificate from ACME is on its way.
    pub is_pending: bool,
    /// Why the host lacks the certificate that it should have, or its renewal fails; empty if neither.
    pub problem: String,
    /// What helps against the problem.
    pub advice: String,
    /// When the problem's next attempt is due.
    pub next_attempt: Option<Timestamp>,
}

impl View {
    /// The state of a host's certificate; `None` until the leader has made the first one.
    pub fn route_certificate(&self, host: &str) -> Option<RouteCertificate> {
        serde_json::from_slice(
            self.records.get(format!("{HOSTS}{host}").as_str())?.value.as_slice(),
        )
        .ok()
    }
}
