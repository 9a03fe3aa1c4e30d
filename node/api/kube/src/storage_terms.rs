//! Warns of the terms of claims and PersistentVolumes that their storage does not meet.
//!
//! Charts declare such terms routinely, so this module refuses nothing.

use crate::cursor::Cursor;
use crate::names::{Key, Names as _};
use crate::object_index::{ObjectIndex, WORKLOADS, template};
use crate::{binding, claim, claim_template, provisioner, quantity, retention, storage_class};

const CLAIM: &str = "PersistentVolumeClaim";
const VOLUME: &str = "PersistentVolume";

/// Checks an object of any kind.
pub(crate) fn check(world: &ObjectIndex<'_>, root: &Cursor<'_>) {
    match root.key().kind.as_str() {
        CLAIM if claim::is_provisioned(world, root) => check_directory(root),
        CLAIM => check_bound(world, root),
        VOLUME if !binding::is_provisioned(root) => check_volume(world, root),
        kind if WORKLOADS.contains(&kind) => check_templates(world, root),
        _ => return,
    }
    if !root.is_recorded() {
        check_reservations(world, root);
        check_sizes(world, root);
    }
}

/// The templates of a workload's ephemeral volumes.
fn ephemeral<'a>(root: &Cursor<'a>) -> Vec<Cursor<'a>> {
    let volumes = template(root).get("spec.volumes").items();
    volumes.iter().filter_map(|it| it.get("ephemeral.volumeClaimTemplate").given()).collect()
}

/// The fields of a claim or a workload that ask for disk space. A PersistentVolume answers for a claim's request.
fn sizes<'a>(world: &ObjectIndex<'_>, root: &Cursor<'a>) -> Vec<Cursor<'a>> {
    let mut claims = Vec::from_iter(ephemeral(root).into_iter().map(|it| (true, it)));
    let templates = root.get("spec.volumeClaimTemplates").items().into_iter();
    claims.extend(templates.map(|it| (!claim_template::binds(world, &it), it)));
    if root.key().kind == CLAIM {
        claims.push((claim::is_provisioned(world, root), root.clone()));
    }
    let mut all = Vec::new();
    for (has_directory, claim) in claims {
        let has_directory = has_directory && storage_class::copies(world, &claim).is_none();
        all.extend(has_directory.then(|| claim.get("spec.resources.requests.storage")));
        all.push(claim.get("spec.resources.limits.storage"));
    }
    for list in ["spec.initContainers", "spec.containers"] {
        let containers = template(root).get(list).items();
        all.extend(containers.iter().map(|it| it.get("resources.requests.ephemeral-storage")));
    }
    all.retain(|it| !it.is_empty());
    all
}

/// Nearly every claim has a size, so only a new or changed one gets the warning.
fn check_sizes(world: &ObjectIndex<'_>, root: &Cursor<'_>) {
    let declared = sizes(world, root);
    if declared.is_empty() {
        return;
    }
    let before = ObjectIndex::new(world.view);
    let known = before.get(root.key()).map(|it| sizes(&before, &it)).unwrap_or_default();
    for size in declared {
        if known.iter().all(|it| quantity::units(it.str()) != quantity::units(size.str())) {
            size.warn(
                "neither reserves nor limits space: the files share the free space of their disk",
            );
        }
    }
}

fn check_templates(world: &ObjectIndex<'_>, root: &Cursor<'_>) {
    for claim in root.get("spec.volumeClaimTemplates").items() {
        if !claim_template::binds(world, &claim) {
            check_directory(&claim);
        }
    }
    for claim in ephemeral(root) {
        storage_class::check(world, &claim, true);
        if storage_class::copies(world, &claim).is_some() {
            claim
                .get("spec.storageClassName")
                .warn("has no copies here: the files end with the pod");
        }
        check_directory(&claim);
        if retention::keeps(&retention::retaining_classes(world), &claim) {
            claim.warn("is not retained: the files are deleted with the pod");
        }
    }
}

