//! `/services`: lists, creates, updates and removes services. The module `spec` translates their specs.

use http::{StatusCode, header};
use serde::Serialize;
use serde_json::{Value, json};
use swarm_access::Action;
use swarm_access::resources::{SERVICES, UPDATE};
use swarm_model::history::{Cause, History};
use swarm_model::id::ServiceId;
use swarm_model::kind::Kind;
use swarm_model::service::{self, ServiceMode};
use swarm_model::units::Timestamp;
use swarm_model::view::View;
use swarm_native::types::{ServiceCounts, ServiceEntry, UpdateStatus};

use super::attachments::{VirtualIp, virtual_ips};
use super::call::Call;
use super::error::Error;
use super::filters::Filters;
use super::node::Node;
use super::object_meta::ObjectMeta;
use super::reply::{self, Reply};
use super::response_cache::{self, Volatile};
use super::spec::{self, Networks, Request, ServiceSpec, round_trip, stored};
use super::{logins, logs};

/// A service in Docker's form.
#[derive(Debug, Serialize)]
#[serde(rename_all = "PascalCase")]
struct Shown {
    #[serde(rename = "ID")]
    id: ServiceId,
    #[serde(flatten)]
    stamp: ObjectMeta,
    spec: Value,
    #[serde(skip_serializing_if = "Option::is_none")]
    previous_spec: Option<Value>,
    endpoint: Endpoint,
    #[serde(skip_serializing_if = "Option::is_none")]
    service_status: Option<Counts>,
    #[serde(skip_serializing_if = "Option::is_none")]
    update_status: Option<Value>,
    /// Set only for jobs, because clients recognise a job by this field.
    #[serde(skip_serializing_if = "Option::is_none")]
    job_status: Option<Value>,
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "PascalCase")]
struct Endpoint {
    spec: Value,
    #[serde(skip_serializing_if = "Value::is_null")]
    ports: Value,
    #[serde(rename = "VirtualIPs")]
    virtual_ips: Vec<VirtualIp>,
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "PascalCase")]
struct Counts {
    running_tasks: u32,
    desired_tasks: u32,
    completed_tasks: u32,
}

impl Counts {
    fn of(mode: &ServiceMode, own: ServiceCounts) -> Self {
        let ServiceCounts { running_tasks, mut desired_tasks, completed_tasks, .. } = own;
        // Docker's client takes the sum of the desired and the completed tasks for the size of a global job.
        if matches!(mode, ServiceMode::GlobalJob {}) {
            desired_tasks = desired_tasks.saturating_sub(completed_tasks);
        }
        Self { running_tasks, desired_tasks, completed_tasks }
    }
}

/// The state of an update in Docker's form; `None` if the update ended before `changed_at`, the time of the last
/// change of the spec. Docker resets the state with each change, so its clients take any state for the result of
/// their own change.
fn shown_update(update: &UpdateStatus, changed_at: Timestamp) -> Option<Value> {
    if update.completed_at.is_some_and(|ended_at| ended_at < changed_at) {
        return None;
    }
    Some(json!({
        // Docker has no canaries.
        "State": if update.state == "canary" { "updating" } else { update.state.as_str() },
        "StartedAt": update.started_at,
        "CompletedAt": update.completed_at,
        "Message": update.message,
    }))
}

/// Whether the last change was the rollback of a failed or unfinished update. Another rollback would not undo that
/// change, but replace the working version with an older one. Docker, too, has no previous spec after an automatic
/// rollback.
fn has_left_failed_update(history: &History) -> bool {
    let [.., undone, newest] = history.records() else { return false };
    let is_automatic = newest.by.as_ref().is_some_and(|actor| actor.is_cluster());
    matches!(newest.cause, Cause::RolledBack { .. }) && (is_automatic || !undone.proven)
}

/// The spec that Docker's API shows as `PreviousSpec`.
fn previous_spec<'a>(view: &View, entry: &'a ServiceEntry) -> Option<&'a service::ServiceSpec> {
    let previous = entry.service.previous_spec.as_deref();
    previous.filter(|_| !is_rolled_back(view, entry))
}

fn is_rolled_back(view: &View, entry: &ServiceEntry) -> bool {
    let Some(history) = view.histories.get(&entry.service.id) else { return false };
    has_left_failed_update(history)
}

/// The endpoint of a service whose spec is shown as `shown`.
fn endpoint(view: &View, entry: &ServiceEntry, shown: &Value) -> Endpoint {
    let service = &entry.service;
    let published = if entry.chosen_ports.is_empty() {
        &service.spec.task_template.ports
    } else {
        &entry.chosen_ports
    };
    let spec = shown.get("EndpointSpec").cloned().unwrap_or_else(|| json!({ "Mode": "vip" }));
    let mut ports = json!(spec::endpoint_ports(published));
    if round_trip::is_stored_form(&service.spec) {
        ports = if published.is_empty() { Value::Null } else { stored::field("Ports", ports) };
    }
    let declared = spec["Ports"].as_array().into_iter().flatten();
    for (port, declared) in ports.as_array_mut().into_iter().flatten().zip(declared) {
        if let Some(name) = declared.get("Name") {
            port["Name"] = name.clone();
        }
    }
    Endpoint { spec, ports, virtual_ips: virtual_ips(view, service) }
}

