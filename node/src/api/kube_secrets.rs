//! Decides which secrets the Kubernetes API may read. It may read only the secrets that were made from an entry of
//! a Kubernetes Secret.
//!
//! No route of the native API returns the content of a secret.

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
