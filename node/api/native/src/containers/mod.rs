//! `/v1/containers`: the containers of the node that serves the request. These are the node's standalone
//! containers and the containers of its tasks.
//!
//! A standalone container is a job (see [`swarm_model::standalone`]), so its spec is changed through
//! `/v1/services`. The module `lifecycle` starts and stops containers, and `access` serves their output, input and
//! files. The module `cgroups` pauses containers and limits their resources, and `layer` reads their writable
//! layers.

pub(super) mod access;
pub(super) mod cgroups;
mod changes;
mod find;
pub(super) mod layer;
pub(super) mod lifecycle;
mod obstacle;
mod target;

use swarm_model::command::Op;
use swarm_model::endpoint::EndpointMode;
use swarm_model::id::{NodeId, ServiceId};
use swarm_model::ordering::OrderBy as _;
use swarm_model::placement::Placement;
use swarm_model::restart::Reschedule;
use swarm_model::runtime::RuntimeSpec;
use swarm_model::service::{ServiceMode, ServiceSpec};
use swarm_model::view::View;
use swarm_state::readers::all_read;

use self::target::Target;
use super::errors::ApiError;
use super::state::Api;
use super::types::{ContainerEntry, ContainerRequest, ContainerState, Written};
use super::{services, warnings};
use crate::images::image_pins;
use crate::services::node_ids;
use crate::serving::call::Call;
use crate::serving::write_response;

/// Lists the containers of this node.
#[cfg_attr(test, utoipa::path(get, path = "/v1/containers", tag = "containers",
    params(("stale" = Option<bool>, Query)),
    responses((status = 200, description = "newest first", body = [ContainerEntry]))))]
pub(super) async fn list(api: &Call) -> Result<Vec<ContainerEntry>, ApiError> {
    let read = api.read().await?;
    let node = api.backend.node_id();
    let mut all: Vec<_> =
        find::all(&read.view, node).map(|it| it.entry(&read.view, node)).collect();
    all.order_by_key(|entry| std::cmp::Reverse(entry.created_at));
    mark_paused(api, &mut all).await;
    Ok(all)
}

/// Shows one container.
#[cfg_attr(test, utoipa::path(get, path = "/v1/containers/{ref}", tag = "containers",
    params(("ref" = String, Path, description = "id, name, or unique prefix of the id"),
        ("stale" = Option<bool>, Query)),
    responses((status = 200, description = "the container", body = ContainerEntry))))]
pub(super) async fn inspect(api: &Call, reference: &str) -> Result<ContainerEntry, ApiError> {
    let target = Target::find(api, reference).await?;
    let mut entry = target.found.entry(&target.view, target.node);
    mark_paused(&target.api, std::slice::from_mut(&mut entry)).await;
    Ok(entry)
}

/// Asks the runtime which containers are paused, and sets `paused` in their entries.
async fn mark_paused(api: &Api, entries: &mut [ContainerEntry]) {
    let Some(local) = api.backend.containers() else { return };
    let mut running = Vec::new();
    for entry in entries.iter().filter(|it| it.state == ContainerState::Running) {
        running.extend(entry.task_template.standalone().and(entry.task));
    }
    let paused = local.paused(running).await;
    for entry in entries {
        entry.paused = entry.task.is_some_and(|task| paused.contains(&task));
    }
}

/// The spec of the job that represents a standalone container.
fn job(
    id: ServiceId,
    view: &View,
    node: NodeId,
    request: ContainerRequest,
) -> Result<ServiceSpec, ApiError> {
    let ContainerRequest { name, task_template: mut template } = request;
    let RuntimeSpec::Container(container) = &mut template.runtime else {
        return Err(ApiError::invalid("TaskTemplate.Runtime must be Container"));
    };
    let standalone = container.standalone.get_or_insert_default();
    standalone.node = node;
    standalone.local_volumes = container.program.volumes().next().is_some();
    standalone.local_volumes &= all_read(view, node, standalone);
    container.program.hostname.get_or_insert_with(|| id.short());
    let here = format!("node.id=={node}").parse().expect("ids are valid values");
    template.placement = Placement { constraints: vec![here], ..Placement::default() };
    template.restart_policy.reschedule = Reschedule::Never;
    let numbered = || format!("container-{}", id.short()).parse().expect("ids are valid in names");
    let mode = ServiceMode::ReplicatedJob { completions: 1, max_concurrent: 0 };
    let mut spec = ServiceSpec::new(name.unwrap_or_else(numbered), mode, template);
    // The container's name resolves to its own address, not to a virtual address.
    spec.endpoint.mode = EndpointMode::Dnsrr;
    Ok(spec)
}

/// Creates a standalone container on this node, and does not start it.
#[cfg_attr(test, utoipa::path(post, path = "/v1/containers/create", tag = "containers",
    request_body = ContainerRequest,
    responses((status = 201, description = "created", body = Written))))]
pub(super) async fn create(api: &Call, request: ContainerRequest) -> Result<Written, ApiError> {
    let write = api.write()?;
    let id = ServiceId::from_raw(api.backend.draw_id());
    let spec = job(id, &api.backend.view(), api.backend.node_id(), request)?;
    let spec = services::declared(api, &api.backend.view(), spec, None)?;
    let spec = node_ids::complete(api, spec, None).await?;
    let (spec, fallbacks) = image_pins::pin(api, spec, None).await?;
    Box::pin(crate::data::docker_volumes::check_spec(api, &spec)).await?;
    let (spec, write) = (Box::new(spec), write.after_registry(api));
    let applied = api.propose(&write, Op::CreateService { id, spec }).await?;
    let mut written = write_response::of(&applied, id);
    warnings::add(api, None, &mut written).await;
    written.warnings.extend(fallbacks);
    Ok(written)
}
