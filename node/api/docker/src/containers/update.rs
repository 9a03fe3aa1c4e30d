//! Updates existing containers: name, limits, restart policy and networks.
//!
//! Docker's requests for these changes have no version, so each change is repeated after a version conflict.

use http::StatusCode;
use serde::Deserialize;
use serde_json::{Value, json};
use swarm_control::standalone_addresses::{self, Order};
use swarm_model::container::Network;
use swarm_model::id::{ObjectId, ServiceId};
use swarm_model::kind::Kind;
use swarm_model::meta::Version;
use swarm_model::name::Name;
use swarm_model::restart::RestartPolicy;
use swarm_model::runtime::{NetworkReference, RuntimeSpec};
use swarm_model::service::ServiceSpec;
use swarm_model::task_template::TaskTemplate;
use swarm_native::ObjectEntry;
use swarm_native::types::ServiceEntry;
use swarm_runtime::standalone_options::StandaloneOptions;

use super::request::{Endpoint, Request};
use super::{
    create, find, host, ignored, links, membership, options, port_ranges, reworded,
    static_addresses,
};
use crate::body::{self, Parsed};
use crate::call::Call;
use crate::error::Error;
use crate::node::Node;
use crate::reply::{self, Reply};
use crate::{networks, retry, scope};

/// An editable copy of the job behind a standalone container.
struct Draft {
    id: ServiceId,
    version: Version,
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
        let id = entry.service;
        let ServiceEntry { service, .. } = node.ask().service(&id.to_string()).await?;
        let (version, spec) = (service.meta.version, ServiceSpec::clone(&service.spec));
        Ok(Self { id, version, spec, is_active: entry.state.is_active() })
    }

    async fn store(&self, node: &Node) -> Result<(), Error> {
        node.ask()
            .update_service(&self.id.to_string(), Some(self.version), self.spec.clone().into())
            .await
            .map(drop)
            .map_err(reworded)
    }
}

/// Renames a container.
pub(crate) async fn rename(call: &Call, container: &str) -> Result<Reply, Error> {
    let name = call.query.text("name").unwrap_or_default();
    let node = &call.node;
    let store =
        |own: Name| async move { retry::on_conflict(|| store_name(node, container, &own)).await };
    let renamed = scope::with_name(node, Kind::Service, &create::name(name)?, store).await;
    renamed.map_err(create::name_conflict(name))?;
    Ok(reply::empty(StatusCode::NO_CONTENT))
}

async fn store_name(node: &Node, container: &str, name: &Name) -> Result<(), Error> {
    let mut draft = Draft::of(node, container).await?;
    draft.spec.name = name.clone();
    draft.store(node).await
}

/// Gives a stopped container free ports of its ranges. The caller retries after a version conflict.
pub(super) async fn choose_ports(node: &Node, container: &str) -> Result<(), Error> {
    let mut draft = Draft::of(node, container).await?;
    let before = draft.spec.task_template.ports.clone();
    port_ranges::choose(node, &mut draft.spec.task_template).await;
    if draft.is_active || draft.spec.task_template.ports == before {
        return Ok(());
    }
    draft.store(node).await
}

/// Changes limits and the restart policy.
pub(crate) async fn update(call: &mut Call, container: &str) -> Result<Reply, Error> {
    let body = json!({ "HostConfig": call.body::<Value>().await?.value });
    let node = &call.node;
    retry::on_conflict(|| update_once(node, container, &body)).await
}

async fn update_once(node: &Node, container: &str, body: &Value) -> Result<Reply, Error> {
    let Parsed { value: request, mut warnings } =
        body::parse::<Box<Request>>(body.to_string().as_bytes())?;
    let (wanted, mut draft) = (&request.host_config, Draft::of(node, container).await?);
    let template = &mut draft.spec.task_template;
    let mut options = StandaloneOptions::read(template.standalone()).map_err(Error::conflict)?;
    let (old, before) =
        (Box::new(template.clone()), (template.resources.limits, options.cpu.clone()));
    host::limit(&mut template.resources, wanted);
    options::share_cpus(&mut options.cpu, wanted)?;
    let limits = template.resources.limits;
    options::check_swap(wanted, limits.memory.map_or(0, |it| it.0), &mut warnings);
    if let RuntimeSpec::Container(container) = &mut template.runtime
        && let Some(standalone) = &mut container.standalone
    {
        let annotations = &mut standalone.annotations;
        if !wanted.restart_policy.name.is_empty() {
            let reschedule = template.restart_policy.reschedule;
            template.restart_policy =
                RestartPolicy { reschedule, ..host::restart_policy(&wanted.restart_policy)? };
            let name = json!(wanted.restart_policy.name).to_string();
            annotations.insert(host::RESTART_NAME.to_owned(), name);
        }
        if limits.cpu != before.0.cpu || wanted.nano_cpus > 0 {
            annotations.insert(host::NANO_CPUS.to_owned(), wanted.nano_cpus.to_string());
            annotations.insert("HostConfig.CpuQuota".to_owned(), wanted.cpu_quota.to_string());
            annotations.insert("HostConfig.CpuPeriod".to_owned(), wanted.cpu_period.to_string());
        }
        if wanted.cpu_shares > 0 {
            annotations.insert(host::CPU_SHARES.to_owned(), wanted.cpu_shares.to_string());
        }
        if wanted.memory_swap != 0 {
            annotations.remove("HostConfig.MemorySwap");
        }
        ignored::keep(body, &warnings, standalone);
        options.write(standalone);
    }
    draft.store(node).await?;
    if draft.is_active && (limits, options.cpu) != before {
        apply_limits(node, container, &old).await?;
    }
    reply::ok(&json!({ "Warnings": warnings }))
}

