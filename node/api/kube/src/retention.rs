//! The volumes whose files stay when their claims are deleted.
//!
//! Kubernetes copies the reclaim policy of a storage class to each volume, so the policy outlives the class. Here
//! the volume gets [`RETAIN_LABEL`] with the next change of any object, at the latest when the class is deleted.

use std::collections::BTreeSet;

use swarm_model::config::ConfigSpec;
use swarm_model::kind::{Declaration as _, Kind, ObjectSpec};
use swarm_model::name::Name;

use crate::cursor::Cursor;
use crate::names::{RELEASED_LABEL, RETAIN_LABEL};
use crate::object::Object;
use crate::object_index::ObjectIndex;
use crate::record;
use crate::state::{Changes, State};

const DEFAULT_CLASS: &str = "storageclass.kubernetes.io/is-default-class";
/// The finalizer that Kubernetes puts on every claim. It only waits for the claim's pods.
const PROTECTION: &str = "kubernetes.io/pvc-protection";

/// The names of the volumes that keep their files when their claims are deleted.
pub fn retained_volumes(state: &State) -> BTreeSet<Name> {
    let records = state.objects.iter().filter_map(ConfigSpec::of);
    let stored: Vec<Object> = records.filter_map(record::read).collect();
    retained(&ObjectIndex::new(&stored.iter().collect::<Vec<_>>(), state))
}

fn retained(world: &ObjectIndex<'_>) -> BTreeSet<Name> {
    let is_marked =
        |it: &&ObjectSpec| it.kind() == Kind::Volume && it.labels().contains_key(RETAIN_LABEL);
    let marked = world.state.objects.iter().filter(is_marked);
    let mut names: BTreeSet<Name> = marked.map(|it| it.name().clone()).collect();
    let mut classes = world.everywhere("StorageClass");
    classes.retain(|class| class.get("reclaimPolicy").str() == "Retain");
    let claims = world.everywhere("PersistentVolumeClaim");
    names.extend(claims.iter().filter(|it| keeps(&classes, it)).map(|it| it.key().native()));
    for set in world.everywhere("StatefulSet") {
        let templates = set.get("spec.volumeClaimTemplates").items();
        let kept = templates.iter().filter(|it| keeps(&classes, it));
        names.extend(kept.map(|it| set.key().part(it.get("metadata.name").str())));
    }
    names
}

/// Whether a claim is of one of `classes`, or has a finalizer that would keep it in Kubernetes.
fn keeps(classes: &[Cursor<'_>], claim: &Cursor<'_>) -> bool {
    let is_its_class = |class: &Cursor<'_>| match claim.get("spec.storageClassName").text() {
        Some(name) => class.key().name == name,
        None => class
            .get("metadata.annotations")
            .map()
            .get(DEFAULT_CLASS)
            .is_some_and(|it| it == "true"),
    };
    classes.iter().any(is_its_class)
        || claim.get("metadata.finalizers").texts().iter().any(|it| *it != PROTECTION)
}

/// Adds the label to the volumes that are retained before or after a request.
pub(crate) fn mark(before: &ObjectIndex<'_>, after: &ObjectIndex<'_>, changes: &mut Changes) {
    for name in retained(before).union(&retained(after)) {
        let is_meant = |it: &ObjectSpec| it.kind() == Kind::Volume && it.name() == name;
        if !changes.objects.iter().any(is_meant) {
            let is_unmarked = |it: &&ObjectSpec| {
                [RETAIN_LABEL, RELEASED_LABEL].iter().all(|label| !it.labels().contains_key(*label))
            };
            let stored = before.state.objects.iter().find(|it| is_meant(it));
            changes.objects.extend(stored.filter(is_unmarked).cloned());
        }
        for volume in changes.objects.iter_mut().filter(|it| is_meant(it)) {
            volume.labels_mut().insert(RETAIN_LABEL.to_owned(), "true".to_owned());
        }
    }
}
