//! `/v1/services`: lists, shows, creates, updates and removes services.

pub(crate) mod endpoints;
pub(crate) mod explain;
pub(crate) mod node_ids;
pub(crate) mod once;
pub(crate) mod progress;
pub(crate) mod rebalance;
pub(crate) mod runs;
pub(crate) mod updates;

use swarm_access::webhooks::{Deed, bypassed};
use swarm_control::Counts;
use swarm_control::schedule::next_run;
use swarm_model::command::Op;
use swarm_model::container::Network;
use swarm_model::id::ServiceId;
use swarm_model::labels::Labelled as _;
use swarm_model::meta::Version;
use swarm_model::normalization::check_hostname;
use swarm_model::outcome::{Kind, Rejection};
use swarm_model::port::Port;
use swarm_model::service::{Service, ServiceSpec};
use swarm_model::spec_error::SpecError;
use swarm_model::view::View;
use swarm_runtime as runtime;

use crate::data::{docker_volumes, existing_folders};
use crate::errors::ApiError;
use crate::images::image_pins;
use crate::networks::published;
use crate::objects::ask_for_newest;
use crate::serving::call::Call;
use crate::serving::change::Change;
use crate::serving::consistency::Read;
use crate::serving::filters::Filters;
use crate::serving::request::JsonWithFields;
use crate::serving::{resolve, write_response};
use crate::state::Api;
use crate::types::{ServiceCounts, ServiceEntry, Written};
use crate::warnings;

#[cfg(test)]
use crate::serving::guards::{IfRevision, IfVersion};

/// Filters of the list; `name` and `id` match prefixes.
const FILTERS: &[&str] = &["id", "label", "mode", "name"];

/// The task counts of a service.
pub(super) fn counts(view: &View, service: &Service) -> ServiceCounts {
    let Counts { running, desired, updated, completed } = swarm_control::counts(view, service);
    ServiceCounts {
        running_tasks: running,
        desired_tasks: desired,
        updated_tasks: updated,
        completed_tasks: completed,
    }
}

/// Returns a function that builds the entry of a service. Gossip is queried only once for all services.
pub(super) fn entries<'v>(
    api: &Api,
    view: &'v View,
) -> impl Fn(&Service) -> ServiceEntry + use<'v> {
    let (now, taken_ports) = (api.backend.now(), api.backend.taken_ports());
    move |service| ServiceEntry {
        service: service.clone(),
        service_status: counts(view, service),
        update_status: service.update.as_ref().map(updates::status),
        run_status: view
            .current_run(service.id)
            .map(|run| runs::Tally::of(view, service).entry(run)),
        next_run_at: next_run(service, now),
        chosen_ports: published::chosen(view, service),
        port_conflicts: published::conflicts(view, service, &taken_ports),
    }
}

/// Lists services.
#[cfg_attr(test, utoipa::path(get, path = "/v1/services", tag = "services",
    params(("filters" = Option<String>, Query, description = "keys: id, label, mode, name"),
        ("stale" = Option<bool>, Query)),
    responses((status = 200, description = "by name", body = [ServiceEntry]))))]
pub(super) async fn list(api: &Call, filters: Option<&str>) -> Result<Vec<ServiceEntry>, ApiError> {
    let read = api.read().await?;
    matching(api, &read, filters)
}

/// The services that match `filters`, in the order of the list.
pub(super) fn matching(
    api: &Api,
    read: &Read,
    filters: Option<&str>,
) -> Result<Vec<ServiceEntry>, ApiError> {
    let filters = Filters::parse(filters, FILTERS)?;
    let modes = ["replicated", "global", "replicated-job", "global-job"];
    if let Some(mode) = filters.values("mode").iter().find(|mode| !modes.contains(&mode.as_str())) {
        let message = format!("filter mode: \"{mode}\" is not one of: {}", modes.join(", "));
        return Err(ApiError::invalid(message));
    }
    let wanted = |service: &&Service| {
        filters.prefix("id", &service.id.to_string())
            && filters.prefix("name", service.spec.name.as_str())
            && filters.labels("label", &[&service.spec.all_labels()])
            && filters.any("mode", |mode| mode == service.spec.mode.word())
    };
    let view = &read.view;
    let by_name = view.service_names.values().filter_map(|id| view.services.get(id));
    let found = by_name.map(AsRef::as_ref).filter(wanted);
    Ok(found.map(entries(api, view)).collect())
}

