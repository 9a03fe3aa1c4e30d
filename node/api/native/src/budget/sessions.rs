//! Shares a node's sessions with tasks among the parties. A session lasts, so no request waits for one.

use std::sync::Arc;

use futures::FutureExt as _;
use swarm_gate::Pass;
use tokio::task::coop::unconstrained;

use super::shares::{Permit, Share, Shares};
use crate::errors::ApiError;

/// Counts one session until it is dropped.
#[derive(Debug)]
pub(crate) struct SessionPermit {
    /// A share that nobody holds is forgotten, with its count.
    _share: Arc<Share>,
    _permit: Permit,
}

impl SessionPermit {
    pub(crate) fn take(pass: &Pass) -> Result<Self, ApiError> {
        let party = pass.party();
        Self::of(pass.shared::<Shares>().of(party.clone())).ok_or_else(|| match party {
            Some(party) => ApiError::too_many(format!(
                "{party} has reached its part of this node's sessions with tasks: end some, or use another node"
            )),
            None => ApiError::unavailable(
                "this node has too many open sessions with tasks: end some, or use another node",
            ),
        })
    }

    fn of(share: Arc<Share>) -> Option<Self> {
        let permit = unconstrained(share.take(&share.sessions, 1)).now_or_never()?;
        Some(Self { _share: share, _permit: permit })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn tenants_that_take_all_sessions_leave_some_for_others_and_all_for_administrators() {
        let shares = Shares::default();
        let take_all = |party: Option<&str>| {
            let next = || SessionPermit::of(shares.of(party.map(str::to_owned)));
            Vec::from_iter(std::iter::from_fn(next))
        };
        let held = [Some("a"), Some("b"), Some("c"), None, Some("a")].map(take_all);
        assert_eq!(held.each_ref().map(Vec::len), [256, 256, 8, 512, 0]);
        drop(held);
        assert_eq!(take_all(Some("c")).len(), 256);
    }
}
