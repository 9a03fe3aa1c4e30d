//! Decides which secrets the Kubernetes API may read. It may read only the secrets that were made from an entry of
//! a Kubernetes Secret.
//!
//! No route of the native API returns the content of a secret.

use serde_json::Value;
use std::sync::Arc;
use swarm_model::config::Data;
use swarm_model::id::ObjectId;
use swarm_model::kind::Declaration as _;
use swarm_model::name::Name;
use swarm_model::object::Object;
use swarm_model::released_labels::RESOURCE_LABEL;
use swarm_model::resource::ResourceKey;
use swarm_model::secret::SecretSpec;
use swarm_model::spec_error::SpecError;
use swarm_model::view::View;

/// The secret `name`, if it was made from the Kubernetes object `owner`.
pub(crate) fn find<'a>(
    view: &'a View,
    name: &Name,
    owner: &ResourceKey,
) -> Option<(&'a Object, &'a SecretSpec)> {
    let objects = view.objects_owned_by(owner).filter(|it| it.spec.name() == name);
    objects.filter_map(|it| Some((&**it, SecretSpec::of(&it.spec)?))).next()
}

/// Checks new content, already encrypted, for the secret `name`.
///
/// # Errors
/// When the content differs from that of a Kubernetes Secret with `immutable: true`.
pub(crate) fn check_immutable(
    view: &View,
    id: Option<ObjectId>,
    data: &Data,
) -> Result<(), String> {
    let stored = id.and_then(|id| view.objects.get(&id)).and_then(|it| SecretSpec::of(&it.spec));
    let changed = stored.filter(|stored| stored.data != *data);
    let Some(owner) = changed.and_then(|it| it.owner.resource.as_ref()) else {
        return Ok(());
    };
    let view = crate::cluster::migration::preview(Arc::new(view.clone()));
    let record =
        view.resources.get(owner).and_then(|it| serde_json::from_str::<Value>(&it.spec.body).ok());
    if record.is_some_and(|it| it["immutable"] == true) {
        return Err(format!(
            "{owner}: data: field is immutable: delete the object, and create it again"
        ));
    }
    Ok(())
}

/// Checks an update that keeps the content of a secret.
///
/// # Errors
/// When the update would make the existing content readable through the Kubernetes API.
pub(crate) fn check_labels(before: &SecretSpec, after: &SecretSpec) -> Result<(), SpecError> {
    match after.owner.resource.as_ref() {
        Some(owner) if before.owner.resource.as_ref() != Some(owner) => {
            let reason = format!(
                "the label {RESOURCE_LABEL} makes a secret readable with kubectl, so it can only be set \
                 together with new content"
            );
            Err(SpecError::new("Labels", reason))
        }
        Some(_) | None => Ok(()),
    }
}
