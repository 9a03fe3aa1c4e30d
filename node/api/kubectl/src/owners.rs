//! Resolves owner references. An owner is in the namespace of its dependent, or in none.

use serde_json::Value;
use swarm_kube::links;
use swarm_model::id::ObjectId;
use swarm_model::resource::ResourceKey;
use swarm_model::uid::Uid;
use swarm_model::view::View;

use crate::admission::Review;
use crate::finalizers::{self, FOREGROUND};
use crate::invalid::{self, Cause};
use crate::node::Node;
use crate::reply::Error;
use crate::resource::{Resource as Kind, Target};
use crate::stored::{self, is_terminating, items, text};
use crate::{current, show};

/// The kinds whose deletion can delete files or other objects that existed before them.
const WITH_DATA: [&str; 4] =
    [crate::definition::KIND, "Namespace", "PersistentVolumeClaim", "StatefulSet"];
/// More owners are not looked up for a write.
const CHECKED_MAX: usize = 16;

/// What has become of an owner.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Owner {
    /// It has a record, or the reference cannot be resolved.
    Stored,
    /// It exists without a record.
    Unwatched,
    /// It is deleted in the foreground.
    Waiting,
    Gone,
}

/// Returns the warning for a write after which all owners of the object are missing, as in a copy from another
/// cluster. The object is then collected.
///
/// # Errors
/// When that would delete data, or an object from a version that ignored owners.
pub(crate) fn check(
    review: &Review<'_>,
    view: &View,
    new: &Value,
) -> Result<Option<String>, Error> {
    let [before, all] =
        [review.old.unwrap_or_default(), new].map(|it| items(&it["metadata"]["ownerReferences"]));
    if all.iter().take(CHECKED_MAX).all(|it| before.contains(it)) {
        return Ok(None);
    }
    let (key, whole) = (review.target.key(), review.node.0.backend().view());
    if all.iter().take(CHECKED_MAX).any(|it| owner(review.node, &whole, &key, it) != Owner::Gone) {
        return Ok(None);
    }
    let (field, why) =
        ("metadata.ownerReferences", "no owner with such a uid exists in this cluster");
    if WITH_DATA.contains(&&*key.kind)
        || view.resources.get(&key).is_some_and(|it| links::is_former(&it.spec))
    {
        let why = format!("{why}, so the object and its data would be deleted: remove the field");
        return Err(invalid::error(
            review.target,
            vec![Cause::new("FieldValueInvalid", field, &why, "")],
        ));
    }
    Ok(Some(format!("{field}: {why}, so {} {} will be deleted", key.kind, key.name)))
}

/// The path of an owner; `None` if its kind is unknown, or cannot own `dependent`.
pub(crate) fn target_of(view: &View, dependent: &ResourceKey, reference: &Value) -> Option<Target> {
    let resource = Kind::of_object(view, text(&reference["apiVersion"]), text(&reference["kind"]))?;
    let namespace =
        if resource.is_namespaced() { dependent.namespace.clone() } else { String::new() };
    let fits = resource.is_namespaced() != namespace.is_empty() && resource.of_hub().is_none();
    fits.then(|| Target {
        resource,
        namespace,
        name: text(&reference["name"]).to_owned(),
        part: String::new(),
    })
}

pub(crate) fn owner(node: &Node, view: &View, dependent: &ResourceKey, reference: &Value) -> Owner {
    let uid = text(&reference["uid"]);
    let id = Uid::parse(uid).map(|it| ObjectId::from_raw(it.0));
    // Another UUID was copied from Kubernetes. Earlier releases ignored such an owner, so neither an upgrade
    // nor the same manifest may delete the object and its data.
    if id.is_none() && uid.split('-').map(str::len).eq([8, 4, 4, 4, 12]) {
        return Owner::Stored;
    }
    let Some(target) = target_of(view, dependent, reference) else {
        // A uid of this cluster with an unknown group: the owner has gone with its definition.
        let group = text(&reference["apiVersion"]).split('/').next().unwrap_or_default();
        let is_custom = group.contains('.') && !crate::definition::is_reserved(group);
        let is_unknown =
            Kind::of_object(view, text(&reference["apiVersion"]), text(&reference["kind"]))
                .is_none();
        let id = id.filter(|_| is_custom && is_unknown);
        // The reference may also have a wrong type, and its owner may exist.
        let is_gone =
            id.is_some_and(|id| !has_custom(view, dependent, text(&reference["name"]), id));
        return if is_gone { Owner::Gone } else { Owner::Stored };
    };
    match view.resources.get(&target.key()) {
        // A namespace has its name as its uid until it is declared.
        Some(it)
            if it.id.uid().to_string() != uid
                && (it.spec.key.kind != "Namespace" || uid != target.name) =>
        {
            Owner::Gone
        }
        Some(it)
            if is_terminating(it) && finalizers::of(&stored::body(it)).contains(&FOREGROUND) =>
        {
            Owner::Waiting
        }
        Some(_) => Owner::Stored,
        None if target.resource.custom().is_some() => Owner::Gone,
        None => match show::find(&current::snapshot(&node.0.replica().applied(), &target), &target)
        {
            Some(found) if found["metadata"]["uid"] == uid => Owner::Unwatched,
            Some(_) | None => Owner::Gone,
        },
    }
}

/// Whether an object of any custom kind has this name and id.
fn has_custom(view: &View, dependent: &ResourceKey, name: &str, id: ObjectId) -> bool {
    let kinds = crate::definition::records(view, None).map(|it| &it.spec.key.name);
    let mut keys = kinds
        .flat_map(|kind| [&*dependent.namespace, ""].map(|it| ResourceKey::new(kind, it, name)));
    keys.any(|key| view.resources.get(&key).is_some_and(|it| it.id == id))
}
