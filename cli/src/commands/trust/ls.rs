//! `swarm trust ls`: the rules of all namespaces that the caller sees, and this node's keys for upgrades.

use serde::Serialize;
use swarm_native::types::NamespaceEntry;

use super::{images, upgrades};
use crate::args::Global;
use crate::commands::shared::scope::Scope;
use crate::exit::Failure;
use crate::output::list::{self, Column, Cut, Row, ShowOptions};

const COLUMNS: [Column; 4] = [
    ("Key", "KEY", Cut::No),
    ("Signs", "SIGNS", Cut::No),
    ("Namespace", "NAMESPACE", Cut::No),
    ("Images", "IMAGES", Cut::No),
];

#[derive(Debug, Default, Serialize)]
#[serde(rename_all = "PascalCase")]
struct KeyRow {
    key: String,
    signs: &'static str,
    namespace: String,
    images: String,
    signatures: String,
    public_key: String,
}

impl Row for KeyRow {
    const KEY: &str = "Key";
}

pub(super) async fn run(global: &Global, scope: Scope, show: &ShowOptions) -> Result<(), Failure> {
    let (client, mut rows) = (global.client()?.everywhere(), Vec::new());
    let entries: Result<Vec<NamespaceEntry>, Failure> = match scope.limit(global.namespace()?) {
        Some(name) => client.get(&format!("/v1/namespaces/{name}"), &[]).await.map(|it| vec![it]),
        None => {
            rows.extend(upgrades::list(global)?.iter().map(|it| KeyRow {
                key: it.fingerprint(),
                signs: "upgrades",
                public_key: it.to_pem(),
                ..KeyRow::default()
            }));
            client.get("/v1/namespaces", &[]).await
        }
    };
    for NamespaceEntry { spec, .. } in entries.iter().flatten() {
        rows.extend(spec.trust.iter().map(|it| KeyRow {
            key: images::fingerprint(it),
            signs: "images",
            namespace: spec.name.to_string(),
            images: it.images.clone(),
            signatures: it.signatures.clone().unwrap_or_default(),
            public_key: it.key.clone(),
        }));
    }
    // The keys for upgrades need no daemon.
    if entries.is_ok() || !rows.is_empty() {
        list::show(&rows, &COLUMNS, show)?;
    }
    entries.map(drop)
}