/// Shows one service.
#[cfg_attr(test, utoipa::path(get, path = "/v1/services/{ref}", tag = "services",
    params(("ref" = String, Path, description = "id, name, or unique prefix of the id"),
        ("stale" = Option<bool>, Query)),
    responses((status = 200, description = "the service", body = ServiceEntry))))]
pub(super) async fn inspect(api: &Call, reference: &str) -> Result<ServiceEntry, ApiError> {
    let read = api.read().await?;
    find(api, &read, reference)
}

/// The service that `reference` refers to.
pub(super) fn find(api: &Api, read: &Read, reference: &str) -> Result<ServiceEntry, ApiError> {
    let service = read.found(resolve::service(&read.view, reference))?;
    Ok(entries(api, &read.view)(service))
}

/// The stored form of a spec. `before` is the service that the spec updates.
///
/// # Errors
/// When a field is invalid; the error names the first such field.
pub(super) fn declared(
    api: &Api,
    view: &View,
    mut spec: ServiceSpec,
    before: Option<&Service>,
) -> Result<ServiceSpec, ApiError> {
    if before.is_none() {
        let hostname = spec.task_template.runtime.program().hostname.as_deref();
        hostname.map_or(Ok(()), check_hostname).map_err(invalid)?;
    }
    api.backend.place(Kind::Service, &mut spec.namespace, before.map(|it| &it.spec.namespace))?;
    crate::networks::ingress_ports::number(&api.backend, &mut spec, before.map(|it| &*it.spec))?;
    let default = view.cluster.as_ref().map(|it| it.spec.default_network).unwrap_or_default();
    spec.task_template.choose_network(before.map(|it| &it.spec.task_template), default);
    // In the network of the node, a target port that is no longer published would be open under its own number.
    if before.is_some_and(|it| unpublishes(&it.spec.task_template.ports, &spec.task_template.ports))
    {
        spec.task_template.isolate();
    }
    view.choose_tenant_network(&mut spec);
    let runtime = &mut spec.task_template.runtime;
    if runtime.container().and_then(|it| it.identity.as_ref()).is_some_and(|it| it.api_socket) {
        // The account's socket takes this place, so the policy has no mount of the node to judge.
        runtime.program_mut().mounts.retain(|it| it.target != "/var/run/docker.sock");
    }
    crate::data::declared_data::complete(api, view, &mut spec, before.map(|it| &*it.spec))
        .map_err(|why| ApiError::invalid(format!("service {}: {why}", spec.name)))?;
    if let Some(before) = before {
        spec.task_template.keep_health_timing(&before.spec.task_template);
    }
    let spec = spec.declared().map_err(invalid)?;
    crate::declarations::compose_projects::check_mounts(view, &spec, before.map(|it| &*it.spec))?;
    runs::check_zone(&spec).map_err(invalid)?;
    check_container(&spec).map_err(invalid)?;
    Ok(spec)
}

/// Whether `after` drops a port of `before` that was published under another number than its target.
fn unpublishes(before: &[Port], after: &[Port]) -> bool {
    let is_kept = |old: &Port| {
        let is_same = |new: &Port| new.target == old.target || new.published == old.published;
        after.iter().any(|new| new.protocol == old.protocol && is_same(new))
    };
    before.iter().any(|old| old.published != old.target && !is_kept(old))
}

/// Refuses a capability or kernel parameter if no node would accept its name. A typo is then reported
/// immediately, instead of later by every node.
fn check_container(spec: &ServiceSpec) -> Result<(), SpecError> {
    let Some(spec) = spec.task_template.runtime.container() else { return Ok(()) };
    let names = runtime::Container {
        privileged: spec.privileged,
        capabilities: runtime::Capabilities {
            add: spec.capability_add.iter().cloned().collect(),
            drop: spec.capability_drop.iter().cloned().collect(),
        },
        sysctls: spec.sysctls.clone(),
        network: match spec.network {
            _ if !spec.program.networks.is_empty() => runtime::Network::None,
            Some(Network::None) => runtime::Network::None,
            Some(Network::Host) | None => runtime::Network::Host,
        },
        ..runtime::Container::default()
    };
    let checked = runtime::check_names(&names);
    checked.map_err(|why| SpecError::new("TaskTemplate.Runtime.Container", why))
}

fn invalid(error: SpecError) -> ApiError {
    ApiError::from(Rejection::Invalid { kind: Kind::Service, error })
}

