//! The state of [`Sessions`].

use std::sync::Arc;

use crate::core::part;
use crate::data::part::Custody;
use crate::remote::upgrader::Upgrader;

part! {
    /// The part of a node that serves sessions with its tasks, its volumes and its program.
    Sessions: Custody {
        /// Replaces the program of this node; `None` if nothing can restart the node.
        upgrader: Option<Arc<dyn Upgrader>>,
    }
}