fn to_docker(view: &View, entry: &ServiceEntry, with_defaults: bool) -> Shown {
    let service = &entry.service;
    let spec = round_trip::show(&service.spec, with_defaults);
    let history = view.histories.get(&service.id);
    let newest = history.and_then(|history| history.records().last());
    let changed_at = newest.map_or(service.meta.created_at, |record| record.at);
    let update_status = entry.update_status.as_ref().and_then(|it| shown_update(it, changed_at));
    let job_status = service.spec.mode.is_job().then(|| {
        let run = entry.run_status.as_ref();
        json!({
            "JobIteration": { "Index": run.map_or(0, |run| run.number) },
            "LastExecution": run.map_or(service.meta.created_at, |run| run.started_at),
        })
    });
    Shown {
        id: service.id,
        stamp: service.meta.into(),
        endpoint: endpoint(view, entry, &spec),
        spec,
        previous_spec: previous_spec(view, entry).map(|it| round_trip::show(it, with_defaults)),
        service_status: Some(Counts::of(&service.spec.mode, entry.service_status)),
        update_status,
        job_status,
    }
}

/// Lists services.
pub(crate) async fn list(call: &Call) -> Result<Reply, Error> {
    let (filters, with_status) = (Filters::of(&call.query)?.to_text(), call.query.flag("status"));
    let reading = call.node.reading().await;
    response_cache::reuse(call, reading.view(), Volatile::Nothing, || {
        let all = reading.services_matching(&filters)?;
        let services = all.iter().filter(|entry| entry.service.template.standalone().is_none());
        let shown = services.map(|entry| {
            let mut shown = to_docker(reading.view(), entry, false);
            shown.service_status.take_if(|_| !with_status);
            shown
        });
        Ok(shown.collect::<Vec<_>>())
    })
}

/// Shows one service.
pub(crate) async fn inspect(call: &Call, service: &str) -> Result<Reply, Error> {
    let reading = call.node.reading().await;
    response_cache::reuse(call, reading.view(), Volatile::Nothing, || {
        Ok(to_docker(reading.view(), &reading.service(service)?, call.query.flag("insertDefaults")))
    })
}

/// Applies the spec in the request to the service `before`, or to a new service. Returns the spec with the
/// warnings.
async fn requested(
    call: &mut Call,
    before: Option<&service::ServiceSpec>,
) -> Result<(service::ServiceSpec, Vec<String>), Error> {
    let body = call.body::<Value>().await?.value;
    let agent = call.headers.get(header::USER_AGENT).and_then(|it| it.to_str().ok());
    let mut request = Request::new(body, agent.unwrap_or_default())?;
    if before.is_none() && request.wanted.name.is_empty() {
        request.wanted.name = format!("service-{:08x}", rand::random::<u32>());
    }
    let networks = networks(&call.node, &request.wanted, before).await?;
    let (spec, mut warnings) = request.apply(before, call.version, networks)?;
    if let Some(container) = spec.task_template.runtime.container() {
        warnings.extend(logins::unshared(call, &container.image).await);
    }
    Ok((spec, warnings))
}

async fn networks(
    node: &Node,
    spec: &ServiceSpec,
    before: Option<&service::ServiceSpec>,
) -> Result<Networks, Error> {
    let mut networks = Networks::new();
    let joined = before.map_or(&[][..], |it| &it.task_template.runtime.program().networks[..]);
    for target in spec::targets(spec) {
        // The request may not see a network that the service has joined, such as that of all pods.
        if let Some(known) = joined.iter().find(|it| it.network.to_string() == target) {
            networks.insert(target, (known.network, known.name.clone()));
            continue;
        }
        let own = super::networks::name::own(&super::scope::Scope::of(node).await, &target);
        let found = node.ask().object(Kind::Network, &own).await?;
        networks.insert(target, (found.id, found.name().to_owned()));
    }
    Ok(networks)
}

/// Creates a service.
pub(crate) async fn create(call: &mut Call) -> Result<Reply, Error> {
    let (spec, warnings) = requested(call, None).await?;
    let done = call.node.ask().create_service(spec).await?;
    let warnings = [warnings, done.warnings].concat();
    reply::json(StatusCode::CREATED, &json!({ "ID": done.id, "Warnings": warnings }))
}

