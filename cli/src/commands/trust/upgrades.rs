//! `swarm trust … --upgrades`: the keys of this machine's node. The commands change a local file, not the cluster.

use std::path::{Path, PathBuf};

use swarm_native::types::Info;
use swarm_node::config::CONFIG_FILE;
use swarm_signature::PublicKey;

use crate::client::{Client, Endpoint};
use crate::commands::text_file;
use crate::exit::{Exit, Failure};
use crate::global::Global;
use crate::hosting::upgrade::{keys, lock_idle};
use crate::output::{line, warning};

/// Adds the key in `file`.
pub(super) async fn add(global: &Global, file: &Path) -> Result<(), Failure> {
    let (dir, key) = (data_dir(global)?, read_key(file)?);
    if matches!(dir.join(CONFIG_FILE).try_exists(), Ok(false)) {
        let message =
            format!("{} has no node: run `swarm init` or `swarm join` first", dir.display());
        return Err(Failure::new(Exit::NotFound, message));
    }
    let (lock, name) = (lock_idle(&dir, &global.invocation())?, key.fingerprint());
    let mut all = keys::load(&dir)?;
    all.push(key);
    keys::save(&dir, all)?;
    drop(lock);
    line(&format!(
        "This node installs only signed programs, and trusts the key {name}. Repeat this on each other node."
    ))?;
    let client = Client::new(Endpoint::of_data_dir(&dir));
    if let Ok(Info { version, .. }) = client.get::<Info>("/v1/info", &[("stale", "true")]).await
        && let Some(text) = keys::ignored_by(&version)
    {
        warning(&text);
    }
    Ok(())
}

/// Removes a key, which is given by its fingerprint or its file.
pub(super) fn remove(global: &Global, key: &str) -> Result<(), Failure> {
    let (dir, file) = (data_dir(global)?, Path::new(key));
    let name = if file.exists() { read_key(file)?.fingerprint() } else { key.to_owned() };
    let _lock = lock_idle(&dir, &global.invocation())?;
    let (removed, left): (Vec<_>, Vec<_>) =
        keys::load(&dir)?.into_iter().partition(|it| it.fingerprint() == name);
    if removed.is_empty() {
        let message = format!("this node has no key {name} for upgrades: see `swarm trust ls`");
        return Err(Failure::new(Exit::NotFound, message));
    }
    let was_last = left.is_empty();
    keys::save(&dir, left)?;
    if was_last {
        warning("this node has no key left, and installs unsigned programs again");
    }
    line(&name)
}

/// The keys, if the command selects a node of this machine whose files the user may read.
pub(super) fn list(global: &Global) -> Result<Vec<PublicKey>, Failure> {
    match data_dir(global) {
        Ok(dir) if dir.read_dir().is_ok() => keys::load(&dir),
        Ok(dir) if dir.exists() => {
            warning("keys for upgrades are not listed: only the node's owner can read them");
            Ok(Vec::new())
        }
        _ => Ok(Vec::new()),
    }
}

/// Reads a file with one public key.
pub(super) fn read_key(file: &Path) -> Result<PublicKey, Failure> {
    let (text, name) = (text_file::read(file)?, text_file::name(file));
    if text.matches("BEGIN PUBLIC KEY").count() > 1 {
        return Err(Failure::usage(format!("{name} has several keys: give one at a time")));
    }
    PublicKey::parse(&text).map_err(|error| Failure::usage(format!("{name}: {error}")))
}

fn data_dir(global: &Global) -> Result<PathBuf, Failure> {
    global.require_local()?;
    if global.names_host() {
        let message = "keys for upgrades are files of this machine: use --data-dir, not --host";
        return Err(Failure::usage(message));
    }
    global.data_dir()
}
