//! `/v1/nodes`: members, their settings, and their removal.

use swarm_data::guard::Departure;
use swarm_data::lost_data;
use swarm_distribution::familiar;
use swarm_gate::backend::{Applied, ProposeError};
use swarm_model::command::Op;
use swarm_model::id::{NodeId, RequestId};
use swarm_model::image_copies::loaded_images;
use swarm_model::labels::Labelled as _;
use swarm_model::meta::Version;
use swarm_model::node::{Availability, Node, NodeSpec, Role};
use swarm_model::ordering::OrderBy as _;
use swarm_model::outcome::{Kind, Rejection};
use swarm_model::units::Timestamp;
use swarm_model::view::View;

use crate::errors::ApiError;
use crate::serving::call::Call;
use crate::serving::consistency::Read;
use crate::serving::filters::Filters;
use crate::serving::{resolve, write_response};
use crate::state::Api;
use crate::types::{ManagerStatus, NodeEntry, NodeUpdate, Written};

#[cfg(test)]
use crate::serving::guards::{IfRevision, IfVersion};

/// Filters of the list; `name` and `id` match prefixes, and `label` matches both node labels and engine labels.
const FILTERS: &[&str] =
    &["availability", "engine.label", "id", "label", "membership", "name", "node.label", "role"];
/// How many times an update is retried after a version conflict, if the request names no version.
const ATTEMPTS: u128 = 8;

/// Returns a function that builds the entry of a node. Consensus and gossip are queried only once for all nodes.
pub(crate) fn entries(api: &Api, read: &Read) -> impl Fn(&Node) -> NodeEntry + use<> {
    let consensus = api.backend.consensus();
    let leader = read.leader(&consensus);
    let this = api.backend.node_id();
    let (heard, quarantined) = (api.backend.heard(), api.backend.quarantined());
    let backend = api.backend.clone();
    move |node| {
        let voter = consensus.voters.contains(&node.id);
        let is_heard = node.id == this || heard.contains(&node.id);
        let may_vote = node.spec.role != Role::Worker;
        NodeEntry {
            node: node.clone(),
            manager_status: may_vote
                .then(|| manager_status(leader == Some(node.id), is_heard, voter)),
            voter,
            quarantine: quarantined.get(&node.id).cloned(),
            bytes_per_day: node.is_metered().then(|| backend.bytes_per_day(node.id)).flatten(),
            is_self: node.id == this,
        }
    }
}

fn manager_status(leads: bool, is_heard: bool, votes: bool) -> ManagerStatus {
    match (leads, is_heard, votes) {
        (true, _, _) => ManagerStatus::Leader,
        (false, false, _) => ManagerStatus::Unreachable,
        (false, true, true) => ManagerStatus::Reachable,
        (false, true, false) => ManagerStatus::Standby,
    }
}

/// Lists nodes.
#[cfg_attr(test, utoipa::path(get, path = "/v1/nodes", tag = "nodes",
    params(("filters" = Option<String>, Query, description =
            "keys: availability, engine.label, id, label, membership, name, node.label, role"),
        ("stale" = Option<bool>, Query)),
    responses((status = 200, description = "the nodes, sorted by host name", body = [NodeEntry]))))]
pub(crate) async fn list(api: &Call, filters: Option<&str>) -> Result<Vec<NodeEntry>, ApiError> {
    let read = api.read().await?;
    matching(api, &read, filters)
}

/// The nodes that match `filters`, in the order of the list.
pub(crate) fn matching(
    api: &Api,
    read: &Read,
    filters: Option<&str>,
) -> Result<Vec<NodeEntry>, ApiError> {
    let filters = Filters::parse(filters, FILTERS)?;
    let (roles, availabilities) =
        (filters.words::<Role>("role")?, filters.words::<Availability>("availability")?);
    let wanted = |node: &&Node| {
        filters.prefix("id", &node.id.to_string())
            && filters.prefix("name", &node.description.hostname)
            && filters.labels("label", &[&node.spec.all_labels(), &node.description.labels])
            && filters.labels("node.label", &[&node.spec.all_labels()])
            && filters.labels("engine.label", &[&node.description.labels])
            && roles.admit(&node.spec.role)
            && availabilities.admit(&node.spec.availability)
            && filters.any("membership", |value| value == "accepted")
    };
    let mut found: Vec<_> = read.view.nodes.values().map(AsRef::as_ref).filter(wanted).collect();
    found.order_by_key(|node| (&node.description.hostname, node.id));
    Ok(found.into_iter().map(entries(api, read)).collect())
}

