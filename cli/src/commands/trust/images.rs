//! `swarm trust add --images` and `swarm trust rm`: change the rules in the settings of a namespace.

use std::path::Path;

use serde_json::json;
use swarm_model::tenant::{NamespaceSpec, TrustRule};
use swarm_native::types::{NamespaceEntry, Written};
use swarm_signature::PublicKey;

use super::upgrades::read_key;
use crate::args::Global;
use crate::exit::{Exit, Failure};
use crate::output;

/// How often a change is repeated after another one came first.
const RETRIES: usize = 16;

pub(super) fn fingerprint(rule: &TrustRule) -> String {
    PublicKey::parse(&rule.key).map_or_else(|_| "invalid".to_owned(), |it| it.fingerprint())
}

/// A rule for the same key and pattern is replaced only if `signatures` is given.
pub(super) async fn add(
    global: &Global,
    file: &Path,
    patterns: &[String],
    signatures: Option<String>,
) -> Result<(), Failure> {
    let key = read_key(file)?;
    let add = |spec: &mut NamespaceSpec| {
        for images in patterns.iter().cloned() {
            let rule = TrustRule { images, key: key.to_pem(), signatures: signatures.clone() };
            let is_same = |it: &TrustRule| it.images == rule.images && it.key == rule.key;
            spec.trust.retain(|it| !is_same(it) || signatures.is_none());
            if !spec.trust.iter().any(is_same) {
                spec.trust.insert(rule);
            }
        }
        Ok(())
    };
    change(global, &add).await?;
    output::line(&key.fingerprint())
}

pub(super) async fn remove(global: &Global, key: &str, patterns: &[String]) -> Result<(), Failure> {
    let is_file = key == "-" || Path::new(key).exists();
    let key = if is_file { read_key(Path::new(key))?.fingerprint() } else { key.to_owned() };
    let remove = |spec: &mut NamespaceSpec| {
        let own: Vec<_> = spec.trust.iter().filter(|it| fingerprint(it) == key).cloned().collect();
        let absent = patterns.iter().find(|pattern| own.iter().all(|it| it.images != **pattern));
        if own.is_empty() || absent.is_some() {
            let (name, what) = (&spec.name, absent.map_or("images", String::as_str));
            let message = format!(
                "the namespace {name} has no key {key} for {what}: see `swarm trust ls`, and use -n or --upgrades"
            );
            return Err(Failure::new(Exit::NotFound, message));
        }
        spec.trust.retain(|it| {
            !(own.contains(it) && (patterns.is_empty() || patterns.contains(&it.images)))
        });
        Ok(())
    };
    change(global, &remove).await?;
    output::line(&key)
}

type Edit<'a> = dyn Fn(&mut NamespaceSpec) -> Result<(), Failure> + Sync + 'a;

async fn change(global: &Global, edit: &Edit<'_>) -> Result<(), Failure> {
    let path = format!("/v1/namespaces/{}", global.namespace()?.unwrap_or_default());
    let (client, mut retries) = (global.client()?.everywhere(), 0..RETRIES);
    loop {
        let NamespaceEntry { mut spec, version, .. } = client.get(&path, &[]).await?;
        edit(&mut spec)?;
        // An empty list is not serialized, and an omitted one would stay as it is.
        let mut body = json!(spec);
        body["Trust"] = json!(spec.trust);
        let version = version.map_or_else(|| "0".to_owned(), |it| it.to_string());
        let query = [("version", version.as_str())];
        match client.post::<_, Written>(&format!("{path}/update"), &query, &body).await {
            Err(failure) if failure.exit == Exit::Conflict && retries.next().is_some() => {}
            written => {
                written?.warnings.iter().for_each(|it| output::warning(it));
                return Ok(());
            }
        }
    }
}
