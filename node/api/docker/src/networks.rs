//! `/networks`: the networks of the cluster, and the predefined `bridge`, `host` and `none`.

use std::collections::BTreeMap;
use std::time::Duration;

use http::StatusCode;
use serde::Deserialize;
use serde_json::{Value, json};
use swarm_manifest::docker::IPV6_LABEL;
use swarm_model::id::ObjectId;
use swarm_node::api::types::{ContainerEntry, ServiceEntry, Written};
use tokio::time::{Instant, sleep};

use super::body::Parsed;
use super::call::Call;
use super::error::Error;
use super::filters::Filters;
use super::node::{Node, path};
use super::objects::Object;
use super::reply::{self, Reply};

/// The default network of containers. It is a cluster network, created when a container first needs it.
pub(crate) const BRIDGE: &str = "bridge";
/// Names and drivers of the networks that always exist for clients.
const PREDEFINED: [(&str, &str); 3] = [(BRIDGE, "overlay"), ("host", "host"), ("none", "null")];
/// How long the removal of a network waits for the tasks of removed services to stop.
const REMOVE_TIMEOUT: Duration = Duration::from_secs(60);
/// Pause between two attempts.
const RETRY_INTERVAL: Duration = Duration::from_millis(200);

/// The body of `POST /networks/create`.
#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct Spec {
    name: String,
    labels: BTreeMap<String, String>,
    driver: String,
    internal: bool,
    #[serde(rename = "EnableIPv6")]
    enable_ipv6: bool,
    #[serde(rename = "IPAM")]
    ipam: Ipam,
    // These fields make no difference here, so they are ignored without a warning.
    #[serde(rename = "CheckDuplicate")]
    _check_duplicate: bool,
    #[serde(rename = "Attachable")]
    _attachable: bool,
    #[serde(rename = "EnableIPv4")]
    _enable_ipv4: bool,
    #[serde(rename = "Scope")]
    _scope: String,
}

#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct Ipam {
    config: Vec<Pool>,
    #[serde(rename = "Driver")]
    _driver: String,
}

#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct Pool {
    subnet: String,
}

/// A network with default values in all other fields, because some clients require them.
fn with_defaults(id: &str, name: &str, driver: &str) -> Value {
    json!({
        "Id": id,
        "Name": name,
        "Driver": driver,
        "Scope": "swarm",
        "Created": "1970-01-01T00:00:00Z",
        "EnableIPv4": true,
        "EnableIPv6": false,
        "IPAM": { "Driver": "default", "Options": null, "Config": [] },
        "Internal": false,
        "Attachable": true,
        "Ingress": false,
        "ConfigFrom": { "Network": "" },
        "ConfigOnly": false,
        "Containers": {},
        "Options": {},
        "Labels": {},
    })
}

fn to_docker(object: &Object) -> Value {
    let spec = &object.spec;
    let mut shown = with_defaults(&object.id, spec["Name"].as_str().unwrap_or_default(), "overlay");
    shown["Created"] = json!(object.meta.created_at);
    shown["Labels"] = spec["Labels"].clone();
    shown["Internal"] = spec["Internal"].clone();
    shown["EnableIPv6"] = json!(spec["Labels"][IPV6_LABEL] == "true");
    if let Some(subnet) = spec["Subnet"].as_str() {
        shown["IPAM"]["Config"] = json!([{ "Subnet": subnet }]);
    }
    shown
}

/// Lists networks.
pub(crate) async fn list(call: &Call) -> Result<Reply, Error> {
    let mut filters = Filters::of(&call.query)?;
    let [drivers, scopes, types, dangling] =
        ["driver", "scope", "type", "dangling"].map(|key| filters.take(key));
    if !dangling.is_empty() {
        let hint = ": `docker network prune` removes the networks that are not in use";
        return Err(Error::unsupported("the filter dangling", hint));
    }
    let is_filtered = filters != Filters::default();
    let text = filters.to_text();
    let own: Vec<Object> = call.node.get("/v1/networks", &[("filters", &text)]).await?;
    let admits = |network: &Value, kind: &str| {
        Filters::admits(&drivers, network["Driver"].as_str().unwrap_or_default())
            && Filters::admits(&scopes, "swarm")
            && Filters::admits(&types, kind)
    };
    let is_new = |name: &str| own.iter().all(|network| network.spec["Name"] != name);
    let predefined = PREDEFINED.iter().filter(|(name, _)| !is_filtered && is_new(name));
    let kind = |network: &Value| if network["Name"] == BRIDGE { "builtin" } else { "custom" };
    let own = own.iter().map(to_docker).filter(|network| admits(network, kind(network)));
    let predefined = predefined.map(|(name, driver)| with_defaults(name, name, driver));
    let predefined = predefined.filter(|network| admits(network, "builtin"));
    reply::ok(&own.chain(predefined).collect::<Vec<_>>())
}

