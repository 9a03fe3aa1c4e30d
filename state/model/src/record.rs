//! Records: replicated values that the state machine stores without reading them.
//!
//! Hubs and sites keep their state here, and nodes list their copies of volumes. These rules can therefore change
//! without a new format of the log.

use std::sync::Arc;

use imbl::OrdMap;
use serde::{Deserialize, Serialize};

use crate::config::Data;
use crate::id::{NodeId, ObjectId};
use crate::meta::Version;

/// Begins the keys `data/VOLUME/NODE`, under which nodes list their copies of volumes.
pub const COPIES: &str = "data/";

/// Begins the keys `autolock/unread/ID`, which mark the unlock keys that no user has read yet.
pub const UNREAD_KEYS: &str = "autolock/unread/";
/// Begins the keys for the releases of stacks, the progress of hooks, and the backups that users have started.
pub const DEPLOYS: &str = "deploy/";
/// Begins the keys for the certificates of HTTP routes.
const ROUTES: &str = "route/";

/// All records, by key. A key is a path, such as `site/berlin-7`.
pub type Records = OrdMap<Arc<str>, Arc<Record>>;

/// A stored value.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Record {
    /// The revision of the last change.
    pub version: Version,
    /// The part that every member can read.
    pub value: Data,
    /// The part that is encrypted like a secret, and bound to the key.
    pub sealed: Option<Data>,
}

/// A conditional change of one record.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecordEdit {
    /// The record's key.
    pub key: String,
    /// The version that the record must have before the command; `None` if it must be absent.
    pub expected: Option<Version>,
    /// The change.
    pub change: RecordChange,
}

/// What an edit does to its record.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum RecordChange {
    /// Nothing: the edit is only a condition.
    Keep,
    /// Removes the record.
    Remove,
    /// Creates or replaces the record.
    Put {
        /// See [`Record::value`].
        value: Data,
        /// See [`Record::sealed`].
        sealed: Option<Data>,
    },
}

/// The records whose keys begin with `prefix`, in order.
pub fn with_prefix<'a>(
    records: &'a Records,
    prefix: &'a str,
) -> impl Iterator<Item = (&'a Arc<str>, &'a Arc<Record>)> {
    records.range(Arc::<str>::from(prefix)..).take_while(move |(key, _)| key.starts_with(prefix))
}

/// The volume and the node of a key below [`COPIES`].
pub fn holder(key: &str) -> Option<(ObjectId, NodeId)> {
    let (volume, node) = key.strip_prefix(COPIES)?.split_once('/')?;
    volume.parse().ok().zip(node.parse().ok())
}

/// Whether a hub or a site has stored a record.
pub fn has_federation(records: &Records) -> bool {
    let mut next = records.get_min().map(|(key, _)| key);
    for other in [UNREAD_KEYS, COPIES, DEPLOYS, ROUTES] {
        if next.is_some_and(|key| key.starts_with(other)) {
            next = records.get_next(format!("{other}{}", char::MAX).as_str()).map(|(key, _)| key);
        }
    }
    next.is_some()
}

/// Applies all edits or none. Changed records get the version `at`.
///
/// # Errors
/// The key of the first record that does not have the expected version.
pub fn apply<'a>(
    records: &mut Records,
    edits: &'a [RecordEdit],
    at: Version,
) -> Result<(), &'a str> {
    let version = |key: &str| records.get(key).map(|it| it.version);
    if let Some(stale) = edits.iter().find(|it| version(&it.key) != it.expected) {
        return Err(&stale.key);
    }
    for RecordEdit { key, change, .. } in edits {
        match change.clone() {
            RecordChange::Keep => {}
            RecordChange::Remove => drop(records.remove(key.as_str())),
            RecordChange::Put { value, sealed } => {
                records
                    .insert(key.as_str().into(), Arc::new(Record { version: at, value, sealed }));
            }
        }
    }
    Ok(())
}
