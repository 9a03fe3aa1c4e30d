//! `/v1/services`: lists, shows, creates, updates and removes services, and warns about their known problems.

use std::sync::Arc;

use axum::extract::{Path, State};
use axum::response::Response;
use http::StatusCode;

use swarm_control::Counts;
use swarm_control::schedule::next_run;
use swarm_model::actor::Actor;
use swarm_model::command::Op;
use swarm_model::container::Network;
use swarm_model::encoding::Format;
use swarm_model::id::ServiceId;
use swarm_model::meta::Revision;
use swarm_model::node::Node;
use swarm_model::normalization::check_hostname;
use swarm_model::outcome::{Kind, Rejection};
use swarm_model::resources::DEVICE_PREFIX;
use swarm_model::service::{Service, ServiceMode, ServiceSpec};
use swarm_model::spec_error::SpecError;
use swarm_model::view::View;
use swarm_runtime as runtime;

use super::answer;
use super::change::Change;
use super::consistency::Read;
use super::errors::ApiError;
use super::filters::Filters;
use super::guards::{IfRevision, IfVersion};
use super::image_pins;
use super::image_volumes;
use super::name_clashes;
use super::node_ids;
use super::objects::ask_for_newest;
use super::published;
use super::request::{GUARD, Json, Params, Write};
use super::resolve;
use super::runs;
use super::state::Api;
use super::types::{ErrorBody, ServiceCounts, ServiceEntry, Written};
use super::updates;
use super::write_response;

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
#[utoipa::path(get, path = "/v1/services", tag = "services",
    params(("filters" = Option<String>, Query, description = "keys: id, label, mode, name"),
        ("stale" = Option<bool>, Query)),
    responses((status = 200, description = "by name", body = [ServiceEntry]),
        (status = "default", description = "failed", body = ErrorBody)))]
pub(super) async fn list(
    State(api): State<Api>,
    params: Params,
    read: Read,
) -> Result<Response, ApiError> {
    let filters = params.allow(&["filters", "stale"])?.text("filters");
    Ok(read.answer(&matching(&api, &read, filters)?))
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
            && filters.labels("label", &[&service.spec.labels])
            && filters.any("mode", |mode| mode == service.spec.mode.word())
    };
    let view = &read.view;
    let by_name = view.service_names.values().filter_map(|id| view.services.get(id));
    let found = by_name.map(AsRef::as_ref).filter(wanted);
    Ok(found.map(entries(api, view)).collect())
}

/// Shows one service.
#[utoipa::path(get, path = "/v1/services/{ref}", tag = "services",
    params(("ref" = String, Path, description = "id, name, or unique prefix of the id"),
        ("stale" = Option<bool>, Query)),
    responses((status = 200, description = "the service", body = ServiceEntry),
        (status = "default", description = "failed", body = ErrorBody)))]
pub(super) async fn inspect(
    State(api): State<Api>,
    Path(reference): Path<String>,
    params: Params,
    read: Read,
) -> Result<Response, ApiError> {
    params.allow(&["stale"])?;
    Ok(read.answer(&find(&api, &read, &reference)?))
}

/// The service that `reference` refers to.
pub(super) fn find(api: &Api, read: &Read, reference: &str) -> Result<ServiceEntry, ApiError> {
    let service = read.found(resolve::service(&read.view, reference))?;
    Ok(entries(api, &read.view)(service))
}

/// The stored form of a spec.
///
/// # Errors
/// When a field is invalid; the error names the first such field.
pub(super) fn declared(spec: ServiceSpec) -> Result<ServiceSpec, ApiError> {
    let spec = spec.declared().map_err(invalid)?;
    runs::check_zone(&spec).map_err(invalid)?;
    check_container(&spec).map_err(invalid)?;
    Ok(spec)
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

/// The stored form of a new service's spec.
///
/// # Errors
/// When a field is invalid; the error names the first such field. Rules that apply only to new services are
/// checked too.
pub(super) fn declared_new(spec: ServiceSpec) -> Result<ServiceSpec, ApiError> {
    let process = spec.task_template.runtime.program();
    process.hostname.as_deref().map_or(Ok(()), check_hostname).map_err(invalid)?;
    declared(spec)
}

fn invalid(error: SpecError) -> ApiError {
    ApiError::from(Rejection::Invalid { kind: Kind::Service, error })
}

/// Creates a service. The response is sent when the service is committed, before its tasks start.
#[utoipa::path(post, path = "/v1/services/create", tag = "services", request_body = ServiceSpec,
    params(IfRevision),
    responses((status = 201, description = "created", body = Written),
        (status = "default", description = "failed", body = ErrorBody)))]
