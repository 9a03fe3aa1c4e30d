//! The state of [`Proxying`].

use crate::core::part;
use crate::proxy::Proxy;
use crate::worker::Worker;

part! {
    /// The part of a node that connects tasks without root.
    Proxying: Worker {
        /// The proxy for the networks of nodes without root.
        proxy: Proxy,
    }
}
