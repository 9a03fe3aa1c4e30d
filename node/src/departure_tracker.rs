//! The departures that a leader is handling in one term. A departure removes a node from the cluster at that
//! node's request.

use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};

use swarm_model::id::NodeId;
use swarm_net::rpc::Refusal;
use tokio::sync::watch;

/// The result of a departure.
pub(crate) type Ended = Result<(), Refusal>;

/// The active departures in one term of a leader. If a node asks again, its request joins the departure that is
/// already in progress.
#[derive(Debug, Default)]
pub(crate) struct DepartureTracker {
    under_way: Mutex<BTreeMap<NodeId, watch::Receiver<Option<Ended>>>>,
}

impl DepartureTracker {
    /// Joins the departure of `node`, and returns a receiver for its result. Only the first caller also gets the
    /// sender: that caller has to carry out the departure and send the result.
    pub(crate) fn enter(
        &self,
        node: NodeId,
    ) -> (watch::Receiver<Option<Ended>>, Option<watch::Sender<Option<Ended>>>) {
        let mut under_way = self.under_way.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(ended) = under_way.get(&node) {
            return (ended.clone(), None);
        }
        let (sender, ended) = watch::channel(None);
        under_way.insert(node, ended.clone());
        (ended, Some(sender))
    }

    /// The nodes that are leaving.
    pub(crate) fn nodes(&self) -> Vec<NodeId> {
        self.under_way.lock().unwrap_or_else(PoisonError::into_inner).keys().copied().collect()
    }

    /// Whether any node is leaving.
    pub(crate) fn any(&self) -> bool {
        !self.under_way.lock().unwrap_or_else(PoisonError::into_inner).is_empty()
    }

    pub(crate) fn done(&self, node: NodeId) {
        self.under_way.lock().unwrap_or_else(PoisonError::into_inner).remove(&node);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test(one_thread)]
    async fn a_repeated_request_waits_for_the_same_departure() {
        let (departures, node) = (DepartureTracker::default(), NodeId::from_raw(1));
        let (_, first) = departures.enter(node);
        let (mut second, nothing) = departures.enter(node);
        assert!(nothing.is_none());
        departures.done(node);
        first.expect("the first caller carries out the departure").send_replace(Some(Ok(())));
        let ended = second.wait_for(Option::is_some).await.expect("a result").clone();
        assert_eq!(ended, Some(Ok(())));
        assert!(departures.enter(node).1.is_some(), "a later request starts a new departure");
    }
}