pub(super) async fn create(
    State(api): State<Api>,
    params: Params,
    write: Write,
    Json(spec): Json<ServiceSpec>,
) -> Result<Response, ApiError> {
    params.allow(&[GUARD])?;
    let (spec, fallbacks) = image_pins::pin(&api, &write.caller, declared_new(spec)?, None).await?;
    let spec = node_ids::complete(&api, spec, None).await?;
    let spec = ask_for_newest(&api.backend.view(), None, spec);
    let id = ServiceId::from_raw(api.backend.draw_id());
    let applied = api.propose(&write, Op::CreateService { id, spec: Box::new(spec) }).await?;
    let mut answer = with_warnings(&api, &write.caller, write_response::of(&applied, id)).await;
    answer.warnings.extend(fallbacks);
    Ok(answer::json(StatusCode::CREATED, &answer))
}

/// Updates a service.
#[utoipa::path(post, path = "/v1/services/{ref}/update", tag = "services",
    request_body = ServiceSpec,
    params(("ref" = String, Path, description = "id, name, or unique prefix of the id"),
        IfVersion, IfRevision),
    responses((status = 200, description = "updated", body = Written),
        (status = "default", description = "failed", body = ErrorBody)))]
pub(super) async fn update(
    State(api): State<Api>,
    change: Change,
    params: Params,
    Json(spec): Json<ServiceSpec>,
) -> Result<Response, ApiError> {
    let version = params.allow(&["version", GUARD])?.version()?;
    let caller = change.write().caller.clone();
    let before = resolve::service(&api.backend.view(), change.reference()).ok().cloned();
    let (spec, fallbacks) =
        image_pins::pin(&api, &caller, declared(spec)?, before.as_deref()).await?;
    let spec = node_ids::complete(&api, spec, Some(change.reference())).await?;
    let spec = ask_for_newest(&api.backend.view(), Some(change.reference()), spec);
    let op = |id| Op::UpdateService { id, version, spec: Box::new(spec), steered: true };
    let mut answer = with_warnings(&api, &caller, change.service(op).await?).await;
    answer.warnings.extend(fallbacks);
    Ok(answer::json(StatusCode::OK, &answer))
}

/// Adds warnings about known problems of the service that was just created or updated.
async fn with_warnings(api: &Api, caller: &Actor, mut answer: Written) -> Written {
    let view = api.view_at(Revision(answer.version.0)).await;
    let service = answer.id.parse().ok().and_then(|id: ServiceId| view.services.get(&id));
    if let Some(service) = service {
        answer.warnings.extend(warnings(&view, service));
        answer.warnings.extend(published::warnings(api, &service.spec).await);
        let of_names = image_pins::warnings(api, &service.spec);
        let of_volumes = image_volumes::warning(api, caller, &service.spec);
        let (of_names, of_volumes) = futures::future::join(of_names, of_volumes).await;
        answer.warnings.extend(of_names.into_iter().chain(of_volumes));
    }
    answer
}

/// Warnings about known problems of a service.
pub(super) fn warnings(view: &View, service: &Service) -> Vec<String> {
    let spec = &service.spec;
    let own = [obstacle(view, service), stalemate(spec)];
    let missing = spec.depends_on.iter().filter(|name| view.service_named(name).is_none());
    let missing = missing.map(|name| {
        format!(
            "the dependency {name} does not exist: the tasks wait until that service is created"
        )
    });
    let files = spec.missing_files();
    let files = files.iter().map(|(kind, path)| {
        format!("{path} will not exist: the service has no such {kind}, see --{kind}")
    });
    let old = out_of_date(view, spec);
    let rootless = crate::proxy::warnings(view, spec);
    let own = own.into_iter().flatten().chain(name_clashes::warnings(view, service));
    own.chain(missing).chain(files).chain(old).chain(rootless).collect()
}

