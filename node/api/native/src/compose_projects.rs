//! Keeps a stack from taking over what a Docker Compose project still uses.

use swarm_data::volume_users;
use swarm_model::kind::Kind;
use swarm_model::name::Name;
use swarm_model::view::View;

use super::errors::ApiError;
use super::types::ApplyRequest;

/// The label in which Docker Compose records the project of an object.
const COMPOSE_LABEL: &str = "com.docker.compose.project";

/// Refuses a stack that would take over a network of a Docker Compose project.
pub(super) fn check_networks(
    view: &View,
    stack: &Name,
    request: &ApplyRequest,
) -> Result<(), ApiError> {
    for network in &request.networks {
        let Some(there) = view.object_named(Kind::Network, &network.name) else { continue };
        let labels = there.spec.labels();
        let is_own = there.spec.owner().stack.as_deref() == Some(stack.as_str());
        if !is_own && let Some(project) = labels.get(COMPOSE_LABEL) {
            return Err(ApiError::conflict(format!(
                "network {} belongs to the Docker Compose project {project}; nothing was changed: run \
                 `docker compose down` first, or choose another name for the stack or the network",
                network.name
            )));
        }
    }
    Ok(())
}

/// Refuses a stack that would take over a volume from the containers of a Docker Compose project, because both
/// would write to it. A volume without containers may be taken over: users move their data to a stack that way.
pub(super) fn check_volumes(
    view: &View,
    stack: &Name,
    request: &ApplyRequest,
) -> Result<(), ApiError> {
    for volume in &request.volumes {
        let Some(there) = view.object_named(Kind::Volume, &volume.name) else { continue };
        if there.spec.owner().stack.as_deref() == Some(stack.as_str()) {
            continue;
        }
        for user in volume_users::services(view, there.id) {
            let container = user.template.runtime.container().filter(|it| it.standalone.is_some());
            if let Some(project) = container.and_then(|it| it.labels.get(COMPOSE_LABEL)) {
                return Err(ApiError::conflict(format!(
                    "volume {} is in use by the Docker Compose project {project}; nothing was changed: run \
                     `docker compose down` first, or choose another name for the stack or the volume",
                    volume.name
                )));
            }
        }
    }
    Ok(())
}
