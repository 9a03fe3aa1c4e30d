//! The warning about file capabilities that have no effect, because the container gains no new privileges.

use std::time::Duration;

use swarm_images::Reference;
use swarm_model::actor::Actor;
use swarm_model::service::ServiceSpec;
use tokio::time::timeout;

use crate::api::image_names::images;
use crate::api::image_pins;
use crate::api::registry_access::Access;
use crate::api::state::Api;

/// How long a request waits for the image's configuration and layers.
const PATIENCE: Duration = Duration::from_secs(3);

/// The warning for a service whose program does not start as root. Root has the capabilities anyway.
pub(super) async fn warning(api: &Api, caller: &Actor, spec: &ServiceSpec) -> Option<String> {
    spec.task_template.runtime.container().filter(|it| !it.new_privileges && !it.privileged)?;
    let file = timeout(PATIENCE, Box::pin(capable_file(api, caller, spec))).await.ok()??;
    Some(format!(
        "the image gives capabilities to {}, but they have no effect without new privileges: if the \
         service needs them, add --security-opt no-new-privileges=false",
        file.escape_debug()
    ))
}

async fn capable_file(api: &Api, caller: &Actor, spec: &ServiceSpec) -> Option<String> {
    // The images of a planned service have no digests yet.
    let (spec, _fallbacks) =
        Box::pin(image_pins::pin(api, caller, spec.clone(), None)).await.ok()?;
    let container = spec.task_template.runtime.container()?;
    let (name, images) = (container.image.parse::<Reference>().ok()?, images(api).ok()?);
    let how = Access::of(api, caller).pull(&images, &name).await;
    let user = match &container.program.user {
        Some(user) => user.clone(),
        None => Box::pin(images.here().defaults(&name, &how)).await.ok()?.user,
    };
    if matches!(user.split(':').next(), Some("" | "0" | "root")) {
        return None;
    }
    Box::pin(images.here().capable_file(&name, &how)).await.ok()?
}