/// Shows one node.
#[cfg_attr(test, utoipa::path(get, path = "/v1/nodes/{ref}", tag = "nodes",
    params(("ref" = String, Path,
            description = "id, host name, unique prefix of the id, or self"),
        ("stale" = Option<bool>, Query)),
    responses((status = 200, description = "the node", body = NodeEntry))))]
pub(crate) async fn inspect(api: &Call, reference: &str) -> Result<NodeEntry, ApiError> {
    let read = api.read().await?;
    find(api, &read, reference)
}

/// The node that `reference` refers to.
pub(crate) fn find(api: &Api, read: &Read, reference: &str) -> Result<NodeEntry, ApiError> {
    let node = read.found(resolve::node(&read.view, reference, api.backend.node_id()))?;
    Ok(entries(api, read)(node))
}

/// Changes the role, availability and labels of a node. If no version is given, the change is retried after a
/// concurrent change to the node.
#[cfg_attr(test, utoipa::path(post, path = "/v1/nodes/{ref}/update", tag = "nodes", request_body = NodeUpdate,
    params(("ref" = String, Path,
            description = "id, host name, unique prefix of the id, or self"),
        IfVersion, IfRevision),
    responses((status = 200, description = "changed", body = Written))))]
pub(crate) async fn update(
    api: &Call,
    reference: &str,
    version: Option<Version>,
    update: NodeUpdate,
) -> Result<Written, ApiError> {
    let write = api.write()?;
    let this = api.backend.node_id();
    let now = api.backend.now();
    let find = |view: &_| resolve::node(view, reference, this).cloned();
    let mut node = api.settle(reference, find).await?;
    let stranded = match update.availability {
        Some(Availability::Drain) => stranded(&api.backend.view(), node.id),
        Some(Availability::Active | Availability::Pause) | None => Vec::new(),
    };
    for attempt in 0.. {
        let (op, warnings) = op(&node, &update, now, version)?;
        // The cluster remembers that a request id was refused, so each attempt has its own id.
        let request = RequestId::from_raw(write.request.raw().wrapping_add(attempt));
        match api.try_propose(&write, request, op).await {
            Ok(Applied { revision, done }) => {
                let mut answer = write_response::of(&Applied { revision, done }, node.id);
                answer.warnings = warnings;
                answer.warnings.extend(stranded);
                return Ok(answer);
            }
            Err(ProposeError::Rejected(Rejection::VersionConflict { have, .. }))
                if version.is_none() && attempt < ATTEMPTS =>
            {
                let view = api.view_at(swarm_model::meta::Revision(have.0)).await;
                node = find(&view)?;
            }
            Err(error) => return Err(api.refused(error)),
        }
    }
    Err(ApiError::internal("no attempt was made"))
}

/// Warnings about tasks that a drain cannot move, because the tasks' data is on `node`.
fn stranded(view: &View, node: NodeId) -> Vec<String> {
    let tell = |(task, why)| format!("{task} cannot move, and only a deadline stops it: {why}");
    swarm_control::bound_to(view, node).into_iter().map(tell).collect()
}

/// The warning for a node that is removed or becomes a worker; `None` if the node was not a manager.
///
/// The CA is not replaced automatically, because that would invalidate the join tokens that scripts rely on.
fn keeps_keys(node: &Node) -> Option<String> {
    (node.spec.role == Role::Manager).then(|| {
        format!(
            "{} was a manager, so its disk may still have the CA's key and the join tokens: if anyone else \
             has access to that disk, run `swarm ca --rotate`",
            node.description.hostname
        )
    })
}

/// Builds the command that applies `update` to a node. Also returns the warnings about the update. The command
/// succeeds only if the node is still at `version`, which defaults to the current version.
pub(crate) fn op(
    node: &Node,
    update: &NodeUpdate,
    now: Timestamp,
    version: Option<Version>,
) -> Result<(Op, Vec<String>), ApiError> {
    let (spec, drain_deadline, warnings) = change(node, update, now)?;
    let version = Some(version.unwrap_or(node.meta.version));
    Ok((Op::UpdateNode { id: node.id, version, spec, drain_deadline }, warnings))
}

