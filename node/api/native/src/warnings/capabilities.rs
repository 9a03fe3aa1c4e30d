//! The warning about file capabilities that have no effect, because the container gains no new privileges.

use std::time::Duration;

use swarm_images::Reference;
use swarm_model::service::ServiceSpec;
use tokio::time::timeout;

use crate::images::image_pins;
use crate::images::registry_access::Access;
use crate::state::Api;

/// How long a request waits for the image's configuration and layers.
const PATIENCE: Duration = Duration::from_secs(3);

/// The tools to which distributions give capabilities. Root does not need them, and no server is among them.
const OF_DISTRIBUTIONS: [&str; 6] =
    ["ping", "ping6", "arping", "clockdiff", "newuidmap", "newgidmap"];

/// The warning for a service whose image has file capabilities. A program that starts as root may need them, too,
/// once it has become another user.
pub(super) async fn warning(api: &Api, spec: &ServiceSpec) -> Option<String> {
    spec.task_template.runtime.container().filter(|it| !it.new_privileges && !it.privileged)?;
    let file = timeout(PATIENCE, Box::pin(capable_file(api, spec))).await.ok()??;
    Some(format!(
        "the image gives capabilities to {}, but they have no effect without new privileges: if the \
         service needs them, add --security-opt no-new-privileges=false",
        file.escape_debug()
    ))
}

async fn capable_file(api: &Api, spec: &ServiceSpec) -> Option<String> {
    // The images of a planned service have no digests yet.
    let (spec, _fallbacks) = Box::pin(image_pins::pin(api, spec.clone(), None)).await.ok()?;
    let container = spec.task_template.runtime.container()?;
    let (name, (images, access)) = (
        container.image.parse::<Reference>().ok()?,
        Access::for_lookup(api, &image_pins::namespace_of(api, &spec)).ok()?,
    );
    let how = access.pull(&images, &name).await;
    let user = match &container.program.user {
        Some(user) => user.clone(),
        None => Box::pin(images.here().defaults(&name, &how)).await.ok()?.user,
    };
    let is_root = matches!(user.split(':').next(), Some("" | "0" | "root"));
    let file = Box::pin(images.here().capable_file(&name, &how)).await.ok()??;
    let is_tool = file.rsplit('/').next().is_some_and(|name| OF_DISTRIBUTIONS.contains(&name));
    (!is_root || !is_tool).then_some(file)
}
