//! Handles the requests of Docker's API whose paths start with `/swarm`.
//!
//! The swarm's record holds the settings that only Docker's API has, and remembers whether the swarm was
//! initialised or left. The cluster stores the record in a config.

use std::net::SocketAddr;

use http::StatusCode;
use serde_json::{Value, json};
use swarm_gate::autolock::request::AutolockRequest;
use swarm_model::cluster::{Cluster, ClusterSpec};
use swarm_model::node::Role;
use swarm_native::types::{Info, NodeUpdate};

use super::leave::{clear, require_one_node};
use super::record::{Phase, Record, Stored, not_a_manager};
use super::settings::{self, Init, Spec};
use crate::body::Parsed;
use crate::call::Call;
use crate::error::Error;
use crate::node::Node;
use crate::reply::{self, Reply};
use crate::{networks, retry};

/// Scripts match on Docker's wording of these errors.
const ALREADY_A_MEMBER: &str = "This node is already part of a swarm.";
const NOT_A_MEMBER: &str = "This node is not part of a swarm";
/// How a node becomes a member of another cluster.
const HOW_TO_JOIN: &str = "to join another cluster, export this node's volumes, then run \
     `swarm leave --force`, which erases this node, and `swarm join`";

fn address(info: &Info) -> Result<SocketAddr, Error> {
    let invalid = |_| Error::internal(format!("{} is not an address", info.node_addr));
    info.node_addr.parse().map_err(invalid)
}

/// The swarm's record, and the info of this node. The record is read first, because that read goes through the
/// leader and so brings the local replica up to date. Otherwise, the info could count too few nodes while the
/// replica is catching up.
async fn current(node: &Node) -> Result<(Stored, Info), Error> {
    let stored = Stored::read(node, false).await?;
    Ok((stored, node.ask().info().await?))
}

/// The record of an active swarm. Without a quorum, the record is read from this node's replica.
async fn active(node: &Node) -> Result<Stored, Error> {
    let stored = match Stored::read(node, false).await {
        Ok(stored) => stored,
        Err(_no_quorum) => Stored::read(node, true).await?,
    };
    if stored.is_inactive(node).await? { Err(not_a_manager()) } else { Ok(stored) }
}

/// The swarm in Docker's form, without its tokens.
///
/// # Errors
/// When the node does not know the cluster yet.
pub(crate) async fn describe(node: &Node, info: &Info, stored: &Stored) -> Result<Value, Error> {
    let cluster = node.ask().cluster().await?;
    let ca = node.ask().ca().await?;
    let mut shown = settings::to_docker(&cluster, stored, &ca, address(info)?);
    shown["Spec"]["EncryptionConfig"]["AutoLockManagers"] = json!(has_autolock(node).await?);
    Ok(shown)
}

async fn has_autolock(node: &Node) -> Result<bool, Error> {
    let status = node.ask().stale(true).autolock().await?;
    Ok(status.methods.is_some())
}

/// Docker's autolock knows only the unlock key. A cluster that already has other methods keeps them.
async fn set_autolock(node: &Node, wanted: Option<bool>, rotate: bool) -> Result<(), Error> {
    let request = match (has_autolock(node).await?, wanted) {
        (false, Some(true)) => {
            AutolockRequest { methods: Some("key".into()), attended: true, ..Default::default() }
        }
        (true, Some(false)) => {
            AutolockRequest { methods: Some("off".into()), ..Default::default() }
        }
        (true, _) if rotate => AutolockRequest { rotate, ..Default::default() },
        _ => return Ok(()),
    };
    node.ask().update_autolock(request).await.map(drop)
}

/// Shows the swarm. The tokens are for `swarm join`, and are empty for a client that may not read them.
pub(crate) async fn inspect(call: &Call) -> Result<Reply, Error> {
    let node = &call.node;
    let (stored, info) = (active(node).await?, node.ask().info().await?);
    let mut shown = describe(node, &info, &stored).await?;
    for (name, role) in [("Worker", Role::Worker), ("Manager", Role::Manager)] {
        let answer = node.ask().join_token(role).await;
        shown["JoinTokens"][name] = json!(answer.map(|it| it.token).unwrap_or_default());
    }
    reply::ok(&shown)
}

async fn store(node: &Node, before: &Cluster, spec: &ClusterSpec) -> Result<(), Error> {
    if *spec == before.spec {
        return Ok(());
    }
    node.ask().update_cluster(Some(before.meta.version), spec.clone().into()).await.map(drop)
}

/// `docker swarm init`: applies the settings to the existing cluster of one node. Nothing is removed.
pub(crate) async fn init(call: &mut Call) -> Result<Reply, Error> {
    let Parsed { value: request, warnings } = call.body::<Init>().await?;
    let node = &call.node;
    retry::on_conflict(|| init_once(node, request.clone(), warnings.clone())).await
}