type Changed = (NodeSpec, Option<Timestamp>, Vec<String>);

/// The result of `update` for a node: its new spec, the drain's deadline, and warnings.
fn change(node: &Node, update: &NodeUpdate, now: Timestamp) -> Result<Changed, ApiError> {
    let mut spec = node.spec.clone();
    spec.role = update.role.unwrap_or(spec.role);
    spec.link = update.link.unwrap_or(spec.link);
    spec.availability = update.availability.unwrap_or(spec.availability);
    if update.drain_deadline_ms.is_some() && spec.availability != Availability::Drain {
        let message = "DrainDeadlineMs only applies to a drain: also set Availability to drain";
        return Err(ApiError::invalid(message));
    }
    let mut warnings = Vec::new();
    for key in &update.labels_remove {
        if spec.edit_labels(|all| all.remove(key)).is_none() {
            warnings.push(format!("label {key} was not set"));
        }
    }
    if spec.role != Role::Manager {
        warnings.extend(keeps_keys(node));
    }
    spec.edit_labels(|all| all.extend(update.labels_add.clone()));
    let span = update.drain_deadline_ms.map(std::time::Duration::from_millis);
    Ok((spec, span.map(|span| now.after(span)), warnings))
}

/// Removes a node permanently. The node must be down, unless the removal is forced.
#[cfg_attr(test, utoipa::path(delete, path = "/v1/nodes/{ref}", tag = "nodes",
    params(("ref" = String, Path, description = "id, host name, or unique prefix of the id"),
        ("force" = Option<bool>, Query, description = "also remove a node that is not down, and disconnect \
            it"),
        IfRevision),
    responses((status = 200, description = "removed", body = Written))))]
pub(crate) async fn remove(api: &Call, reference: &str, force: bool) -> Result<Written, ApiError> {
    let write = api.write()?;
    let this = api.backend.node_id();
    let find = |view: &View| -> Result<_, ApiError> {
        let node = resolve::node(view, reference, this)?;
        resolve::certain(Kind::Node, reference, &node.description.hostname)?;
        Ok((node.id, keeps_keys(node), data_of(view, node.id)))
    };
    let (id, warning, volumes) = api.settle(reference, find).await?;
    if id == this {
        let message = "a node cannot remove itself: use `swarm leave` on this node, or `swarm node rm` on \
                       another node";
        return Err(ApiError::conflict(message));
    }
    let view = api.backend.view();
    let images = only_copies_on(&view, id);
    if let Some(images) = images.as_ref().filter(|_| !force) {
        return Err(ApiError::conflict(format!(
            "node {reference} has the only copy of {images}: keep the node up until others have copied it, \
             load it on another node, or discard it with --force"
        )));
    }
    let departure = if force { Departure::Forced } else { Departure::Removal };
    let op = api
        .backend
        .judge_departure(id, departure)
        .map_err(|why| ApiError::conflict(format!("node {reference} {why}")))?;
    let outcome = match op {
        Op::AbandonNode { .. } => {
            "wait for the data or for `swarm service accept-loss`; see `swarm status`"
        }
        _ => "now start empty on other nodes, because a node runs a version before 0.7.0",
    };
    let refused = |error: ProposeError| {
        let is_running = matches!(error, ProposeError::Rejected(Rejection::NodeNotDown { .. }));
        let mut refusal = api.refused(error);
        // This refusal suggests `--force`, so it has to say what that would cost.
        if is_running && let Some(volumes) = &volumes {
            refusal.message =
                format!("{}; --force discards its data of {volumes}", refusal.message);
        }
        refusal
    };
    let proposed = api.try_propose(&write, write.request, op).await;
    let applied = proposed.map_err(refused)?;
    let mut answer = write_response::of(&applied, id);
    answer.warnings.extend(warning);
    let deletion = match view.volumes_on(id).next() {
        Some(_volume) => format!(
            "; {reference} sets its volumes aside when it reconnects, or deletes them if it is not upgraded"
        ),
        None => String::new(),
    };
    answer.warnings.extend(volumes.map(|volumes| {
        format!(
            "the cluster has lost the data of {volumes} on {reference}: their tasks {outcome}{deletion}"
        )
    }));
    answer.warnings.extend(images.map(|images| {
        format!("the cluster has lost {images}: load it again with `swarm image load`")
    }));
    Ok(answer)
}

