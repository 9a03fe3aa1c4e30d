//! `/secrets` and `/configs`.

use std::collections::BTreeMap;
use std::net::{Ipv4Addr, Ipv6Addr};

use http::StatusCode;
use serde::Deserialize;
use serde_json::{Value, json};
use swarm_model::config::{ConfigSpec, Data, TEMPLATE_DRIVER};
use swarm_model::kind::Kind;
use swarm_model::labels::Labels;
use swarm_model::object::{Declaration, ObjectSpec};
use swarm_model::released_labels::{REGISTRY_LABEL, TEMPLATE_LABEL};
use swarm_model::secret::SecretSpec;
use swarm_native::types::{ApplyRequest, ObjectChange};
use swarm_native::{ApplyOptions, ObjectEntry};

use super::call::Call;
use super::cluster::record;
use super::error::Error;
use super::filters::Filters;
use super::node::Node;
use super::reply::{self, Reply};
use super::spec::round_trip::LABEL as SENT;

/// The IPv6 address of the container that has `ipv4` in `network`, and the length of its prefix.
pub(crate) fn ipv6_address(network: &ObjectEntry, ipv4: Ipv4Addr) -> Option<(Ipv6Addr, u8)> {
    ipv6_in(network.ipv6_subnet.as_deref()?, ipv4)
}

/// Checks the values that a client has given for a native spec.
pub(crate) fn parse<S: Declaration>(fields: &Value) -> Result<ObjectSpec, Error> {
    let spec = swarm_native::json::from_value::<S>(fields);
    spec.map(S::into).map_err(|error| Error::invalid(format!("the request's body: {error}")))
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
    fn into_native(mut self, kind: Kind) -> Result<ObjectSpec, Error> {
        if !self.driver.is_null() {
            return Err(Error::unsupported(
                "a driver for secrets",
                ": the cluster stores them itself",
            ));
        }
        if let Some(Templating { name }) = self.templating {
            if kind != Kind::Config || name != TEMPLATE_DRIVER {
                let hint = ": only configs can be templates, with the driver golang";
                return Err(Error::unsupported("this template driver", hint));
            }
            self.labels.insert(TEMPLATE_LABEL.to_owned(), name);
        }
        let mut native = json!({ "Name": self.name, "Labels": self.labels });
        if let Some(data) = self.data {
            native["Data"] = data.into();
        }
        if kind == Kind::Config {
            parse::<ConfigSpec>(&native)
        } else {
            parse::<SecretSpec>(&native)
        }
    }
}

fn to_docker(object: &ObjectEntry) -> Value {
    let mut spec =
        object.spec.serialize_untagged(serde_json::value::Serializer).unwrap_or_default();
    let mut labels = object.labels();
    labels.remove(SENT);
    if let Some(driver) = labels.remove(TEMPLATE_LABEL) {
        spec["Templating"] = json!({ "Name": driver });
    }
    spec["Labels"] = json!(labels);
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
fn is_listed(labels: &Labels) -> bool {
    [record::LABEL, REGISTRY_LABEL].into_iter().all(|label| !labels.contains_key(label))
}

/// Lists secrets or configs.
pub(crate) async fn list(call: &Call, kind: Kind) -> Result<Reply, Error> {
    let filters = Filters::of(&call.query)?.to_text();
    let objects = call.node.ask().objects(kind, Some(&filters)).await?;
    let objects = objects.iter().filter(|it| is_listed(&it.labels()));
    reply::ok(&objects.map(to_docker).collect::<Vec<_>>())
}

/// Shows one secret or config.
pub(crate) async fn inspect(call: &Call, kind: Kind, name: &str) -> Result<Reply, Error> {
    let object = call.node.ask().object(kind, name).await?;
    reply::ok(&to_docker(&object))
}

/// Creates a secret or config.
pub(crate) async fn create(call: &mut Call, kind: Kind) -> Result<Reply, Error> {
    let mut wanted = call.body::<Spec>().await?.value;
    wanted.labels.insert(SENT.to_owned(), String::new());
    let done = call.node.ask().create_object(kind, wanted.into_native(kind)?).await?;
    reply::json(StatusCode::CREATED, &json!({ "ID": done.id }))
}

/// Whether `data` differs from the content of the secret or config `before`.
async fn is_other(node: &Node, before: &ObjectSpec, data: &Data) -> Result<bool, Error> {
    let Some(secret) = SecretSpec::of(before) else { return Ok(content(before) != *data) };
    // Only the leader can compare the content of a secret, so a dry run of `apply` asks the leader.
    let secrets = vec![SecretSpec { data: data.clone(), ..secret.clone() }];
    let plan = node
        .ask()
        .apply(ApplyOptions::dry_run(), ApplyRequest { secrets, ..Default::default() })
        .await?;
    Ok(plan.objects.iter().any(|it| it.change != ObjectChange::Unchanged))
}

/// Changes the labels. As in Docker, a change of the content is refused. Docker's clients cannot move a service to
/// a new version of the content, so the service's tasks would silently keep the old version.
pub(crate) async fn update(call: &mut Call, kind: Kind, name: &str) -> Result<Reply, Error> {
    let version = call.query.version()?;
    let mut wanted = call.body::<Spec>().await?.value;
    wanted.data.get_or_insert_default();
    let before = call.node.ask().object(kind, name).await?;
    wanted.labels.extend(before.spec.labels().get(SENT).map(|it| (SENT.to_owned(), it.clone())));
    let mut spec = wanted.into_native(kind)?;
    if content(&spec).is_empty() {
        // The node keeps the content of a secret by itself.
        if let ObjectSpec::Config(config) = &mut spec {
            config.data = content(&before.spec);
        }
    } else if is_other(&call.node, &before.spec, &content(&spec)).await? {
        let name = before.name();
        return Err(Error::invalid(format!(
            "only updates to Labels are allowed, but the content of {name} differs: give the new content \
             another name, or use `swarm stack deploy`"
        )));
    }
    call.node.ask().update_object(kind, name, Some(version), spec).await?;
    Ok(reply::empty(StatusCode::OK))
}

/// Removes a secret or config.
pub(crate) async fn remove(call: &Call, kind: Kind, name: &str) -> Result<Reply, Error> {
    // Docker refuses the removal of an object that is in use as an invalid request.
    call.node.ask().remove_object(kind, name).await.map_err(|error| match error.code.as_str() {
        "in_use" => Error::invalid(error.message),
        _ => error,
    })?;
    Ok(reply::empty(StatusCode::NO_CONTENT))
}

fn content(spec: &ObjectSpec) -> Data {
    let of_config = ConfigSpec::of(spec).map(|it| &it.data);
    of_config.or(SecretSpec::of(spec).map(|it| &it.data)).cloned().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn registry_logins_and_mirrors_are_not_listed() {
        let check = |label: &str| is_listed(&[(label.to_owned(), "host:5000".to_owned())].into());
        assert_eq!([REGISTRY_LABEL, record::LABEL, "team"].map(check), [false, false, true]);
        assert!(is_listed(&Labels::new()));
    }

    #[test]
    fn an_ipv6_address_ends_with_the_ipv4_address() {
        let found = ipv6_in("fd5e:81c2:7a04::a09:0/120", Ipv4Addr::new(10, 9, 0, 3));
        let (address, length) = found.expect("is a subnet");
        assert_eq!(format!("{address}/{length}"), "fd5e:81c2:7a04::a09:3/120");
    }
}
