//! The state of [`Streams`].

use crate::core::part;
use crate::worker::Worker;

part! {
    /// The part of a node that a hub or a site uses.
    Streams: Worker {
        /// The listeners for streams of the federation.
        topics: swarm_gate::federation::topics::Topics,
    }
}
