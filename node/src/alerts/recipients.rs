//! How far the recipients of one e-mail channel have come. A new leader knows nothing of this, and sends each
//! waiting message to all.

use std::collections::{BTreeMap, BTreeSet};

use swarm_model::alert::AlertMessage;
use swarm_model::units::Timestamp;

/// Recipients, by their positions in the channel's list.
pub(super) type Positions = BTreeSet<usize>;

#[derive(Debug, Default)]
pub(super) struct Recipients {
    /// For each waiting message, those who need no further attempt.
    served: BTreeMap<(u64, Timestamp), Positions>,
    /// Those whom the server has deferred in this round. They get no later message before the deferred one.
    pub(super) deferred: Positions,
}

impl Recipients {
    /// Those who have `message`, and those who are deferred.
    pub(super) fn of(&mut self, message: &AlertMessage) -> (&mut Positions, &mut Positions) {
        (self.served.entry((message.number, message.at)).or_default(), &mut self.deferred)
    }

    pub(super) fn forget(&mut self, message: &AlertMessage) {
        self.served.remove(&(message.number, message.at));
    }
}
