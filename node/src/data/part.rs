//! The state of [`Custody`].

use crate::core::part;
use crate::worker::Worker;

part! {
    /// The part of a node that backs up, restores and moves data.
    Custody: Worker {
        /// The copies of volumes that this node has made.
        inventory: crate::data::own_copies::OwnCopies,
        /// The backups that this node makes or stores.
        backups: crate::data::volume_backup::state::Backups,
    }
}
