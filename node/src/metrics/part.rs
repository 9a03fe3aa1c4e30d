//! The state of [`Metrics`].

use crate::core::part;
use crate::shipping::part::Shipping;

part! {
    /// The part of a node that measures itself and its tasks.
    Metrics: Shipping {
        /// The resource use of this node and its tasks.
        sampler: crate::metrics::sampler::Sampler,
    }
}
