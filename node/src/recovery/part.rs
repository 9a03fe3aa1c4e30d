//! The state of [`Recovery`].

use std::sync::Mutex;

use tokio::sync::watch;

use crate::core::{Core, part};
use crate::recovery::loss::Loss;
use crate::recovery::peer_incarnations::PeerIncarnations;
use crate::recovery::request::RecoveryRequest;

part! {
    /// The part of a node that watches over the history of its replica.
    Recovery: Core {
        /// Whether this node has met a node of another epoch, and does not know yet whether it still belongs to
        /// the cluster. See [`crate::recovery::epoch`].
        epoch_unclear: watch::Sender<bool>,
        /// A message that reports that the replicas have diverged. It is set while no majority of the replicas has
        /// the same history. See [`crate::recovery::divergence`].
        difference: watch::Sender<Option<String>>,
        /// Describes log records that this node's replica had, but that the cluster has lost. See
        /// [`crate::recovery::loss`].
        loss: Option<Loss>,
        /// Instructions for the next start, if a user decided to continue without a majority.
        order: Mutex<Option<RecoveryRequest>>,
        /// For each other node, the newest incarnation that has announced its start to this node.
        peer_incarnations: PeerIncarnations,
    }
}
