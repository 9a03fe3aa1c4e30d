//! Keeps a stack from taking over what a Docker Compose project still uses.

use swarm_data::volume_users;
use swarm_model::kind::Kind;
use swarm_model::name::Name;
use swarm_model::object::Object;
use swarm_model::released_labels::STACK_LABEL;
use swarm_model::service::ServiceSpec;
use swarm_model::view::View;

use crate::errors::ApiError;
use crate::types::ApplyRequest;

/// The label in which Docker Compose records the project of an object.
const COMPOSE_LABEL: &str = "com.docker.compose.project";

/// Refuses a stack that would take over a network of a Docker Compose project.
pub(crate) fn check_networks(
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

/// Checks the volumes that a stack declares as objects.
pub(crate) fn check_volumes(
    view: &View,
    stack: &Name,
    request: &ApplyRequest,
) -> Result<(), ApiError> {
    let mut there =
        request.volumes.iter().filter_map(|it| view.object_named(Kind::Volume, &it.name));
    there.try_for_each(|volume| check_takeover(view, stack.as_str(), volume))
}

/// Checks the volumes that a stack declares in new mounts. Docker's client sends no volumes: it puts the stack's
/// label on each mount of a volume that is not external.
pub(crate) fn check_mounts(
    view: &View,
    spec: &ServiceSpec,
    before: Option<&ServiceSpec>,
) -> Result<(), ApiError> {
    for mount in spec.task_template.runtime.program().volumes() {
        let mut old =
            before.into_iter().flat_map(|it| it.task_template.runtime.program().volumes());
        if let Some(stack) = mount.labels.get(STACK_LABEL)
            && old.all(|it| it.name != mount.name)
            && let Some(volume) = view.object_from(spec.home(), Kind::Volume, &mount.name)
        {
            check_takeover(view, stack, volume)?;
        }
    }
    Ok(())
}

/// Refuses a stack that would take over a volume from the containers of a Docker Compose project, because both
/// would write to it. A volume without containers may be taken over: users move their data to a stack that way.
fn check_takeover(view: &View, stack: &str, volume: &Object) -> Result<(), ApiError> {
    if volume.spec.owner().stack.as_deref() == Some(stack) {
        return Ok(());
    }
    for user in volume_users::services(view, volume.id) {
        let container = user.template.runtime.container().filter(|it| it.standalone.is_some());
        if let Some(project) = container.and_then(|it| it.labels.get(COMPOSE_LABEL)) {
            return Err(ApiError::conflict(format!(
                "volume {} is in use by the Docker Compose project {project}: run `docker compose down` first, \
                 or choose another name for the stack or the volume",
                volume.spec.name()
            )));
        }
    }
    Ok(())
}
