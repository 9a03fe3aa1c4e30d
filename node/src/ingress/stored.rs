//! The records in which the leader keeps certificates and their keys. Only managers can open their sealed parts.

use std::collections::BTreeMap;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use swarm_ingress::table::{Certificate, Challenge};
use swarm_model::command::Op;
use swarm_model::fnv;
use swarm_model::id::ObjectId;
use swarm_model::meta::Version;
use swarm_model::record::{Record, RecordChange, RecordEdit};

use crate::core::Core;
use crate::membership::sealing;

/// The sealed part of a host's record.
#[derive(Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct StoredHost {
    pub(super) record: swarm_certificates::Record,
    /// A digest of what was wanted when the record was written. A change of that ends the pause after a failure.
    pub(super) demand: u64,
    pub(super) keys: HostKeys,
}

/// All that a proxy learns about a host: no key of a CA, an account or an open order.
#[derive(Clone, PartialEq, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub(super) struct HostKeys {
    pub(super) certificate: Option<Certificate>,
    pub(super) challenge: Option<Challenge>,
    /// The files of `htpasswd` for its routes.
    pub(super) passwords: BTreeMap<String, String>,
}

/// Binds a sealed value to its record's key.
fn context(key: &str) -> ObjectId {
    ObjectId::from_raw(fnv::hash128(key.bytes()))
}

/// Names the sealed content of a record. A version could come again after a restore.
pub(super) fn fingerprint(record: &Record) -> u64 {
    fnv::hash64(record.sealed.iter().flat_map(|sealed| sealed.as_slice()).copied())
}

pub(super) async fn open<T: DeserializeOwned>(
    core: &Core,
    key: &str,
    record: &Record,
) -> Result<T, String> {
    let sealed = record.sealed.as_ref().ok_or_else(|| format!("{key} has no sealed part"))?;
    let text = sealing::open(core, context(key), sealed).await?;
    // The parser's errors may quote a key.
    serde_json::from_slice(text.as_slice()).or(Err(format!("{key} is damaged")))
}

/// Stores a record that had the version `expected`.
pub(super) async fn put(
    core: &Core,
    (key, expected): (&str, Option<Version>),
    value: Vec<u8>,
    secret: &impl Serialize,
) -> Result<(), String> {
    let text = serde_json::to_vec(secret).map_err(|error| error.to_string())?;
    let sealed =
        sealing::seal(core, context(key), text.into()).await.map_err(|error| error.to_string())?;
    edit(core, (key, expected), RecordChange::Put { value: value.into(), sealed: Some(sealed) })
        .await
}

pub(super) async fn edit(
    core: &Core,
    (key, expected): (&str, Option<Version>),
    change: RecordChange,
) -> Result<(), String> {
    let edits = vec![RecordEdit { key: key.to_owned(), expected, change }];
    let applied = core.consensus.propose(&core.own_command(Op::EditRecords(edits))).await;
    let applied = applied.map_err(|error| error.to_string())?;
    applied.outcome.map_err(|error| error.to_string())?;
    let visible =
        core.consensus.wait_applied(applied.revision, std::time::Duration::from_secs(10)).await;
    visible.map(drop).map_err(|error| error.to_string())
}