/// Creates a service. The response is sent when the service is committed, before its tasks start.
#[cfg_attr(test, utoipa::path(post, path = "/v1/services/create", tag = "services", request_body = ServiceSpec,
    params(IfRevision),
    responses((status = 201, description = "created", body = Written))))]
pub(super) async fn create(api: &Call, spec: ServiceSpec) -> Result<Written, ApiError> {
    let write = api.write()?;
    let spec = declared(api, &api.backend.view(), spec, None)?;
    let (spec, fallbacks) = image_pins::pin(api, spec, None).await?;
    let write = write.after_registry(api);
    let spec = node_ids::complete(api, spec, None).await?;
    let spec = ask_for_newest(&api.backend.view(), None, spec);
    let id = ServiceId::from_raw(api.backend.draw_id());
    let (view, op) = (api.backend.view(), Op::CreateService { id, spec: Box::new(spec) });
    Box::pin(docker_volumes::check(api, &view, &op)).await?;
    let of_folders = Box::pin(existing_folders::record(api, &write, &view, &op)).await?;
    let applied = api.propose(&write, op).await?;
    let mut answer = write_response::of(&applied, id);
    answer.warnings.extend(of_folders);
    warnings::add(api, None, &mut answer).await;
    answer.warnings.extend(fallbacks);
    Ok(answer)
}

/// Updates a service. `Failover`, `Routes` and `IPv4OnlyPorts` keep their values if they are omitted.
#[cfg_attr(test, utoipa::path(post, path = "/v1/services/{ref}/update", tag = "services",
    request_body = ServiceSpec,
    params(("ref" = String, Path, description = "id, name, or unique prefix of the id"),
        IfVersion, IfRevision),
    responses((status = 200, description = "updated", body = Written))))]
pub(super) async fn update(
    api: &Call,
    reference: &str,
    version: Option<Version>,
    spec: JsonWithFields<ServiceSpec>,
) -> Result<Written, ApiError> {
    let change = Change::new(api, reference)?;

    let JsonWithFields(mut spec, fields) = spec;
    let before = resolve::service(&api.backend.view(), change.reference()).ok().cloned();
    if let Some(stored) = before.as_ref().map(|before| &before.spec) {
        fields.keep_if_omitted("Failover", &mut spec.failover, &stored.failover);
        fields.keep_if_omitted("Routes", &mut spec.routes, &stored.routes);
        fields.keep_if_omitted("IPv4OnlyPorts", &mut spec.ipv4_only_ports, &stored.ipv4_only_ports);
    }
    let spec = declared(api, &api.backend.view(), spec, before.as_deref())?;
    let (spec, fallbacks) = image_pins::pin(api, spec, before.as_deref()).await?;
    let change = change.after_registry();
    let spec = node_ids::complete(api, spec, Some(change.reference())).await?;
    let mut spec = ask_for_newest(&api.backend.view(), Some(change.reference()), spec);
    if let Some(before) = &before {
        swarm_control::keep_order(&api.backend.view(), &before.spec, &mut spec);
        Box::pin(docker_volumes::check_spec(api, &spec)).await?;
        let records = Box::pin(existing_folders::of_running(api, before, &spec)).await;
        Box::pin(existing_folders::commit(api, change.write(), records)).await?;
    }
    let op = |id| Op::UpdateService { id, version, spec: Box::new(spec), steered: true };
    let mut answer = change.service(op).await?;
    warnings::add(api, before.as_deref(), &mut answer).await;
    answer.warnings.extend(fallbacks);
    Ok(answer)
}

/// Removes a service: its tasks are stopped, then the service is deleted. The name can be used again at once.
#[cfg_attr(test, utoipa::path(delete, path = "/v1/services/{ref}", tag = "services",
    params(("ref" = String, Path, description = "id, name, or unique prefix of the id"),
        IfRevision),
    responses((status = 200, description = "being removed", body = Written))))]
pub(super) async fn remove(api: &Call, reference: &str) -> Result<Written, ApiError> {
    let change = Change::new(api, reference)?;
    let before = api.backend.view();
    let mut done = change.service(|id| Op::RemoveService { id }).await?;
    done.warnings
        .extend(done.id.parse().ok().and_then(|id| warnings::of_removal(api, &before, id)));
    let removed = done.id.parse().ok().and_then(|id: ServiceId| before.services.get(&id));
    done.warnings.extend(removed.and_then(|it| bypassed(&before, &it.spec.owner, Deed::Delete)));
    Ok(done)
}
