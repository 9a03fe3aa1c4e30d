//! `/v1/addresses`: floating addresses. The holders are not stored, so each request asks the nodes.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::Duration;

use axum::extract::{Path, State};
use axum::response::Response;
use futures::future::join_all;
use http::StatusCode;
use serde::{Deserialize, Serialize};
use swarm_control::node_names::NodeNames;
use swarm_gate::remote::checkup_messages::Question;
use swarm_model::command::Op;
use swarm_model::id::RequestId;
use swarm_model::node::Role;
use swarm_model::traffic::AddressRange;
use swarm_model::view::View;
use swarm_network::floating::Standing;

use crate::declarations::manifests;
use crate::errors::{ApiError, OUTDATED};
use crate::serving::consistency::Read;
use crate::serving::request::{Json, Params, Write};
use crate::serving::{answer, write_response};
use crate::state::Api;
use crate::types::Written;

/// Time limit for the answer of a node.
const PATIENCE: Duration = Duration::from_secs(4);
/// How often a Service is translated again because another write came first.
const TRIES: usize = 4;
const OUTSIDE: &str = "no reachable node with root has an Ethernet interface in its subnet";

/// A floating address.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(rename_all = "PascalCase")]
pub struct AddressEntry {
    /// The address.
    pub address: String,
    /// The address or range that was created.
    pub range: String,
    /// The node that holds the address; empty if none does. Separate LANs with one subnet have a holder each.
    pub holder: String,
    /// The number of nodes that can take over.
    pub standby: usize,
    /// The Services and balancers that have ports of their own there.
    pub used_by: Vec<String>,
    /// Why the address has no holder; empty if it has one.
    pub error: String,
    /// The state on each node that has answered.
    pub nodes: BTreeMap<String, String>,
}

/// New floating addresses.
#[derive(Debug, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(rename_all = "PascalCase")]
pub(crate) struct AddressRequest {
    /// An address, or a range like 192.168.1.50-192.168.1.59.
    range: String,
}

/// The states of each address with the names of their nodes, the most telling one first.
type Reports = BTreeMap<IpAddr, Vec<(Standing, String)>>;

async fn ask(api: &Api, view: &View, question: Question) -> Reports {
    let nodes = view.nodes.values().filter(|it| !it.is_witness() && !it.is_metered());
    let nodes: Vec<_> = nodes.map(|it| it.id).collect();
    let call = |node| {
        tokio::time::timeout(PATIENCE, Box::pin(api.backend.checkup(node, question.clone())))
    };
    let answers = join_all(nodes.iter().copied().map(call)).await;
    let (names, mut reports) = (NodeNames::of(view), Reports::new());
    for (node, answer) in nodes.into_iter().zip(answers) {
        for (address, standing) in answer.into_iter().flatten().flat_map(|it| it.addresses) {
            reports.entry(address).or_default().push((standing, names.get(node).to_string()));
        }
    }
    reports.values_mut().for_each(|it| it.sort_unstable());
    reports
}

fn describe(standing: &Standing) -> String {
    match standing {
        Standing::Held(interface) => format!("held on {interface}"),
        Standing::InUse(user) => format!("in use by {user}"),
        Standing::Standby => "standby".to_owned(),
        Standing::Unable(why) => why.clone(),
        Standing::Outside => "not in the subnet".to_owned(),
    }
}

async fn entries(api: &Api, wanted: Option<AddressRange>) -> Vec<AddressEntry> {
    let (view, mut entries) = (api.backend.widest_view(), Vec::new());
    if view.floating().is_empty() {
        return entries;
    }
    let mut reports = ask(api, &view, Question::Addresses).await;
    for range in view.floating() {
        for address in range.addresses().filter(|it| wanted.is_none_or(|all| all.contains(*it))) {
            let all = reports.remove(&address).unwrap_or_default();
            let holders = all.iter().filter(|it| matches!(it.0, Standing::Held(_)));
            // A node that gets no advertisements knows the holder only as a device, and still takes over.
            let is_held = holders.clone().next().is_some();
            let stands_by = |it: &Standing| {
                *it == Standing::Standby || is_held && matches!(it, Standing::InUse(_))
            };
            entries.push(AddressEntry {
                address: address.to_string(),
                range: range.to_string(),
                holder: Vec::from_iter(holders.map(|it| it.1.as_str())).join(", "),
                standby: all.iter().filter(|it| stands_by(&it.0)).count(),
                used_by: view.balancers_on(address).map(|it| it.1.title()).collect(),
                error: match all.first() {
                    Some((Standing::Held(_), _)) => String::new(),
                    None | Some((Standing::Standby, _)) => "no holder answers yet".to_owned(),
                    Some((Standing::Outside, _)) => OUTSIDE.to_owned(),
                    Some((other, node)) => format!("node {node}: {}", describe(other)),
                },
                nodes: all
                    .iter()
                    .map(|(standing, node)| (node.clone(), describe(standing)))
                    .collect(),
            });
        }
    }
    entries
}

fn parse(text: &str) -> Result<AddressRange, ApiError> {
    text.parse().map_err(|advice| ApiError::invalid(format!("invalid address: {advice}")))
}

/// The created range that includes `wanted`.
fn find(view: &View, wanted: AddressRange) -> Result<AddressRange, ApiError> {
    let found =
        view.floating().iter().find(|it| it.contains(wanted.first) && it.contains(wanted.last));
    let absent = || {
        ApiError::no_route(format!("floating address {wanted} not found: see `swarm address ls`"))
    };
    found.copied().ok_or_else(absent)
}

