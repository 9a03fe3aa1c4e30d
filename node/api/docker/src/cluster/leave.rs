//! The effects of `docker swarm leave --force` on a cluster of one node.
//!
//! Each step is safe to repeat, so a second request completes the work of an interrupted request.

use std::collections::BTreeSet;
use std::time::Duration;

use swarm_model::cluster::{Cluster, ClusterSpec};
use swarm_model::id::ServiceId;
use swarm_model::kind::Kind;
use swarm_model::labels::Labelled as _;
use swarm_model::node::{Availability, Role};
use swarm_model::runtime::Signal;
use swarm_native::types::{Info, NodeUpdate, Written};
use tokio::time::{Instant, sleep};

use super::record::{is_of_swarm, swarm_services};
use crate::error::Error;
use crate::networks::settings::Declared;
use crate::node::Node;
use crate::spec::round_trip::LABEL as SENT;

/// How long tasks may take to stop. They are then killed, as Docker kills them at once.
const STOP_TIMEOUT: Duration = Duration::from_secs(45);
/// How long the request waits for killed tasks. Clients give up after a minute.
const KILL_TIMEOUT: Duration = Duration::from_secs(10);
/// Pause between two checks of whether the tasks have stopped.
const STOP_POLL: Duration = Duration::from_millis(100);

/// Checks that the cluster consists of this node only.
///
/// # Errors
/// When the cluster has other nodes, even if they are down.
pub(super) fn require_one_node(info: &Info) -> Result<(), Error> {
    if info.nodes == 1 {
        return Ok(());
    }
    // The status must not be 503, which clients take as "has left already".
    let hint = ": use `swarm leave`, which also erases this node's containers, images and volumes";
    Err(Error::unsupported("leaving a cluster of several nodes with this API", hint))
}

/// Removes the overlay networks, and the services, secrets and configs of Docker's clients. Resets the swarm's
/// settings and tokens.
///
/// # Errors
/// When the node refuses, another node has joined, or another client has made a service.
pub(super) async fn clear(node: &Node, info: &Info) -> Result<(), Error> {
    let services = swarm_services(node).await?;
    if let Some(other) = services.iter().find(|it| !it.service.spec.labels.contains_key(SENT)) {
        return Err(Error::conflict(format!(
            "service {} was not made by Docker's client: remove such services first; nothing was changed",
            other.service.spec.name
        )));
    }
    // Replace the tokens first, so that a client without permission to do so fails before anything is removed.
    for role in [Role::Worker, Role::Manager] {
        node.ask().rotate_join_token(role).await?;
    }
    // A node may have joined before the tokens were replaced.
    require_one_node(&node.ask().info().await?)?;
    for entry in services {
        gone_or_kept(node.ask().remove_service(&entry.service.id.to_string()).await)?;
    }
    wait_for_tasks(node).await?;
    for kind in [Kind::Secret, Kind::Config, Kind::Network] {
        for object in node.ask().objects(kind, None).await? {
            let is_kept = match kind == Kind::Network {
                true => Declared::of(&object).is_local(),
                false => !object.spec.labels().contains_key(SENT),
            };
            if !is_kept && is_of_swarm(&object.labels()) {
                gone_or_kept(node.ask().remove_object(kind, &object.id.to_string()).await)?;
            }
        }
    }
    reset_node(node, info).await?;
    let Cluster { spec, meta, .. } = node.ask().cluster().await?;
    let ClusterSpec {
        max_voters, worker_changes, default_network, api_listen, oidc, routing, ..
    } = spec;
    let spec = ClusterSpec {
        max_voters,
        worker_changes,
        default_network,
        api_listen,
        oidc,
        routing,
        ..ClusterSpec::default()
    };
    node.ask().update_cluster(Some(meta.version), spec.into()).await.map(drop)
}

/// Waits until the tasks of removed services have released their networks. This includes the services that an
/// interrupted request has removed.
async fn wait_for_tasks(node: &Node) -> Result<(), Error> {
    let end = Instant::now() + STOP_TIMEOUT;
    loop {
        let tasks = node.ask().tasks(None).await?;
        let kept = node.ask().services(None).await?;
        let kept: BTreeSet<ServiceId> = kept.iter().map(|it| it.service.id).collect();
        let left = Vec::from_iter(tasks.iter().filter(|it| !kept.contains(&it.task.service)));
        let Some(first) = left.first() else { return Ok(()) };
        if Instant::now() > end + KILL_TIMEOUT {
            let task = first.task.id;
            return Err(Error::conflict(format!("task {task} has not ended yet: leave again")));
        }
        for entry in left.iter().filter(|_| Instant::now() > end) {
            // This fails for a task that has just ended.
            drop(node.ask().signal_container(&entry.task.id.to_string(), Some(Signal::KILL)).await);
        }
        sleep(STOP_POLL).await;
    }
}

/// Makes the node active, so that it runs containers, and removes the labels that no remaining service needs.
async fn reset_node(node: &Node, info: &Info) -> Result<(), Error> {
    let target = info.node_id.to_string();
    let own = node.ask().node(&target).await?;
    let others = node.ask().services(None).await?;
    let rules = others.iter().flat_map(|it| &it.service.template.placement.constraints);
    let rules: Vec<String> = rules.map(ToString::to_string).collect();
    let is_unused =
        |key: &&String| !rules.iter().any(|it| it.contains(&format!("node.labels.{key}")));
    let update = NodeUpdate {
        availability: Some(Availability::Active),
        labels_remove: own.node.spec.all_labels().keys().filter(is_unused).cloned().collect(),
        ..NodeUpdate::default()
    };
    node.ask().update_node(&target, None, update).await.map(drop)
}

/// Accepts that an object is gone already, or stays because it is in use.
fn gone_or_kept(removal: Result<Written, Error>) -> Result<(), Error> {
    removal
        .err()
        .filter(|error| error.code != "in_use" && !error.is_not_found())
        .map_or(Ok(()), Err)
}
