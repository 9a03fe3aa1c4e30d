//! `/secrets` and `/configs`.

use std::collections::BTreeMap;
use std::net::{Ipv4Addr, Ipv6Addr};

use http::StatusCode;
use serde::Deserialize;
use serde_json::{Value, json};
use swarm_model::config::TEMPLATE_DRIVER;
use swarm_model::meta::Meta;
use swarm_model::released_labels::REGISTRY_LABEL;
use swarm_model::released_labels::TEMPLATE_LABEL;
use swarm_model::subnet::Subnet;
use swarm_native::types::{ApplyAnswer, NetworkAddresses, ObjectChange, Written};

use super::call::Call;
use super::cluster::record;
use super::error::Error;
use super::filters::Filters;
use super::node::{Node, path};
use super::reply::{self, Reply};

/// A secret, config, network or volume in the form of the native API.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(crate) struct Object {
    #[serde(rename = "ID")]
    pub(crate) id: String,
    pub(crate) meta: Meta,
    pub(crate) spec: Value,
    /// Only for volumes.
    #[serde(default)]
    pub(crate) status: Value,
    /// Only for networks.
    #[serde(default)]
    pub(crate) addresses: Option<NetworkAddresses>,
    /// Only for networks with IPv6.
    #[serde(default, rename = "IPv6Subnet")]
    pub(crate) ipv6_subnet: Option<String>,
}

impl Object {
    pub(crate) fn name(&self) -> &str {
        self.spec["Name"].as_str().unwrap_or_default()
    }

    pub(crate) fn labels(&self) -> BTreeMap<String, String> {
        serde_json::from_value(self.spec["Labels"].clone()).unwrap_or_default()
    }

    /// The subnet of a network.
    pub(crate) fn subnet(&self) -> Option<Subnet> {
        self.addresses.as_ref().map(|addresses| addresses.subnet)
    }

    /// The IPv6 address that corresponds to `ipv4` in this network, and the prefix length of the IPv6 subnet.
    pub(crate) fn ipv6_address(&self, ipv4: Ipv4Addr) -> Option<(Ipv6Addr, u8)> {
        ipv6_in(self.ipv6_subnet.as_deref()?, ipv4)
    }
}

/// The IPv6 address in `subnet` that has `ipv4` as its last 32 bits, and the prefix length.
fn ipv6_in(subnet: &str, ipv4: Ipv4Addr) -> Option<(Ipv6Addr, u8)> {
    let (first, length) = subnet.split_once('/')?;
    let mut bytes = first.parse::<Ipv6Addr>().ok()?.octets();
    bytes[12..].copy_from_slice(&ipv4.octets());
    Some((Ipv6Addr::from(bytes), length.parse().ok()?))
}

/// The body of `create` and `update`.
#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct Spec {
    name: String,
    labels: BTreeMap<String, String>,
    /// Base64.
    data: Option<String>,
    driver: Value,
    templating: Option<Templating>,
}

/// The template driver of a config.
#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct Templating {
    name: String,
}

impl Spec {
    /// The body for the native API.
    fn into_native(mut self, kind: &str) -> Result<Value, Error> {
        if !self.driver.is_null() {
            return Err(Error::unsupported(
                "a driver for secrets",
                ": the cluster stores them itself",
            ));
        }
        if let Some(Templating { name }) = self.templating {
            if kind != "configs" || name != TEMPLATE_DRIVER {
                let hint = ": only configs can be templates, with the driver golang";
                return Err(Error::unsupported("this template driver", hint));
            }
            self.labels.insert(TEMPLATE_LABEL.to_owned(), name);
        }
        let mut native = json!({ "Name": self.name, "Labels": self.labels });
        if let Some(data) = self.data {
            native["Data"] = data.into();
        }
        Ok(native)
    }
}

fn to_docker(object: &Object) -> Value {
    let (mut spec, mut labels) = (object.spec.clone(), object.labels());
    if let Some(driver) = labels.remove(TEMPLATE_LABEL) {
        spec["Templating"] = json!({ "Name": driver });
        spec["Labels"] = json!(labels);
    }
    json!({
        "ID": object.id,
        "Version": { "Index": object.meta.version },
        "CreatedAt": object.meta.created_at,
        "UpdatedAt": object.meta.updated_at,
        "Spec": spec,
    })
}