/// Lists the floating addresses with their holders. This needs no quorum.
#[cfg_attr(test, utoipa::path(get, path = "/v1/addresses", tag = "networks",
    responses((status = 200, description = "the addresses", body = [AddressEntry]))))]
pub(crate) async fn list(State(api): State<Api>, params: Params) -> Result<Response, ApiError> {
    params.allow(&["stale"])?;
    Ok(answer::json(StatusCode::OK, &entries(&api, None).await))
}

/// Shows a floating address, or those of a range. This needs no quorum.
#[cfg_attr(test, utoipa::path(get, path = "/v1/addresses/{ref}", tag = "networks", params(("ref" = String, Path)),
    responses((status = 200, description = "the addresses", body = [AddressEntry]))))]
pub(crate) async fn inspect(
    State(api): State<Api>,
    Path(reference): Path<String>,
    params: Params,
) -> Result<Response, ApiError> {
    params.allow(&["stale"])?;
    let wanted = parse(&reference)?;
    find(&api.backend.view(), wanted)?;
    Ok(answer::json(StatusCode::OK, &entries(&api, Some(wanted)).await))
}

/// Adds floating addresses, if they are free and in the subnet of a node.
#[cfg_attr(test, utoipa::path(post, path = "/v1/addresses/create", tag = "networks", request_body = AddressRequest,
    responses((status = 201, description = "created", body = Written))))]
pub(crate) async fn create(
    State(api): State<Api>,
    params: Params,
    write: Write,
    Json(request): Json<AddressRequest>,
) -> Result<Response, ApiError> {
    params.allow(&[])?;
    let (range, mut warnings) = (parse(&request.range)?, Vec::new());
    let view = Read::new(&api, None).await?.view;
    // Otherwise the cluster refuses the command, or recognises a repeated request.
    if api.backend.facts().role == Role::Manager
        && view.floating_obstacle(range).is_none()
        && swarm_kube::has_0_11(&view)
    {
        warnings.extend(judge(range, &ask(&api, &view, Question::Probe(range)).await)?);
    }
    let applied = api.propose(&write, Op::AddAddresses(range)).await?;
    api.view_at(applied.revision).await;
    warnings.extend(Box::pin(assign(&api.admit_translation()?, &write)).await);
    Ok(answer::json(
        StatusCode::CREATED,
        &Written { warnings, ..write_response::of(&applied, range) },
    ))
}

/// Refuses addresses that no node could hold. Returns a warning if they cannot move.
fn judge(range: AddressRange, reports: &Reports) -> Result<Option<String>, ApiError> {
    let mut warning = None;
    for address in range.addresses() {
        let problem = match reports.get(&address).map_or(&[][..], Vec::as_slice) {
            [(Standing::Standby, _), (Standing::Standby, _), ..] => continue,
            [(Standing::Standby, node), ..] => {
                warning = Some(format!(
                    "only node {node} can hold {range} now, so no other node takes over"
                ));
                continue;
            }
            [] | [(Standing::Outside, _), ..] => OUTSIDE.to_owned(),
            [(Standing::InUse(user), node), ..] => format!("node {node} finds it in use by {user}"),
            [(other, node), ..] => format!("node {node}: {}", describe(other)),
        };
        return Err(ApiError::conflict(format!(
            "cannot use {address}: {problem}; choose a free address in the LAN of the nodes"
        )));
    }
    Ok(warning)
}

/// Gives addresses to the LoadBalancers that have none. Returns warnings.
async fn assign(api: &Api, write: &Write) -> Option<String> {
    let mut failed = 0;
    for key in swarm_kube::without_address(&api.backend.view()) {
        for attempt in 1..=TRIES {
            let store = async {
                let read = Read::new(api, None).await?;
                let Some(changes) = swarm_kube::assign_address(&read.view, &key) else {
                    return Ok(());
                };
                let (request, deadline) =
                    (RequestId::from_raw(api.backend.draw_id()), api.write_deadline());
                let write = Write { request, deadline, if_revision: None, ..write.clone() };
                Box::pin(manifests::commit(api, write, read, changes, &Default::default()))
                    .await
                    .map(drop)
            };
            let stored: Result<(), ApiError> = store.await;
            if attempt == TRIES || !stored.as_ref().is_err_and(|it| it.code == OUTDATED) {
                failed += usize::from(stored.is_err());
                break;
            }
        }
    }
    (failed > 0).then(|| {
        format!("LoadBalancers that get their address only with their next change: {failed}")
    })
}

/// Removes a floating address or a whole range, unless a Service uses it.
#[cfg_attr(test, utoipa::path(delete, path = "/v1/addresses/{ref}", tag = "networks",
    params(("ref" = String, Path)),
    responses((status = 200, description = "removed", body = Written))))]
pub(crate) async fn remove(
    State(api): State<Api>,
    Path(reference): Path<String>,
    params: Params,
    write: Write,
) -> Result<Response, ApiError> {
    params.allow(&[])?;
    let wanted = parse(&reference)?;
    let range = api.settle("", |view| find(view, wanted)).await?;
    if range != wanted {
        return Err(ApiError::conflict(format!(
            "{wanted} is part of a range: remove all of {range}"
        )));
    }
    let applied = api.propose(&write, Op::RemoveAddresses(range)).await?;
    api.view_at(applied.revision).await;
    Ok(answer::json(StatusCode::OK, &write_response::of(&applied, range)))
}
