//! The state of [`Shipping`].

use crate::core::part;
use crate::worker::Worker;

part! {
    /// The part of a node that ships logs.
    Shipping: Worker {
        /// Sends logs to the log sinks.
        shipper: swarm_shipping::Shipper,
    }
}