/// Checks a claim or a template that gets a directory of a node.
fn check_directory(claim: &Cursor<'_>) {
    let (modes, selector) = (claim.get("spec.accessModes"), claim.get("spec.selector"));
    if modes.texts() == ["ReadOnlyMany"] {
        modes.warn("only the pods of one node share the files, and they may write unless they set readOnly");
    } else if modes.texts().iter().any(|it| it.ends_with("Many")) {
        modes.warn(
            "only the pods of one node share the files: for more, bind a PersistentVolume with nfs",
        );
    }
    let reason = "has no effect: the claim gets a directory of a node, and no PersistentVolume";
    if !selector.is_empty() {
        selector.warn(reason);
    }
    if binding::asked(claim).is_some() {
        claim.get("spec.volumeName").warn(reason);
    }
}

/// A name or a reservation binds a volume that need not fit. Both objects may also change later.
fn check_bound(world: &ObjectIndex<'_>, claim: &Cursor<'_>) {
    let Some(name) = binding::name(world, claim.key()) else { return };
    let Some(volume) = world.get(&Key::new(VOLUME, "", &name)) else { return };
    let (size, capacity) =
        (claim.get("spec.resources.requests.storage"), volume.get("spec.capacity.storage").str());
    if quantity::units(capacity).is_some_and(|it| Some(it) < quantity::units(size.str())) {
        size.warn(format!("the PersistentVolume {name} has only {capacity}"));
    }
    let (modes, offered) = (claim.get("spec.accessModes"), volume.get("spec.accessModes").texts());
    for mode in modes.texts().into_iter().filter(|it| !offered.contains(it)) {
        modes.warn(format!("the PersistentVolume {name} does not offer {mode}"));
    }
    let class = claim.get("spec.storageClassName");
    if class.non_empty().is_some_and(|it| it != volume.get("spec.storageClassName").str()) {
        class.warn(format!("the PersistentVolume {name} is not of this class"));
    }
}

fn check_volume(world: &ObjectIndex<'_>, volume: &Cursor<'_>) {
    let policy = volume.get("spec.persistentVolumeReclaimPolicy");
    if matches!(policy.str(), "Delete" | "Recycle") && !provisioner::is_disposable(world, volume) {
        policy.warn("the files stay after the claim: only provisioned volumes are deleted");
    }
    let options = volume.get("spec.mountOptions");
    if volume.get("spec.nfs").is_empty()
        && options.texts().iter().any(|it| !matches!(*it, "ro" | "rw"))
    {
        options.warn("only ro has an effect on a directory");
    }
}

/// Warns of a `claimRef` that will not bind, at the volume, the claim or its StatefulSet: any may come last.
fn check_reservations(world: &ObjectIndex<'_>, root: &Cursor<'_>) {
    let key = root.key();
    let volumes = match key.kind.as_str() {
        VOLUME => Vec::from_iter(world.get(key)),
        CLAIM | "StatefulSet" => world.of_kind(VOLUME, None),
        _ => return,
    };
    for volume in volumes.iter().filter(|it| !binding::is_provisioned(it)) {
        let Some(name) = volume.get("spec.claimRef.name").non_empty() else { continue };
        let namespace = volume.get("spec.claimRef.namespace").non_empty().unwrap_or("default");
        let claim = Key::new(CLAIM, namespace, name);
        let is_concerned = key.kind == VOLUME
            || *key == claim
            || namespace == key.namespace && is_claim_of(root, name);
        if is_concerned && has_other_storage(world, &claim, &volume.key().name) {
            root.get("spec").warn(format!(
                "a claimRef reserves a PersistentVolume for {}, but that claim gets other storage",
                claim.title()
            ));
        }
    }
}

fn is_claim_of(set: &Cursor<'_>, claim: &str) -> bool {
    set.get("spec.volumeClaimTemplates").items().iter().any(|it| {
        let stem = crate::links::stem_of(&set.key().name, it.get("metadata.name").str());
        crate::links::stem(claim) == Some(stem.as_str())
    })
}

fn has_other_storage(world: &ObjectIndex<'_>, claim: &Key, volume: &str) -> bool {
    match world.get(claim) {
        Some(_) => binding::name(world, claim).as_deref() != Some(volume),
        None => claim_template::origin(world, claim)
            .is_some_and(|(_, own)| !claim_template::binds(world, &own)),
    }
}