/// Refuses to roll back a service whose failed update is rolled back already.
async fn check_rollback(node: &Node, service: &str) -> Result<(), Error> {
    let reading = node.reading().await;
    let entry = reading.service(service)?;
    if !is_rolled_back(reading.view(), &entry) {
        return Ok(());
    }
    // Clients check for the phrase "does not have a previous spec".
    let name = entry.service.spec.name.as_str();
    Err(Error::invalid(format!(
        "service {name} does not have a previous spec, because its last update was rolled back already: \
         to restore an older version, use `swarm service rollback --to VERSION {name}`"
    )))
}

/// Updates a service, or rolls it back to its previous spec.
pub(crate) async fn update(call: &mut Call, service: &str) -> Result<Reply, Error> {
    let version = Some(call.query.version()?);
    if call.query.text("rollback") == Some("previous") {
        check_rollback(&call.node, service).await?;
        let done = call.node.ask().roll_back(service, version, None).await?;
        return reply::ok(&json!({ "Warnings": done.warnings }));
    }
    let before = call.node.ask().service(service).await?;
    let before = &*before.service.spec;
    let (mut spec, warnings) = requested(call, Some(before)).await?;
    if !call.node.0.backend().rights().allows(&Action::new(
        UPDATE,
        SERVICES,
        Some(&before.namespace),
    )) {
        round_trip::keep_record(before, &mut spec);
    }
    // Docker's spec has none of these fields.
    spec.routes.clone_from(&before.routes);
    spec.failover.clone_from(&before.failover);
    spec.ipv4_only_ports.clone_from(&before.ipv4_only_ports);
    let done = call.node.ask().update_service(service, version, spec.into()).await?;
    let warnings = [warnings, done.warnings].concat();
    reply::ok(&json!({ "Warnings": warnings }))
}

/// Removes a service.
pub(crate) async fn remove(call: &Call, service: &str) -> Result<Reply, Error> {
    call.node.ask().remove_service(service).await?;
    Ok(reply::empty(StatusCode::OK))
}

/// Streams the output of a service's tasks.
pub(crate) async fn logs(call: &Call, service: &str) -> Result<Reply, Error> {
    let entry = call.node.ask().service(service).await?;
    let container = entry.service.template.runtime.container();
    let lines = call.node.ask().service_logs(service, logs::query(&call.query)?, None).await?;
    Ok(logs::stream(call, lines, entry.service.id, container.is_some_and(|it| it.tty)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::Arc;
    use swarm_model::actor::Actor;
    use swarm_model::history::SpecRecord;
    use swarm_model::meta::Version;

    #[test]
    fn the_completed_tasks_of_a_global_job_are_no_longer_desired() {
        let own = ServiceCounts { desired_tasks: 3, completed_tasks: 2, ..Default::default() };
        assert_eq!(Counts::of(&ServiceMode::GlobalJob {}, own).desired_tasks, 1);
        let replicated = ServiceMode::ReplicatedJob { completions: 3, max_concurrent: 0 };
        assert_eq!(Counts::of(&replicated, own).desired_tasks, 3);
    }

    #[test]
    fn a_failed_update_is_rolled_back_only_once() {
        let is_refused = |proven: bool, cause: Cause, uid: Option<u32>| {
            let undone = SpecRecord {
                version: Version(2),
                template_version: Version(2),
                spec: Arc::new(spec::empty("web").expect("a valid name")),
                at: Timestamp::from_millis(1000),
                by: Some(Actor { uid, ..Actor::default() }),
                cause: Cause::Updated,
                proven,
            };
            let mut history = History::default();
            history.push(undone.clone());
            history.push(SpecRecord { version: Version(3), cause, ..undone });
            has_left_failed_update(&history)
        };
        let (back, user) = (Cause::RolledBack { to: Version(1) }, Some(0));
        assert!(is_refused(false, back, None), "an automatic rollback");
        assert!(is_refused(true, back, None), "the failed version has worked before");
        assert!(is_refused(false, back, user), "a user has rolled back a paused update");
        assert!(!is_refused(true, back, user), "a user can undo the rollback of a working version");
        assert!(!is_refused(false, Cause::Updated, user));
        assert!(!has_left_failed_update(&History::default()));
    }

    #[test]
    fn an_update_that_has_ended_is_shown_until_the_spec_changes() {
        let is_shown = |state: &str, ended_ms, changed_ms| {
            let update = UpdateStatus {
                state: state.to_owned(),
                started_at: Timestamp::from_millis(1000),
                completed_at: Option::map(ended_ms, Timestamp::from_millis),
                message: String::new(),
            };
            shown_update(&update, Timestamp::from_millis(changed_ms)).is_some()
        };
        for state in ["completed", "rollback_completed"] {
            assert!(is_shown(state, Some(2000), 1000), "{state}");
            assert!(!is_shown(state, Some(2000), 3000), "{state}");
        }
        assert!(is_shown("paused", None, 3000), "the update has not ended");
    }
}
