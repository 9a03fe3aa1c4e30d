//! `/services`: lists, creates, updates and removes services. `spec` translates their specs.

use http::StatusCode;
use serde_json::{Value, json};
use swarm_model::id::ObjectId;
use swarm_model::service;
use swarm_node::api::types::{ServiceEntry, Written};

use super::addresses::Addresses;
use super::body::{self, Parsed};
use super::call::Call;
use super::error::Error;
use super::filters::Filters;
use super::logs::{self, Source};
use super::node::{Node, path};
use super::reply::{self, Reply};
use super::spec::types::Attachment;
use super::spec::{self, Client, Networks, ServiceSpec, round_trip};

/// A service in Docker's form. Only jobs have `JobStatus`, because clients recognise them by it.
fn to_docker(entry: &ServiceEntry, addresses: &Addresses, with_defaults: bool) -> Value {
    let (service, status) = (&entry.service, &entry.service_status);
    let spec = round_trip::show(&service.spec, with_defaults);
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
            "Spec": spec["EndpointSpec"],
            "Ports": spec::endpoint_ports(published),
            "VirtualIPs": addresses.of_service(service),
        },
        "Spec": spec,
        "ServiceStatus": {
            "RunningTasks": status.running_tasks,
            "DesiredTasks": status.desired_tasks,
            "CompletedTasks": status.completed_tasks,
        },
    });
    if let Some(before) = &service.previous_spec {
        shown["PreviousSpec"] = round_trip::show(before, with_defaults);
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
    let addresses =
        Addresses::read(&call.node, services.clone().map(|it| &*it.service.template)).await?;
    let shown = services.map(|entry| {
        let mut shown = to_docker(entry, &addresses, false);
        if let Some(fields) = shown.as_object_mut().filter(|_| !call.query.flag("status")) {
            fields.remove("ServiceStatus");
        }
        shown
    });
    reply::ok(&shown.collect::<Vec<_>>())
}

/// Shows one service.
pub(crate) async fn inspect(call: &Call, service: &str) -> Result<Reply, Error> {
    let entry: ServiceEntry = call.node.get(&path("services", service), &[]).await?;
    let addresses = Addresses::read(&call.node, [&*entry.service.template]).await?;
    reply::ok(&to_docker(&entry, &addresses, call.query.flag("insertDefaults")))
}

/// Applies the spec in the request to the service `before`, or to a new one. Returns the spec with the warnings.
async fn requested(
    call: &mut Call,
    before: Option<&service::ServiceSpec>,
) -> Result<(service::ServiceSpec, Vec<String>), Error> {
    let whole = call.body::<Value>().await?.value;
    let Parsed { value: mut wanted, mut warnings } =
        body::parse::<ServiceSpec>(whole.to_string().as_bytes())?;
    warnings.extend(isolate(&call.node, &mut wanted).await?);
    let networks = networks(&call.node, &wanted).await?;
    let mut client = Client { version: call.version, networks, warnings };
    let mut spec = match before {
        Some(before) => spec::changed(before, wanted, &mut client)?,
        None => {
            if wanted.name.is_empty() {
                wanted.name = format!("service-{:08x}", rand::random::<u32>());
            }
            spec::changed(&spec::empty(&wanted.name)?, wanted, &mut client)?
        }
    };
    round_trip::remember(&mut spec, &whole);
    Ok((spec, client.warnings))
}

/// If a service sets network parameters, attaches it to a network, because it would otherwise share its node's
/// network. Returns a warning about this.
async fn isolate(node: &Node, spec: &mut ServiceSpec) -> Result<Option<String>, Error> {
    let template = &mut spec.task_template;
    let has_network = !spec.networks.is_empty()
        || !template.networks.is_empty()
        || spec
            .endpoint_spec
            .ports
            .iter()
            .any(|it| it.publish_mode != "host" && it.published_port > 0);
    let mut names = template.container_spec.sysctls.keys();
    let Some(name) = names.find(|name| name.starts_with("net.")).filter(|_| !has_network) else {
        return Ok(None);
    };
    let (id, network) = super::networks::find(node, super::networks::BRIDGE).await?;
    template.networks.push(Attachment { target: id.to_string(), aliases: Vec::new() });
    Ok(Some(format!("the service joins the network {network}, because {name} needs a network")))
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
    let (spec, warnings) = requested(call, None).await?;
    let (id, warnings) = store(call, "/v1/services/create", &[], &spec, warnings).await?;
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
    let before: ServiceEntry = call.node.get(&target, &[]).await?;
    let (spec, warnings) = requested(call, Some(&before.service.spec)).await?;
    let (_id, warnings) = store(call, &format!("{target}/update"), &query, &spec, warnings).await?;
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
