//! `/v1/ping`, `/v1/version`, `/v1/info`, `/v1/status`, `/v1/clocks`: this node, and an overview of the cluster.

use std::collections::BTreeMap;

use axum::extract::State;
use axum::response::Response;
use http::StatusCode;
use serde::Serialize;
use swarm_control::Outlook;
use swarm_gate::backend::Consensus;
use swarm_model::id::NodeId;
use swarm_model::job::RunPhase;
use swarm_model::node::{Reachability, Role};
use swarm_model::service::Service;
use swarm_model::units::Timestamp;
use swarm_model::view::View;
use tokio::time::Instant;

use crate::errors::ApiError;
use crate::services;
use crate::serving::answer;
use crate::serving::call::Call;
use crate::serving::consistency::Read;
use crate::serving::request::Params;
use crate::state::Api;
use crate::types::{
    ClusterStatus, FullDisk, Info, QuarantinedNode, ReplicaStatus, ShortService, TimingStatus,
};
#[cfg(test)]
use swarm_gate::remote::finding::PeerClock;

/// The version of the routes and their JSON.
const API_VERSION: &str = "1";

/// The version of the program that serves the request.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(rename_all = "PascalCase")]
pub(crate) struct VersionInfo {
    /// The version of the program.
    version: &'static str,
    /// The version of the API.
    api_version: &'static str,
    /// Operating system.
    os: &'static str,
    /// Architecture.
    arch: &'static str,
}

/// Confirms that the daemon is serving.
#[cfg_attr(test, utoipa::path(get, path = "/v1/ping", tag = "info",
    responses((status = 200, description = "the daemon is serving", body = String))))]
pub(crate) async fn ping(params: Params) -> Result<Response, ApiError> {
    params.allow(&[])?;
    Ok(answer::json(StatusCode::OK, &"OK"))
}

/// Shows the version of the program that serves the request.
#[cfg_attr(test, utoipa::path(get, path = "/v1/version", tag = "info",
    responses((status = 200, description = "the versions", body = VersionInfo))))]
pub(crate) async fn version(params: Params) -> Result<Response, ApiError> {
    params.allow(&[])?;
    let info = VersionInfo {
        version: env!("CARGO_PKG_VERSION"),
        api_version: API_VERSION,
        os: std::env::consts::OS,
        arch: std::env::consts::ARCH,
    };
    Ok(answer::json(StatusCode::OK, &info))
}

/// Describes this node, without contacting other nodes.
#[cfg_attr(test, utoipa::path(get, path = "/v1/info", tag = "info",
    responses((status = 200, description = "this node", body = Info))))]
pub(crate) async fn info(api: &Call) -> Result<Info, ApiError> {
    let consensus = api.backend.consensus();
    Ok(gather_info(api, &api.backend.view(), &consensus))
}

fn count(items: impl Iterator) -> u32 {
    u32::try_from(items.count()).unwrap_or(u32::MAX)
}

fn gather_info(api: &Api, view: &View, consensus: &Consensus) -> Info {
    let facts = api.backend.facts();
    let member = view.nodes.get(&facts.node_id);
    let role = member.map_or(facts.role, |node| node.spec.role);
    Info {
        node_id: facts.node_id,
        cluster_id: facts.cluster_id,
        node_addr: facts.addr,
        hostname: facts.hostname,
        role,
        daemon_pid: std::process::id(),
        control_available: role == Role::Manager,
        leader: consensus.leader,
        term: consensus.term,
        epoch: view.cluster.as_ref().map_or(0, |cluster| cluster.epoch.number),
        revision: view.revision,
        voter: consensus.voters.contains(&facts.node_id),
        quarantine: api.backend.quarantined().remove(&facts.node_id),
        rival: facts.rival,
        difference: facts.difference,
        lost: facts.lost,
        impersonated: facts.impersonated,
        data_dir: facts.data_dir.display().to_string(),
        version: env!("CARGO_PKG_VERSION").to_owned(),
        certificate_expires_at: facts.certificate_expires_at,
        cgroup: facts.cgroup,
        managers: count(view.nodes.values().filter(|node| node.spec.role == Role::Manager)),
        nodes: count(view.nodes.values()),
        disk_bytes_written: facts.disk_bytes_written,
        started_at: facts.started_at,
    }
}

/// Shows an overview of the cluster.
#[cfg_attr(test, utoipa::path(get, path = "/v1/status", tag = "info",
    params(("stale" = Option<bool>, Query)),
    responses((status = 200, description = "the cluster", body = ClusterStatus))))]
pub(crate) async fn status(
    State(api): State<Api>,
    params: Params,
    read: Read,
) -> Result<Response, ApiError> {
    params.allow(&["stale"])?;
    let consensus = api.backend.consensus();
    // A successful linearizable read proves that there is a quorum. If the client asked for a stale read, the
    // quorum has to be checked here.
    let quorum = !read.stale || (params.text("stale").is_some() && api.barrier().await.is_ok());
    let lag = if quorum { api.backend.lag().await } else { BTreeMap::new() };
    let consensus = Consensus { leader: read.leader(&consensus), ..consensus };
    let status = gather_status(&api, &read.view, &consensus, quorum, &lag);
    let risks = Box::pin(crate::monitoring::risks::all(&api, &read.view, &status.problems)).await;
    Ok(read.answer(&ClusterStatus { risks, ..status }))
}

