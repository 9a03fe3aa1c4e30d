//! The configs and secrets of a service, which appear as files in its containers.

use std::collections::BTreeMap;

use swarm_model::id::ObjectId;
use swarm_model::normalization::FILE_MODE;
use swarm_model::runtime::{ConfigReference, SecretReference};

use super::diagnostic::{Fault, Notes};
use super::item::{Item, Value};
use super::keys::FILE_USE;
use super::objects::{Declared, Objects};
use super::section::Section;
use crate::docker::mounts::file_mode;

/// A file in a container.
struct File {
    /// The name of the object in the cluster.
    name: String,
    target: String,
    uid: Option<u32>,
    gid: Option<u32>,
    mode: u32,
}

/// The name of the referenced config or secret. `item` is an entry in a service's `configs` or `secrets`.
pub(super) fn source(item: &Item) -> Option<&str> {
    item.field("source").unwrap_or(item).scalar()
}

/// The configs of a service.
pub(super) fn configs(
    service: &Section<'_>,
    objects: &Objects,
    notes: &mut Notes,
) -> Vec<ConfigReference> {
    let files = files("configs", service, &objects.configs, notes);
    let config = |File { name, target, uid, gid, mode }| ConfigReference {
        config: ObjectId::default(),
        name,
        target,
        uid,
        gid,
        mode,
        version: None,
    };
    files.into_iter().map(config).collect()
}

/// The secrets of a service.
pub(super) fn secrets(
    service: &Section<'_>,
    objects: &Objects,
    notes: &mut Notes,
) -> Vec<SecretReference> {
    let files = files("secrets", service, &objects.secrets, notes);
    let secret = |File { name, target, uid, gid, mode }| SecretReference {
        secret: ObjectId::default(),
        name,
        target,
        uid,
        gid,
        mode,
        version: None,
    };
    files.into_iter().map(secret).collect()
}

/// Reads a list of files. If several files have the same target, the last file wins.
fn files<S>(
    list: &str,
    service: &Section<'_>,
    objects: &BTreeMap<String, Declared<S>>,
    notes: &mut Notes,
) -> Vec<File> {
    let mut files: Vec<File> = Vec::new();
    for item in service.item(list).map(Item::items).unwrap_or_default() {
        let file = file(list, service, item, objects, notes);
        let file = file.map_err(|fault| service.fault(&fault.place, &fault.reason));
        if let Some(file) = notes.kept(file) {
            files.retain(|other| other.target != file.target);
            files.push(file);
        }
    }
    files
}

fn file<S>(
    list: &str,
    service: &Section<'_>,
    item: &Item,
    objects: &BTreeMap<String, Declared<S>>,
    notes: &mut Notes,
) -> Result<File, Fault> {
    let source = source(item).ok_or_else(|| item.fault(format!("{list}: source is missing")))?;
    let object = objects.get(source).ok_or_else(|| {
        item.fault(format!("{source} is not declared: add it to {list} at the top of the file"))
    })?;
    let name = object.name.to_string();
    let mut file = File { name, target: source.to_owned(), uid: None, gid: None, mode: FILE_MODE };
    if let Value::Fields(_) = &item.value {
        let section = service.entry(list, item, FILE_USE, notes);
        let target = section.text("target", notes).filter(|target| !target.is_empty());
        file.target = target.unwrap_or(file.target);
        (file.uid, file.gid) = (section.number("uid", notes), section.number("gid", notes));
        file.mode = section.parsed("mode", notes, file_mode).unwrap_or(FILE_MODE);
    }
    Ok(file)
}