/// A warning if the service uses `{{.Configs}}` or `{{.Secrets}}`, and a node runs a version without these fields.
fn out_of_date(view: &View, spec: &ServiceSpec) -> Option<String> {
    let is_old = |node: &&Arc<Node>| Format::of_program(&node.description.version) < Format::Fifth;
    let node = view.nodes.values().find(is_old).filter(|_| !spec.file_paths().is_empty())?;
    let (hostname, version) = (&node.description.hostname, &node.description.version);
    Some(format!(
        "{hostname} runs version {version}, which leaves {{{{.Configs}}}} and {{{{.Secrets}}}} \
         empty: upgrade the node"
    ))
}

/// A warning if no node is suitable for a task of the service.
fn obstacle(view: &View, service: &Service) -> Option<String> {
    let constraints = &service.template.placement.constraints;
    let allowed = |node: &&Arc<Node>| constraints.iter().all(|constraint| constraint.allows(node));
    let reserved = &service.template.resources.reservations;
    let mut fitting = view.nodes.values().filter(allowed).peekable();
    if fitting.peek().is_none() {
        let rules: Vec<_> = constraints.iter().map(ToString::to_string).collect();
        return Some(format!("no node meets the constraints ({})", rules.join(", ")));
    }
    let offered = |kind: &String| {
        view.nodes.values().any(|node| node.description.resources.generic(kind) > 0)
    };
    if let Some(kind) = reserved.generic.keys().find(|kind| !offered(kind)) {
        let option = match kind.strip_prefix(DEVICE_PREFIX) {
            Some(class) => format!("--device {class}=PATH"),
            None => format!("--generic-resource {kind}=N"),
        };
        return Some(format!("no node offers {kind}: start a node with `swarm daemon {option}`"));
    }
    let mut fitting = fitting.filter(|node| node.description.resources.covers(reserved)).peekable();
    if fitting.peek().is_none() {
        let cpu = (reserved.cpu.0 > 0).then(|| format!("{} CPUs", reserved.cpu));
        let memory = (reserved.memory.0 > 0).then(|| format!("{} of memory", reserved.memory));
        let generic = reserved.generic.iter().map(|(kind, count)| format!("{count} of {kind}"));
        let amounts: Vec<String> = cpu.into_iter().chain(memory).chain(generic).collect();
        return Some(format!("no node is large enough for {}", amounts.join(", ")));
    }
    if !fitting.any(|node| node.takes_tasks()) {
        return Some("every suitable node is paused, drained or unreachable".to_owned());
    }
    None
}

/// A warning if the service's minimum of running tasks is so high that no task can ever be replaced.
fn stalemate(spec: &ServiceSpec) -> Option<String> {
    let (share, ServiceMode::Replicated { replicas }) = (spec.min_available?, spec.mode) else {
        return None;
    };
    let most = spec.autoscale.map_or(replicas, |bounds| bounds.max);
    let all = usize::try_from(most).unwrap_or(usize::MAX);
    (most > 0 && share.of(all) > all).then(|| {
        format!(
            "--min-available {share} is more than the maximum of {most} tasks, so no task can ever be \
             stopped before its replacement runs. Stop-first updates and drains that are past their deadline \
             will wait forever. Lower --min-available, or run more tasks"
        )
    })
}

/// Removes a service: its tasks are stopped, then the service is deleted. The name can be used again at once.
#[utoipa::path(delete, path = "/v1/services/{ref}", tag = "services",
    params(("ref" = String, Path, description = "id, name, or unique prefix of the id"),
        IfRevision),
    responses((status = 200, description = "being removed", body = Written),
        (status = "default", description = "failed", body = ErrorBody)))]
pub(super) async fn remove(change: Change, params: Params) -> Result<Response, ApiError> {
    params.allow(&[GUARD])?;
    let done = change.service(|id| Op::RemoveService { id }).await?;
    Ok(answer::json(StatusCode::OK, &done))
}