/// Whether lists show a secret or config with this spec. The cluster's own settings are left out, because clean-up
/// scripts remove everything that is listed and that no service refers to.
fn is_listed(spec: &Value) -> bool {
    [record::LABEL, REGISTRY_LABEL].into_iter().all(|label| spec["Labels"].get(label).is_none())
}

/// Lists secrets or configs.
pub(crate) async fn list(call: &Call, kind: &str) -> Result<Reply, Error> {
    let filters = Filters::of(&call.query)?.to_text();
    let target = format!("/v1/{kind}");
    let objects: Vec<Object> = call.node.get(&target, &[("filters", &filters)]).await?;
    let objects = objects.iter().filter(|it| is_listed(&it.spec));
    reply::ok(&objects.map(to_docker).collect::<Vec<_>>())
}

/// Shows one secret or config.
pub(crate) async fn inspect(call: &Call, kind: &str, name: &str) -> Result<Reply, Error> {
    let object: Object = call.node.get(&path(kind, name), &[]).await?;
    reply::ok(&to_docker(&object))
}

/// Creates a secret or config.
pub(crate) async fn create(call: &mut Call, kind: &str) -> Result<Reply, Error> {
    let spec = call.body::<Spec>().await?.value.into_native(kind)?;
    let done: Written = call.node.post(&format!("/v1/{kind}/create"), &[], &spec).await?;
    reply::json(StatusCode::CREATED, &json!({ "ID": done.id }))
}

/// Whether `data` differs from the content of the secret or config `before`.
async fn is_other(node: &Node, kind: &str, before: &Object, data: &Value) -> Result<bool, Error> {
    if kind == "configs" {
        return Ok(data.as_str() != Some(before.spec["Data"].as_str().unwrap_or_default()));
    }
    // Only the leader can compare the content of a secret, so a dry run of `apply` asks the leader.
    let mut secret = before.spec.clone();
    secret["Data"] = data.clone();
    let request = json!({ "Secrets": [secret] });
    let plan: ApplyAnswer = node.post("/v1/apply", &[("dry-run", "true")], &request).await?;
    Ok(plan.objects.iter().any(|it| it.change != ObjectChange::Unchanged))
}

/// Changes the labels. As in Docker, a change of the content is refused. Docker's clients cannot move a service to
/// a new version of the content, so the service's tasks would silently keep the old version.
pub(crate) async fn update(call: &mut Call, kind: &str, name: &str) -> Result<Reply, Error> {
    let version = call.query.version()?.to_owned();
    let mut spec = call.body::<Spec>().await?.value.into_native(kind)?;
    let target = path(kind, name);
    let before: Object = call.node.get(&target, &[]).await?;
    if spec["Data"].as_str().is_none_or(str::is_empty) {
        spec["Data"] = before.spec.get("Data").cloned().unwrap_or_else(|| "".into());
    } else if is_other(&call.node, kind, &before, &spec["Data"]).await? {
        let name = before.name();
        return Err(Error::invalid(format!(
            "only updates to Labels are allowed, but the content of {name} differs: give the new content \
             another name, or use `swarm stack deploy`"
        )));
    }
    let target = format!("{target}/update");
    let _done: Written = call.node.post(&target, &[("version", &version)], &spec).await?;
    Ok(reply::empty(StatusCode::OK))
}

/// Removes a secret or config.
pub(crate) async fn remove(call: &Call, kind: &str, name: &str) -> Result<Reply, Error> {
    // Docker refuses the removal of an object that is in use as an invalid request.
    call.node.delete(&path(kind, name), &[]).await.map_err(|error| match error.code.as_str() {
        "in_use" => Error::invalid(error.message),
        _ => error,
    })?;
    Ok(reply::empty(StatusCode::NO_CONTENT))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn registry_logins_and_mirrors_are_not_listed() {
        let check = |label: &str| is_listed(&json!({ "Labels": { label: "host:5000" } }));
        assert_eq!([REGISTRY_LABEL, record::LABEL, "team"].map(check), [false, false, true]);
        assert!(is_listed(&json!({ "Name": "registry-password" })));
    }

    #[test]
    fn an_ipv6_address_ends_with_the_ipv4_address() {
        let found = ipv6_in("fd5e:81c2:7a04::a09:0/120", Ipv4Addr::new(10, 9, 0, 3));
        let (address, length) = found.expect("is a subnet");
        assert_eq!(format!("{address}/{length}"), "fd5e:81c2:7a04::a09:3/120");
    }
}
