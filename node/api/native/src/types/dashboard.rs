//! The port and the links of the dashboard as JSON.

use serde::{Deserialize, Serialize};

/// On the node's socket, POST opens the dashboard's port and returns its address, and DELETE closes it.
pub const DASHBOARD_PATH: &str = "/swarm/dashboard";

/// The secret part of a link to the dashboard.
#[derive(Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(rename_all = "PascalCase")]
#[expect(missing_debug_implementations, reason = "the code must not reach the log")]
pub struct DashboardLink {
    /// Works once, for ten minutes, and only on the node that has created it.
    pub code: String,
}
