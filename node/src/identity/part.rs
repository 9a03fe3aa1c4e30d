//! The state of [`TaskAccess`].

use crate::core::part;
use crate::identity::entrances::Entrances;
use crate::worker::Worker;

part! {
    /// The part of a node that lets its tasks use the APIs.
    TaskAccess: Worker {
        /// The ways from tasks to the APIs.
        entrances: Entrances,
    }
}