/// Applies the stored limits to the running program. If the kernel refuses the limits, the `old` template is
/// stored again, because the new limits would also make the next start fail.
async fn apply_limits(node: &Node, container: &str, old: &TaskTemplate) -> Result<(), Error> {
    let Err(refusal) = node.ask().limit_container(container).await else { return Ok(()) };
    retry::on_conflict(|| restore(node, container, old)).await?;
    // If restoring the old limits fails too, report only the first refusal.
    drop(node.ask().limit_container(container).await);
    Err(refusal)
}

async fn restore(node: &Node, container: &str, old: &TaskTemplate) -> Result<(), Error> {
    let mut draft = Draft::of(node, container).await?;
    // Keep the current `force_update`, because changing it would restart the container.
    let force_update = draft.spec.task_template.force_update;
    draft.spec.task_template = TaskTemplate { force_update, ..old.clone() };
    draft.store(node).await
}

/// Removes the link named `alias` from a container. Links are created with `docker run --link`.
pub(crate) async fn unlink(call: &Call, container: &str, alias: &str) -> Result<Reply, Error> {
    retry::on_conflict(|| unlink_once(call, container, alias)).await
}

async fn unlink_once(call: &Call, container: &str, alias: &str) -> Result<Reply, Error> {
    let mut draft = Draft::of(&call.node, container).await?;
    let template = &mut draft.spec.task_template;
    let mut options = StandaloneOptions::read(template.standalone()).map_err(Error::conflict)?;
    if options.links.remove(alias).is_none() || !call.query.flag("link") {
        return Err(Error::not_found(format!("No such container: {container}/{alias}")));
    }
    if let RuntimeSpec::Container(container) = &mut template.runtime {
        options.write(container.standalone.get_or_insert_default());
    }
    draft.store(&call.node).await?;
    Ok(reply::empty(StatusCode::NO_CONTENT))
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

/// Adds the links that a container requests when it connects to `network`.
async fn link(
    node: &Node,
    spec: &mut ServiceSpec,
    network: &NetworkReference,
    texts: &[String],
) -> Result<(), Error> {
    // Warnings are dropped. The only possible warning says that the linked container is not in the network, and
    // the link works as soon as that container joins.
    let mut warnings = Vec::new();
    let own = (spec.name.as_str(), std::slice::from_ref(network));
    let added = links::resolve(node, texts, own, &mut warnings).await?;
    let template = &mut spec.task_template;
    let mut options = StandaloneOptions::read(template.standalone()).map_err(Error::conflict)?;
    options.links.extend(added);
    if let RuntimeSpec::Container(container) = &mut template.runtime {
        options.write(container.standalone.get_or_insert_default());
    }
    Ok(())
}

/// Stores the requested MAC address of a container that has just joined or left a network. Fails if the container
/// then has both a fixed MAC address and a network with IPv6.
async fn choose_mac(node: &Node, draft: &mut Draft, wanted: &Endpoint) -> Result<(), Error> {
    let RuntimeSpec::Container(container) = &mut draft.spec.task_template.runtime else {
        return Ok(());
    };
    let standalone = container.standalone.get_or_insert_default();
    if static_addresses::set_mac(standalone, &wanted.mac_address)? && draft.is_active {
        return Err(Error::conflict("a running container keeps its MAC address: stop it first"));
    }
    if static_addresses::mac(standalone).is_some() {
        let all = node.ask().objects(Kind::Network, None).await?;
        let joined = &container.program.networks;
        let is_joined = |it: &ObjectEntry| joined.iter().any(|own| own.network == it.id);
        if all.iter().any(|it| it.ipv6_subnet.is_some() && is_joined(it)) {
            let reason = static_addresses::MAC_WITH_IPV6;
            return Err(Error::conflict(format!(
                "the container has a fixed MAC address, but {reason}"
            )));
        }
    }
    Ok(())
}

/// Connects a container to a network, or disconnects it.
pub(crate) async fn connect(call: &mut Call, network: &str, joins: bool) -> Result<Reply, Error> {
    let Parsed { value: wanted, mut warnings } = call.body::<Connection>().await?;
    let object = match networks::find_object(&call.node, network).await {
        Err(error) if error.is_not_found() && ["host", "none"].contains(&network) => {
            return Err(Error::invalid(format!(
                "{network} is a network mode, which only `--network {network}` of a new container can set"
            )));
        }
        other => other?,
    };
    let member = create::network_reference(&object, &wanted.endpoint_config, &mut warnings)?;
    // The response has no field for warnings, so a warning becomes an error.
    if let Some(warning) = warnings.into_iter().next() {
        return Err(Error::invalid(warning));
    }
    let node = &call.node;
    let store = |order| {
        let (wanted, member) = (&wanted, &member);
        retry::on_conflict(move || store_connection(node, wanted, network, member, joins, order))
    };
    let mut stored = store(Some(Order::Lowest)).await;
    // Another container may have taken the address. The last attempt leaves the choice to the cluster.
    for order in [Some(Order::Scattered), None] {
        if stored.as_ref().is_err_and(|it| it.status == StatusCode::BAD_REQUEST) {
            stored = store(order).await;
        }
    }
    if !stored? {
        return Ok(reply::empty(StatusCode::OK));
    }
    if joins && member.address.is_none() {
        // The container is connected even if this step fails. Its next restart then changes the address.
        drop(retry::on_conflict(|| keep_address(node, &wanted.container, &member)).await);
    }
    let task = find(node, &wanted.container).await?.task;
    if let Some((task, local)) = task.zip(node.0.backend().containers()) {
        local.await_addresses(task).await.map_err(Error::internal)?;
    }
    Ok(reply::empty(StatusCode::OK))
}

/// Stores that a container joins or leaves the network of `member`, which the client calls `network`. Returns
/// whether the container is active. With an `order`, an active container gets its address as at a start.
async fn store_connection(
    node: &Node,
    wanted: &Connection,
    network: &str,
    member: &NetworkReference,
    joins: bool,
    order: Option<Order>,
) -> Result<bool, Error> {
    let mut draft = Draft::of(node, &wanted.container).await?;
    if StandaloneOptions::of(&draft.spec.task_template).sharing.network.is_some() {
        let name = &wanted.container;
        return Err(Error::conflict(format!(
            "container {name} uses the network of another container: change that one instead"
        )));
    }
    if draft.is_active {
        let entry = find(node, &wanted.container).await?;
        networks::prepare_change(&entry, &mut draft.spec, joins.then_some(member))?;
    }
    if joins && !wanted.endpoint_config.links.is_empty() {
        link(node, &mut draft.spec, member, &wanted.endpoint_config.links).await?;
    }
    let template = &mut draft.spec.task_template;
    let is_host = template.runtime.container().is_some_and(|it| it.network == Some(Network::Host));
    let networks = &template.runtime.program().networks;
    let is_member = networks.iter().any(|it| it.network == member.network);
    if is_host || !joins && !is_member {
        let name = &wanted.container;
        return Err(Error::conflict(format!(
            "container {name} uses the host network, or is not connected to {network}"
        )));
    }
    if !joins && draft.is_active && networks.len() == 1 && !template.ports.is_empty() {
        return Err(Error::conflict(
            "a running container with published ports needs a network: stop it, or connect another one first",
        ));
    }
    if joins {
        membership::join(template, member.clone());
        if let Some(order) = order.filter(|_| draft.is_active) {
            let reading = node.reading().await;
            standalone_addresses::assign_one(reading.view(), draft.id, template, member, order);
        }
    } else {
        membership::leave(template, member.network);
    }
    let endpoint = if joins { wanted.endpoint_config.clone() } else { Endpoint::default() };
    if let RuntimeSpec::Container(container) = &mut template.runtime {
        let standalone = container.standalone.get_or_insert_default();
        static_addresses::remember(standalone, member.network, &endpoint.chosen);
    }
    choose_mac(node, &mut draft, &endpoint).await?;
    draft.store(node).await?;
    Ok(draft.is_active)
}

/// Disconnects a container from `network`. Does nothing if the container is running. The caller retries
/// after a version conflict.
pub(super) async fn disconnect_stopped(
    node: &Node,
    container: &str,
    network: ObjectId,
) -> Result<(), Error> {
    let mut draft = Draft::of(node, container).await?;
    if draft.is_active {
        return Ok(());
    }
    membership::leave(&mut draft.spec.task_template, network);
    draft.store(node).await
}

/// Stores the address that a running container has just got in the network `joined`, so that a restart keeps it.
async fn keep_address(
    node: &Node,
    container: &str,
    joined: &NetworkReference,
) -> Result<(), Error> {
    let mut draft = Draft::of(node, container).await?;
    let address = find(node, container).await?.addresses.get(&joined.name).copied();
    standalone_addresses::assign(&mut draft.spec.task_template, joined.network, address);
    draft.store(node).await
}
