//! Typed access to the cluster's records. The functions only build edits; the caller proposes them.

use serde::Serialize;
use serde::de::DeserializeOwned;
use swarm_model::config::Data;
use swarm_model::record::{Record, RecordChange, RecordEdit, Records, with_prefix};

/// The value of a record, unless it has another type.
pub fn decode<T: DeserializeOwned>(record: &Record) -> Option<T> {
    serde_json::from_slice(record.value.as_slice()).ok()
}

/// The value under `key`.
pub fn get<T: DeserializeOwned>(records: &Records, key: &str) -> Option<T> {
    decode(records.get(key)?)
}

/// The records whose keys start with `prefix`, each with the rest of its key.
pub fn under<'a>(
    records: &'a Records,
    prefix: &'a str,
) -> impl Iterator<Item = (&'a str, &'a Record)> {
    with_prefix(records, prefix).map(|(key, record)| (&key[prefix.len()..], &**record))
}

/// Writes a value and keeps the sealed part. Like all edits, it fails if the record has changed since `records`.
pub fn put<T: Serialize>(records: &Records, key: &str, value: &T) -> RecordEdit {
    put_sealed(records, key, value, records.get(key).and_then(|record| record.sealed.clone()))
}

/// Writes a value, and replaces the sealed part.
pub fn put_sealed<T: Serialize>(
    records: &Records,
    key: &str,
    value: &T,
    sealed: Option<Data>,
) -> RecordEdit {
    let value = serde_json::to_vec(value).expect("the maps of records have text keys").into();
    edit(records, key, RecordChange::Put { value, sealed })
}

/// Removes a record.
pub fn remove(records: &Records, key: &str) -> RecordEdit {
    edit(records, key, RecordChange::Remove)
}

/// Makes the other edits of a batch depend on this record, or on its absence.
pub fn keep(records: &Records, key: &str) -> RecordEdit {
    edit(records, key, RecordChange::Keep)
}

fn edit(records: &Records, key: &str, change: RecordChange) -> RecordEdit {
    RecordEdit {
        key: key.to_owned(),
        expected: records.get(key).map(|record| record.version),
        change,
    }
}
