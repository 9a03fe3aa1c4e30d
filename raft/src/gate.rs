//! Controls how far this node's replica takes part in the Raft group. If the replica may have lost records, the
//! node must neither answer other nodes nor campaign until the replica can be trusted again.
//!
//! The gate makes no decisions. The node opens or shuts the gate, depending on how far the replica can be trusted.

use std::sync::Arc;

use tokio::sync::watch;

/// The gate. Clones share its state.
#[derive(Debug, Clone)]
pub struct Gate(Arc<watch::Sender<Passage>>);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Passage {
    /// Nothing passes: this node answers no call of the group and does not campaign.
    Shut,
    /// The leader's records pass. This node neither votes nor campaigns.
    Fed,
    /// Everything passes.
    Open,
}

impl Gate {
    /// An open gate: the replica holds everything that this node has acknowledged.
    pub fn open_from_the_start() -> Self {
        Self::new(Passage::Open)
    }

    /// A shut gate. It is opened when the replica is known to be complete.
    pub fn shut_at_first() -> Self {
        Self::new(Passage::Shut)
    }

    fn new(passage: Passage) -> Self {
        Self(Arc::new(watch::Sender::new(passage)))
    }

    /// Lets the replica take part fully: it accepts records, votes and campaigns.
    pub fn open(&self) {
        self.0.send_replace(Passage::Open);
    }

    /// Lets the replica accept the leader's records, but not vote.
    pub fn feed(&self) {
        self.0.send_replace(Passage::Fed);
    }

    /// Ends participation. Calls that are under way are still answered.
    pub fn shut(&self) {
        self.0.send_replace(Passage::Shut);
    }

    /// Whether the replica takes part fully.
    pub fn is_open(&self) -> bool {
        *self.0.borrow() == Passage::Open
    }

    /// Whether the leader's records are accepted.
    pub fn lets_records_in(&self) -> bool {
        *self.0.borrow() != Passage::Shut
    }

    /// Waits until the leader's records are accepted.
    pub async fn records_let_in(&self) {
        let mut passage = self.0.subscribe();
        // This fails only if the sender is dropped, and `self` holds the sender.
        let _ = passage.wait_for(|passage| *passage != Passage::Shut).await;
    }

    /// Waits until the replica takes part fully.
    pub async fn opened(&self) {
        let mut passage = self.0.subscribe();
        // This fails only if the sender is dropped, and `self` holds the sender.
        let _ = passage.wait_for(|passage| *passage == Passage::Open).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn waiting_task_is_woken_when_the_gate_opens() {
        let gate = Gate::shut_at_first();
        assert!(!gate.is_open() && !gate.lets_records_in());
        let waiting = gate.opened();
        let opener = gate.clone();
        tokio::join!(waiting, async move {
            opener.feed();
            assert!(!opener.is_open() && opener.lets_records_in());
            opener.open();
        });
        assert!(gate.is_open() && gate.lets_records_in());
        gate.shut();
        assert!(!gate.is_open());
        assert!(Gate::open_from_the_start().is_open());
    }
}