/// Shows the offsets of the other members' clocks. Members that do not respond are left out.
#[cfg_attr(test, utoipa::path(get, path = "/v1/clocks", tag = "info",
    responses((status = 200, description = "the clocks", body = Vec<PeerClock>))))]
pub(crate) async fn clocks(State(api): State<Api>, params: Params) -> Result<Response, ApiError> {
    params.allow(&[])?;
    Ok(answer::json(StatusCode::OK, &api.backend.clocks().await))
}

fn gather_status(
    api: &Api,
    view: &View,
    consensus: &Consensus,
    quorum: bool,
    lag: &BTreeMap<NodeId, u64>,
) -> ClusterStatus {
    let heard = api.backend.heard();
    let info = gather_info(api, view, consensus);
    let hostname = |id: &NodeId| {
        view.nodes.get(id).map_or_else(String::new, |node| node.description.hostname.clone())
    };
    let quarantined =
        |(node_id, reason)| QuarantinedNode { node_id, hostname: hostname(&node_id), reason };
    let full_disk = |(node_id, reason)| FullDisk { node_id, hostname: hostname(&node_id), reason };
    let replica = |id: &NodeId| ReplicaStatus {
        witness: view.nodes.is_witness(*id),
        node_id: *id,
        hostname: hostname(id),
        voter: consensus.voters.contains(id),
        // The lag of an unreachable replica is unknown: the leader only knows what that replica last acknowledged,
        // not what the replica holds now.
        lag: match consensus.leader == Some(*id) && quorum {
            true => Some(0),
            false => lag.get(id).copied().filter(|_| heard.contains(id)),
        },
    };
    let nodes = |state| view.nodes.values().filter(move |it| it.status.reachability == state);
    let disk_writes = &api.disk_writes;
    let step = api.backend.timing();
    let pinned = view.cluster.as_ref().is_some_and(|cluster| cluster.spec.timing == Some(step));
    ClusterStatus {
        timing: Some(TimingStatus {
            step,
            pinned,
            failover_ms: swarm_model::units::millis(step.failover()),
        }),
        quorum,
        voters: count(consensus.voters.iter()),
        voters_reachable: count(consensus.voters.intersection(&heard)),
        replicas: consensus.voters.union(&consensus.learners).map(replica).collect(),
        nodes_ready: count(nodes(Reachability::Ready)),
        nodes_down: count(nodes(Reachability::Down)),
        nodes_unknown: count(nodes(Reachability::Unknown)),
        services: count(view.service_names.iter()),
        quarantined: api.backend.quarantined().into_iter().map(quarantined).collect(),
        full_disks: api.backend.full_disks().into_iter().map(full_disk).collect(),
        risks: Vec::new(),
        problems: api.backend.problems(),
        services_short: short_services(view, api.backend.now()),
        disk_bytes_per_day: disk_writes.per_day(Instant::now(), info.disk_bytes_written),
        info,
    }
}

fn short_services(view: &View, now: Timestamp) -> Vec<ShortService> {
    let services = view.service_names.values().filter_map(|id| view.services.get(id));
    let short = services.filter_map(|service| {
        let counts = services::counts(view, service);
        let (name, namespace) = (service.spec.name.to_string(), service.spec.namespace.clone());
        if service.spec.mode.is_job() {
            // A job is listed as short of tasks only if its run has failed.
            let run = view.current_run(service.id)?;
            let failed = matches!(run.phase, RunPhase::Failed { .. });
            let reason = run.phase.reason().to_owned();
            let (running, desired) = (run.succeeded.count(), run.completions);
            return failed.then_some(ShortService { name, namespace, running, desired, reason });
        }
        let problem = swarm_alerts::shortage(view, service, now);
        (problem.is_some() || counts.running_tasks < counts.desired_tasks).then(|| ShortService {
            name,
            namespace,
            running: counts.running_tasks,
            desired: counts.desired_tasks,
            reason: problem.map_or_else(|| awaited(view, service, now), |it| it.cause),
        })
    });
    short.collect()
}

/// Why tasks of a `service` without a problem do not run.
fn awaited(view: &View, service: &Service, now: Timestamp) -> String {
    let tasks = || view.tasks_of(service.id);
    let done = tasks().filter(|it| swarm_control::outlook(view, it, now) == Outlook::Done).count();
    let mut waiting = tasks().filter(|it| it.is_active() && !it.status.runs()).peekable();
    if done > 0 && waiting.peek().is_none() {
        return format!("{done} tasks completed successfully and are not started again");
    }
    let awaited = waiting.map(|it| &it.status.error).find(|it| !it.is_empty());
    awaited.map_or("starting", String::as_str).to_owned()
}