/// The images of services that only `node` has, as a list for messages; `None` if there are none.
fn only_copies_on(view: &View, node: NodeId) -> Option<String> {
    let only = loaded_images(view).into_iter().filter(|image| image.is_only_on(view, node));
    let names: Vec<_> = only.map(|image| format!("image {}", familiar(image.name))).collect();
    (!names.is_empty()).then(|| names.join(", "))
}

/// The volumes and folders that have data on `node`, as a list for messages; `None` if there are none.
fn data_of(view: &View, node: NodeId) -> Option<String> {
    let volumes = view.volumes_on(node).map(|it| format!("volume {}", it.spec.name()));
    let names: Vec<_> = volumes.chain(lost_data::folders_on(view, node)).collect();
    (!names.is_empty()).then(|| names.join(", "))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeMap;
    use swarm_model::fuzz::sample;

    fn node(availability: Availability) -> Node {
        let labels = BTreeMap::from([("zone".to_owned(), "a".to_owned())]);
        let mut node = sample::node(NodeId::from_raw(1), Role::Manager);
        (node.spec.availability, node.spec.labels) = (availability, labels);
        node
    }

    #[test]
    fn a_reachable_manager_without_a_vote_is_on_standby() {
        assert_eq!(manager_status(true, true, true), ManagerStatus::Leader);
        assert_eq!(manager_status(false, true, true), ManagerStatus::Reachable);
        assert_eq!(manager_status(false, true, false), ManagerStatus::Standby);
        assert_eq!(manager_status(false, false, true), ManagerStatus::Unreachable);
        assert_eq!(manager_status(false, false, false), ManagerStatus::Unreachable);
    }

    #[test]
    fn fields_that_an_update_omits_stay_unchanged() {
        let update = NodeUpdate { role: Some(Role::Worker), ..NodeUpdate::default() };
        let before = node(Availability::Pause);
        let (spec, deadline, warnings) =
            change(&before, &update, Timestamp::default()).expect("valid");
        assert_eq!(spec, NodeSpec { role: Role::Worker, ..before.spec });
        assert_eq!(
            (deadline, warnings),
            (None, Vec::from_iter(keeps_keys(&node(Availability::Pause))))
        );
    }

    #[test]
    fn labels_are_replaced_and_removing_a_missing_one_causes_a_warning() {
        let update = NodeUpdate {
            labels_add: BTreeMap::from([("ssd".to_owned(), "yes".to_owned())]),
            labels_remove: vec!["zone".to_owned(), "gpu".to_owned()],
            ..NodeUpdate::default()
        };
        let changed = change(&node(Availability::Active), &update, Timestamp::default());
        let (spec, _, warnings) = changed.expect("valid");
        assert_eq!(spec.labels, update.labels_add);
        assert_eq!(warnings, ["label gpu was not set"]);
    }

    #[test]
    fn only_a_drain_has_a_deadline() {
        let update = NodeUpdate { drain_deadline_ms: Some(5000), ..NodeUpdate::default() };
        let now = Timestamp::from_millis(1000);
        assert!(change(&node(Availability::Active), &update, now).is_err());
        let (_, deadline, _) = change(&node(Availability::Drain), &update, now).expect("valid");
        assert_eq!(deadline, Some(Timestamp::from_millis(6000)));
    }

    #[test]
    fn only_the_demotion_of_a_manager_advises_to_replace_the_ca() {
        let demote = NodeUpdate { role: Some(Role::Worker), ..NodeUpdate::default() };
        let warnings = |role| {
            let node = sample::node(NodeId::from_raw(1), role);
            change(&node, &demote, Timestamp::default()).expect("valid").2.concat()
        };
        assert!(warnings(Role::Manager).ends_with("run `swarm ca --rotate`"));
        assert_eq!(warnings(Role::Worker), "");
    }
}
