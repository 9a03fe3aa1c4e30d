//! The single points of loss of a cluster, as JSON.

use serde::{Deserialize, Serialize};

/// Something that the cluster has lost, or would lose with one node or one task.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(rename_all = "PascalCase")]
pub struct Risk {
    /// Its kind.
    pub kind: RiskKind,
    /// The name of the task, service or image.
    pub subject: String,
    /// What is lost or at risk, and what to do about it.
    pub message: String,
}

/// The kinds of risk, the gravest first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
pub enum RiskKind {
    /// A task waits for lost data.
    LostData,
    /// No node and no registry has an image that a service runs.
    LostImage,
    /// Only one node has an image that is in no registry.
    SingleImage,
    /// A service keeps data outside a volume, or data lack protection.
    UnkeptData,
    /// The firewall of a node stops the traffic of containers.
    ClosedFirewall,
    /// Of two managers, only one votes.
    SingleVoter,
    /// A node needs a person after a power cut, although autolock has a TPM or a hub among its methods.
    StaysLocked,
}

impl RiskKind {
    /// Whether the loss has happened, and needs a user.
    pub fn is_loss(self) -> bool {
        matches!(self, Self::LostData | Self::LostImage)
    }
}
