//! Tells the storage classes that a node's disk can serve from those that promise more.

use crate::cursor::Cursor;
use crate::names::Key;
use crate::object_index::ObjectIndex;

/// The provisioner of classes that only select PersistentVolumes.
const NONE: &str = "kubernetes.io/no-provisioner";
/// Why a claim that asks for a PersistentVolume has a directory.
const UNBOUND: &str = "no PersistentVolume is bound";
/// The names of provisioners and classes for a node's own disk have one of these words.
const LOCAL: [&str; 4] = ["local", "hostpath", "standard", "default"];

/// Whether claims without a class are of `class`.
pub(crate) fn is_default(class: &Cursor<'_>) -> bool {
    let annotations = class.get("metadata.annotations").map();
    annotations.get("storageclass.kubernetes.io/is-default-class").is_some_and(|it| it == "true")
}

fn is_local(name: &str) -> bool {
    name.split(['.', '/', '-']).any(|word| LOCAL.contains(&word))
}

fn provisioner(world: &ObjectIndex<'_>, class: &str) -> Option<String> {
    Some(world.get(&Key::new("StorageClass", "", class))?.get("provisioner").str().to_owned())
}

/// Whether the claims of `class` get no directory of a node.
pub(crate) fn provisions_nothing(world: &ObjectIndex<'_>, class: &str) -> bool {
    // The domain of a provisioner says nothing: `cluster.local/nfs` is a share.
    let is_foreign = |name: String| !is_local(name.trim_start_matches("cluster.local/"));
    class.is_empty() || provisioner(world, class).is_some_and(is_foreign)
}

/// Warns if a claim or a template does not get the storage of its class. `has_directory` says whether it gets a
/// directory of a node.
pub(crate) fn check(world: &ObjectIndex<'_>, claim: &Cursor<'_>, has_directory: bool) {
    let at = claim.get("spec.storageClassName");
    let default = world.of_kind("StorageClass", None).into_iter().find(is_default);
    let default = default.as_ref().map(|it| it.key().name.as_str());
    let Some(class) = at.text().or(default) else { return };
    let cause = match provisioner(world, class) {
        None if has_directory && class.is_empty() => UNBOUND.to_owned(),
        Some(name) if has_directory && name == NONE => UNBOUND.to_owned(),
        None if has_directory && !is_local(class) => "there is no such class".to_owned(),
        Some(name) if name != NONE && provisions_nothing(world, class) => {
            format!("the provisioner {name} is not called")
        }
        Some(_) | None => return,
    };
    let effect = match has_directory {
        true => "the files are on the disk of one node",
        false => "the claim needs a PersistentVolume of this class",
    };
    at.warn(format!("{cause}, so {effect}"));
}
