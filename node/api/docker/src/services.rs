//! `/services`: lists, creates, updates and removes services. `spec` translates their specs.

use http::StatusCode;
use serde_json::{Value, json};
use swarm_model::id::ObjectId;
use swarm_model::service;
use swarm_node::api::types::{ServiceEntry, Written};

use super::body::Parsed;
use super::call::Call;
use super::error::Error;
use super::filters::Filters;
use super::logs::{self, Source};
use super::node::{Node, path};
use super::reply::{self, Reply};
use super::spec::{self, Client, Networks, ServiceSpec};

/// A service in Docker's form. Only jobs have `JobStatus`, because clients recognise them by it.
fn to_docker(entry: &ServiceEntry) -> Value {
    let (service, status) = (&entry.service, &entry.service_status);
    let spec = ServiceSpec::of(&service.spec);
    let published = if entry.chosen_ports.is_empty() {
        &service.spec.task_template.ports
    } else {
        &entry.chosen_ports
    };
    let mut shown = json!({
        "ID": service.id,
        "Version": { "Index": service.meta.version },
        "CreatedAt": service.meta.created_at,
        "UpdatedAt": service.meta.updated_at,
        "Endpoint": {
            "Spec": spec.endpoint_spec,
            "Ports": spec::endpoint_ports(published),
            "VirtualIPs": [],
        },
        "Spec": spec,
        "ServiceStatus": {
            "RunningTasks": status.running_tasks,
            "DesiredTasks": status.desired_tasks,
            "CompletedTasks": status.completed_tasks,
        },
    });
    if let Some(before) = &service.previous_spec {
        shown["PreviousSpec"] = json!(ServiceSpec::of(before));
    }
    if let Some(update) = &entry.update_status {
        shown["UpdateStatus"] = json!({
            // Docker has no canaries.
            "State": if update.state == "canary" { "updating" } else { update.state.as_str() },
            "StartedAt": update.started_at,
            "CompletedAt": update.completed_at,
            "Message": update.message,
        });
    }
    if service.spec.mode.is_job() {
        let run = entry.run_status.as_ref();
        shown["JobStatus"] = json!({
            "JobIteration": { "Index": run.map_or(0, |run| run.number) },
            "LastExecution": run.map_or(service.meta.created_at, |run| run.started_at),
        });
    }
    shown
}

/// Lists services.
pub(crate) async fn list(call: &Call) -> Result<Reply, Error> {
    let filters = Filters::of(&call.query)?.to_text();
    let services: Vec<ServiceEntry> =
        call.node.get("/v1/services", &[("filters", &filters)]).await?;
    let services = services.iter().filter(|entry| entry.service.template.standalone().is_none());
    reply::ok(&services.map(to_docker).collect::<Vec<_>>())
}

/// Shows one service.
pub(crate) async fn inspect(call: &Call, service: &str) -> Result<Reply, Error> {
    let entry: ServiceEntry = call.node.get(&path("services", service), &[]).await?;
    reply::ok(&to_docker(&entry))
}

/// Reads the requested spec, and looks up the networks that it names.
async fn client(call: &mut Call) -> Result<(ServiceSpec, Client), Error> {
    let Parsed { value, warnings } = call.body::<ServiceSpec>().await?;
    let networks = networks(&call.node, &value).await?;
    Ok((value, Client { version: call.version, networks, warnings }))
}

async fn networks(node: &Node, spec: &ServiceSpec) -> Result<Networks, Error> {
    let mut networks = Networks::new();
    for target in spec::targets(spec) {
        let found: Value = node.get(&path("networks", &target), &[]).await?;
        let id: Option<ObjectId> = found["ID"].as_str().and_then(|id| id.parse().ok());
        let name = found["Spec"]["Name"].as_str().unwrap_or(&target).to_owned();
        networks.insert(target, (id.unwrap_or_default(), name));
    }
    Ok(networks)
}

/// Sends a spec to the node. Returns the service's id, and `warnings` extended by those of the node.
async fn store(
    call: &Call,
    target: &str,
    query: &[(&str, &str)],
    spec: &service::ServiceSpec,
    mut warnings: Vec<String>,
) -> Result<(String, Vec<String>), Error> {
    let done: Written = call.node.post(target, query, spec).await?;
    warnings.extend(done.warnings);
    Ok((done.id, warnings))
}

/// Creates a service.
pub(crate) async fn create(call: &mut Call) -> Result<Reply, Error> {
    let (mut wanted, mut client) = client(call).await?;
    if wanted.name.is_empty() {
        wanted.name = format!("service-{:08x}", rand::random::<u32>());
    }
    let spec = spec::changed(&spec::empty(&wanted.name)?, wanted, &mut client)?;
    let (id, warnings) = store(call, "/v1/services/create", &[], &spec, client.warnings).await?;
    reply::json(StatusCode::CREATED, &json!({ "ID": id, "Warnings": warnings }))
}

/// Updates a service, or rolls it back to its previous spec.
pub(crate) async fn update(call: &mut Call, service: &str) -> Result<Reply, Error> {
    let version = call.query.version()?.to_owned();
    let query = [("version", version.as_str())];
    let target = path("services", service);
    if call.query.text("rollback") == Some("previous") {
        let rollback = format!("{target}/rollback");
        let done: Written = call.node.post(&rollback, &query, &()).await?;
        return reply::ok(&json!({ "Warnings": done.warnings }));
    }
    let (wanted, mut client) = client(call).await?;
    let before: ServiceEntry = call.node.get(&target, &[]).await?;
    let spec = spec::changed(&before.service.spec, wanted, &mut client)?;
    let (_id, warnings) =
        store(call, &format!("{target}/update"), &query, &spec, client.warnings).await?;
    reply::ok(&json!({ "Warnings": warnings }))
}

/// Removes a service.
pub(crate) async fn remove(call: &Call, service: &str) -> Result<Reply, Error> {
    call.node.delete(&path("services", service), &[]).await?;
    Ok(reply::empty(StatusCode::OK))
}

/// Streams the output of a service's tasks.
pub(crate) async fn logs(call: &Call, service: &str) -> Result<Reply, Error> {
    let target = path("services", service);
    let entry: ServiceEntry = call.node.get(&target, &[]).await?;
    let container = entry.service.template.runtime.container();
    let source = Source {
        path: format!("{target}/logs"),
        service: entry.service.id,
        has_terminal: container.is_some_and(|container| container.tty),
    };
    logs::stream(call, source).await
}
