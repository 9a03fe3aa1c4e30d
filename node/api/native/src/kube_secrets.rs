//! Decides which secrets the Kubernetes API may read. It may read only the secrets that were made from an entry of
//! a Kubernetes Secret.
//!
//! No route of the native API returns the content of a secret.

use serde_json::Value;
use swarm_model::config::{ConfigSpec, Data};
use swarm_model::kind::{Declaration as _, Kind};
use swarm_model::labels::KUBE_OBJECT_LABEL;
use swarm_model::name::Name;
use swarm_model::object::Object;
use swarm_model::secret::SecretSpec;
use swarm_model::spec_error::SpecError;
use swarm_model::view::View;

/// The secret `name`, if it was made from the Kubernetes object `owner`.
pub(super) fn find<'a>(
    view: &'a View,
    name: &Name,
    owner: &str,
) -> Option<(&'a Object, &'a SecretSpec)> {
    let object = view.object_named(Kind::Secret, name)?;
    let secret = SecretSpec::of(&object.spec)?;
    (secret.labels.get(KUBE_OBJECT_LABEL)? == owner).then_some((object, secret))
}

/// Checks new content, already encrypted, for the secret `name`.
///
/// # Errors
/// When the content differs from that of a Kubernetes Secret with `immutable: true`.
pub(super) fn check_immutable(view: &View, name: &Name, data: &Data) -> Result<(), String> {
    let stored = view.object_named(Kind::Secret, name).and_then(|it| SecretSpec::of(&it.spec));
    let changed = stored.filter(|stored| stored.data != *data);
    let Some(owner) = changed.and_then(|it| it.labels.get(KUBE_OBJECT_LABEL)) else {
        return Ok(());
    };
    let configs = view.objects_of(Kind::Config).filter_map(|it| ConfigSpec::of(&it.spec));
    let mut records = configs.filter(|it| it.labels.get(KUBE_OBJECT_LABEL) == Some(owner));
    let is_immutable = |record: &ConfigSpec| {
        serde_json::from_slice::<Value>(record.data.as_slice())
            .is_ok_and(|it| it["immutable"] == true)
    };
    if records.any(is_immutable) {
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
pub(super) fn check_labels(before: &SecretSpec, after: &SecretSpec) -> Result<(), SpecError> {
    match after.labels.get(KUBE_OBJECT_LABEL) {
        Some(owner) if before.labels.get(KUBE_OBJECT_LABEL) != Some(owner) => {
            let reason = format!(
                "the label {KUBE_OBJECT_LABEL} makes a secret readable with kubectl, so it can only be set \
                 together with new content"
            );
            Err(SpecError::new("Labels", reason))
        }
        Some(_) | None => Ok(()),
    }
}