async fn init_once(node: &Node, request: Init, warnings: Vec<String>) -> Result<Reply, Error> {
    let (stored, info) = current(node).await?;
    if info.nodes > 1 || stored.record.phase == Phase::Initialised {
        let hint = "Use \"docker swarm update\" to change its settings.";
        return Err(Error::unavailable(format!("{ALREADY_A_MEMBER} {hint}")));
    }
    let cluster = node.ask().cluster().await?;
    let (mut spec, locks) = (cluster.spec.clone(), request.locks());
    let (record, availability) = request.apply(&mut spec, address(&info)?, warnings)?;
    store(node, &cluster, &spec).await?;
    if availability.is_some() {
        let update = NodeUpdate { availability, ..NodeUpdate::default() };
        node.ask().update_node(&info.node_id.to_string(), None, update).await?;
    }
    networks::create_ingress(node).await?;
    stored.replace(node, &record).await?;
    set_autolock(node, locks.then_some(true), false).await?;
    reply::ok(&info.node_id)
}

/// The error for `join`. A node cannot take its containers and volumes to another cluster.
pub(crate) async fn join(node: &Node) -> Error {
    match super::record::is_inactive(node).await {
        true => Error::unsupported("`docker swarm join`", &format!(": {HOW_TO_JOIN}")),
        false => Error::unavailable(format!("{ALREADY_A_MEMBER} Note: {HOW_TO_JOIN}.")),
    }
}

/// Ends the swarm of a single node. Containers, images and volumes stay.
pub(crate) async fn leave(call: &Call) -> Result<Reply, Error> {
    retry::on_conflict(|| leave_once(call)).await
}

async fn leave_once(call: &Call) -> Result<Reply, Error> {
    let node = &call.node;
    let (mut stored, info) = current(node).await?;
    require_one_node(&info)?;
    if stored.is_inactive(node).await? {
        return Err(Error::unavailable(NOT_A_MEMBER));
    }
    if !call.query.flag("force") {
        return Err(Error::unavailable(
            "You are attempting to leave the swarm on a node that is participating as a manager. Removing the \
             last manager erases all services, secrets, configs and overlay networks. Use `--force` to ignore \
             this message.",
        ));
    }
    if stored.record.phase == Phase::Left {
        // The record says that the swarm was left, so the swarm counts as active only because it has services.
        // Record the swarm as active before the services are removed, so that a second request can finish the job
        // if this request is interrupted.
        stored.replace(node, &Record::default()).await?;
        stored = Stored::read(node, false).await?;
    }
    clear(node, &info).await?;
    // Docker's users discard the unlock key with their swarm, and expect their containers after a reboot.
    let autolock = node.ask().autolock().await?;
    if autolock.methods.as_deref() == Some("key") {
        set_autolock(node, Some(false), false).await?;
    }
    stored.replace(node, &Record { phase: Phase::Left, ..Record::default() }).await?;
    Ok(reply::empty(StatusCode::OK))
}

/// Changes the settings, and replaces tokens or the CA.
pub(crate) async fn update(call: &mut Call) -> Result<Reply, Error> {
    let Parsed { value: wanted, warnings } = call.body::<Spec>().await?;
    // The response has no field for warnings, so a warning becomes an error.
    if let Some(warning) = warnings.into_iter().next() {
        return Err(Error::invalid(warning));
    }
    let (locks, rotate) = (wanted.locks(), call.query.flag("rotateManagerUnlockKey"));
    let node = &call.node;
    let (stored, cluster) = (active(node).await?, node.ask().cluster().await?);
    if call.query.version()?.0 != settings::version(&cluster, &stored) {
        return Err(Error::conflict("the swarm has changed: update out of sequence"));
    }
    let (mut spec, mut record) = (cluster.spec.clone(), stored.record.clone());
    wanted.apply(&mut spec, &mut record)?;
    store(node, &cluster, &spec).await?;
    for (flag, role) in [("rotateWorkerToken", Role::Worker), ("rotateManagerToken", Role::Manager)]
    {
        if call.query.flag(flag) {
            node.ask().rotate_join_token(role).await?;
        }
    }
    if record.force_rotate != stored.record.force_rotate {
        node.ask().rotate_ca().await?;
    }
    stored.replace(node, &record).await?;
    set_autolock(node, locks, rotate).await?;
    Ok(reply::empty(StatusCode::OK))
}

pub(crate) async fn unlock_key(node: &Node) -> Result<Reply, Error> {
    reply::ok(&node.ask().unlock_key(None).await?)
}

pub(crate) fn unlock() -> Result<Reply, Error> {
    Err(Error::conflict("swarm is not locked"))
}