/// Shows one network.
pub(crate) async fn inspect(call: &Call, network: &str) -> Result<Reply, Error> {
    let predefined = PREDEFINED.iter().find(|(name, _)| *name == network);
    let mut shown =
        match (call.node.get::<Object>(&path("networks", network), &[]).await, predefined) {
            (Ok(object), _) => to_docker(&object),
            (Err(error), Some((name, driver))) if error.is_not_found() => {
                with_defaults(name, name, driver)
            }
            (Err(error), _) => return Err(error),
        };
    let name = shown["Name"].as_str().unwrap_or_default().to_owned();
    for entry in call.node.get::<Vec<ContainerEntry>>("/v1/containers", &[]).await? {
        if let Some(address) = entry.addresses.get(&name) {
            shown["Containers"][entry.id] =
                json!({ "Name": entry.name, "IPv4Address": format!("{address}/32") });
        }
    }
    reply::ok(&shown)
}

/// The id and the name of the network that a container wants to join.
///
/// # Errors
/// When the network does not exist.
pub(crate) async fn find(node: &Node, network: &str) -> Result<(ObjectId, String), Error> {
    let network = if network == "default" { BRIDGE } else { network };
    let target = path("networks", network);
    let object: Object = match node.get(&target, &[]).await {
        Err(error) if error.is_not_found() && network == BRIDGE => {
            match node.post::<Written>("/v1/networks/create", &[], &json!({ "Name": BRIDGE })).await
            {
                Err(error) if error.code != "name_taken" => return Err(error),
                _exists => node.get(&target, &[]).await?,
            }
        }
        Err(error) if error.is_not_found() => {
            return Err(Error::not_found(format!("network {network} not found")));
        }
        other => other?,
    };
    let name = object.spec["Name"].as_str().unwrap_or(network).to_owned();
    Ok((object.id.parse().unwrap_or_default(), name))
}

/// Creates a network.
pub(crate) async fn create(call: &mut Call) -> Result<Reply, Error> {
    let Parsed { value: mut spec, mut warnings } = call.body::<Spec>().await?;
    if spec.enable_ipv6 {
        spec.labels.insert(IPV6_LABEL.to_owned(), "true".to_owned());
    }
    if !matches!(&*spec.driver, "" | "default" | "bridge" | "overlay") {
        let driver = format!("the network driver {}", spec.driver);
        return Err(Error::unsupported(&driver, ": networks connect the containers of all nodes"));
    }
    let subnets = spec.ipam.config.iter().map(|pool| &pool.subnet);
    let (first, others): (Vec<_>, Vec<_>) =
        subnets.filter(|subnet| !subnet.is_empty()).partition(|subnet| !subnet.contains(':'));
    let ignored = first.iter().skip(1).chain(&others);
    let ignored =
        ignored.map(|it| format!("subnet {it} has no effect: only the first IPv4 subnet is used"));
    warnings.extend(ignored);
    let native = json!({
        "Name": spec.name,
        "Labels": spec.labels,
        "Internal": spec.internal,
        "Subnet": first.first(),
    });
    let done: Written = call.node.post("/v1/networks/create", &[], &native).await?;
    warnings.extend(done.warnings);
    let answer = json!({ "Id": done.id, "Warning": warnings.join("\n") });
    reply::json(StatusCode::CREATED, &answer)
}

/// Removes a network, and retries while only stopping tasks use it. `docker stack rm` removes networks right after
/// their services.
pub(crate) async fn remove(call: &Call, network: &str) -> Result<Reply, Error> {
    let (target, end) = (path("networks", network), Instant::now() + REMOVE_TIMEOUT);
    loop {
        let Err(error) = call.node.delete(&target, &[]).await else {
            return Ok(reply::empty(StatusCode::NO_CONTENT));
        };
        let is_stopping = error.code == "in_use" && !is_used(call, &target).await?;
        if !is_stopping || Instant::now() > end {
            return Err(error);
        }
        sleep(RETRY_INTERVAL).await;
    }
}

/// Whether any service is attached to the network.
async fn is_used(call: &Call, target: &str) -> Result<bool, Error> {
    let network: Object = call.node.get(target, &[]).await?;
    let services: Vec<ServiceEntry> = call.node.get("/v1/services", &[]).await?;
    let mut joined = services
        .iter()
        .flat_map(|entry| &entry.service.template.runtime.program().networks)
        .map(|joined| joined.network.to_string());
    Ok(joined.any(|id| id == network.id))
}
