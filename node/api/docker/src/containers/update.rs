//! Updates existing containers: name, limits, restart policy and networks.

use http::StatusCode;
use serde::Deserialize;
use serde_json::json;
use swarm_model::restart::RestartPolicy;
use swarm_model::runtime::RuntimeSpec;
use swarm_model::service::ServiceSpec;
use swarm_node::api::types::{ServiceEntry, Written};

use super::request::{Endpoint, Host};
use super::{create, find, host};
use crate::body::Parsed;
use crate::call::Call;
use crate::error::Error;
use crate::node::Node;
use crate::reply::{self, Reply};

/// An editable copy of the job behind a standalone container.
struct Draft {
    path: String,
    version: String,
    spec: ServiceSpec,
    is_active: bool,
}

impl Draft {
    async fn of(node: &Node, container: &str) -> Result<Self, Error> {
        let entry = find(node, container).await?;
        if entry.task_template.standalone().is_none() {
            let service = entry.service_name;
            return Err(Error::conflict(format!(
                "{container} is a task of the service {service}: update the service instead"
            )));
        }
        let path = format!("/v1/services/{}", entry.service);
        let ServiceEntry { service, .. } = node.get(&path, &[]).await?;
        let (version, spec) = (service.meta.version.to_string(), ServiceSpec::clone(&service.spec));
        Ok(Self { path, version, spec, is_active: entry.state.is_active() })
    }

    async fn store(&self, node: &Node) -> Result<(), Error> {
        let (path, query) = (format!("{}/update", self.path), [("version", self.version.as_str())]);
        node.post::<Written>(&path, &query, &self.spec).await.map(drop)
    }
}

/// Renames a container.
pub(crate) async fn rename(call: &Call, container: &str) -> Result<Reply, Error> {
    let name = call.query.text("name").unwrap_or_default();
    let mut draft = Draft::of(&call.node, container).await?;
    draft.spec.name = create::name(name)?;
    draft.store(&call.node).await.map_err(create::name_conflict(name))?;
    Ok(reply::empty(StatusCode::NO_CONTENT))
}

/// Changes limits and the restart policy.
pub(crate) async fn update(call: &mut Call, container: &str) -> Result<Reply, Error> {
    let Parsed { value: wanted, mut warnings } = call.body::<Box<Host>>().await?;
    let mut draft = Draft::of(&call.node, container).await?;
    let template = &mut draft.spec.task_template;
    let before = template.resources.clone();
    host::limit(&mut template.resources, &wanted);
    if draft.is_active && template.resources != before {
        warnings.push("the new limits apply from the next start of the container".to_owned());
    }
    if let RuntimeSpec::Container(container) = &mut template.runtime
        && let Some(standalone) = &mut container.standalone
        && !wanted.restart_policy.name.is_empty()
    {
        let reschedule = template.restart_policy.reschedule;
        template.restart_policy =
            RestartPolicy { reschedule, ..host::restart_policy(&wanted.restart_policy)? };
        let name = json!(wanted.restart_policy.name).to_string();
        standalone.annotations.insert(host::RESTART_NAME.to_owned(), name);
    }
    draft.store(&call.node).await?;
    reply::ok(&json!({ "Warnings": warnings }))
}

/// The body of `connect` and `disconnect`.
#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct Connection {
    container: String,
    endpoint_config: Endpoint,
    #[serde(rename = "Force")]
    _force: bool,
}

/// Connects a stopped container to a network, or disconnects it.
pub(crate) async fn connect(call: &mut Call, network: &str, joins: bool) -> Result<Reply, Error> {
    let Parsed { value: wanted, warnings } = call.body::<Connection>().await?;
    // The response has no field for warnings, so a warning becomes an error.
    if let Some(warning) = warnings.into_iter().next() {
        return Err(Error::invalid(warning));
    }
    let member = create::network_reference(&call.node, network, &wanted.endpoint_config).await?;
    let mut draft = Draft::of(&call.node, &wanted.container).await?;
    if draft.is_active {
        return Err(Error::unsupported(
            "changing the networks of a running container",
            ": stop it first",
        ));
    }
    if let RuntimeSpec::Container(container) = &mut draft.spec.task_template.runtime {
        use swarm_model::container::Network;
        let networks = &mut container.program.networks;
        let is_member = networks.iter().any(|it| it.network == member.network);
        if container.network == Some(Network::Host) || !joins && !is_member {
            let name = &wanted.container;
            return Err(Error::conflict(format!(
                "container {name} uses the host network, or is not connected to {network}"
            )));
        }
        networks.retain(|it| it.network != member.network);
        networks.extend(joins.then_some(member));
        // A container without networks must not fall back to the network of its node.
        container.network = networks.is_empty().then_some(Network::None);
        if container.network.is_some() && !draft.spec.task_template.ports.is_empty() {
            return Err(Error::conflict(
                "a container with published ports needs a network: connect another one first",
            ));
        }
    }
    draft.store(&call.node).await?;
    Ok(reply::empty(StatusCode::OK))
}
