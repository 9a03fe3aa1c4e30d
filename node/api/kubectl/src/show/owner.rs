//! The names of the objects between a workload and its pods, such as a Deployment's `ReplicaSet`, and the owner
//! references to these objects.

use serde_json::{Value, json};

use crate::snapshot::Record;

/// An object that controls others.
#[derive(Debug, Clone)]
pub(super) struct Owner {
    pub(super) version: String,
    pub(super) kind: String,
    pub(super) name: String,
    pub(super) uid: String,
}

impl Owner {
    /// The workload itself as an owner.
    pub(super) fn of(record: &Record) -> Self {
        let (version, kind) = (record.text("/apiVersion").to_owned(), record.kind().to_owned());
        Self { version, kind, name: record.name().to_owned(), uid: record.id.uid().to_string() }
    }

    /// The object of `kind` that is derived from a workload. `suffix` is the hash of a template, or the number of
    /// a run.
    pub(super) fn below(record: &Record, kind: &str, suffix: impl std::fmt::Display) -> Self {
        let own = Self::of(record);
        let (name, uid) = (format!("{}-{suffix}", own.name), record.id.uid().derived(&suffix));
        Self { kind: kind.to_owned(), name, uid, ..own }
    }

    /// The `ownerReferences` for the objects that this owner controls.
    pub(super) fn references(&self) -> Value {
        json!([{
            "apiVersion": self.version, "kind": self.kind, "name": self.name, "uid": self.uid, "controller": true,
            "blockOwnerDeletion": true,
        }])
    }

    /// The kind, API version and metadata of the derived object.
    pub(super) fn object(&self, workload: &Record, created: impl ToString, version: u64) -> Value {
        json!({
            "kind": self.kind, "apiVersion": self.version,
            "metadata": {
                "name": self.name, "namespace": workload.namespace(), "uid": self.uid,
                "creationTimestamp": created.to_string(), "resourceVersion": version.to_string(),
                "ownerReferences": Self::of(workload).references(),
            },
        })
    }
}
