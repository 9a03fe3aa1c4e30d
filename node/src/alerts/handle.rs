//! What the API asks of the node's alerting.

use std::sync::Arc;

use swarm_model::alert::{AlertChannel, AlertEdit};

use super::{destination, quorum, table};
use crate::core::Core;

/// The alerting of this node.
#[derive(Debug, Clone)]
pub struct Alerting(pub(crate) Arc<Core>);

impl Alerting {
    /// Sends a test message from this node.
    ///
    /// # Errors
    /// Why the message was not delivered.
    pub async fn test(&self, channel: &AlertChannel) -> Result<(), String> {
        if self.0.keys.keys().is_none() {
            return Err("only managers send alerts: run the command on one of them".into());
        }
        let message = destination::test_message(&self.0);
        destination::send(&self.0, channel, &message).await.map_err(|it| it.to_string())
    }

    /// Records the result of a backup, if the cluster can store it now. `error` is empty after a success.
    pub async fn record_backup(&self, error: &str) {
        let (core, view) = (&self.0, self.0.consensus.view());
        // A failure says nothing about a cluster that has never had a backup.
        let matters = error.is_empty() || view.alerts.backup_at.is_some();
        if matters
            && quorum::exists(core)
            && table::is_writable(core, &view)
            && let Err(error) =
                table::report(core, AlertEdit::Backup(swarm_alerts::one_line(error))).await
        {
            tracing::warn!(error, "cannot record the result of a backup");
        }
    }
}
