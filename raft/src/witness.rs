//! The work of a witness that has won an election. It wins if the surviving manager lacks committed records, so it
//! has to supply them before that manager can lead.

use std::time::Duration;

use crate::consensus::Consensus;
use crate::status::Status;

/// The pause between two checks of the other voters' logs.
const LOOK: Duration = Duration::from_millis(20);

impl Consensus {
    /// Whether this node is a witness.
    pub fn is_witness(&self) -> bool {
        self.inner.is_witness
    }

    /// Whenever this node leads, hands over to the first voter that has the whole log. Ends with consensus.
    pub async fn keep_handing_over(&self) {
        let mut status = self.status();
        while status.wait_for(Status::is_leader).await.is_ok() {
            let lag = self.status_now().lag;
            if self.transfer_leadership(|node| lag.get(&node) == Some(&0)).await.is_ok() {
                tracing::info!(
                    "this witness has brought a manager up to date, and has handed over"
                );
            }
            tokio::time::sleep(LOOK).await;
        }
    }
}
